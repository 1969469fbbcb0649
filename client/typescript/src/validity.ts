import { performance } from "node:perf_hooks";
import { Scope } from "./signals";

// Fake timers in an application's tests replace the global.
const wallClock = Date.now;

/** Returns monotonic milliseconds. */
export function now(): number {
  return performance.now();
}

/**
 * The time until which a guarantee holds. It is past as soon as the monotonic or the wall clock says so, because the
 * first stands still while the machine is suspended, and the second can be set back.
 */
export class Deadline {
  /** @internal */
  constructor(
    private readonly monotonicMs = now(),
    private readonly wallMs = wallClock(),
  ) {}

  /** @internal */
  plus(durationMs: number): Deadline {
    return new Deadline(this.monotonicMs + durationMs, this.wallMs + durationMs);
  }

  /** Returns the time that is left, or 0. */
  remainingMs(): number {
    return Math.max(Math.min(this.monotonicMs - now(), this.wallMs - wallClock()), 0);
  }

  isPast(): boolean {
    return this.remainingMs() === 0;
  }
}

/** Makes each read of the signal call `refresh` first. No timer fires while the event loop is busy. */
export function refreshOnRead(signal: AbortSignal, refresh: () => unknown): void {
  const refreshed = (property: "aborted" | "reason") => (): unknown => {
    refresh();
    return Reflect.get(AbortSignal.prototype, property, signal);
  };
  Object.defineProperties(signal, {
    aborted: { get: refreshed("aborted") },
    reason: { get: refreshed("reason") },
    throwIfAborted: {
      value() {
        if (signal.aborted) throw signal.reason;
      },
    },
  });
}

/** The lifetime of a lock or a leadership. It is aborted for good at its deadline, unless it is extended before. */
export class Validity extends Scope {
  #timer: NodeJS.Timeout | undefined;
  #hasEnded = false;

  constructor(
    public deadline: Deadline,
    private readonly expired: () => Error,
  ) {
    super();
    refreshOnRead(this.signal, () => this.holds());
    this.extend(deadline);
  }

  holds(): boolean {
    if (!this.#hasEnded && this.deadline.isPast()) this.abort(this.expired());
    return !this.#hasEnded;
  }

  extend(deadline: Deadline): void {
    if (!this.holds()) return;
    this.deadline = deadline;
    clearTimeout(this.#timer);
    // A timer may fire a little early, and is then set again.
    this.#timer = setTimeout(() => this.extend(deadline), deadline.remainingMs());
  }

  override abort(reason?: unknown): void {
    this.#hasEnded = true;
    clearTimeout(this.#timer);
    super.abort(reason);
  }
}
