import { type CallOptions, checkFunction, checkInteger, checkNumber, checkOptions } from "./arguments";
import { isTransient } from "./errors";
import { now } from "./runtime";
import { sleep } from "./signals";

/** The longest wait or delay that a sidecar accepts: 366 days. */
export const WAIT_MS_MAX = 366 * 24 * 3_600_000;

/** Exponential backoff, for {@link retry} and for a worker's handler. */
export interface RetryPolicy {
  /** Default: 100. */
  firstPauseMs?: number | undefined;
  /** How much longer each pause is than the one before. Default: 2. */
  factor?: number | undefined;
  /** Default: 10,000, or the first pause if that is longer. */
  longestPauseMs?: number | undefined;
  /** The largest fraction by which a pause is shortened at random. Default: 0.2. */
  jitter?: number | undefined;
  /** The most attempts, including the first, or `Infinity`. Default: 10. */
  attempts?: number | undefined;
}

export interface RetryOptions extends RetryPolicy, CallOptions {
  /** No attempt starts later than this after the first. Default: no limit. */
  totalTimeMs?: number | undefined;
}

export const POLICY = ["firstPauseMs", "factor", "longestPauseMs", "jitter", "attempts"] as const;

/** A checked policy with its defaults. */
export class Backoff {
  readonly firstPauseMs: number;
  readonly factor: number;
  readonly longestPauseMs: number;
  readonly jitter: number;
  readonly attempts: number;

  constructor({ firstPauseMs = 100, factor = 2, longestPauseMs, jitter = 0.2, attempts = 10 }: RetryPolicy) {
    checkNumber("firstPauseMs", firstPauseMs, 1);
    this.longestPauseMs = Math.min(
      checkNumber("longestPauseMs", longestPauseMs ?? Math.max(10_000, firstPauseMs), 1),
      WAIT_MS_MAX,
    );
    this.firstPauseMs = Math.min(firstPauseMs, this.longestPauseMs);
    this.factor = checkNumber("factor", factor, 1);
    this.jitter = checkNumber("jitter", jitter, 0, 1);
    this.attempts = attempts === Infinity ? attempts : checkInteger("attempts", attempts, 1);
  }

  /** Returns the pause after this attempt. The first is 1. */
  pauseMs(attempt: number): number {
    const pauseMs = Math.min(this.firstPauseMs * this.factor ** (attempt - 1), this.longestPauseMs);
    return pauseMs * (1 - this.jitter * Math.random());
  }
}

/** The pauses between the attempts of one call. */
export const CALL_BACKOFF = new Backoff({ firstPauseMs: 10, longestPauseMs: 250 });
/** The pauses before a stream or a long wait is opened again. */
export const STREAM_BACKOFF = new Backoff({ firstPauseMs: 20, longestPauseMs: 1_000 });

/**
 * Calls `operation` until it succeeds. When the policy ends, it rejects with the last error.
 *
 * Only a `CoterieError` with the advice `now` or `later` is retried, but never the code `unknown`: a new call could
 * apply that write twice. The whole operation runs again, including its writes that had succeeded.
 */
export async function retry<T>(operation: () => T | Promise<T>, options: RetryOptions = {}): Promise<T> {
  checkFunction("operation", operation);
  const { signal, totalTimeMs = Infinity } = checkOptions(options, [...POLICY, "totalTimeMs", "signal"]);
  const backoff = new Backoff(options);
  const deadline = now() + checkNumber("totalTimeMs", totalTimeMs, 0);

  signal?.throwIfAborted();
  for (let attempt = 1; ; attempt++) {
    try {
      return await operation();
    } catch (error) {
      const pauseMs = backoff.pauseMs(attempt);
      const isLast = attempt >= backoff.attempts || now() + pauseMs > deadline;
      if (!isTransient(error) || error.code === "unknown" || isLast) throw error;
      await sleep(pauseMs, signal);
    }
  }
}
