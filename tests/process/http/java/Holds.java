// Makes two holds, repeats one, finds it by its name, and releases it by its id. All types are generated.

import java.math.BigDecimal;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.*;

class Holds {
    static void run(DefaultApi api) throws Exception {
        var rate = new BigDecimal("1.000000000000000001");
        var request = new HoldRequest().account("joint").name("2027/01").cents(4_999_999_999L).rate(rate);
        Held first = api.hold("first", request);
        print(first);
        print(api.hold("second", new HoldRequest().account("joint").name("most").cents(Long.MAX_VALUE)));
        print(api.hold("first", request));
        print(api.getHold("joint", "2027/01"));
        print(api.release("end", new ReleaseRequest().account("joint").id(first.getId())));
    }

    static void print(Held held) {
        IO.println(held.getId() + " " + held.getCents() + " " + held.getRate());
    }
}
