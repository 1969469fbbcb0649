import { checkFunction, checkInteger, checkOptions, READ, type ReadOptions } from "../arguments";
import { ignore, unless } from "../errors";
import type { Lock as LockInfo, Replication } from "../generated/messages";
import { Locks } from "../generated/methods";
import { CREATE, type CreateOptions, Handle, type HandleOptions } from "../handle";
import type { Connection } from "../transport/connection";
import { UINT32_MAX } from "../transport/fields";
import { acquire, type AcquireOptions, type LeaseOptions } from "./acquire";
import { Guard, LockGuard } from "./guard";

/** With the same name, a lock, a semaphore and a read-write lock are the same lock. */
abstract class LockHandle extends Handle {
  /** @internal */
  get address(): { lock: string; partitionGroup: string | undefined } {
    return { lock: this.name, partitionGroup: this.partitionGroup };
  }

  /** Creates the lock with its own replication. Fails with `exists_differently` if it exists with another. */
  async create(options: CreateOptions = {}): Promise<Replication> {
    const request = { ...this.address, replication: checkOptions(options, CREATE) };
    return (await this.connection.write(Locks.Create, request, options)).replication;
  }

  /** Reads the holder or the shares, and the number of waiters. */
  async get(options: ReadOptions = {}): Promise<LockInfo> {
    return this.connection.read(Locks.Get, { ...this.address, ...checkOptions(options, READ) }, options);
  }
}

function withoutWait(options: LeaseOptions): AcquireOptions {
  return { ...checkOptions(options, ["signal", "ttlMs"]), waitMs: 0 };
}

/** A distributed lock. It is granted in request order, and is not reentrant. */
export class Lock extends LockHandle {
  /** Waits for the lock. The signal only cancels the wait: a lock that is granted too late is released. */
  async acquire(options: AcquireOptions = {}): Promise<LockGuard> {
    return new LockGuard(await acquire(this.connection, this.address, options));
  }

  /** Acquires the lock if it is free. Otherwise returns `undefined`. */
  async tryAcquire(options: LeaseOptions = {}): Promise<LockGuard | undefined> {
    return unless("lock_held", this.acquire(withoutWait(options)));
  }

  /** Acquires, runs `work` and releases. Fails with the error of `work`, or with `token_unknown` after a loss. */
  async run<T>(work: (guard: LockGuard) => T | Promise<T>, options: AcquireOptions = {}): Promise<T> {
    checkFunction("work", work);
    const guard = await this.acquire(options);
    guard.enterBlock();
    try {
      const result = await work(guard);
      await guard.release();
      return result;
    } finally {
      await guard.release().catch(ignore);
    }
  }
}

/** A fair semaphore. The cluster does not store the number of permits, so give all handles the same. */
export class Semaphore extends LockHandle {
  readonly permits: number;

  /** @internal */
  constructor(connection: Connection, name: string, permits: number, options?: HandleOptions) {
    super(connection, name, options);
    // On the wire, 0 and the largest number mean "all".
    this.permits = checkInteger("permits", permits, 1, UINT32_MAX - 1);
  }

  /** Waits for permits, like {@link Lock.acquire}. No request overtakes a waiter. */
  async acquire(permits = 1, options: AcquireOptions = {}): Promise<Guard> {
    checkInteger("permits", permits, 1, this.permits);
    return new Guard(await acquire(this.connection, { ...this.address, permits, of: this.permits }, options));
  }

  /** Acquires permits if they are free. Otherwise returns `undefined`. */
  async tryAcquire(permits = 1, options: LeaseOptions = {}): Promise<Guard | undefined> {
    return unless("lock_held", this.acquire(permits, withoutWait(options)));
  }
}

/** A fair lock for many readers or one writer. A waiting writer keeps later readers out. */
export class ReadWriteLock extends LockHandle {
  /** Waits for a reader's share, like {@link Lock.acquire}. */
  async read(options: AcquireOptions = {}): Promise<Guard> {
    return new Guard(await acquire(this.connection, { ...this.address, permits: 1 }, options));
  }

  /** Waits for the whole lock, like {@link Lock.acquire}. */
  async write(options: AcquireOptions = {}): Promise<LockGuard> {
    return new LockGuard(await acquire(this.connection, this.address, options));
  }
}
