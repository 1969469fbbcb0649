//   join stream ── self, session ──▶ ┐
//                                    ├ tenure, session ──▶ guard(), lead()
//   Self call ─── valid for n ms ──▶ ┘
//
// Leadership is valid from *before* the Self call that confirmed it. A pushed state may have waited in a buffer while
// the event loop was busy, so a push never grants leadership: it only triggers a Self call.
// Each Self call also shows the sidecar that this process lives.
import {
  CALL,
  type CallOptions,
  checkBigInt,
  checkConfirmTimeout,
  checkFunction,
  checkOptions,
  WRITE,
  type WriteOptions,
} from "../arguments";
import { CoterieError, ignore } from "../errors";
import type { JoinRequestInput, Member as MemberInfo, SelfState, SessionState } from "../generated/messages";
import { Groups } from "../generated/methods";
import type { Fence } from "../handle";
import { loggable } from "../json";
import { now } from "../runtime";
import { onAbort, outlasts, untilAborted } from "../signals";
import { supervise } from "../supervisor";
import { quoted } from "../telemetry";
import type { Call } from "../transport/call";
import { type Connection, Retries, UPKEEP_TIMEOUT_MS } from "../transport/connection";
import { decode, encode } from "../transport/fields";
import { ClockedScope, Deadline, NO_QUORUM, Validity } from "../validity";
import { FIRST_PAGE } from "./pages";

const FOLLOWER_INTERVAL_MS = 2_000;
const INTERVAL_MS_MIN = 250;
const INTERVAL_MS_MAX = 1_000;

/** @internal A leader or shard owner asks three times in each validity period, within bounds. */
export function confirmationIntervalMs(validMs = 0): number {
  return Math.min(Math.max(validMs / 3, INTERVAL_MS_MIN), INTERVAL_MS_MAX);
}

/** A member's leadership in one term. */
export interface Leadership {
  /** The fencing token. Pass it to the resources that only the leader may change. */
  readonly term: bigint;
  /** Is aborted when the leader must stop. Reading it checks the clock, so it is right even if the event loop is busy. */
  readonly signal: AbortSignal;
  /** Returns the fence of this term, for `map.fenced`. */
  readonly fence: () => Fence;
}

export type LeaderWork<T> = (leadership: Leadership) => T | Promise<T>;

export interface JoinOptions extends CallOptions, Pick<JoinRequestInput, "metadata" | "zone" | "candidate"> {
  /** How long this process may be frozen before another leads, 1,000 to 3,600,000. Default: the session timeout. */
  confirmTimeoutMs?: number | undefined;
}

export const JOIN = [...CALL, "metadata", "zone", "candidate", "confirmTimeoutMs"] as const;

export interface GroupAddress {
  group: string;
  partitionGroup: string | undefined;
}

/** An unbroken period of confirmed leadership. */
interface Tenure {
  readonly term: bigint;
  readonly validity: Validity;
  /** Also ends when the member is asked to release. */
  readonly work: ClockedScope;
}

/** A membership in a group. It ends with its connection or its sidecar's session, and so long keeps the process alive. */
export class Member implements AsyncDisposable {
  static {
    loggable(this.prototype);
  }

  readonly id: bigint;
  /** The member's details at the time of the join. */
  readonly info: MemberInfo;
  /** @internal */
  onShardsPushed: () => void = ignore;

  readonly #connection: Connection;
  readonly #address: GroupAddress;
  readonly #call: Call;
  readonly #ended = new AbortController();
  #session: SessionState = "live";
  #tenure: Tenure | undefined;
  #suspension = "";
  /** The leaderships whose work was cancelled and is overdue. */
  readonly #unfinished = new Set<Leadership>();
  /** The member must not act in this term or an earlier one, even if the sidecar still reports it as leader. */
  #releasedTerm = 0n;
  /** Each is aborted to wake its waiters, and then replaced. */
  #changed = new AbortController();
  #pushed = new AbortController();
  #leaving: Promise<void> | undefined;

  /** @internal A join ends with its stream, so a retry cannot leave a second member. */
  static async join(
    connection: Connection,
    address: GroupAddress,
    options: JoinOptions,
    { outlastsDrain = false } = {},
  ): Promise<Member> {
    const { signal } = checkOptions(options, JOIN);
    const confirmTimeoutMs = checkConfirmTimeout(options.confirmTimeoutMs);
    const method = Groups.JoinStream;
    const request = encode(method, { ...address, ...options, confirmTimeoutMs, outlastsDrain, brief: true });
    const [deadline, retries] = [now() + connection.timeoutMs, new Retries()];
    const earlierStreams = connection.streamStarts.before(address, deadline, signal);
    if (earlierStreams) await earlierStreams;

    const attempt = async (traceparent?: string): Promise<Member> => {
      signal?.throwIfAborted();
      const call = connection.open(method.name, request, { traceparent });
      const first = decode(method, await call.first(deadline - now(), signal));
      if (first.kind === "joined")
        return connection.untraced(() => new Member(connection, address, call, first.joined.member));
      call.end();
      throw new CoterieError("disconnected", "the sidecar did not confirm the join", "later");
    };
    for (;;) {
      try {
        return await connection.traced(method.name, attempt);
      } catch (error) {
        await connection.pause(retries.pauseMs(error, deadline), signal);
      }
    }
  }

  private constructor(connection: Connection, address: GroupAddress, call: Call, info: MemberInfo) {
    this.#connection = connection;
    this.#address = address;
    this.#call = call;
    this.id = info.id;
    this.info = info;

    onAbort(call.ended, () => this.#end());
    void this.#listen()
      .catch(ignore)
      .then(() => call.end());
    void this.#confirm();
  }

  /** Is aborted when the membership ends. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** The state of the session. `lost` means that the membership has ended. */
  get session(): SessionState {
    return this.signal.aborted ? "lost" : this.#session;
  }

  /** Why the sidecar has suspended this member, which is then no candidate. Empty: it has not. */
  get suspension(): string {
    return this.#suspension;
  }

  /**
   * Returns the term if this member may act as leader. It reads the clock, so a busy event loop extends no leadership.
   *
   * Check it immediately before you act. Only the term, as a fencing token, covers a pause after the check, and a
   * connection that breaks while the event loop is busy.
   */
  guard(): bigint | undefined {
    return this.#tenure?.validity.holds() ? this.#tenure.term : undefined;
  }

  /** Returns the fence of this member's term, for `map.fenced`. Fails with `not_leader` unless it leads. */
  fence(): Fence {
    const token = this.guard();
    if (token === undefined) throw this.#notLeader("call fence() inside lead() or after elected()");
    return loggable({ ...this.#address, token });
  }

  /**
   * Waits until this member leads. When the result's signal is aborted, stop acting, and call {@link release}.
   *
   * Fails with `member_unknown` if the membership ends.
   */
  async elected(options: CallOptions = {}): Promise<Leadership> {
    checkOptions(options, CALL).signal?.throwIfAborted();
    while (!this.#tenure || this.#tenure.work.signal.aborted) {
      this.signal.throwIfAborted();
      await untilAborted(this.#changed.signal, options.signal);
    }
    const { term, work } = this.#tenure;
    return loggable({ term, signal: work.signal, fence: () => loggable({ ...this.#address, token: term }) });
  }

  /**
   * Runs `work` while this member leads, and settles as it does.
   *
   * If the signal of `work` is aborted first, its outcome is discarded, and it runs again in the member's next term.
   * Once `work` has settled, its signal is aborted and its term is released. Until then, the member is not elected again.
   * Fails with `member_unknown` if the membership ends.
   */
  async lead<T>(work: LeaderWork<T>, options: CallOptions = {}): Promise<T> {
    checkFunction("work", work);
    for (;;) {
      this.#connection.closing.throwIfAborted();
      const leadership = await this.elected(options);
      using claim = new ClockedScope(leadership.signal, options.signal, this.#connection.closing);
      const running = supervise(
        (signal) => work(loggable({ ...leadership, signal })),
        claim.signal,
        (isOverdue) => this.#reportUnfinished(leadership, isOverdue),
      );
      const outcome = await this.#connection.keepOpenFor(running);

      // If this fails, the next confirmation repeats it.
      if (!this.signal.aborted) await this.release(leadership.term).catch(ignore);
      if (outcome.isCancelled) continue;
      if (outcome.status === "rejected") throw outcome.reason;
      return outcome.value;
    }
  }

  /** Releases a term, and ignores one that has not begun. The member stays, at the end of the election order. */
  async release(term: bigint): Promise<void> {
    const isKnown = checkBigInt("term", term) <= this.#releasedTerm || term <= (this.#tenure?.term ?? 0n);
    if (!isKnown && term > (await this.#connection.read(Groups.Get, { ...this.#address, page: FIRST_PAGE })).term)
      return;

    if (term > this.#releasedTerm) this.#releasedTerm = term;
    if (this.#tenure && this.#tenure.term <= term) this.#resign("it has released its term");
    await this.#connection.write(Groups.Release, { ...this.#address, term });
  }

  /** Replaces this member's metadata. */
  async setMetadata(metadata: Readonly<Record<string, string>>, options: WriteOptions = {}): Promise<MemberInfo> {
    const request = { ...this.#address, member: this.id, metadata };
    return this.#connection.write(Groups.SetMetadata, request, checkOptions(options, WRITE));
  }

  /** Waits until the membership has ended. */
  async ended(options: CallOptions = {}): Promise<void> {
    await untilAborted(this.signal, checkOptions(options, CALL).signal);
  }

  /** Leaves the group. It never fails: without a response, the membership ends with its stream. */
  leave(): Promise<void> {
    return (this.#leaving ??= this.#leaveOnce());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.leave();
  }

  async #leaveOnce(): Promise<void> {
    if (this.signal.aborted) return;
    this.#resign("it has left");
    this.#end();
    await this.#connection
      .write(Groups.Leave, { ...this.#address, member: this.id }, {}, UPKEEP_TIMEOUT_MS)
      .catch(ignore);
    this.#call.end();
  }

  async #listen(): Promise<void> {
    for (let message; (message = await this.#call.next());) {
      const response = decode(Groups.JoinStream, message);
      if (response.kind === "session") this.#setSession(response.session);
      if (response.kind === "ownedShards") this.onShardsPushed();
      if (response.kind === "self") {
        this.#restrict(response.self);
        this.#pushed.abort();
      }
    }
  }

  #reportUnfinished(leadership: Leadership, isOverdue: boolean): void {
    if (isOverdue) {
      this.#unfinished.add(leadership);
      this.#connection.warn(
        `cancelled work has not returned group=${quoted(this.#address.group)} term=${leadership.term}`,
      );
    } else {
      this.#unfinished.delete(leadership);
    }
    this.#pushed.abort();
  }

  /** Asks the sidecar repeatedly whether this member leads, and for how long. */
  async #confirm(): Promise<void> {
    while (!this.signal.aborted) {
      const [unfinished] = this.#unfinished;
      const request = { ...this.#address, member: this.id, confirms: true, unfinishedTerm: unfinished?.term };
      const pushed = (this.#pushed = new AbortController()).signal;
      const sent = new Deadline();
      const response = await this.#connection
        .read(Groups.Self, request, { signal: this.signal }, UPKEEP_TIMEOUT_MS)
        .catch(ignore);
      // The response may be older than a push that has arrived in the meantime.
      if (pushed.aborted) continue;

      // If the member is missing here, the join stream reports its end.
      const state = response?.members.find(({ member }) => member === this.id);
      this.#setSession(state?.session ?? "suspended");
      if (state && this.session !== "lost") await this.#apply(state, sent.plus(state.validMs));

      const followerIntervalMs = unfinished || this.#suspension ? INTERVAL_MS_MAX : FOLLOWER_INTERVAL_MS;
      const intervalMs = state?.leads === false ? followerIntervalMs : confirmationIntervalMs(state?.validMs);
      await outlasts(sent.plus(intervalMs).remainingMs(), pushed);
    }
  }

  async #apply(state: SelfState, deadline: Deadline): Promise<void> {
    const { term } = state;
    this.#suspension = state.suspension;
    this.#restrict(state);
    if (!state.leads || this.signal.aborted) return;

    if (term <= this.#releasedTerm) {
      await this.release(term).catch(ignore);
    } else if (this.#tenure?.validity.holds()) {
      this.#tenure.validity.extend(deadline);
    } else if (!deadline.isPast()) {
      const validity = new Validity(
        deadline,
        (cause) => this.#notLeader(cause),
        (cause) =>
          this.#connection.warn(
            `leadership lost group=${quoted(this.#address.group)} term=${term} cause=${quoted(cause)}`,
          ),
      );
      this.#tenure = { term, validity, work: new ClockedScope(validity.signal) };
      this.#restrict(state);
      this.#changed.abort();
      this.#changed = new AbortController();
    }
  }

  /** Applies what a state takes away, which is safe however old it is. */
  #restrict({ leads, term, releasing, session, suspension }: SelfState): void {
    const tenure = this.#tenure;
    if (!leads || term !== tenure?.term) {
      tenure?.validity.lose(suspension || (session === "suspended" ? NO_QUORUM : "its term has ended"));
    } else if (releasing) {
      tenure.validity.limit = "its release has timed out";
      tenure.work.abort(this.#notLeader("it was asked to release"));
    }
  }

  #setSession(state: SessionState): void {
    this.#session = state;
    if (state === "lost") this.#call.end();
  }

  #end(): void {
    this.#tenure?.validity.lose("the membership or its connection has ended");
    this.#ended.abort(new CoterieError("member_unknown", "the membership has ended; join again"));
    this.#changed.abort();
    this.#pushed.abort();
  }

  #resign(cause: string): void {
    this.#tenure?.validity.abort(this.#notLeader(cause));
  }

  #notLeader(cause: string): CoterieError {
    return new CoterieError("not_leader", `this member does not lead "${this.#address.group}": ${cause}`, "later");
  }
}
