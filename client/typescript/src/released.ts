// Does for a released sidecar what a current one does itself: it extends holds, counts attempts, paces, and waits.
//
// Such a sidecar delivers tasks with `maxAttempts` 0, and rejects a wait with `not_in_this_version`.
import type { CallOptions } from "./arguments";
import { hasCode, unless } from "./errors";
import { Groups } from "./generated/methods";
import type { GroupAddress } from "./group/member";
import { follow } from "./group/watch";
import { type NumberEntry, numberIn } from "./map/number";
import type { Task } from "./queue/task";
import type { Backoff } from "./retry";
import { now } from "./runtime";
import { onAbort, outlasts, Scope } from "./signals";
import type { Connection } from "./transport/connection";

/** The step by which a restore raises the attempt numbers of all tasks. */
const ATTEMPTS_JUMP = 2 ** 20;
/** How many shards may start after a response without `starts`. */
export const SHARD_STARTS = 8;
/** The pause after a failure of a shard's work, if the sidecar has no `FailShard`. */
export const SHARD_RETRY_MS = 1_000;

type MemberSets = AsyncGenerator<Set<bigint>, void>;

/** Awaits a call, and returns whether the sidecar is too old for it. */
export async function isUnsupported(call: Promise<unknown>): Promise<boolean> {
  return (
    (await unless(
      "not_in_this_version",
      call.then(() => false),
    )) ?? true
  );
}

/** Extends a task until the result is disposed. A task does not say how long its hold is; an extension does. */
export function keepExtended(
  task: Task,
  intervalMs: number,
  ended: AbortSignal,
  lose: (cause: string) => void,
): Disposable {
  const unsubscribe = onAbort(ended, () => lose("its connection has ended"));
  const scope = new Scope(ended);
  onAbort(scope.signal, unsubscribe);

  const extend = async (): Promise<void> => {
    for (let validMs = 0; await outlasts(Math.max(validMs / 3, intervalMs), scope.signal);) {
      try {
        validMs = (await task.extend()).remainingMs();
      } catch (error) {
        validMs = 0;
        if (!scope.signal.aborted && hasCode(error, "task_unknown", "group_unknown")) return lose(error.message);
      }
    }
  };
  void extend();
  return { [Symbol.dispose]: () => scope.abort() };
}

export function requeueUnder(task: Task, backoff: Backoff, reason: string): Promise<void> {
  const used = task.attempt % ATTEMPTS_JUMP;
  return used >= backoff.attempts ? task.fail(reason) : task.requeue({ delayMs: backoff.pauseMs(used) });
}

export async function waitForNumber(
  { map, key }: NumberEntry,
  accepts: (number: bigint) => boolean,
  { signal }: CallOptions,
): Promise<void> {
  // A watch ends when its map is dropped. It also reports longer keys, which follow this one in a snapshot.
  for (;;) {
    for await (const event of map.watch({ prefix: key, signal })) {
      if ("entries" in event && event.first && accepts(numberIn(event.entries.find((entry) => entry.key === key))))
        return;
      if (event.kind === "put" && event.entry.key === key && accepts(numberIn(event.entry))) return;
      if (event.kind === "deleted" && event.key === key && accepts(0n)) return;
    }
  }
}

export async function takePermits(
  limiter: { limit: number; tryAcquire(permits: number, options: CallOptions): Promise<boolean> },
  taken: NumberEntry,
  permits: number,
  options: CallOptions,
): Promise<void> {
  while (!(await limiter.tryAcquire(permits, options))) {
    await waitForNumber(taken, (used) => used <= limiter.limit - permits, options);
  }
}

/**
 * Starts a watch, if the sidecar cannot wait for members. An entrant needs it before it joins: a later one could miss
 * members that have passed the barrier and left.
 */
export async function watchEntrants(
  connection: Connection,
  address: GroupAddress,
  signal: AbortSignal,
): Promise<MemberSets | undefined> {
  const deadline = now() + connection.timeoutMs;
  try {
    if (
      !(await isUnsupported(connection.read(Groups.WaitForMembers, { ...address, members: 1, waitMs: 1 }, { signal })))
    )
      return undefined;
  } catch (error) {
    // The client's own timeout has the same code as the end of the wait.
    if (hasCode(error, "deadline_exceeded") && now() < deadline) return undefined;
    throw error;
  }

  await connection.write(Groups.Create, address, { signal });
  const sets = memberSets(connection, address, signal);
  await sets.next();
  return sets;
}

export async function* memberSets(connection: Connection, address: GroupAddress, signal: AbortSignal): MemberSets {
  let members = new Set<bigint>();
  for await (const change of follow(connection, address, signal)) {
    if ("group" in change) members = new Set(change.group.members.map(({ id }) => id));
    else if (change.kind === "joined") members.add(change.member.id);
    else if (change.kind === "left") members.delete(change.member);
    else continue;
    yield members;
  }
}

export async function waitForMembers(sets: MemberSets, count: number, own?: bigint): Promise<void> {
  for await (const members of sets) {
    if (members.size >= count && (own === undefined || members.has(own))) return;
  }
}
