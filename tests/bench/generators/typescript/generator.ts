// Puts the benchmark's load on Coterie through its TypeScript SDK, on one event loop.
//
// It opens one connection for each endpoint among its arguments, prints "ready", warms up, measures, and prints the
// latency of each measured operation in nanoseconds, one on a line. The first failed operation ends it with status 1.
import assert from "node:assert/strict";
import { performance } from "node:perf_hooks";
import { parseArgs } from "node:util";
import { Client } from "@coterie/client";

// The load of tests/bench/src/load.rs.
const KEYS = Array.from({ length: 10_000 }, (_, number) => `key-${String(number).padStart(5, "0")}`);
const MAPS = 12;
const VALUES = 64;
const VALUE_BYTES = 256;
const TIMEOUT_MS = 10_000;

const { values: options, positionals: endpoints } = parseArgs({
  allowPositionals: true,
  options: {
    operation: { type: "string", default: "write" },
    "in-flight": { type: "string", default: "64" },
    "warm-up": { type: "string", default: "1" },
    seconds: { type: "string", default: "1" },
    seed: { type: "string", default: "1" },
  },
});

let state = Number(BigInt.asUintN(32, BigInt(options.seed)));

/** A linear congruential generator, because `Math.random` takes no seed. */
function randomBelow(limit: number): number {
  state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
  return Math.floor((state / 2 ** 32) * limit);
}

function cyclic<T>(items: T[], index: number): T {
  return items[index % items.length] as T;
}

/** Returns the operation on a new connection. */
function connect(endpoint: string, values: Uint8Array[]): () => Promise<unknown> {
  const client = new Client(endpoint, { timeoutMs: TIMEOUT_MS });
  const maps = Array.from({ length: MAPS }, (_, number) => client.map(`map-${number}`));
  return async () => {
    const number = randomBelow(KEYS.length);
    const [map, key] = [cyclic(maps, number), cyclic(KEYS, number)];
    if (options.operation === "write") await map.put(key, cyclic(values, randomBelow(VALUES)));
    else if (!(await map.get(key))) throw new Error(`there is no key ${key}`);
  };
}

async function main(): Promise<void> {
  assert(endpoints.length > 0, "usage: run.sh [OPTION…] ENDPOINT…");
  assert(["write", "read_linearizable"].includes(options.operation), "--operation: use write or read_linearizable");
  const values = Array.from({ length: VALUES }, () => Buffer.alloc(VALUE_BYTES).map(() => randomBelow(256)));
  const operations = endpoints.map((endpoint) => connect(endpoint, values));

  // A client connects on first use.
  for (const operate of operations) await operate();
  console.log("ready");

  const begin = performance.now() + Number(options["warm-up"]) * 1_000;
  const end = begin + Number(options.seconds) * 1_000;
  const latenciesMs: number[] = [];
  const runSlot = async (operate: () => Promise<unknown>): Promise<void> => {
    for (let started = performance.now(); started < end;) {
      await operate();
      const now = performance.now();
      if (now >= begin && now < end) latenciesMs.push(now - started);
      started = now;
    }
  };
  await Promise.all(
    Array.from({ length: Number(options["in-flight"]) }, (_, slot) => runSlot(cyclic(operations, slot))),
  );
  process.stdout.write(latenciesMs.map((latency) => `${Math.round(latency * 1e6)}\n`).join(""));
}

void main();
