// Does the same as ../java/Holds.java, with the client that openapi-generator writes to ./generated.

import { Configuration, DefaultApi, type Held } from "./generated";

const [basePath, accessToken] = process.argv.slice(2);
const api = new DefaultApi(new Configuration({ basePath, accessToken }));
const print = (held: Held) => console.log(`${held.id} ${held.cents} ${held.rate}`);

async function main() {
  const holdRequest = { account: "joint", name: "2027/01", cents: 4_999_999_999, rate: "1.000000000000000001" };
  const first = await api.hold({ idempotencyKey: "first", holdRequest });
  print(first);
  // No number of JavaScript has this value.
  const cents = "9223372036854775807" as unknown as number;
  print(await api.hold({ idempotencyKey: "second", holdRequest: { account: "joint", name: "most", cents } }));
  print(await api.hold({ idempotencyKey: "first", holdRequest }));
  print(await api.getHold({ account: "joint", name: "2027/01" }));
  print(await api.release({ idempotencyKey: "end", releaseRequest: { account: "joint", id: first.id } }));
}

void main();
