import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { PATIENCE_MS, testWithSidecar, until } from "./support";

testWithSidecar("a closing client keeps its term until the leader's work has settled", async (observer, sidecar) => {
  const [client, steps] = [sidecar.client({ timeoutMs: PATIENCE_MS }), new EventEmitter()];
  const leading = client.group("group").lead(async ({ signal, fence }) => {
    steps.emit("started");
    await once(signal, "abort");
    await client.map("map").fenced(fence()).put("progress", "saved");
  });
  await once(steps, "started");

  await Promise.all([client.close(), assert.rejects(leading, { code: "closed" })]);

  assert.equal((await observer.map("map").get("progress"))?.value.toString(), "saved");
  await until(() => observer.group("group").members(), []);
});

testWithSidecar("work that ignores its signal does not keep a client from closing", async (observer, sidecar) => {
  const [client, steps] = [sidecar.client({ timeoutMs: 1_000 }), new EventEmitter()];
  void client.group("group").lead(() => {
    steps.emit("started");
    return once(steps, "never");
  });
  await once(steps, "started");

  await client.close();

  await until(() => observer.group("group").members(), []);
});

testWithSidecar("a member that has released a future term can lead again", async (client) => {
  await using member = await client.group("group").join();
  const { term } = await member.elected();

  await member.release(term + 1_000_000n);
  await until(() => member.guard(), term);
  await member.release(term);

  await until(() => member.guard(), term + 1n);
});
