// The table of values in TypeScript's types. test_values.py has the protocol.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { Client, type Codec, jsonCodec } from "@coterie/client";

/** This program is also built with the released SDK, whose codec has no options. */
const codecOf: (validate: (json: unknown) => unknown, options: { portable: boolean }) => Codec<unknown> = jsonCodec;
const INSTANT = new Date("2026-05-01T10:00:00.123Z");
const toDate = (json: string) => new Date(json);

/** Each value, and the `validate` that gives it its type. */
const ROWS: Record<string, [unknown, ((json: never) => unknown)?]> = {
  text: ["grün <😀>"],
  nothing: [null],
  integer: [9_007_199_254_740_993n, BigInt],
  float: [0.09090909090909091],
  decimal: ["19.99", String],
  instant: [INSTANT, toDate],
  "time with offset": [new Date("2026-05-01T12:00:00+02:00"), toDate],
  day: ["2026-05-01"],
  "time of day": ["10:30:00"],
  duration: ["-PT1H30M"],
  UUID: ["01234567-89ab-4def-8123-456789abcdef"],
  enum: ["PAID"],
  set: [new Set(["a"]), (json: string[]) => new Set(json)],
  map: [new Map([["7", "a"]]), (json: object) => new Map(Object.entries(json))],
  bytes: [
    { data: Uint8Array.of(0, 255) },
    (json: { data: string }) => ({ data: new Uint8Array(Buffer.from(json.data, "base64")) }),
  ],
  record: [{ name: "desk", sizes: [1, 2], sold: true }],
  nested: [
    { payments: [{ at: INSTANT, state: "PAID" }] },
    (json: { payments: { at: string }[] }) => ({
      payments: json.payments.map((payment) => ({ ...payment, at: toDate(payment.at) })),
    }),
  ],
};

async function run(client: Client, [action, row = "", key = ""]: string[]): Promise<void> {
  const [value, validate] = ROWS[row] ?? assert.fail("no such row");
  const codec = codecOf((json) => (validate ? validate(json as never) : json), { portable: true });
  if (action === "put") {
    await client.map("values").put(key, codec.encode(value));
  } else {
    const entry = (await client.map("values").get(key)) ?? assert.fail("no entry");
    assert.deepEqual(codec.decode(entry.value), value);
  }
}

async function main(): Promise<void> {
  const client = Client.fromEnv();
  for await (const line of createInterface({ input: process.stdin })) {
    try {
      await run(client, line.split(","));
      console.log("ok");
    } catch (error) {
      console.log(JSON.stringify(String(error)));
    }
  }
  await client.close();
}

void main();
