// What is built on a counter: rate limiters and latches.
import {
  CALL,
  type CallOptions,
  checkInteger,
  checkNumber,
  checkOptions,
  type ReadOptions,
  WRITE,
  type WriteOptions,
} from "../arguments";
import { unless } from "../errors";
import { Maps } from "../generated/methods";
import { WAIT_MS_MAX } from "../retry";
import type { NumberEntry } from "./number";

export interface RateLimit {
  /** The permits of one window. */
  limit: number;
  /** The length of a window, 100 ms to 366 days. */
  periodMs: number;
}

/** Its window is fixed, and starts with its first permit. So up to twice the limit can pass around a window's end. */
export class RateLimiter {
  readonly limit: number;
  readonly periodMs: number;

  /** @internal */
  constructor(
    private readonly taken: NumberEntry,
    rate: RateLimit,
  ) {
    checkOptions(rate, ["limit", "periodMs"], "rate");
    this.limit = checkInteger("limit", rate.limit, 1);
    this.periodMs = checkNumber("periodMs", rate.periodMs, 100, WAIT_MS_MAX);
  }

  /** Takes the permits if the current window has them, and returns whether it did. */
  async tryAcquire(permits = 1, options: WriteOptions = {}): Promise<boolean> {
    checkInteger("permits", permits, 1, this.limit);
    const bounded = { ...checkOptions(options, WRITE), max: this.limit, ttlMs: this.periodMs };
    return (await unless("out_of_range", this.taken.add(permits, bounded))) !== undefined;
  }

  /** Waits for a window that has the permits, in order with all processes. In an outage, it fails as a read does. */
  async acquire(permits = 1, options: CallOptions = {}): Promise<void> {
    const { taken, limit, periodMs } = this;
    checkInteger("permits", permits, 1, limit);
    checkOptions(options, CALL);

    const request = { ...taken.map.address, key: taken.key, permits, limit, periodMs, waitMs: WAIT_MS_MAX };
    await taken.map.connection.wait(Maps.TakePermits, request, options, () => taken.get(options));
  }
}

/** Opens after `count` calls of `countDown`. Its entry counts up from 0; delete that to close the latch again. */
export class Latch {
  /** @internal */
  constructor(
    private readonly events: NumberEntry,
    readonly count: number,
  ) {
    checkInteger("count", count, 0);
  }

  /** Counts one event, and returns how many are missing. */
  async countDown(options: WriteOptions = {}): Promise<number> {
    const counted = await unless(
      "out_of_range",
      this.events.add(1, { ...checkOptions(options, WRITE), max: this.count }),
    );
    return this.count - Number(counted ?? this.count);
  }

  /** Reads how many events are missing. */
  async remaining(options: ReadOptions = {}): Promise<number> {
    return Math.max(this.count - Number(await this.events.get(options)), 0);
  }

  /** Waits until the latch is open. */
  async wait(options: CallOptions = {}): Promise<void> {
    const { events, count } = this;
    // A wait carries no fence, so this read records the token.
    if (events.map.address.fence) await events.get(checkOptions(options, CALL));

    const request = { ...events.map.address, key: events.key, min: count, waitMs: WAIT_MS_MAX };
    await events.map.connection.wait(Maps.WaitForNumber, request, checkOptions(options, CALL));
  }
}
