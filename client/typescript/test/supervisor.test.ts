import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import type { Client, Job, RunningShard, Shard, ShardHandler, ShardWork } from "@coterie/client";
import type { Sidecar } from "@coterie/client/testing";
import { blockWhile, PATIENCE_MS, testWithSidecar, until } from "./support";

const ENDINGS = { returns: () => undefined, throws: () => Promise.reject(new Error("the disk is full")) };

function withLog(sidecar: Sidecar): [Client, string[]] {
  const log: string[] = [];
  return [sidecar.client({ timeoutMs: PATIENCE_MS, logger: { warn: (line) => log.push(line) } }), log];
}

const losses = (log: string[]): string[] => log.filter((line) => /^coterie: \w+ lost/.test(line));

for (const [ending, end] of Object.entries(ENDINGS)) {
  testWithSidecar(`a leader's work that ${ending} is cancelled before its term is released`, async (_, sidecar) => {
    const [client, log] = withLog(sidecar);
    await using member = await client.group("group").join();
    let wasLeading: boolean | undefined;

    const leading = member.lead(({ signal, term }) => {
      signal.addEventListener("abort", () => (wasLeading = member.guard() === term));
      return end();
    });
    await Promise.allSettled([leading]);

    assert.equal(wasLeading, true);
    assert.deepEqual(log, []);
  });

  testWithSidecar(`a shard's work that ${ending} is cancelled and not held at the next run`, async (_, sidecar) => {
    const [client, log] = withLog(sidecar);
    const [stop, runs] = [new AbortController(), [] as Shard[]];
    let seen: unknown;
    const work: ShardWork = (shard) => {
      if (runs.push(shard) === 1) return end();
      seen = runs.map(({ signal, isHeld }) => ({ aborted: signal.aborted, held: isHeld() }));
      stop.abort();
    };

    await client.group("group").ownShards(1, work, { signal: stop.signal });

    assert.deepEqual(seen, [
      { aborted: true, held: false },
      { aborted: false, held: true },
    ]);
    assert.deepEqual(losses(log), []);
  });

  testWithSidecar(`a task's handler that ${ending} is cancelled by the time of its settlement`, async (_, sidecar) => {
    const [client, log] = withLog(sidecar);
    const [group, jobs] = [client.group("group"), [] as Job<unknown>[]];
    await group.create();
    await using worker = group.worker().handle("queue", (job) => {
      jobs.push(job);
      return end();
    });
    void worker.run();

    await Promise.allSettled([group.queue("queue").typed().call(0, { maxAttempts: 1 })]);

    assert.equal(jobs[0]?.signal.aborted, true);
    assert.deepEqual(losses(log), []);
  });
}

testWithSidecar(
  "a handler outlasts failed work for a while, and is cancelled before the next run",
  async (_, sidecar) => {
    const [client] = withLog(sidecar);
    const [group, stop, steps] = [client.group("group"), new AbortController(), new EventEmitter()];
    const [runs, handlers] = [[] as RunningShard[], [] as Shard[]];
    const work = (shard: RunningShard): Promise<unknown> => {
      runs.push(shard);
      return once(steps, "never", { signal: shard.signal });
    };
    const chat: ShardHandler = async (shard, message) => {
      handlers.push(shard);
      await message.ack();
      if (message.value.toString() === "slow") await once(shard.signal, "abort");
    };
    const owning = group.ownShards(1, work, { receivers: { chat }, signal: stop.signal });
    await until(() => runs.length, 1);
    for (const value of ["quick", "slow"]) await group.messages("chat").sendToOwner("key", value);
    const [failed, quick, slow] = [...runs, ...handlers];
    assert(failed && quick && slow);
    await until(() => quick.signal.aborted, true);

    steps.emit("error", new Error(`half of a pair \ud83e\n${"x".repeat(2_000_000)}`));
    await once(failed.signal, "abort");
    assert.deepEqual([failed.isHeld(), slow.isHeld(), slow.signal.aborted], [false, true, false]);

    await group.messages("chat").sendToOwner("key", "late");
    assert.deepEqual([runs.length, slow.isHeld(), slow.signal.aborted], [2, false, true]);
    stop.abort();
    await owning;
  },
);

testWithSidecar("work that returns keeps its shard, whose properties reach handlers and later runs", async (client) => {
  type CountingShard = Shard & { runs?: number };
  const [group, stop, handled] = [client.group("group"), new AbortController(), [] as Shard[]];
  let latest: CountingShard | undefined;
  const work = (shard: CountingShard): void => {
    shard.runs = (shard.runs ?? 0) + 1;
    latest = shard;
  };
  const chat: ShardHandler = (shard: CountingShard, message) => {
    handled.push(shard);
    return message.reply(`${shard.runs === latest?.runs} ${latest?.isHeld()} ${shard.signal.aborted}`);
  };
  const owning = group.ownShards(1, work, { receivers: { chat }, signal: stop.signal });
  await until(() => (latest?.runs ?? 0) > 1, true);

  assert.equal(String(await group.messages("chat").sendToOwner("key", "")), "true true false");
  await until(() => handled[0]?.signal.aborted, true);
  assert.equal(handled[0]?.isHeld(), true);
  stop.abort();
  await owning;
  assert.deepEqual([latest?.isHeld(), handled[0].isHeld()], [false, false]);
});

testWithSidecar("a shard that keeps failing shows its error, and its move is no loss", async (_, sidecar) => {
  const [client, log] = withLog(sidecar);
  const [group, stop, tokens] = [client.group("group"), new AbortController(), [] as bigint[]];
  const work: ShardWork = ({ token }) => {
    tokens.push(token);
    return token === tokens[0] ? ENDINGS.throws() : undefined;
  };
  const owning = group.ownShards(1, work, { signal: stop.signal });

  await until(() => new Set(tokens).size, 2);
  assert.equal(tokens.filter((token) => token === tokens[0]).length, 3);
  assert.equal((await group.shards()).failures?.[0]?.error, "the disk is full");
  stop.abort();
  await owning;
  assert.deepEqual(losses(log), []);
});

testWithSidecar("a member is suspended while its cancelled work has not returned", async (_, sidecar) => {
  const [client] = withLog(sidecar);
  const [group, steps, terms] = [client.group("group"), new EventEmitter(), [] as bigint[]];
  await group.create({ releaseTimeoutMs: 100 });
  await using member = await group.join();
  const leading = member.lead(({ term }) => (terms.push(term) === 1 ? once(steps, "return") : undefined));
  await until(() => terms.length, 1);

  await group.stepDown();
  await until(() => member.suspension.includes(`term ${terms[0]}`), true);
  await until(async () => (await group.members())[0]?.suspension, member.suspension);

  steps.emit("return");
  await leading;
  assert.equal(member.suspension, "");
});

testWithSidecar(
  "a blocked event loop logs each loss once, and a worker whose handler hangs pauses",
  async (_, sidecar) => {
    const [client, log] = withLog(sidecar);
    const [group, steps] = [client.group("group"), new EventEmitter()];
    const [queue, started] = [group.queue("queue"), [] as AbortSignal[]];
    const work = ({ signal }: { signal: AbortSignal }): Promise<unknown> => {
      started.push(signal);
      return once(signal, "abort");
    };
    await group.create();
    await queue.submit('"hang"', { holdMs: 3_000 });
    const worker = group.worker({ confirmTimeoutMs: 3_600_000 }).handle("queue", async (job) => {
      if (job.value === "hang") await work(job).then(() => once(steps, "return"));
      return job.attemptsUsed;
    });
    void Promise.allSettled([group.lead(work), group.ownShards(2, work), worker.run()]);
    await until(() => started.length, 4);
    // This lease begins last, so its end shows that the other validities have ended.
    await client.lock("lock").acquire();

    blockWhile(
      sidecar,
      `const group = client.group("group");
    await (await group.queue("queue").consume().next()).value.ack();
    await client.lock("lock").acquire();
    await group.lead(() => {})`,
    );
    await until(() => started.slice(0, 4).every(({ aborted }) => aborted), true);
    await until(async () => (await queue.get()).consumers, 0);
    const claims = losses(log).map((line) => /(\w+) lost .* cause=.*blocked for \d+ ms"$/.exec(line)?.[1] ?? line);
    assert.deepEqual(claims.sort(), ["leadership", "lock", "shards", "task"]);

    steps.emit("return");
    assert.equal(await queue.typed().call("next"), 1);
  },
);

testWithSidecar("one process starts and releases as many shards as a group can have", async (_, sidecar) => {
  const [client, log] = withLog(sidecar);
  const [count, stop, started] = [4_096, new AbortController(), new Set<number>()];
  const work: ShardWork = ({ index, signal }) =>
    started.add(index).size < count ? once(signal, "abort") : stop.abort();

  await client.group("group").ownShards(count, work, { signal: stop.signal });

  const { owners } = await client.group("group").shards();
  assert.equal(owners.filter(({ member }) => !member).length, count);
  assert.deepEqual(log, []);
});
