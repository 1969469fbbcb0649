import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { type Shard, shardOf, type ShardOptions } from "@coterie/client";
import { PATIENCE_MS, testWithSidecar, until } from "./support";

testWithSidecar("a closing client keeps its shard until the last checkpoint", async (observer, sidecar) => {
  const [client, steps] = [sidecar.client({ timeoutMs: PATIENCE_MS }), new EventEmitter()];
  const owning = client.group("group").ownShards(1, async ({ signal, fence }) => {
    steps.emit("started");
    await once(signal, "abort");
    await client.map("map").fenced(fence()).put("progress", "saved");
  });
  await once(steps, "started");

  await Promise.all([client.close(), assert.rejects(owning, { code: "closed" })]);

  assert.equal((await observer.map("map").get("progress"))?.value.toString(), "saved");
  await until(() => observer.group("group").members(), []);
});

testWithSidecar("work that blocks the event loop sees its validity end, and runs again", async (client) => {
  const [stop, runs] = [new AbortController(), [] as Shard[]];
  const work = (shard: Shard): void => {
    if (runs.push(shard) === 2) return stop.abort();
    while (!shard.signal.aborted) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  };

  await client.group("group").ownShards(1, work, { signal: stop.signal });

  assert.equal(runs[1]?.token, runs[0]?.token);
  assert.match(String(runs[0]?.signal.reason), /not confirmed in time/);
});

testWithSidecar("a wrong argument for shards is named, and creates no group", async (client) => {
  const group = client.group("group");
  const wrong = {
    maxShards: 1.5,
    rebalanceDelayMs: -1,
    rebalanceDelay: 5,
    waitForReady: 1,
    confirmTimeoutMs: 5,
    receivers: { chat: "text" },
  };
  for (const [name, value] of Object.entries(wrong)) {
    const options: ShardOptions = { [name]: value };
    await assert.rejects(group.ownShards(2, String, options), {
      code: "invalid_argument",
      message: RegExp(`^${name}`),
    });
  }
  assert.throws(() => shardOf("key", 0), { message: /^count/ });
  await assert.rejects(group.get(), { code: "group_unknown" });
});
