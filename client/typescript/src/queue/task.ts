import { checkOptions, shorten } from "../arguments";
import type { Value } from "../codec";
import type * as wire from "../generated/messages";
import { Tasks } from "../generated/methods";
import type { Fence } from "../handle";
import { loggable } from "../json";
import type { Backoff } from "../retry";
import type { Call } from "../transport/call";
import type { Connection } from "../transport/connection";
import { type Method, UINT32_MAX } from "../transport/fields";
import { reopening } from "../transport/resume";
import { Deadline } from "../validity";

/** The most tasks that a consumer can hold at once. */
export const CREDIT_MAX = 256;
/** A settlement is retried for so many of the client's timeouts, which outlast an election. */
const SETTLE_TIMEOUTS = 4;

export interface QueueAddress {
  group: string;
  partitionGroup: string | undefined;
  queue: string;
}

/**
 * A delivered task. The consumer holds it until you settle it, close the consumer, or its `holdMs` expires.
 *
 * A settlement fails with `task_unknown` if the consumer has lost the task.
 */
export class Task {
  static {
    loggable(this.prototype);
  }

  readonly id: bigint;
  readonly value: Buffer;
  /** The fencing token of this delivery. Above 1, an earlier consumer may have done part of the work. */
  readonly attempt: number;
  /** How many attempts are used, including this one. */
  readonly attemptsUsed: number;
  /** How many attempts are allowed. */
  readonly maxAttempts: number;
  /** The schedule that submitted the task. Empty: a producer did. */
  readonly schedule: string;
  /** For the task of a schedule, its due time in Unix milliseconds. */
  readonly dueMs: number;
  /** The task's sequence. Empty: it has none. */
  readonly sequence: string;
  /** A fencing token that rises with every delivery in the sequence. `0n`: the task has no sequence. */
  readonly sequenceToken: bigint;
  /** @internal */
  readonly heartbeatTimeoutMs: number;
  readonly #connection: Connection;
  readonly #address: QueueAddress;

  /** @internal */
  constructor(connection: Connection, address: QueueAddress, task: wire.Task) {
    this.#connection = connection;
    this.#address = address;
    this.id = task.task;
    this.value = task.value;
    this.attempt = task.attempt;
    this.attemptsUsed = task.attemptsUsed;
    this.maxAttempts = task.maxAttempts;
    this.schedule = task.schedule;
    this.dueMs = task.dueMs;
    this.sequence = task.sequence;
    this.sequenceToken = task.sequenceToken;
    this.heartbeatTimeoutMs = task.heartbeatTimeoutMs;
  }

  /** Returns the fence of this attempt, for `map.fenced`. In a sequence, it also excludes the earlier tasks. */
  fence(): Fence {
    if (this.sequence) return loggable({ ...this.#address, sequence: this.sequence, token: this.sequenceToken });
    const { group, partitionGroup } = this.#address;
    return loggable({ group, partitionGroup, task: this.id, token: BigInt(this.attempt) });
  }

  /** Reports that the work begins. From a consumer's first report on, its crash costs only started tasks an attempt. */
  async start(): Promise<void> {
    await this.#write(Tasks.Start, {});
  }

  /** Completes the task. */
  async ack(): Promise<void> {
    await this.#write(Tasks.Ack, {});
  }

  /** Completes the task with a reply for its producer. */
  async reply(reply: Value): Promise<void> {
    await this.#write(Tasks.Ack, { reply });
  }

  /** Makes the task a dead letter. The reason is cut to 253 bytes on one line. */
  async fail(reason: string): Promise<void> {
    await this.#write(Tasks.Fail, { reason: shorten(reason) });
  }

  /** Returns the task to the queue. After its last attempt, it becomes a dead letter with this reason. */
  async requeue(options: Pick<wire.RequeueRequestInput, "delayMs" | "reason"> = {}): Promise<void> {
    const { delayMs, reason = "" } = checkOptions(options, ["delayMs", "reason"]);
    await this.#write(Tasks.Requeue, { delayMs, reason: shorten(reason) });
  }

  /** @internal */
  async requeueUnder(
    { firstPauseMs, longestPauseMs, factor, jitter, attempts }: Backoff,
    reason: string,
  ): Promise<void> {
    const retry = {
      firstPauseMs,
      longestPauseMs,
      factorPercent: Math.min(Math.round(factor * 100), UINT32_MAX),
      jitterPercent: Math.round(jitter * 100),
      maxAttempts: Math.min(attempts, UINT32_MAX),
    };
    await this.#write(Tasks.Requeue, { retry, reason: shorten(reason) });
  }

  /** Extends the hold, by default by the task's own. No other consumer gets the task before the returned deadline. */
  async extend(holdMs?: number): Promise<Deadline> {
    const sent = new Deadline();
    return sent.plus((await this.#write(Tasks.Extend, { holdMs })).validMs);
  }

  #write<Q extends object, A>(method: Method<Q, A>, fields: NoInfer<Q>): Promise<A> {
    const request = { ...this.#address, task: this.id, attempt: this.attempt, ...fields };
    return this.#connection.write(method, request, {}, SETTLE_TIMEOUTS * this.#connection.timeoutMs);
  }
}

/** @internal A task with the stream that holds it. If that has ended, the task has gone to another consumer. */
export interface Delivery {
  readonly task: Task;
  readonly call: Call;
}

/** @internal Yields each delivery until the group is deleted, and `undefined` before it reopens its stream. */
export async function* deliveries(
  connection: Connection,
  address: QueueAddress,
  consumer: wire.ConsumeRequestInput,
  signal: AbortSignal,
): AsyncGenerator<Delivery | undefined, void> {
  const request = { ...address, ...consumer };
  for await (const item of reopening(connection, Tasks.Consume, () => request, signal, ["group_unknown"])) {
    if (!item) yield undefined;
    if (item?.response.kind === "task")
      yield { task: new Task(connection, address, item.response.task), call: item.call };
  }
}
