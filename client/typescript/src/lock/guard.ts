import { CALL, type CallOptions, checkOptions } from "../arguments";
import { CoterieError, hasCode, ignore } from "../errors";
import { Locks } from "../generated/methods";
import type { Fence } from "../handle";
import { loggable } from "../json";
import { onAbort, outlasts, untilAborted } from "../signals";
import { quoted } from "../telemetry";
import { UPKEEP_TIMEOUT_MS } from "../transport/connection";
import { Validity } from "../validity";
import { abandon, type Grant, renew } from "./acquire";

const RENEW_INTERVAL_MS_MIN = 20;

/** A held lock or share. The SDK renews it until it is released or lost, and so long it keeps the process alive. */
export class Guard implements AsyncDisposable {
  /** Is aborted when the lock is lost or released. Reading it checks the clock, as {@link isHeld} does. */
  readonly signal: AbortSignal;
  readonly #grant: Grant;
  readonly #validity: Validity;
  #release: Promise<void> | undefined;

  /** @internal */
  constructor(grant: Grant) {
    this.#grant = grant;
    const { lock, token, share } = grant.holder;
    this.#validity = new Validity(
      grant.deadline,
      (cause) => this.#ended(`was lost: ${cause}`),
      (cause) => grant.connection.warn(`lock lost lock=${quoted(lock)} token=${token || share} cause=${quoted(cause)}`),
    );
    this.signal = this.#validity.signal;

    const unsubscribe = onAbort(grant.call.ended, () => this.#validity.lose("its connection has ended"));
    onAbort(this.signal, unsubscribe);
    void grant.connection.untraced(() => this.#keep());
  }

  /**
   * Returns whether the lock is held. It reads the clock, so it is false past the lease even if the event loop is busy.
   *
   * Check it immediately before you act. Only a fencing token covers a pause after the check, and a connection that
   * breaks while the event loop is busy.
   */
  isHeld(): boolean {
    return this.#validity.holds();
  }

  /** Waits until the lock is lost or released. */
  async lost(options: CallOptions = {}): Promise<void> {
    await untilAborted(this.signal, checkOptions(options, CALL).signal);
  }

  /** Releases the lock. Fails with `token_unknown` if it was lost: your work may have overlapped with another's. */
  release(): Promise<void> {
    return (this.#release ??= this.#releaseOnce());
  }

  /** Works like {@link release}, unless you have called that. */
  get [Symbol.asyncDispose](): () => Promise<void> {
    // `await using` reads this property where its block begins.
    this.enterBlock();
    return () => this.#release?.catch(ignore) ?? this.release();
  }

  /** @internal Makes a close wait for the release. It waits for no other guard, because only the close may end that. */
  enterBlock(): void {
    const ended = new Promise<void>((resolve) => onAbort(this.signal, resolve));
    void this.#grant.connection.keepOpenForHolder(ended.then(() => this.#release).catch(ignore));
  }

  async #releaseOnce(): Promise<void> {
    const { connection, holder, call } = this.#grant;
    if (!this.isHeld()) {
      // The sidecar may count the lease as running for longer than this process does.
      await abandon(connection, holder);
      throw this.signal.reason;
    }

    this.#validity.abort(this.#ended("was released"));
    try {
      await connection.write(Locks.Release, holder);
    } catch (error) {
      // A stream that breaks during the release has released the lock.
      if (call.isOpen) throw error;
    }
  }

  async #keep(): Promise<void> {
    const validity = this.#validity;
    while (await outlasts(Math.max(validity.deadline.remainingMs() / 3, RENEW_INTERVAL_MS_MIN), this.signal)) {
      try {
        validity.extend(await renew(this.#grant, this.signal, UPKEEP_TIMEOUT_MS));
      } catch (error) {
        if (hasCode(error, "token_unknown")) validity.lose(error.message);
      }
    }
    // A long lease outlasts its validity, and would keep the waiters out.
    if (!this.#release) await abandon(this.#grant.connection, this.#grant.holder);
  }

  #ended(how: string): CoterieError {
    return new CoterieError("token_unknown", `the lock "${this.#grant.holder.lock}" ${how}`);
  }
}

/** A lock that is held whole, and so has a fencing token. */
export class LockGuard extends Guard {
  static {
    loggable(this.prototype);
  }

  /** Exceeds the token of every earlier holder. Pass it to the resource that the lock protects. */
  readonly token: bigint;
  readonly #fence: Fence;

  /** @internal */
  constructor(grant: Grant) {
    super(grant);
    const { lock, partitionGroup, token } = grant.holder;
    this.token = token;
    this.#fence = { lock, partitionGroup, token };
  }

  /** Returns the fence of this holder, for `map.fenced`. */
  fence(): Fence {
    return loggable(this.#fence);
  }
}
