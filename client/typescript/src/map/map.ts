import {
  CALL,
  type CallOptions,
  checkBigInt,
  checkInteger,
  checkNotZero,
  checkOptions,
  checkText,
  READ,
  type ReadOptions,
  WRITE,
  type WriteOptions,
} from "../arguments";
import { checkValue, type Value } from "../codec";
import { CoterieError, unless } from "../errors";
import type { AddResponse, Entry, GetEntryResponse, Replication, TransactResponse } from "../generated/messages";
import { Maps } from "../generated/methods";
import { checkFence, CREATE, type CreateOptions, type Fence, Handle } from "../handle";
import { loggable } from "../json";
import { Subscription } from "../subscription";
import { Latch, type RateLimit, RateLimiter } from "./counter";
import { numberIn } from "./number";
import { type Bounds, type Change, checkChanges, checkConditions, type Condition, type Lifetime } from "./transaction";
import { type MapEvent, transactions } from "./watch";

export interface PutOptions extends Lifetime, WriteOptions {}

export interface TouchOptions extends WriteOptions {
  /** The new time to live. Default: the entry's own. */
  ttlMs?: number | undefined;
  /** Fails with `revision_mismatch` unless the entry has this revision. */
  ifRevision?: bigint | undefined;
}

export interface MapWatchOptions extends CallOptions {
  /** Watches only the keys with this prefix. */
  prefix?: string | undefined;
  /** Starts after the event with this `id`, or with a `resync` if that is too old. */
  after?: string | undefined;
}

/** Picks one replica for each run of a job that all replicas schedule. It is node-cron's option `runCoordinator`. */
export interface RunCoordinator {
  /** Returns true to the first caller with this key, and false to all others for `ttlMs`. */
  shouldRun(key: string, ttlMs: number): Promise<boolean>;
}

const PUT = [...WRITE, "ttlMs", "ephemeral"] as const;

/** A replicated map. A key has 1 to 1,024 bytes, and a value at most 1 MiB. The first put creates the map. */
export class DistributedMap extends Handle {
  #fence: Fence | undefined;

  /** @internal */
  get address(): { map: string; partitionGroup: string | undefined; fence: Fence | undefined } {
    return { map: this.name, partitionGroup: this.partitionGroup, fence: this.#fence };
  }

  /**
   * Returns a handle whose reads and writes record a fence, and fail with `stale_term` once the map has seen a newer
   * one of the same source. Stale reads are not checked.
   */
  fenced(fence: Fence): DistributedMap {
    const fenced = new DistributedMap(this.connection, this.name, { partitionGroup: this.partitionGroup });
    fenced.#fence = checkFence(fence);
    return fenced;
  }

  /** Creates the map with its own replication. Fails with `exists_differently` if it exists with another. */
  async create(options: CreateOptions = {}): Promise<Replication> {
    const request = { ...this.address, replication: checkOptions(options, CREATE) };
    return (await this.connection.write(Maps.Create, request, options)).replication;
  }

  /** Reads an entry. Returns `undefined` if the key does not exist. */
  async get(key: string, options: ReadOptions = {}): Promise<Entry | undefined> {
    return (await this.#get(key, options)).entry;
  }

  /** Reads like {@link get}, and requires a fence. */
  async getFenced(key: string, options: WriteOptions = {}): Promise<Entry | undefined> {
    if (!this.#fence)
      throw new CoterieError("invalid_argument", "fence: is missing; use map.fenced(fence).getFenced(key)");
    return (await this.connection.write(Maps.GetFenced, { ...this.address, key }, checkOptions(options, WRITE))).entry;
  }

  /** Reads an entry, and what ends it. */
  async getWithExpiry(
    key: string,
    options: ReadOptions = {},
  ): Promise<(Entry & Pick<GetEntryResponse, "expiresMs" | "ephemeral">) | undefined> {
    const { entry, expiresMs, ephemeral } = await this.#get(key, options);
    return entry && loggable({ ...entry, expiresMs, ephemeral });
  }

  /** Sets a key, and returns the entry's new revision. */
  put(key: string, value: Value, options: PutOptions = {}): Promise<bigint> {
    return this.#put(key, value, undefined, options);
  }

  /** Sets a key if its entry has this revision, or for `0n` does not exist. Otherwise returns `undefined`. */
  async putIf(key: string, value: Value, revision: bigint, options: PutOptions = {}): Promise<bigint | undefined> {
    return unless("revision_mismatch", this.#put(key, value, checkBigInt("revision", revision, 0n), options));
  }

  /** Sets a key if it does not exist. Otherwise returns `undefined`. */
  putIfAbsent(key: string, value: Value, options: PutOptions = {}): Promise<bigint | undefined> {
    return this.putIf(key, value, 0n, options);
  }

  /** Deletes a key, and returns whether it existed. */
  delete(key: string, options: WriteOptions = {}): Promise<boolean> {
    return this.#delete(key, undefined, options);
  }

  /** Deletes a key if its entry has this revision, and returns whether it did. */
  async deleteIf(key: string, revision: bigint, options: WriteOptions = {}): Promise<boolean> {
    if (checkBigInt("revision", revision, 0n) === 0n) return false;
    return (await unless("revision_mismatch", this.#delete(key, revision, options))) ?? false;
  }

  /** Restarts an entry's time to live, and returns it. Fails with `entry_unknown` if the entry has ended. */
  async touch(key: string, options: TouchOptions = {}): Promise<number> {
    checkNotZero(checkOptions(options, [...WRITE, "ttlMs", "ifRevision"]), "ttlMs", "ifRevision");
    return (await this.connection.write(Maps.Touch, { ...this.address, ...options, key }, options)).ttlMs;
  }

  /** Adds to the decimal number in an entry. A missing entry counts as 0. */
  async add(key: string, by: bigint | number = 1, options: Bounds & WriteOptions = {}): Promise<AddResponse> {
    checkNotZero(checkOptions(options, [...WRITE, "min", "max", "ttlMs"]), "ttlMs");
    return this.connection.write(Maps.Add, { ...this.address, ...options, key, by }, options);
  }

  /** Applies all changes at one revision, or none. Fails with `revision_mismatch`, which names the failed condition. */
  async transact(
    conditions: readonly Condition[],
    changes: readonly Change[],
    options: WriteOptions = {},
  ): Promise<TransactResponse> {
    const request = { ...this.address, conditions: checkConditions(conditions), changes: checkChanges(changes) };
    checkOptions(options, WRITE);
    const owner = request.changes.some((change) => change.ephemeral) ? this.connection.entryOwner.keep() : undefined;
    return this.connection.write(Maps.Transact, { ...request, owner }, options);
  }

  /**
   * Yields the entries of one revision, in key order. If the map has changed and that view is lost, as after a
   * failover, it fails with `revision_mismatch`: start it again.
   */
  list(options: ReadOptions & { prefix?: string | undefined } = {}): AsyncIterableIterator<Entry> {
    const request = { ...this.address, ...checkOptions(options, [...READ, "prefix"]), view: "" };
    return this.connection.list(Maps.List, request, options, ({ entries, view }) => {
      request.view = view;
      return [entries, entries.at(-1)?.key];
    });
  }

  /** Yields the current entries, and then every change in order. It ends after `dropped`. */
  watch(options: MapWatchOptions = {}): Subscription<MapEvent> {
    const { connection } = this;
    const request = { ...this.address, ...checkOptions(options, [...CALL, "prefix", "after"]) };
    return new Subscription([options.signal, connection.closed], async function* (signal) {
      for await (const events of transactions(connection, request, signal)) yield* events;
    });
  }

  /** Works like {@link watch}, but yields the events of each transaction together. */
  watchTransactions(options: MapWatchOptions = {}): Subscription<MapEvent[]> {
    const request = { ...this.address, ...checkOptions(options, [...CALL, "prefix", "after"]) };
    return new Subscription([options.signal, this.connection.closed], (signal) =>
      transactions(this.connection, request, signal),
    );
  }

  /** Deletes the map with all its entries, and ends its watches. */
  async drop(options: WriteOptions = {}): Promise<void> {
    await this.connection.write(Maps.Drop, this.address, checkOptions(options, WRITE));
  }

  /** Returns the counter in an entry. */
  counter(key: string): Counter {
    return new Counter(this, checkText("key", key));
  }

  /** Returns a rate limiter that counts in an entry. */
  rateLimiter(key: string, rate: RateLimit): RateLimiter {
    return new RateLimiter(this.counter(key), rate);
  }

  /** Returns a latch that opens after `count` events, and counts them in an entry. */
  latch(key: string, count: number): Latch {
    return new Latch(this.counter(key), count);
  }

  /** Returns a coordinator that records runs in this map. An entry outlasts its run, or a late replica would repeat it. */
  runCoordinator(): RunCoordinator {
    return {
      shouldRun: async (key, ttlMs = 0) => (await this.putIfAbsent(key, "", { ttlMs })) !== undefined,
    };
  }

  // A get and a put are the hot path, and spreading `address` would cost more than encoding them.
  #get(key: string, options: ReadOptions): Promise<GetEntryResponse> {
    const { consistency } = checkOptions(options, READ);
    return this.connection.read(
      Maps.Get,
      { map: this.name, partitionGroup: this.partitionGroup, fence: this.#fence, key, consistency },
      options,
    );
  }

  async #put(key: string, value: Value, ifRevision: bigint | undefined, options: PutOptions): Promise<bigint> {
    checkValue("value", value);
    const { ttlMs, ephemeral = false, signal, requestId } = checkOptions(options, PUT);
    checkNotZero(options, "ttlMs");
    if (ephemeral) {
      // Only a transaction names the entry's owner.
      const conditions = ifRevision === undefined ? [] : [{ key, ifRevision }];
      return (await this.transact(conditions, [{ key, value, ttlMs, ephemeral }], { signal, requestId })).revision;
    }

    const request = {
      map: this.name,
      partitionGroup: this.partitionGroup,
      fence: this.#fence,
      key,
      value,
      ifRevision,
      ifAbsent: ifRevision === 0n,
      ttlMs,
    };
    return (await this.connection.write(Maps.Put, request, options)).revision;
  }

  async #delete(key: string, ifRevision: bigint | undefined, options: WriteOptions): Promise<boolean> {
    const deleted = await this.connection.write(
      Maps.Delete,
      { ...this.address, key, ifRevision },
      checkOptions(options, WRITE),
    );
    return deleted.previousRevision !== 0n;
  }
}

/** A signed 64-bit counter. A missing entry counts as 0. */
export class Counter {
  constructor(
    readonly map: DistributedMap,
    readonly key: string,
  ) {}

  /** Adds a number, and returns the sum. */
  async add(by: bigint | number = 1, options: Bounds & WriteOptions = {}): Promise<bigint> {
    return (await this.map.add(this.key, by, options)).value;
  }

  async get(options: ReadOptions = {}): Promise<bigint> {
    return numberIn(await this.map.get(this.key, options));
  }

  /** Takes a block of numbers that no other call gets. The first block starts at 1. */
  async reserve(count: number, options: WriteOptions = {}): Promise<{ first: bigint; last: bigint }> {
    const last = await this.add(checkInteger("count", count, 1), options);
    return loggable({ first: last - BigInt(count) + 1n, last });
  }

  /** Deletes the entry, so that the counter is 0. */
  async reset(options: WriteOptions = {}): Promise<void> {
    await this.map.delete(this.key, options);
  }
}
