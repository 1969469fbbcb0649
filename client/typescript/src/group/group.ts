import {
  CALL,
  type CallOptions,
  checkBigInt,
  checkFunction,
  checkOptions,
  checkText,
  invalid,
  READ,
  type ReadOptions,
  WRITE,
  type WriteOptions,
} from "../arguments";
import { util } from "../builtins";
import { CoterieError, hasCode, isTransient, messageOf } from "../errors";
import type { GroupConfigInput, Group as GroupInfo, Member as MemberInfo, TermRecord } from "../generated/messages";
import { Groups } from "../generated/methods";
import { CREATE, type CreateOptions, Handle } from "../handle";
import type { Handler } from "../queue/handler";
import { Queue, SCHEDULE, type ScheduleOptions } from "../queue/queue";
import { Worker, type WorkerOptions } from "../queue/worker";
import { ShardWorker, type ShardOptions } from "../shard/own";
import { ownerChanges, type ShardOwner, type Shards, shardsOf } from "../shard/owners";
import type { RunningShard } from "../shard/run";
import { Scope } from "../signals";
import { Subscription } from "../subscription";
import { quoted } from "../telemetry";
import type { Method } from "../transport/fields";
import { Barrier } from "./barrier";
import { type GroupAddress, JOIN, type JoinOptions, type LeaderWork, Member } from "./member";
import { Messages } from "./messages";
import { readGroup } from "./pages";
import { events, follow, type GroupEvent, type LeaderChange, leaderChanges } from "./watch";

const STARTUP_PAUSE_MS = 1_000;
const CONFIG = ["releaseTimeoutMs", "maxMembers"] as const;
const REASON = [...WRITE, "reason"] as const;

export interface ReasonOptions extends WriteOptions {
  /** The reason that watchers see, up to 253 bytes. */
  reason?: string | undefined;
}

export interface GroupWatchOptions extends CallOptions {
  /** Starts after the event with this `id`, or with a `resync` if that is too old. */
  after?: string | undefined;
  /** Follows only who leads, at a cost that does not grow with the group. */
  brief?: boolean | undefined;
}

/** The registration of a callback. */
export interface Listener extends Disposable {
  stop(): void;
}

/** A set of members with at most one leader. */
export class Group extends Handle {
  /** @internal */
  get address(): GroupAddress {
    return { group: this.name, partitionGroup: this.partitionGroup };
  }

  /** Creates the group, as a join does too. Fails with `exists_differently` if it exists with other options. */
  async create(options: GroupConfigInput & CreateOptions = {}): Promise<GroupInfo> {
    checkOptions(options, [...CREATE, ...CONFIG]);
    const config = CONFIG.some((name) => options[name] !== undefined) ? options : undefined;
    return this.#change(Groups.Create, { ...this.address, config, replication: options }, options);
  }

  /** Changes the given fields of the configuration. */
  async configure(options: GroupConfigInput & WriteOptions): Promise<GroupInfo> {
    return this.#change(
      Groups.Configure,
      { ...this.address, config: checkOptions(options, [...WRITE, ...CONFIG]) },
      options,
    );
  }

  /** Reads the members, the leader and the term. */
  async get(options: ReadOptions = {}): Promise<GroupInfo> {
    return readGroup(this.connection, this.address, checkOptions(options, READ));
  }

  /** Reads the members, in join order. */
  async members(options: ReadOptions = {}): Promise<MemberInfo[]> {
    return (await this.get(options)).members;
  }

  /** Reads the last terms and why each has ended, the latest first. */
  async terms(options: CallOptions = {}): Promise<TermRecord[]> {
    return (await this.connection.read(Groups.ListTerms, this.address, checkOptions(options, CALL))).terms;
  }

  /** Deletes the group with its members and queues. If it is created again, its terms continue to rise. */
  async delete(options: WriteOptions = {}): Promise<void> {
    await this.connection.write(Groups.Delete, this.address, checkOptions(options, WRITE));
  }

  /** Asks the leader to release. With `ifTerm`, it fails with `stale_term` unless that is the current term. */
  async stepDown(options: ReasonOptions & { ifTerm?: bigint } = {}): Promise<GroupInfo> {
    checkOptions(options, [...REASON, "ifTerm"]);
    // The `guard` of a member that does not lead returns `undefined`, which must not depose the leader.
    if ("ifTerm" in options) checkBigInt("ifTerm", options.ifTerm);
    return this.#change(Groups.StepDown, { ...this.address, ...options }, options);
  }

  /** Makes a member the next leader, ahead of older candidates. */
  async promote(member: bigint, options: ReasonOptions = {}): Promise<GroupInfo> {
    return this.#change(Groups.Promote, { ...this.#member(member), ...checkOptions(options, REASON) }, options);
  }

  /** Removes a member. A leader is first asked to release. */
  async evict(member: bigint, options: ReasonOptions = {}): Promise<GroupInfo> {
    return this.#change(Groups.Evict, { ...this.#member(member), ...checkOptions(options, REASON) }, options);
  }

  /** Sets whether a member may be elected. A leader that stops being a candidate is asked to release. */
  async setCandidate(member: bigint, candidate: boolean, options: WriteOptions = {}): Promise<MemberInfo> {
    if (typeof candidate !== "boolean") throw invalid("candidate", "true or false", candidate);
    return this.connection.write(
      Groups.SetCandidate,
      { ...this.#member(member), candidate },
      checkOptions(options, WRITE),
    );
  }

  /** Replaces the metadata of a member. */
  async setMetadata(
    member: bigint,
    metadata: Readonly<Record<string, string>>,
    options: WriteOptions = {},
  ): Promise<MemberInfo> {
    return this.connection.write(
      Groups.SetMetadata,
      { ...this.#member(member), metadata },
      checkOptions(options, WRITE),
    );
  }

  /** Joins, and creates the group if it does not exist. The signal only cancels the join, which leaves no member. */
  join(options: JoinOptions = {}): Promise<Member> {
    return Member.join(this.connection, this.address, options);
  }

  /**
   * Joins, works like {@link Member.lead}, and leaves.
   *
   * It waits for a sidecar, a quorum or a partition group that is not there yet, and joins again whenever the
   * membership ends. It fails only with `work` or the signal, or if no retry can help.
   */
  async lead<T>(work: LeaderWork<T>, options: JoinOptions = {}): Promise<T> {
    checkFunction("work", work);
    const { signal } = checkOptions(options, JOIN);
    for (;;) {
      await using member = await this.#throughStartup("join", () => this.join(options), signal);
      try {
        return await member.lead(work, { signal });
      } catch (error) {
        if (!member.signal.aborted || error !== member.signal.reason) throw error;
      }
    }
  }

  /**
   * Joins, and runs `work` for each of the group's `count` shards that this process owns. Call it on every replica.
   *
   * A shard is released only after its work and handlers have settled. Work that ends early runs again after a second.
   * If it keeps failing, the shard goes to another process.
   * The call waits and joins again as {@link lead} does. When the signal is aborted, it hands the shards over and resolves.
   *
   * A run waits up to 5 s for the shard's earlier one to settle. It then starts beside it, as in another process,
   * and always with a higher token: a shard whose token is unchanged is released first.
   */
  async ownShards(count: number, work: (shard: RunningShard) => unknown, options: ShardOptions = {}): Promise<void> {
    const worker = new ShardWorker(this.connection, this.address, count, work, options);
    using stop = new Scope(options.signal, this.connection.closing);
    const own = async (): Promise<void> => {
      try {
        while (!stop.signal.aborted)
          await this.#throughStartup("join", () => worker.ownAsNewMember(stop.signal), stop.signal);
      } catch (error) {
        if (!stop.signal.aborted) throw error;
      } finally {
        await worker.ownerships.settled();
      }
    };

    await this.connection.keepOpenFor(this.connection.untraced(own));
    if (!options.signal?.aborted) stop.signal.throwIfAborted();
  }

  /** Reads the owners of all shards. */
  async shards(options: ReadOptions = {}): Promise<Shards> {
    const request = { ...this.address, ...checkOptions(options, READ) };
    return shardsOf(await this.connection.read(Groups.GetShards, request, options));
  }

  /** Reads the shard of a key, and its owner. Fails with `member_unreachable` if no member has taken shards yet. */
  async owner(key: string, options: ReadOptions = {}): Promise<ShardOwner> {
    const request = { ...this.address, ...checkOptions(options, READ), key: checkText("key", key) };
    const [owner] = shardsOf(await this.connection.read(Groups.GetShards, request, options)).owners;
    if (owner) return owner;
    throw new CoterieError("member_unreachable", `no member of "${this.name}" has taken shards yet`, "later");
  }

  /** Yields the owners of all shards, then those that change, and all again after a break. It ends with the group. */
  watchShards(options: CallOptions = {}): Subscription<Shards> {
    return new Subscription([checkOptions(options, CALL).signal, this.connection.closed], (signal) =>
      ownerChanges(this.connection, this.address, signal),
    );
  }

  /**
   * Runs a scheduled job on one replica for each due time. Call it on every replica, with `cron` or `intervalMs`.
   *
   * It creates the group, sets a schedule on the queue `name`, and runs a {@link Worker} until the signal is aborted. A
   * run that fails or loses its replica is repeated. Runs for different due times may overlap on different replicas,
   * unless you set `forbidOverlap`.
   */
  async runSchedule(
    name: string,
    options: Omit<ScheduleOptions, "requestId">,
    job: Handler<unknown, unknown>,
  ): Promise<void> {
    const { signal } = checkOptions(options, [...CALL, ...SCHEDULE]);
    checkFunction("job", job);
    const queue = this.queue(name);
    try {
      await this.#throughStartup("create", () => this.create({ signal }), signal);
      await this.#throughStartup("schedule", () => queue.setSchedule(name, "", options), signal);
    } catch (error) {
      if (!signal?.aborted) throw error;
    }

    // Nobody reads the result, so one that is no JSON must not fail the run.
    const worker = this.worker().handle(name, async (run) => {
      await job(run);
    });
    await worker.run({ signal });
  }

  /** Yields the current state, and then every change in order. It ends after `deleted`. */
  watch(options: GroupWatchOptions = {}): Subscription<GroupEvent> {
    const request = { ...this.address, ...checkOptions(options, [...CALL, "after", "brief"]) };
    return new Subscription([options.signal, this.connection.closed], (signal) =>
      events(this.connection, request, signal),
    );
  }

  /** Yields the current leader once the group exists, and then each change. It may lag: to act as leader, use {@link lead}. */
  leaders(options: CallOptions = {}): Subscription<LeaderChange> {
    const { connection, address } = this;
    return new Subscription([checkOptions(options, CALL).signal, connection.closed], (signal) =>
      leaderChanges(follow(connection, { ...address, brief: true }, signal)),
    );
  }

  /** Calls back for each of {@link leaders}, one at a time. An error of the callback is logged. */
  onLeader(callback: (change: LeaderChange) => unknown, options: CallOptions = {}): Listener {
    checkFunction("callback", callback);
    const changes = this.leaders(options);
    const listen = async (): Promise<void> => {
      for await (const change of changes) {
        try {
          await callback(change);
        } catch (error) {
          this.connection.warn(
            `leader callback failed group=${quoted(this.name)} term=${change.term} error=${quoted(util.inspect(error))}`,
          );
        }
      }
    };

    this.connection.untraced(listen).catch((error: unknown) => {
      if (!options.signal?.aborted)
        this.connection.warn(
          `watch failed, leader callback stopped group=${quoted(this.name)} error=${quoted(messageOf(error))}`,
        );
    });
    const stop = (): void => void changes.close();
    return { stop, [Symbol.dispose]: stop };
  }

  /** Returns a task queue of this group. */
  queue(name: string): Queue {
    return new Queue(this.connection, this.address, name);
  }

  /** Returns a worker for the queues of this group. */
  worker(options: WorkerOptions = {}): Worker {
    return new Worker((name) => this.queue(name), options);
  }

  /** Returns a handle for direct messages. Senders and receivers use the same name. */
  messages(name: string): Messages {
    return new Messages(this.connection, this.address, name);
  }

  /** Returns a barrier that opens when this group has `count` members. */
  barrier(count: number): Barrier {
    return new Barrier(this.connection, this.address, count);
  }

  /** Writes, and reads the group if the response leaves out its members. */
  async #change<Q extends object>(
    method: Method<Q, GroupInfo>,
    request: NoInfer<Q>,
    options: WriteOptions,
  ): Promise<GroupInfo> {
    const changed = await this.connection.write(method, request, options);
    if (!changed.nextPage) return changed;
    return readGroup(this.connection, this.address, options).catch((error: unknown) => {
      if (!(error instanceof CoterieError)) throw error;
      throw new CoterieError("incomplete", `the change is applied, but reading its group failed: ${error.message}`);
    });
  }

  #member(member: bigint): GroupAddress & { member: bigint } {
    return { ...this.address, member: checkBigInt("member", member) };
  }

  /** Repeats a step while the sidecar or its cluster is not ready. */
  async #throughStartup<T>(step: string, attempt: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    for (let isDraining = false; ;) {
      try {
        return await attempt();
      } catch (error) {
        if (signal?.aborted || !(isTransient(error) || hasCode(error, "partition_group_unknown"))) throw error;
        // A drain lasts until this process exits, and is logged once.
        if (!isDraining)
          this.connection.warn(`${step} failed, retrying group=${quoted(this.name)} error=${quoted(messageOf(error))}`);
        isDraining = hasCode(error, "shutting_down");
      }
      await this.connection.pause(STARTUP_PAUSE_MS, signal);
    }
  }
}
