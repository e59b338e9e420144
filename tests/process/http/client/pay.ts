// Pays twice with one key and once with another, and follows the events. All types come from the OpenAPI document.

import createClient from "openapi-fetch";
import type { components, paths } from "./api.js";

const [baseUrl, token] = process.argv.slice(2);
const client = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${token}` } });

async function pay(key: string, cents: number): Promise<number | undefined> {
  const params = { header: { "Idempotency-Key": key } };
  const { data } = await client.POST("/transfers", { params, body: { target: "till", cents } });
  return data?.balance;
}

export function wrong() {
  // @ts-expect-error: a command needs its key.
  void client.POST("/transfers", { body: { target: "till", cents: 1 } });
  // @ts-expect-error: the caller cannot name the source.
  const body: components["schemas"]["Transfer"] = { source: "other", target: "till", cents: 1 };
  return body;
}

const { data: stream } = await client.GET("/events", { parseAs: "stream" });
// Node.js cancels a body that nobody reads yet, once it has collected its response.
const parts = stream!.pipeThrough(new TextDecoderStream());
const answers = [await pay("first", 5), await pay("first", 5), await pay("second", 2)];
const events: components["schemas"]["Booked"][] = [];
let text = "";
for await (const part of parts) {
  const lines = (text + part).split("\n");
  text = lines.pop()!;
  events.push(...lines.filter((line) => line.startsWith("data: ")).map((line) => JSON.parse(line.slice(6))));
  if (events.at(-1)?.key === "second") break;
}
console.log(JSON.stringify({ answers, events: events.map((one) => [one.key, one.balance]) }));
