// One attempt of a task in a worker: its start, its handler and its settlement.
import { checkFunction, checkInteger, checkOptions } from "../arguments";
import { util } from "../builtins";
import { checkValue, type Codec, type CodecOptions, codecOrJson, type Value } from "../codec";
import { CoterieError, hasCode, ignore, isTransient, messageOf, PermanentError } from "../errors";
import type { Fence } from "../handle";
import { loggable } from "../json";
import { Backoff, CALL_BACKOFF, POLICY, type RetryPolicy } from "../retry";
import { Scope } from "../signals";
import { supervise } from "../supervisor";
import { quoted } from "../telemetry";
import type { Heartbeat } from "./heartbeat";
import type { Queue } from "./queue";
import { CREDIT_MAX, type Delivery, type Task } from "./task";

/** A task with its decoded value. The worker settles it. */
export interface Job<T> extends Pick<
  Task,
  "id" | "attempt" | "attemptsUsed" | "maxAttempts" | "schedule" | "dueMs" | "sequence" | "sequenceToken"
> {
  readonly value: T;
  /**
   * Is aborted when the task is lost, or the grace of a stop is over. The handler's outcome is then discarded.
   * It is also aborted once the handler has settled.
   */
  readonly signal: AbortSignal;
  /** Returns the fence of this attempt, for `map.fenced`. */
  readonly fence: () => Fence;
}

export type Handler<T, R> = (job: Job<T>) => R | Promise<R>;

export interface HandlerOptions<T, R> extends CodecOptions<T, R> {
  /** How many tasks run at once, 1 to 256. Default: 1. */
  concurrency?: number | undefined;
  /** The pauses after errors, and a limit of attempts besides the task's own. Default: the queue's backoff. */
  retry?: RetryPolicy | undefined;
}

type Settlement = () => Promise<void>;

/** @internal */
export class QueueHandler<T, R> {
  readonly concurrency: number;
  readonly #codec: Codec<T>;
  readonly #replyCodec: Codec<R>;
  /** What a producer that waits for a reply gets for no result. */
  readonly #emptyReply: string;
  readonly #backoff: Backoff | undefined;

  constructor(
    readonly queue: Queue,
    private readonly handler: Handler<T, R>,
    options: HandlerOptions<T, R>,
  ) {
    checkFunction("handler", handler);
    const {
      concurrency = 1,
      codec,
      replyCodec,
      retry,
    } = checkOptions(options, ["concurrency", "codec", "replyCodec", "retry"]);
    this.concurrency = checkInteger("concurrency", concurrency, 1, CREDIT_MAX);
    this.#codec = codecOrJson("codec", codec);
    this.#replyCodec = codecOrJson("replyCodec", replyCodec);
    this.#emptyReply = replyCodec ? "" : "null";
    this.#backoff = retry === undefined ? undefined : new Backoff(checkOptions(retry, POLICY, "retry"));
  }

  /** Never rejects. After `cancelled`, it leaves the task to the end of its stream. */
  async process(
    delivery: Delivery,
    heartbeat: Heartbeat,
    cancelled: AbortSignal,
    onOverdue: (isOverdue: boolean) => void,
  ): Promise<void> {
    const { task, call } = delivery;
    using claim = new Scope(cancelled);
    let isSettling = false;
    // The heartbeats go on during the settlement, which may have to outlast an election.
    using _hold = heartbeat.keep(delivery, (cause) => {
      if (isSettling || claim.signal.aborted) return;
      claim.abort(new CoterieError("task_unknown", `the task may have gone to another consumer: ${cause}`));
      this.#warn("task lost", task, cause, "cause");
    });

    const settle = await this.#attempt(task, claim.signal, (isOverdue) => {
      onOverdue(isOverdue);
      if (!isOverdue) return;
      this.#warn("cancelled work has not returned", task, messageOf(claim.signal.reason), "cause");
      // The sidecar may still count the task as held, and the heartbeats would then keep it for ever.
      if (call.isOpen && !cancelled.aborted) this.#throughOutage(task, () => task.requeue(), call.ended).catch(ignore);
    });
    if (cancelled.aborted || !call.isOpen) return;

    isSettling = true;
    try {
      await this.#throughOutage(task, settle, call.ended);
    } catch (error) {
      if (!claim.signal.aborted) this.#warn("settlement failed", task, messageOf(error));
      // Only the end of the stream frees the task and its credit. The consumer registers again.
      if (!hasCode(error, "task_unknown", "group_unknown")) call.end();
    }
  }

  async #attempt(task: Task, claim: AbortSignal, onOverdue: (isOverdue: boolean) => void): Promise<Settlement> {
    try {
      await this.#throughOutage(task, () => task.start(), claim);
    } catch (error) {
      if (!claim.aborted) this.#warn("start rejected, skipping the task", task, messageOf(error));
      return () => task.requeue();
    }

    const outcome = await supervise((signal) => this.#handle(task, signal), claim, onOverdue);
    // A lost task takes up credit until it is settled.
    if (outcome.isCancelled) return () => task.requeue();
    if (outcome.status === "fulfilled") return outcome.value;

    const error: unknown = outcome.reason;
    if (error instanceof PermanentError) return () => this.#fail(task, messageOf(error));
    this.#warn("handler failed", task, util.inspect(error));
    return () => this.#requeue(task, messageOf(error));
  }

  async #handle(task: Task, signal: AbortSignal): Promise<Settlement> {
    const { id, attempt, attemptsUsed, schedule, dueMs, sequence, sequenceToken } = task;
    const maxAttempts = Math.min(task.maxAttempts, this.#backoff?.attempts ?? Infinity);
    const details = { id, attempt, attemptsUsed, maxAttempts, schedule, dueMs, sequence, sequenceToken };
    const value = this.#decode(task);
    const result = await this.handler(loggable({ ...details, value, signal, fence: () => task.fence() }));

    if (result === undefined || result === null) return () => this.#ack(task);
    try {
      const reply = checkValue("reply", this.#replyCodec.encode(result));
      return () => this.#reply(task, reply);
    } catch (error) {
      return () => this.#fail(task, `cannot encode the reply: ${messageOf(error)}`);
    }
  }

  #decode(task: Task): T {
    try {
      return this.#codec.decode(task.value);
    } catch (error) {
      // Another attempt would fail in the same way.
      throw new PermanentError(`cannot decode the value: ${messageOf(error)}`, { cause: error });
    }
  }

  async #ack(task: Task): Promise<void> {
    try {
      await task.ack();
    } catch (error) {
      if (!hasCode(error, "invalid_argument")) throw error;
      await task.reply(this.#emptyReply);
    }
  }

  async #reply(task: Task, reply: Value): Promise<void> {
    try {
      await task.reply(reply);
    } catch (error) {
      if (!hasCode(error, "too_large", "invalid_argument")) throw error;
      await this.#fail(task, `the reply was rejected: ${error.message}`);
    }
  }

  #requeue(task: Task, reason: string): Promise<void> {
    return this.#backoff ? task.requeueUnder(this.#backoff, reason) : task.requeue({ reason });
  }

  #fail(task: Task, reason: string): Promise<void> {
    this.#warn("task failed, making it a dead letter", task, reason);
    return task.fail(reason);
  }

  /**
   * Repeats a start or a settlement under new request IDs until it has a final result. Each names its attempt, and so
   * applies once. It logs the first expired request, the second, the fourth and so on.
   */
  async #throughOutage(task: Task, step: () => Promise<void>, signal: AbortSignal): Promise<void> {
    for (let expirations = 0; ;) {
      try {
        await step();
        return;
      } catch (error) {
        if (!isTransient(error) && !hasCode(error, "expired")) throw error;
        if (hasCode(error, "expired") && Number.isInteger(Math.log2(++expirations)))
          this.#warn("request expired, repeating it under a new ID", task, error.message);
      }
      await this.queue.connection.pause(CALL_BACKOFF.longestPauseMs, signal);
    }
  }

  #warn(event: string, task: Task, text: string, field = "error"): void {
    this.queue.connection.warn(
      `${event} queue=${quoted(this.queue.name)} task=${task.id} attempt=${task.attempt} ${field}=${quoted(text)}`,
    );
  }
}
