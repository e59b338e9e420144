// The HttpClient of the JDK, with Jackson. It offers h2c with the body of its first request.

import org.openapitools.client.ApiClient;
import org.openapitools.client.api.DefaultApi;

void main(String[] words) throws Exception {
    var client = new ApiClient().setRequestInterceptor(it -> it.header("Authorization", "Bearer " + words[1]));
    client.updateBaseUri(words[0]);
    Holds.run(new DefaultApi(client));
}
