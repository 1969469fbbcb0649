// Runs the application's function for a lead, a shard, a message or a task.
//
//   running ── its claim ends ──▶ cancelled ── 1 s ──▶ overdue
//      └──────────────────────────────┴───────────────────┴── it settles ──▶ ended
//
// Each run has its own signal, which is aborted at the latest when the run ends. So whatever the function has left
// running stops before its claim is released, and before the next run starts.
import { startTimer } from "./runtime";
import { onAbort } from "./signals";
import { ClockedScope } from "./validity";

/** How long cancelled work may take to settle before it is overdue. */
export const CANCEL_WAIT_MS = 1_000;
/** All runs share it, because a stack trace costs more than a short run. */
const RUN_ENDED = new DOMException("the run has ended", "AbortError");

export type Outcome<T> = PromiseSettledResult<T> & {
  /** Whether its claim ended before the function settled. */
  isCancelled: boolean;
};

/** Calls `work` once, unless `claim` is aborted. `onOverdue` gets `true` after the wait, and `false` at the run's end. */
export async function supervise<T>(
  work: (signal: AbortSignal) => T | Promise<T>,
  claim: AbortSignal,
  onOverdue?: (isOverdue: boolean) => void,
): Promise<Outcome<T>> {
  const run = new ClockedScope(claim);
  let timer: NodeJS.Timeout | undefined;
  let isOverdue = false;
  const unsubscribe = onAbort(claim, () => {
    if (onOverdue) timer = startTimer(() => onOverdue((isOverdue = true)), CANCEL_WAIT_MS);
  });

  try {
    claim.throwIfAborted();
    const value = await work(run.signal);
    return { status: "fulfilled", value, isCancelled: claim.aborted };
  } catch (reason) {
    return { status: "rejected", reason, isCancelled: claim.aborted };
  } finally {
    unsubscribe();
    timer?.close();
    run.abort(RUN_ENDED);
    if (isOverdue) onOverdue?.(false);
  }
}

/** The runs that have not settled. */
export class RunSet extends Set<Promise<unknown>> {
  track<T>(run: Promise<T>): Promise<T> {
    const tracked: Promise<T> = run.finally(() => this.delete(tracked));
    this.add(tracked);
    return tracked;
  }

  /** Waits for the present runs. */
  async settled(): Promise<void> {
    await Promise.allSettled(this);
  }
}
