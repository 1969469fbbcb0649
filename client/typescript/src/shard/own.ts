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
  invalid,
  shorten,
} from "../arguments";
import { hasCode, ignore, messageOf } from "../errors";
import type * as wire from "../generated/messages";
import { Groups, Messages as MessageMethods } from "../generated/methods";
import { confirmationIntervalMs, type GroupAddress, type JoinOptions, Member } from "../group/member";
import { type Message, Messages } from "../group/messages";
import { STREAM_BACKOFF } from "../retry";
import { onAbort, outlasts, Scope, settledWithin, untilAborted } from "../signals";
import { RunSet } from "../supervisor";
import { quoted } from "../telemetry";
import { type Connection, UPKEEP_TIMEOUT_MS } from "../transport/connection";
import { Deadline, Validity } from "../validity";
import { type Grant, notOwner, type OwnerContext, Ownership, type ShardHandler } from "./run";
import { StartQueue } from "./starts";

/** The most shards that a group can have. */
const SHARDS_MAX = 4_096;
/** The pause between SelfShards calls while runs wait for their start. */
const START_ROUND_MS = 50;
const MEMBERSHIP_ENDED = "the membership or its connection has ended";
const OWN = [
  ...CALL,
  "maxShards",
  "rebalanceDelayMs",
  "metadata",
  "receivers",
  "waitForReady",
  "confirmTimeoutMs",
] as const;

export interface ShardOptions
  extends CallOptions, Pick<JoinOptions, "metadata">, Pick<wire.TakeShardsRequestInput, "rebalanceDelayMs"> {
  /** How many shards this process owns at most. Default: no limit. */
  maxShards?: number | undefined;
  /** The handlers for `messages(name).sendToOwner`, by name. They run concurrently. */
  receivers?: Readonly<Record<string, ShardHandler>> | undefined;
  /** Whether a shard's messages wait until its work has called `ready()`. Default: false. */
  waitForReady?: boolean | undefined;
  /** Lengthens the time for which this process may be frozen before its shards move, up to 3,600,000. */
  confirmTimeoutMs?: number | undefined;
}

/** @internal One call of `ownShards`. It outlasts its memberships, as their work may. */
export class ShardWorker {
  readonly latest = new Map<number, Ownership>();
  readonly ownerships = new RunSet();

  constructor(
    readonly connection: Connection,
    readonly address: GroupAddress,
    readonly count: number,
    readonly work: OwnerContext["work"],
    readonly options: ShardOptions,
  ) {
    checkInteger("count", count, 1, SHARDS_MAX);
    checkFunction("work", work);
    checkOptions(options, OWN);

    const { maxShards = Infinity, rebalanceDelayMs = 0, receivers = {}, waitForReady = false } = options;
    if (maxShards !== Infinity) checkInteger("maxShards", maxShards, 0);
    checkNumber("rebalanceDelayMs", rebalanceDelayMs, 0);
    if (typeof waitForReady !== "boolean") throw invalid("waitForReady", "true or false", waitForReady);
    checkObject("receivers", receivers);
    for (const [name, handler] of Object.entries(receivers)) checkFunction(`receivers.${name}`, handler);
  }

  /** Owns shards until the membership ends, or the stop is complete. */
  async ownAsNewMember(stop: AbortSignal): Promise<void> {
    const { metadata, confirmTimeoutMs } = this.options;
    const options = { metadata, confirmTimeoutMs, candidate: false, signal: stop };
    const member = await Member.join(this.connection, this.address, options);
    try {
      await new OwnedShards(this, member, stop).run();
    } catch (error) {
      if (!hasCode(error, "member_unknown", "group_unknown")) throw error;
    }
  }
}

/** The shards of one membership. */
class OwnedShards {
  readonly #connection: Connection;
  readonly #address: GroupAddress & { member: bigint };
  readonly #context: OwnerContext;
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
    this.#connection = worker.connection;
    this.#address = { ...worker.address, member: member.id };
    this.#active = new Scope(member.signal, stop);
    this.#context = {
      address: worker.address,
      count: worker.count,
      work: worker.work,
      waitForReady: worker.options.waitForReady ?? false,
      logger: worker.connection,
      starts: new StartQueue(),
      latest: worker.latest,
      release: (grant) => void this.#release(grant, new Deadline()),
      fail: (grant, error) => this.#fail(grant, error),
    };

    member.onShardsPushed = () => this.#pushed.abort();
    onAbort(member.signal, () => {
      this.#validity?.lose(MEMBERSHIP_ENDED);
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
    for (const { ownership } of this.#grants.values()) ownership?.working.abort(reason);
    await this.worker.ownerships.settled();

    // Until the sidecar has asked, it delivers messages, which must return to their senders.
    await settledWithin(UPKEEP_TIMEOUT_MS, asking);
  }

  /** Returns `undefined` if the membership ends first. */
  async #untilAccepted<A extends object>(call: (signal: AbortSignal) => Promise<A>): Promise<A | undefined> {
    const { signal } = this.member;
    for (let attempt = 1; !signal.aborted; attempt++) {
      const response = await call(signal).catch(ignore);
      if (response) return response;
      await outlasts(STREAM_BACKOFF.pauseMs(attempt), signal);
    }
  }

  async #monitor(): Promise<void> {
    const { signal } = this.member;
    const { starts } = this.#context;
    for (let after = 0n; !signal.aborted;) {
      const refreshed = this.#refreshed;
      [this.#pushed, this.#refreshed] = [new AbortController(), new AbortController()];
      const sent = new Deadline();
      const started = starts.unreported;
      // If the member is unknown, the join stream reports its end.
      const report = await this.#connection
        .read(Groups.SelfShards, { ...this.#address, after, started }, { signal }, UPKEEP_TIMEOUT_MS)
        .catch(ignore);

      if (report && !signal.aborted) {
        this.#apply(report, sent);
        starts.allow(report.starts ?? 0, started);
        after = report.cursor;
      }
      refreshed.abort();
      await this.#pause(sent.plus(confirmationIntervalMs(report?.validMs)));
    }
  }

  /** A push ends the pause at once. A run that waits for its start ends it after a round. */
  async #pause(until: Deadline): Promise<void> {
    const { starts } = this.#context;
    const pushed = this.#pushed;
    await outlasts(START_ROUND_MS, pushed.signal);

    starts.onWait = () => pushed.abort();
    if (starts.isEmpty) await outlasts(until.remainingMs(), pushed.signal);
  }

  #apply(report: wire.OwnedShards, sent: Deadline): void {
    if (report.validMs === 0 && report.session !== "suspended") this.#validity?.lose(MEMBERSHIP_ENDED);
    this.#forgetMoved(report);
    let startable = report.shards.map((shard) => this.#update(shard, sent)).filter(({ ownership }) => !ownership);

    const deadline = sent.plus(report.validMs);
    if (this.#validity?.holds()) {
      this.#validity.extend(deadline);
    } else {
      this.#validity = new Validity(deadline, notOwner, (cause) => this.#logLoss([...this.#grants.values()], cause));
      startable = [...this.#grants.values()];
    }
    if (!this.#validity.holds() || this.#active.signal.aborted) return;

    for (const grant of startable.filter(({ releaseBy }) => !releaseBy)) {
      grant.ownership = new Ownership(this.#context, grant, this.#validity);
      void this.worker.ownerships.track(grant.ownership.settled);
    }
  }

  #forgetMoved({ whole, shards, lost }: wire.OwnedShards): void {
    const tokens = new Map(shards.map(({ shard, token }) => [shard, token]));
    const changed = whole ? [...this.#grants.keys()] : [...lost, ...tokens.keys()];
    const grants = changed.flatMap((index) => this.#grants.get(index) ?? []);
    const moved = grants.filter(({ index, token }) => token !== tokens.get(index));
    if (this.#validity?.holds()) this.#logLoss(moved, "they moved before their work had returned");

    for (const { index, ownership } of moved) {
      ownership?.held.abort(notOwner("it has moved"));
      this.#grants.delete(index);
    }
  }

  #logLoss(grants: Grant[], cause: string): void {
    const lost = grants.flatMap(({ ownership }) => (ownership?.isInUse ? ownership : []));
    for (const ownership of lost) ownership.isInUse = false;
    if (lost.length > 0)
      this.#connection.warn(
        `shards lost group=${quoted(this.#address.group)} count=${lost.length} cause=${quoted(cause)}`,
      );
  }

  #update({ shard: index, token, releasing, releaseMs }: wire.OwnedShard, sent: Deadline): Grant {
    const grant = this.#grants.get(index) ?? { index, token };
    this.#grants.set(index, grant);
    if (releasing && !grant.releaseBy) void this.#release(grant, sent.plus(releaseMs), this.worker.latest.get(index));
    return grant;
  }

  /** A call without a response may have given the shard away, so nothing runs until one has a response. */
  async #fail(grant: Grant, error: unknown): Promise<void> {
    const request = {
      ...this.#address,
      shard: grant.index,
      token: grant.token,
      error: shorten(String(messageOf(error))),
    };
    const response = await this.#untilAccepted((signal) =>
      this.#connection.read(Groups.FailShard, request, { signal }),
    );

    if (response?.retryMs) {
      await outlasts(response.retryMs, this.member.signal);
    } else {
      grant.releaseBy = new Deadline();
      grant.ownership?.held.abort(notOwner("it was given up"));
    }
  }

  /** Stops the work and releases the shard. It waits for the ownership `after`, if that belongs to this grant. */
  async #release(grant: Grant, by: Deadline, after?: Ownership): Promise<void> {
    const { index, token, ownership } = grant;
    grant.releaseBy = by;
    const reason = notOwner("its owner was asked to release it");
    ownership?.working.abort(reason);
    if (after?.grant === grant) await after.settled;
    ownership?.held.abort(reason);

    // No timeout completes a release that the sidecar has not asked for.
    const request = { ...this.#address, shards: [{ shard: index, token }] };
    await this.#untilAccepted((signal) => this.#connection.write(Groups.ReleaseShards, request, { signal }));
  }

  async #register(name: string, handler: ShardHandler): Promise<void> {
    const { connection, address } = this.worker;
    const registered = new AbortController();
    const messages = new Messages(connection, address, name);
    const deliveries = messages.deliveries(this.member.id, this.#receiving.signal, () => registered.abort());
    const receive = async (): Promise<void> => {
      for await (const [message, addressed] of deliveries) {
        if (message.key) void this.#deliver(message, addressed, handler);
        else this.#connection.warn(`message without a key dropped, use sendToOwner group=${quoted(address.group)}`);
      }
    };

    // A registered receiver fails only with its membership or client.
    await Promise.race([receive(), untilAborted(registered.signal, this.#active.signal)]);
  }

  /** Starts the handler, or returns the message to its sender, whose sidecar tries again. */
  async #deliver(message: Message, addressed: wire.DirectMessage, handler: ShardHandler): Promise<void> {
    if (!this.#ownershipFor(addressed) && !this.#active.signal.aborted) {
      // The message may have overtaken the grant.
      this.#pushed.abort();
      await outlasts(Infinity, this.#refreshed.signal);
    }

    if (this.#ownershipFor(addressed)?.deliver(message, handler)) return;
    // If this fails, the sender has given up or will.
    await this.#connection.once(MessageMethods.Reply, { message: addressed.message, notOwner: true }, {}).catch(ignore);
  }

  #ownershipFor({ shard, token }: wire.DirectMessage): Ownership | undefined {
    const grant = this.#grants.get(shard);
    return grant?.token === token && this.#validity?.holds() ? grant.ownership : undefined;
  }
}
