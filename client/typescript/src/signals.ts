import { ignore } from "./errors";
import { startTimer } from "./runtime";

/** The longest delay that a timer of Node.js takes. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

const subscribers = new WeakMap<AbortSignal, Set<() => void>>();

function notify(this: AbortSignal): void {
  for (const callback of subscribers.get(this) ?? []) callback();
}

/**
 * Calls back when the signal is aborted, at once if it already is. Returns the function that unsubscribes.
 *
 * All subscribers of a signal share one listener: Node.js warns of more than ten, and scans them for each new one.
 */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (!signal) return ignore;
  if (signal.aborted) {
    callback();
    return ignore;
  }

  const callbacks = subscribers.get(signal) ?? new Set();
  subscribers.set(signal, callbacks);
  if (callbacks.size === 0) signal.addEventListener("abort", notify, { once: true });
  callbacks.add(callback);
  return () => {
    if (callbacks.delete(callback) && callbacks.size === 0) signal.removeEventListener("abort", notify);
  };
}

/** Is aborted with any of its parents. Unlike `AbortSignal.any`, it leaves nothing in them once it has ended. */
export class Scope extends AbortController {
  readonly #subscriptions: (() => void)[] = [];

  constructor(...parents: (AbortSignal | undefined)[]) {
    super();
    for (const parent of parents) {
      if (!this.signal.aborted) this.#subscriptions.push(onAbort(parent, () => this.abort(parent?.reason)));
    }
  }

  override abort(reason?: unknown): void {
    this[Symbol.dispose]();
    super.abort(reason);
  }

  /** Detaches it from its parents. */
  [Symbol.dispose](): void {
    for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe();
  }
}

/** Waits until the signal is aborted, at most for this time. Returns whether the time has passed. */
export async function outlasts(delayMs: number, signal: AbortSignal | undefined): Promise<boolean> {
  let timer: NodeJS.Timeout | undefined;
  let unsubscribe: () => void = ignore;
  await new Promise<void>((resolve) => {
    if (delayMs !== Infinity) timer = startTimer(resolve, Math.min(Math.max(delayMs, 0), TIMER_MS_MAX));
    unsubscribe = onAbort(signal, resolve);
  });
  timer?.close();
  unsubscribe();
  return !signal?.aborted;
}

/** Waits for this time, or rejects with the reason of the first signal that is aborted. */
export async function sleep(delayMs: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
  using scope = new Scope(...signals);
  await outlasts(delayMs, scope.signal);
  scope.signal.throwIfAborted();
}

/** Waits until `event` is aborted. The other signal cancels the wait. */
export async function untilAborted(event: AbortSignal, signal: AbortSignal | undefined): Promise<void> {
  using scope = new Scope(event, signal);
  await outlasts(Infinity, scope.signal);
  signal?.throwIfAborted();
}

/** Waits until the promise has settled or the signal is aborted, at most for this time. Returns false after the time. */
export async function settledWithin(
  delayMs: number,
  promise: Promise<unknown>,
  signal?: AbortSignal,
): Promise<boolean> {
  using settled = new Scope(signal);
  void promise.catch(ignore).then(() => settled.abort());
  return !(await outlasts(delayMs, settled.signal));
}
