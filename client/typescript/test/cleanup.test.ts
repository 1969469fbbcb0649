import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import type { Client } from "@coterie/client";
import { output, program, testWithSidecar, until } from "./support";

const NOTHING = { members: 0, waiting: 0, consumers: 0 };
const MANY = 30;

async function traces(client: Client): Promise<typeof NOTHING> {
  const group = client.group("group");
  const [members, lock, queue] = await Promise.all([
    group.members(),
    client.lock("lock").get(),
    group.queue("queue").get(),
  ]);
  return { members: members.length, waiting: lock.waiting, consumers: queue.consumers };
}

/** Starts calls that never end by themselves. Each promise resolves to the error of one. */
async function startWaits(observer: Client, client: Client, signal: AbortSignal): Promise<Promise<unknown>[]> {
  const group = client.group("group");
  await Promise.all([group.create(), observer.lock("lock").acquire()]);
  const submitted = await group.queue("unread").submit("");
  const start = (): Promise<unknown>[] => [
    group.lead((leadership) => once(leadership.signal, "abort"), { signal }),
    group.barrier(1_000).wait({ signal }),
    group.queue("queue").consume({ signal }).next(),
    client.group("missing").leaders({ signal }).next(),
    client.lock("lock").acquire({ signal }),
    client.map("map").latch("latch", 1).wait({ signal }),
    submitted.end({ signal }),
  ];

  const errors = Array.from({ length: MANY }, start)
    .flat()
    .map((call) => call.catch((error: unknown) => error));
  await until(() => traces(observer), { members: MANY, waiting: MANY, consumers: MANY });
  return errors;
}

testWithSidecar("an aborted signal ends every wait with its reason, and leaves nothing", async (client) => {
  const stop = new AbortController();
  const errors = await startWaits(client, client, stop.signal);
  stop.abort("enough");
  assert.deepEqual(new Set(await Promise.all(errors)), new Set(["enough"]));
  await until(() => traces(client), NOTHING);
});

testWithSidecar("a closed client ends every wait and its locks, and leaves nothing", async (observer, sidecar) => {
  const [client, { signal }] = [sidecar.client(), new AbortController()];
  const errors = await startWaits(observer, client, signal);
  const guard = await client.lock("held").acquire({ ttlMs: 3_600_000 });
  const working = client
    .group("group")
    .worker()
    .handle("queue", () => 0)
    .run({ signal });
  await client.close();

  assert(guard.signal.aborted);
  await assert.rejects(working, { code: "closed" });
  await assert.rejects(client.map("map").get("key"), { code: "closed" });
  for (const error of await Promise.all(errors)) assert.match(String(error), /was closed/);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
  await until(() => traces(observer), NOTHING);
  await until(async () => (await observer.lock("held").get()).token, 0n);
});

testWithSidecar("a signal that is already aborted sends nothing", async (client) => {
  const options = { signal: AbortSignal.abort() };
  await assert.rejects(client.map("map").put("key", "", options), { name: "AbortError" });
  await assert.rejects(client.group("group").join(options), { name: "AbortError" });
  await assert.rejects(client.lock("lock").acquire(options), { name: "AbortError" });
  assert.equal(await client.map("map").get("key"), undefined);
  await assert.rejects(client.group("group").get(), { code: "group_unknown" });
});

testWithSidecar("many joins that are aborted at once do not break the connection", async (client) => {
  const [group, stop] = [client.group("group"), new AbortController()];
  await using member = await group.join();
  const joins = Array.from({ length: 1_500 }, () => group.join({ signal: stop.signal }).then((late) => late.leave()));
  setImmediate(() => stop.abort());
  await Promise.allSettled(joins);
  await until(async () => (await group.members()).map(({ id }) => id), [member.id]);
});

testWithSidecar("the end of a block releases what it holds, and a lasting signal keeps no listener", async (client) => {
  const [group, { signal }] = [client.group("group"), new AbortController()];
  let reading;
  {
    await using member = await group.barrier(1).enter({ signal });
    await using guard = await client.lock("lock").acquire({ signal });
    await using consumer = group.queue("queue").consume({ signal });
    await using worker = group.worker().handle("queue", () => 0);
    void worker.run({ signal });
    reading = consumer.next();
    await member.lead(({ fence }) => client.map("map").fenced(fence()).put("key", "", { signal }), { signal });
    await until(() => traces(client), { members: 1, waiting: 0, consumers: 2 });
  }
  assert.equal((await reading).done, true);
  assert.equal((await client.lock("lock").get()).token, 0n);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
  await until(() => traces(client), NOTHING);
});

testWithSidecar(
  "a process lives while it waits, and exits when done without closing its client",
  async (client, sidecar) => {
    const code = `
    const group = client.group("group");
    await group.lead(() => client.lock("lock").run(() => client.map("map").create()));
    for await (const event of group.watch()) break;
    const worker = group.worker({ graceMs: 3_600_000 }).handle("queue", ({ value }) => value + 1);
    worker.run();
    const sum = await group.queue("queue").typed().call(1);
    await worker.stop();
    await client.map("map").counter("waits").add();
    await client.map("map").latch("latch", 1).wait();
    console.log(sum);`;
    const printed = output(process.execPath, program(sidecar, code));
    await client.map("map").latch("waits", 1).wait();
    await client.map("map").latch("latch", 1).countDown();
    assert.equal(await printed, "2");
  },
);

testWithSidecar("a process exits after a close, whatever its client and its fixture held", async (_, sidecar) => {
  const code = `
    await (await import("@coterie/client/testing")).Sidecar.start();
    await (await client.group("group").join()).elected();
    await client.lock("lock").acquire({ ttlMs: 3_600_000 });
    await client.map("map").watch().next();
    client.group("missing").onLeader(() => {});
    await client.close();
    console.log("closed");`;
  assert.equal(await output(process.execPath, program(sidecar, code)), "closed");
});
