// The generator's default library, which is OkHttp with Gson.

import org.openapitools.client.ApiClient;
import org.openapitools.client.api.DefaultApi;

void main(String[] words) throws Exception {
    var client = new ApiClient().setBasePath(words[0]);
    client.setBearerToken(words[1]);
    Holds.run(new DefaultApi(client));
    // Its idle connections would keep the program running.
    System.exit(0);
}
