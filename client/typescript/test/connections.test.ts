import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { Client } from "@coterie/client";
import { blockWhile, PATIENCE_MS, testWithSidecar } from "./support";

// This can fail only with nghttp2 1.67 and 1.68. The next test cuts the connection on every version.
testWithSidecar(
  "closing watches with unread events costs no lock, and another watch no event",
  async (client, sidecar) => {
    const [map, writes] = [client.map("map"), 25];
    const [kept, closed] = [map.watch(), Array.from({ length: 100 }, () => map.watch())];
    await Promise.all([kept, ...closed].map((watch) => watch.next()));
    await using guard = await client.lock("lock").acquire({ ttlMs: PATIENCE_MS });

    blockWhile(sidecar, `for (let i = 0; i < ${writes}; i++) await client.map("map").add("key")`);
    await Promise.all(closed.map((watch) => watch.close()));
    await map.delete("key");

    let seen = 0;
    for await (const event of kept) {
      if (event.kind === "deleted") break;
      assert.equal(event.kind === "put" ? Number(event.entry.value) : event.kind, ++seen);
    }
    assert.deepEqual([seen, guard.isHeld()], [writes, true]);
  },
);

testWithSidecar("a lock outlasts the connections of watches and consumers", async (_, sidecar) => {
  const sockets: Socket[] = [];
  await using proxy = createServer((socket) => {
    const upstream = connect(Number(new URL(sidecar.endpoint).port), "127.0.0.1");
    sockets.push(socket);
    for (const [from, to] of [
      [socket, upstream],
      [upstream, socket],
    ] as const) {
      from
        .on("close", () => to.destroy())
        .on("error", () => to.destroy())
        .pipe(to);
    }
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");

  await using client = new Client(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
  await using guard = await client.lock("lock").acquire();
  const group = client.group("group");
  await group.create();
  await group.queue("queue").submit("");

  for (const items of [group.watch(), group.queue("queue").consume()]) {
    await items.next();
    sockets.at(-1)?.destroy();
    await items.next();
    assert(guard.isHeld());
  }
});

test("a timed acquire without a sidecar ends with its wait, not with the client's timeout", async () => {
  await using client = new Client(`unix:${join(__dirname, "missing.sock")}`, { timeoutMs: PATIENCE_MS });
  const signal = AbortSignal.timeout(PATIENCE_MS / 2);
  await assert.rejects(client.lock("lock").acquire({ waitMs: 100, signal }), { code: "unreachable" });
});
