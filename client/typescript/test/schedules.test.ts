import assert from "node:assert/strict";
import { schedule } from "node-cron";
import { testWithSidecar, until } from "./support";

const REPLICAS = 3;

testWithSidecar("a schedule runs once for each due time while its replicas stop one by one", async (_, sidecar) => {
  const intervalMs = 100;
  const runs: number[] = [];
  const replicas = Array.from({ length: REPLICAS }, () => {
    const stop = new AbortController();
    const options = { intervalMs, graceMs: 3_600_000, signal: stop.signal };
    return {
      stop,
      running: sidecar
        .client()
        .group("jobs")
        .runSchedule("tick", options, ({ dueMs }) => runs.push(dueMs)),
    };
  });

  for (const { stop, running } of replicas) {
    const wanted = runs.length + 5;
    await until(() => runs.length >= wanted, true);
    await until(() => Math.max(...runs) - Math.min(...runs) === (runs.length - 1) * intervalMs, true);
    stop.abort();
    await running;
  }
  assert.equal(new Set(runs).size, runs.length);
});

testWithSidecar("node-cron runs a job on one replica, and skips it on the others", async (_, sidecar) => {
  const runs: number[] = [];
  let skipped = 0;
  const tasks = Array.from({ length: REPLICAS }, () => {
    const options = { name: "tick", distributed: true, runCoordinator: sidecar.client().map("runs").runCoordinator() };
    const task = schedule("* * * * * *", ({ date }) => runs.push(date.getTime()), options);
    task.on("execution:skipped", () => void skipped++);
    return task;
  });

  try {
    await until(() => runs.length >= 2 && skipped >= 2 * (REPLICAS - 1), true);
  } finally {
    for (const task of tasks) await task.destroy();
  }
  assert.equal(new Set(runs).size, runs.length);
});
