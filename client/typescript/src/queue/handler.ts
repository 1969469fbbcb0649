// One attempt of a task in a worker: its start, its handler and its settlement.
import { inspect } from "node:util";
import { checkFunction, checkInteger, checkOptions } from "../arguments";
import { checkValue, type Codec, type CodecOptions, codecOrJson, type Value } from "../codec";
import { hasCode, isTransient, messageOf, PermanentError } from "../errors";
import type { Fence } from "../handle";
import * as released from "../released";
import { Backoff, CALL_BACKOFF, POLICY, type RetryPolicy } from "../retry";
import { Scope } from "../signals";
import type { Call } from "../transport/call";
import type { Heartbeat } from "./heartbeat";
import type { Queue } from "./queue";
import { CREDIT_MAX, type Task } from "./task";

/** A task with its decoded value. The worker settles it. */
export interface Job<T> extends Pick<
  Task,
  "id" | "attempt" | "attemptsUsed" | "maxAttempts" | "schedule" | "dueMs" | "sequence" | "sequenceToken"
> {
  readonly value: T;
  /** Is aborted when the task is lost, or the grace of a stop is over. The handler's outcome is then discarded. */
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
  async process(task: Task, call: Call, heartbeat: Heartbeat, cancelled: AbortSignal): Promise<void> {
    using scope = new Scope(cancelled, call.ended);
    let settle = await this.#attempt(task, heartbeat, scope);
    if (cancelled.aborted) return;
    if (scope.signal.aborted) {
      this.#warn("task lost, discarding its outcome", task, messageOf(scope.signal.reason));
      // A lost task takes up credit until it is settled.
      settle = () => task.requeue();
    }

    try {
      if (call.isOpen) await this.#throughOutage(settle, call.ended);
    } catch (error) {
      if (!scope.signal.aborted) this.#warn("settlement failed", task, messageOf(error));
      // Only the end of the stream frees the task and its credit. The consumer registers again.
      if (!hasCode(error, "task_unknown", "group_unknown")) call.end();
    }
  }

  async #attempt(task: Task, heartbeat: Heartbeat, scope: Scope): Promise<Settlement> {
    const { signal } = scope;
    using _hold = heartbeat.keep(task, scope);
    try {
      await this.#throughOutage(() => task.start(), signal);
      signal.throwIfAborted();
    } catch (error) {
      this.#warn("start rejected, skipping the task", task, messageOf(error));
      return () => task.requeue();
    }

    try {
      const { id, attempt, attemptsUsed, schedule, dueMs, sequence, sequenceToken } = task;
      const maxAttempts = Math.min(task.maxAttempts, this.#backoff?.attempts ?? Infinity);
      const value = convert("decode the value", () => this.#codec.decode(task.value));
      const result = await this.handler({
        id,
        value,
        attempt,
        attemptsUsed,
        maxAttempts,
        schedule,
        dueMs,
        sequence,
        sequenceToken,
        signal,
        fence: () => task.fence(),
      });

      if (result === undefined || result === null) return () => this.#ack(task);
      const reply = convert("encode the reply", () => checkValue("reply", this.#replyCodec.encode(result)));
      return () => this.#reply(task, reply);
    } catch (error) {
      if (error instanceof PermanentError) return () => this.#fail(task, messageOf(error));
      if (!signal.aborted) this.#warn("handler failed", task, inspect(error));
      return () => this.#requeue(task, messageOf(error));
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
    if (!this.#backoff) return task.requeue({ reason });
    return task.maxAttempts
      ? task.requeueUnder(this.#backoff, reason)
      : released.requeueUnder(task, this.#backoff, reason);
  }

  #fail(task: Task, reason: string): Promise<void> {
    this.#warn("task failed, making it a dead letter", task, reason);
    return task.fail(reason);
  }

  /** Repeats a start or a settlement until it has a final result. Each names its attempt, and so applies once. */
  async #throughOutage(step: () => Promise<void>, signal: AbortSignal): Promise<void> {
    for (;;) {
      try {
        await step();
        return;
      } catch (error) {
        if (!isTransient(error) && !hasCode(error, "expired")) throw error;
      }
      await this.queue.connection.pause(CALL_BACKOFF.longestPauseMs, signal);
    }
  }

  #warn(event: string, task: Task, error: string): void {
    this.queue.connection.warn(
      `${event} queue=${this.queue.name} task=${task.id} attempt=${task.attempt} error=${error}`,
    );
  }
}

/** Another attempt would fail in the same way. */
function convert<T>(step: string, conversion: () => T): T {
  try {
    return conversion();
  } catch (error) {
    throw new PermanentError(`cannot ${step}: ${messageOf(error)}`, { cause: error });
  }
}
