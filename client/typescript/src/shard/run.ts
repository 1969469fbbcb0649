import { inspect } from "node:util";
import { CoterieError } from "../errors";
import type { Group } from "../group/group";
import type { Message } from "../group/messages";
import type { Fence } from "../handle";
import { outlasts, Scope } from "../signals";
import { type Deadline, refreshOnRead, type Validity } from "../validity";
import { shardOf } from "./owners";

/** How long a shard's work pauses after it has ended by itself. */
const RERUN_PAUSE_MS = 1_000;
/** How long a run waits for the shard's earlier one. It equals the default release timeout. */
const EARLIER_RUN_TIMEOUT_MS = 5_000;

/** One ownership of a shard. */
export interface Shard {
  /** From 0. */
  readonly index: number;
  /** The fencing token, which is greater than that of every earlier owner of the shard. */
  readonly token: bigint;
  /** Is aborted when the work must stop; for a handler, only when the shard is lost. Reading it checks the clock. */
  readonly signal: AbortSignal;
  /** Returns the fence for `map.fenced`. A map learns of it only from a write, so write before you read a checkpoint. */
  readonly fence: () => Fence;
  /** Returns whether a key belongs to this shard. */
  readonly contains: (key: string) => boolean;
  /** Returns whether this process may act for the shard. It stays true during the last checkpoint before a release. */
  readonly isHeld: () => boolean;
}

export type ShardWork = (shard: Shard) => unknown;
/** Handles a message to a key's owner, and responds with its `reply` or `ack`. */
export type ShardHandler = (shard: Shard, message: Message) => unknown;

/** @internal A shard as the sidecar has listed it. */
export interface Grant {
  readonly index: number;
  readonly token: bigint;
  /** Set once the member is asked to release it. */
  releaseBy?: Deadline;
  run?: ShardRun;
}

/** @internal */
export function notOwner(cause: string): CoterieError {
  return new CoterieError("not_owner", `the work on this shard must stop: ${cause}`, "later");
}

/** @internal A shard's work and handlers during one unbroken period of validity. */
export class ShardRun {
  readonly held: Scope;
  /** Also ends at a stop, and when the member is asked to release. */
  readonly working: Scope;
  /** Resolves when the work and the handlers have ended. */
  readonly settled: Promise<void>;
  readonly #group: Group;
  readonly #shard: Shard;
  /** Is aborted after the wait for the earlier run, or when this one has stopped. */
  readonly #waiting: Scope;
  readonly #handlers = new Set<Promise<void>>();

  /** Calls `release` instead of the work if an earlier run with the same token hangs: only a new token fences that. */
  constructor(
    { group, count, work, lastRuns }: { group: Group; count: number; work: ShardWork; lastRuns: Map<number, ShardRun> },
    readonly grant: Grant,
    validity: Validity,
    private readonly release: () => void,
  ) {
    this.#group = group;
    this.held = new Scope(validity.signal);
    this.working = new Scope(this.held.signal);
    this.#waiting = new Scope(this.working.signal);
    const checkClock = (): void => {
      if (validity.holds() && grant.releaseBy?.isPast()) this.held.abort(notOwner("its release has timed out"));
    };
    refreshOnRead(this.held.signal, checkClock);
    refreshOnRead(this.working.signal, checkClock);

    const { index, token } = grant;
    this.#shard = {
      index,
      token,
      signal: this.working.signal,
      fence: () => ({ ...group.address, shard: index, token }),
      contains: (key) => shardOf(key, count) === index,
      isHeld: () => !this.held.signal.aborted,
    };
    this.settled = this.#repeat(work, lastRuns);
  }

  /** Starts a handler after the wait for the earlier run. Returns false if this one has stopped by then. */
  async deliver(message: Message, handler: ShardHandler): Promise<boolean> {
    await outlasts(Infinity, this.#waiting.signal);
    if (this.working.signal.aborted) return false;

    const handling = this.#call("handler", { ...this.#shard, signal: this.held.signal }, (shard) =>
      handler(shard, message),
    );
    this.#handlers.add(handling);
    void handling.then(() => this.#handlers.delete(handling));
    return true;
  }

  /** Waits for the shard's earlier run, and stops this one if it must not start. */
  async #waitFor(earlier: ShardRun | undefined): Promise<void> {
    if (!earlier) return;
    const waiting = new Scope(this.working.signal);
    void earlier.settled.then(() => waiting.abort());
    await outlasts(EARLIER_RUN_TIMEOUT_MS, waiting.signal);
    if (this.working.signal.aborted || waiting.signal.aborted) return;

    this.#group.connection.warn(`earlier shard work hangs group=${this.#group.name} shard=${this.grant.index}`);
    if (earlier.grant === this.grant) this.release();
  }

  async #repeat(work: ShardWork, lastRuns: Map<number, ShardRun>): Promise<void> {
    await this.#waitFor(lastRuns.get(this.grant.index));
    if (!this.working.signal.aborted) lastRuns.set(this.grant.index, this);
    this.#waiting.abort();

    while (!this.working.signal.aborted) {
      await this.#call("work", this.#shard, work);
      await outlasts(RERUN_PAUSE_MS, this.working.signal);
    }
    await Promise.all(this.#handlers);
  }

  async #call(what: string, shard: Shard, callback: ShardWork): Promise<void> {
    try {
      await callback(shard);
    } catch (error) {
      const isAbort = error === shard.signal.reason || (error as Partial<Error> | undefined)?.name === "AbortError";
      if (shard.signal.aborted && isAbort) return;
      this.#group.connection.warn(
        `shard ${what} failed group=${this.#group.name} shard=${shard.index} error=${inspect(error)}`,
      );
    }
  }
}
