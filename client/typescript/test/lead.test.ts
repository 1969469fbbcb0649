import assert from "node:assert/strict";
import { EventEmitter, on, once } from "node:events";
import { test } from "node:test";
import type { Leadership } from "@coterie/client";
import { Sidecar } from "@coterie/client/testing";

test("work stops and resumes with the lead", async () => {
  await using sidecar = await Sidecar.start();
  const log = new EventEmitter();
  const events = on(log, "event");
  const next = async () => ((await events.next()).value as unknown[])[0];

  // Stands for your code.
  async function work({ term, signal }: Leadership) {
    log.emit("event", term);
    await once(signal, "abort");
    log.emit("event", "stopped");
  }

  const stop = new AbortController();
  const leading = sidecar.client().group("workers").lead(work, { signal: stop.signal });
  const first = await next();

  const rival = await sidecar.takeLead("workers");
  assert.equal(await next(), "stopped");

  await sidecar.returnLead("workers");
  assert.deepEqual([first, await next()], [rival - 1n, rival + 1n]);
  stop.abort();
  await assert.rejects(leading, { name: "AbortError" });
});
