// Follows the shards of a member, and starts, stops and releases them.
//
// As for a leader, shards are valid from before the SelfShards call that confirmed them, and a push only triggers a call.
//
//   event                  work      handlers   then
//   release requested      aborted   finish     released when both have settled
//   validity ended         aborted   aborted    run again with the same token, if it is confirmed
//   lost, or a new token   aborted   aborted    forgotten
import {
  CALL,
  type CallOptions,
  checkFunction,
  checkInteger,
  checkNumber,
  checkObject,
  checkOptions,
} from "../arguments";
import { hasCode, ignore } from "../errors";
import type * as wire from "../generated/messages";
import { Groups, Messages } from "../generated/methods";
import type { Group } from "../group/group";
import { confirmationIntervalMs, type GroupAddress, type JoinOptions, type Member } from "../group/member";
import type { Message } from "../group/messages";
import { STREAM_BACKOFF } from "../retry";
import { onAbort, outlasts, Scope, settledWithin, untilAborted } from "../signals";
import { type Connection, UPKEEP_TIMEOUT_MS } from "../transport/connection";
import { Deadline, Validity } from "../validity";
import { type Grant, notOwner, type ShardHandler, ShardRun, type ShardWork } from "./run";

/** The most shards that a group can have. */
const SHARDS_MAX = 4_096;

export interface ShardOptions
  extends CallOptions, Pick<JoinOptions, "metadata">, Pick<wire.TakeShardsRequestInput, "rebalanceDelayMs"> {
  /** How many shards this process owns at most. Default: no limit. */
  maxShards?: number | undefined;
  /** The handlers for `messages(name).sendToOwner`, by name. They run concurrently. */
  receivers?: Readonly<Record<string, ShardHandler>> | undefined;
}

/** @internal One call of `ownShards`. It outlasts its memberships, as their work may. */
export class ShardWorker {
  /** Each shard's last run that has started. */
  readonly lastRuns = new Map<number, ShardRun>();
  readonly #unsettled = new Set<Promise<void>>();

  constructor(
    readonly group: Group,
    readonly count: number,
    readonly work: ShardWork,
    readonly options: ShardOptions,
  ) {
    checkInteger("count", count, 1, SHARDS_MAX);
    checkFunction("work", work);
    checkOptions(options, [...CALL, "maxShards", "rebalanceDelayMs", "metadata", "receivers"]);

    const { maxShards = Infinity, rebalanceDelayMs = 0, receivers = {} } = options;
    if (maxShards !== Infinity) checkInteger("maxShards", maxShards, 0);
    checkNumber("rebalanceDelayMs", rebalanceDelayMs, 0);
    checkObject("receivers", receivers);
    for (const [name, handler] of Object.entries(receivers)) checkFunction(`receivers.${name}`, handler);
  }

  /** Owns shards until the membership ends, or the stop is complete. */
  async ownAsNewMember(stop: AbortSignal): Promise<void> {
    const member = await this.group.join({ metadata: this.options.metadata, candidate: false, signal: stop });
    try {
      await new OwnedShards(this, member, stop).run();
    } catch (error) {
      if (!hasCode(error, "member_unknown", "group_unknown")) throw error;
    }
  }

  start(grant: Grant, validity: Validity, release: () => void): ShardRun {
    const run = new ShardRun(this, grant, validity, release);
    this.#unsettled.add(run.settled);
    void run.settled.then(() => this.#unsettled.delete(run.settled));
    return run;
  }

  async settled(): Promise<void> {
    await Promise.all(this.#unsettled);
  }
}

/** The shards of one membership. */
class OwnedShards {
  readonly #connection: Connection;
  readonly #address: GroupAddress & { member: bigint };
  readonly #grants = new Map<number, Grant>();
  /** Ends with the membership, or at the stop. */
  readonly #active: Scope;
  /** Outlasts the leave, so that replies in flight reach their senders. */
  readonly #receiving = new AbortController();
  #validity: Validity | undefined;
  #pushed = new AbortController();
  /** Is aborted after the next SelfShards call that starts. */
  #refreshed = new AbortController();

  constructor(
    private readonly worker: ShardWorker,
    private readonly member: Member,
    stop: AbortSignal,
  ) {
    this.#connection = worker.group.connection;
    this.#address = { ...worker.group.address, member: member.id };
    this.#active = new Scope(member.signal, stop);

    member.onShardsPushed = () => this.#pushed.abort();
    onAbort(member.signal, () => {
      this.#validity?.abort(notOwner("the membership has ended"));
      this.#pushed.abort();
      this.#refreshed.abort();
    });
  }

  async run(): Promise<void> {
    const { count, options } = this.worker;
    const { signal } = this.#active;
    try {
      // No message must find an owner that does not receive.
      for (const [name, handler] of Object.entries(options.receivers ?? {})) await this.#register(name, handler);
      const maxShards = Math.min(options.maxShards ?? count, count);
      await this.#take({ maxShards, rebalanceDelayMs: options.rebalanceDelayMs }, signal);

      void this.#monitor();
      await outlasts(Infinity, signal);
      if (!this.member.signal.aborted) await this.#drain();
    } finally {
      await this.member.leave();
      this.#receiving.abort();
    }
  }

  #take(fields: wire.TakeShardsRequestInput, signal: AbortSignal): Promise<object> {
    return this.#connection.write(
      Groups.TakeShards,
      { ...this.#address, shards: this.worker.count, ...fields },
      { signal },
    );
  }

  /** The sidecar asks for each shard, so that slow work delays no other. Without a quorum, the leave frees them all. */
  async #drain(): Promise<void> {
    const asking = this.#untilAccepted((signal) => this.#take({ maxShards: 0 }, signal));
    const reason = notOwner("its owner stops");
    for (const { run } of this.#grants.values()) run?.working.abort(reason);
    await this.worker.settled();

    // Until the sidecar has asked, it delivers messages, which must return to their senders.
    await settledWithin(UPKEEP_TIMEOUT_MS, asking);
  }

  async #untilAccepted(call: (signal: AbortSignal) => Promise<object>): Promise<void> {
    const { signal } = this.member;
    for (let attempt = 1; !signal.aborted; attempt++) {
      if (await call(signal).catch(ignore)) return;
      await outlasts(STREAM_BACKOFF.pauseMs(attempt), signal);
    }
  }

  async #monitor(): Promise<void> {
    const { signal } = this.member;
    for (let after = 0n; !signal.aborted;) {
      const refreshed = this.#refreshed;
      [this.#pushed, this.#refreshed] = [new AbortController(), new AbortController()];
      const sent = new Deadline();
      // If the member is unknown, the join stream reports its end.
      const report = await this.#connection
        .read(Groups.SelfShards, { ...this.#address, after }, { signal }, UPKEEP_TIMEOUT_MS)
        .catch(ignore);

      if (report && !signal.aborted) {
        this.#apply(report, sent);
        after = report.cursor;
      }
      refreshed.abort();
      await outlasts(confirmationIntervalMs(report?.validMs), this.#pushed.signal);
    }
  }

  #apply({ whole, shards, lost, validMs }: wire.OwnedShards, sent: Deadline): void {
    const listed = new Set(shards.map(({ shard }) => shard));
    for (const index of whole ? this.#grants.keys() : lost) if (!listed.has(index)) this.#forget(index);
    let startable = shards.map((shard) => this.#update(shard, sent)).filter(({ run }) => !run);

    if (this.#validity?.holds()) {
      this.#validity.extend(sent.plus(validMs));
    } else {
      this.#validity = new Validity(sent.plus(validMs), () => notOwner("it was not confirmed in time"));
      startable = [...this.#grants.values()];
    }
    if (!this.#validity.holds() || this.#active.signal.aborted) return;

    for (const grant of startable.filter(({ releaseBy }) => !releaseBy)) {
      grant.run = this.worker.start(grant, this.#validity, () => void this.#release(grant, new Deadline()));
    }
  }

  #update({ shard: index, token, releasing, releaseMs }: wire.OwnedShard, sent: Deadline): Grant {
    let grant = this.#grants.get(index);
    if (grant?.token !== token) {
      this.#forget(index);
      grant = { index, token };
      this.#grants.set(index, grant);
    }

    if (releasing && !grant.releaseBy) void this.#release(grant, sent.plus(releaseMs), this.worker.lastRuns.get(index));
    return grant;
  }

  #forget(index: number): void {
    this.#grants.get(index)?.run?.held.abort(notOwner("it has moved"));
    this.#grants.delete(index);
  }

  /** Stops the work and releases the shard. It waits for the run `after`, if that belongs to this grant. */
  async #release(grant: Grant, by: Deadline, after?: ShardRun): Promise<void> {
    const { index, token, run } = grant;
    grant.releaseBy = by;
    const reason = notOwner("its owner was asked to release it");
    run?.working.abort(reason);
    if (after?.grant === grant) await after.settled;
    run?.held.abort(reason);

    // No timeout completes a release that the sidecar has not asked for.
    const request = { ...this.#address, shards: [{ shard: index, token }] };
    await this.#untilAccepted((signal) => this.#connection.write(Groups.ReleaseShards, request, { signal }));
  }

  async #register(name: string, handler: ShardHandler): Promise<void> {
    const { group } = this.worker;
    const registered = new AbortController();
    const deliveries = group
      .messages(name)
      .deliveries(this.member.id, this.#receiving.signal, () => registered.abort());
    const receive = async (): Promise<void> => {
      for await (const [message, addressed] of deliveries) {
        if (message.key) void this.#deliver(message, addressed, handler);
        else this.#connection.warn(`message without a key dropped, use sendToOwner group=${group.name}`);
      }
    };

    // A registered receiver fails only with its membership or client.
    await Promise.race([receive(), untilAborted(registered.signal, this.#active.signal)]);
  }

  /** Starts the handler, or returns the message to its sender, who tries the next owner. */
  async #deliver(message: Message, addressed: wire.DirectMessage, handler: ShardHandler): Promise<void> {
    if (!this.#runFor(addressed) && !this.#active.signal.aborted) {
      // The message may have overtaken the grant.
      this.#pushed.abort();
      await outlasts(Infinity, this.#refreshed.signal);
    }

    if (await this.#runFor(addressed)?.deliver(message, handler)) return;
    // If this fails, the sender has given up or will.
    await this.#connection.once(Messages.Reply, { message: addressed.message, notOwner: true }, {}).catch(ignore);
  }

  #runFor({ shard, token }: wire.DirectMessage): ShardRun | undefined {
    const grant = this.#grants.get(shard);
    return grant?.token === token && this.#validity?.holds() ? grant.run : undefined;
  }
}
