import {
  type Change,
  type Condition,
  CoterieError,
  type DistributedMap,
  type MapEvent,
  type RateLimiter,
} from "@coterie/client";
import { type Arguments, type Call, type Calls, collect, pick } from "./call";

function map(call: Call): DistributedMap {
  const entries = call.client.map(call.args.name);
  return call.args.fence ? entries.fenced(call.object("fence")) : entries;
}

function limiter(call: Call): RateLimiter {
  const { key, limit, periodMs } = call.args;
  return map(call).rateLimiter(key, { limit, periodMs });
}

function mismatch(): never {
  throw new CoterieError("revision_mismatch", "");
}

function condition({ kind, key, value, ifRevision }: Arguments): Condition {
  if (kind === "absent") return { key, ifAbsent: true };
  if (kind === "present") return { key, ifPresent: true };
  return kind === "value" ? { key, ifValue: value } : { key, ifRevision };
}

function change({ kind, key, value, by, ...bounds }: Arguments): Change {
  if (kind === "put") return { key, value };
  return kind === "add" ? { key, add: by, ...pick(bounds, "min", "max") } : { key, delete: true };
}

function event(source: MapEvent): object {
  return { ...source, position: source.id, kind: "entries" in source ? "entries" : source.kind };
}

export const maps: Calls = {
  "client.maps": (call) => collect(call.client.maps(call.options("prefix")), (item) => pick(item, "name", "entries")),
  "map.get": (call, { key }) => map(call).get(key, call.options()),
  "map.get_fenced": (call, { key }) => map(call).getFenced(key, call.options()),
  "map.expiry": async (call, { key }) => {
    const entry = await map(call).getWithExpiry(key, call.options());
    return entry && { atMs: entry.expiresMs, ephemeral: entry.ephemeral };
  },
  "map.put": async (call, { key, value, ifRevision }) => {
    const options = call.options("ttlMs", "ephemeral");
    if (ifRevision === undefined) return map(call).put(key, value, options);
    if (ifRevision === 0n) return (await map(call).putIfAbsent(key, value, options)) ?? mismatch();
    return (await map(call).putIf(key, value, ifRevision, options)) ?? mismatch();
  },
  "map.delete": async (call, { key, ifRevision }) => {
    if (ifRevision === undefined) await map(call).delete(key, call.options());
    else if (!(await map(call).deleteIf(key, ifRevision, call.options()))) mismatch();
  },
  "map.drop": (call) => map(call).drop(call.options()),
  "map.touch": (call, { key }) => map(call).touch(key, call.options("ttlMs", "ifRevision")),
  "map.add": async (call, { key, by }) => {
    const { value, ...rest } = await map(call).add(key, by, call.options("ttlMs"));
    return { sum: value, ...rest };
  },
  "map.list": (call) => collect(map(call).list(call.options("prefix"))),
  "map.transact": async (call, { conditions, changes }) => {
    const { revision, results } = await map(call).transact(
      conditions.map(condition),
      changes.map(change),
      call.options(),
    );
    return { revision, results: results.map(({ previousRevision, sum }) => ({ previous: previousRevision, sum })) };
  },
  "map.watch": (call) =>
    call.stream(map(call).watchTransactions(call.options("prefix", "after")), (events) => events.map(event)),

  "counter.add": (call, { key, by }) => map(call).counter(key).add(by, call.options("min", "max")),
  "counter.get": (call, { key }) => map(call).counter(key).get(call.options()),
  "counter.reserve": async (call, { key, count }) => {
    const { first, last } = await map(call).counter(key).reserve(count, call.options());
    return [first, last];
  },
  "counter.reset": (call, { key }) => map(call).counter(key).reset(call.options()),

  "limiter.try_acquire": (call, { permits }) => limiter(call).tryAcquire(permits, call.options()),
  "limiter.acquire": (call, { permits }) => limiter(call).acquire(permits, call.options()),

  "latch.count_down": (call, { key, count }) => map(call).latch(key, count).countDown(call.options()),
  "latch.remaining": (call, { key, count }) => map(call).latch(key, count).remaining(call.options()),
  "latch.wait": (call, { key, count }) => map(call).latch(key, count).wait(call.options()),
};
