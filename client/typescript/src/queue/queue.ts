import {
  CALL,
  type CallOptions,
  checkBigInt,
  checkInteger,
  checkNotZero,
  checkObject,
  checkOptions,
  invalid,
  READ,
  type ReadOptions,
  WRITE,
  type WriteOptions,
} from "../arguments";
import { checkValue, type Codec, type CodecOptions, codecOrJson, jsonCodec, type Value } from "../codec";
import { CoterieError, messageOf } from "../errors";
import type * as wire from "../generated/messages";
import { Tasks } from "../generated/methods";
import { Handle } from "../handle";
import { Subscription } from "../subscription";
import type { Connection } from "../transport/connection";
import { EMPTY } from "../transport/fields";
import { Submitted } from "./submitted";
import { CREDIT_MAX, deliveries, type QueueAddress, type Task } from "./task";

const TASK = ["maxAttempts", "priority", "retentionMs", "holdMs"] as const;
const SUBMIT = [...TASK, "key", "completeWhen", "delayMs", "member", "everyone", "sequence"] as const;
export const SCHEDULE = [...TASK, "cron", "timeZone", "intervalMs", "missed", "graceMs", "forbidOverlap"] as const;

export interface SubmitOptions extends Pick<wire.SubmitRequestInput, (typeof SUBMIT)[number]>, WriteOptions {}
export interface ScheduleOptions extends Pick<wire.SetScheduleRequestInput, (typeof SCHEDULE)[number]>, WriteOptions {}
export interface QueueOptions extends Pick<wire.ConfigureQueueRequestInput, "haltOnDeadLetter">, WriteOptions {}
export interface ConsumeOptions extends Pick<wire.ConsumeRequestInput, "credit" | "member">, CallOptions {}

/** The default codec of a producer. It rejects a value that would reach its handler as another primitive type. */
function taskJson<T>(): Codec<T> {
  const json = jsonCodec<T>();
  const encode = (value: T): Value => {
    if (typeof value === "bigint" && Number.isSafeInteger(Number(value)))
      throw new TypeError("this bigint would arrive as a number: convert it, or set the option codec to jsonCodec()");
    return json.encode(value);
  };
  return { ...json, encode };
}

/** Delivers each task to one consumer at a time, until one settles it. Its group must exist. */
export class Queue extends Handle {
  /** @internal */
  readonly address: QueueAddress;

  /** @internal */
  constructor(connection: Connection, group: Omit<QueueAddress, "queue">, name: string) {
    super(connection, name, { partitionGroup: group.partitionGroup });
    this.address = { ...group, queue: name };
  }

  /** Submits a task of at most 1 MiB, and returns once the cluster has committed it. */
  async submit(value: Value, options: SubmitOptions = {}): Promise<Submitted> {
    checkNotZero(checkOptions(options, [...WRITE, ...SUBMIT]), "maxAttempts", "member", "retentionMs", "holdMs");
    for (const name of ["key", "sequence"] as const)
      if (options[name] === "") throw invalid(name, "a name or left out", "");
    const request = { ...this.address, ...options, value: checkValue("value", value), detached: true };
    const state = await this.connection.write(Tasks.Submit, request, options);
    return new Submitted(this, state.task, (reply) => reply, state);
  }

  /** Returns the task with this ID, which another process may have submitted. */
  submitted(task: bigint): Submitted {
    return new Submitted(this, checkBigInt("task", task), (reply) => reply);
  }

  /** Returns a handle that encodes values and decodes replies, for a worker with the same codecs. */
  typed<T = unknown, R = unknown>(options: CodecOptions<T, R> = {}): TypedQueue<T, R> {
    const { codec = taskJson<T>(), replyCodec } = checkOptions(options, ["codec", "replyCodec"]);
    return new TypedQueue(this, codecOrJson("codec", codec), codecOrJson("replyCodec", replyCodec));
  }

  /** Yields tasks until the group is deleted. Closing it returns its unsettled tasks to the queue. */
  consume(options: ConsumeOptions = {}): Subscription<Task> {
    const { connection, address } = this;
    const { credit = 1, member } = checkOptions(options, [...CALL, "credit", "member"]);
    checkInteger("credit", credit, 1, CREDIT_MAX);
    return new Subscription([options.signal, connection.closed], async function* (signal) {
      for await (const delivery of deliveries(connection, address, { credit, member }, signal)) {
        if (delivery?.call.isOpen) yield delivery.task;
      }
    });
  }

  /** Reads the counts of tasks and consumers. */
  async get(options: ReadOptions = {}): Promise<wire.Queue> {
    return this.connection.read(Tasks.Get, { ...this.address, ...checkOptions(options, READ) }, options);
  }

  /** Changes the given settings. Every process may call it when it starts. */
  async configure(options: QueueOptions): Promise<wire.Queue> {
    const request = { ...this.address, ...checkOptions(options, [...WRITE, "haltOnDeadLetter"]) };
    return this.connection.write(Tasks.ConfigureQueue, request, options);
  }

  /** Yields the ready and delayed tasks, in submission order. */
  waitingTasks(options: CallOptions = {}): AsyncIterableIterator<wire.WaitingTask> {
    return this.connection.list(Tasks.ListWaiting, this.address, checkOptions(options, CALL), ({ tasks }) => [
      tasks,
      tasks.at(-1)?.task,
    ]);
  }

  /** Cancels a task if it is ready or delayed, and returns whether it did. */
  async cancel(task: bigint, options: WriteOptions = {}): Promise<boolean> {
    return (await this.connection.write(Tasks.CancelTask, this.#task(task), checkOptions(options, WRITE))).count > 0;
  }

  /** Cancels all ready and delayed tasks, and returns their number. */
  async purgeWaiting(options: WriteOptions = {}): Promise<number> {
    return (await this.connection.write(Tasks.PurgeWaiting, this.address, checkOptions(options, WRITE))).count;
  }

  /** Yields the dead letters, in submission order. */
  deadLetters(options: CallOptions = {}): AsyncIterableIterator<wire.DeadLetter> {
    return this.connection.list(Tasks.ListDead, this.address, checkOptions(options, CALL), ({ letters }) => [
      letters,
      letters.at(-1)?.task,
    ]);
  }

  /** Returns a dead letter to the queue, or all for `"all"`. Returns their number. */
  async redrive(task: bigint | "all", options: WriteOptions = {}): Promise<number> {
    const request = task === "all" ? { ...this.address, all: true } : this.#task(task);
    return (await this.connection.write(Tasks.Redrive, request, checkOptions(options, WRITE))).count;
  }

  /** Deletes a dead letter, or all for `"all"`. Returns their number. */
  async purge(task: bigint | "all", options: WriteOptions = {}): Promise<number> {
    const request = task === "all" ? { ...this.address, all: true } : this.#task(task);
    return (await this.connection.write(Tasks.Purge, request, checkOptions(options, WRITE))).count;
  }

  /**
   * Creates or replaces a schedule, which submits at most one task for each due time of `cron` or `intervalMs`.
   *
   * Setting it again neither repeats nor skips a due time, so every process may set it when it starts.
   */
  async setSchedule(name: string, value: Value, options: ScheduleOptions): Promise<wire.Schedule> {
    checkValue("value", value);
    checkNotZero(checkOptions(options, [...WRITE, ...SCHEDULE]), "maxAttempts");
    return this.connection.write(Tasks.SetSchedule, { ...this.address, ...options, schedule: name, value }, options);
  }

  /** Deletes a schedule, and returns whether it existed. The tasks that it has submitted stay. */
  async deleteSchedule(name: string, options: WriteOptions = {}): Promise<boolean> {
    const request = { ...this.address, schedule: name };
    return (await this.connection.write(Tasks.DeleteSchedule, request, checkOptions(options, WRITE))).deleted;
  }

  /** Yields the schedules, ordered by name. */
  schedules(options: CallOptions = {}): AsyncIterableIterator<wire.Schedule> {
    return this.connection.list(Tasks.ListSchedules, this.address, checkOptions(options, CALL), ({ schedules }) => [
      schedules,
      schedules.at(-1)?.name,
    ]);
  }

  #task(task: bigint): QueueAddress & { task: bigint } {
    return { ...this.address, task: checkBigInt("task", task) };
  }
}

/** A queue with values of type `T` and replies of type `R`. Its methods work like those of {@link Queue}. */
export class TypedQueue<T, R> {
  constructor(
    readonly queue: Queue,
    private readonly codec: Codec<T>,
    private readonly replyCodec: Codec<R>,
  ) {}

  async submit(value: T, options: SubmitOptions = {}): Promise<Submitted<R>> {
    return this.#decoded(await this.queue.submit(this.#encode(value), options));
  }

  /** Submits a task, and waits for its reply. */
  async call(value: T, options: SubmitOptions = {}): Promise<R> {
    checkObject("options", options);
    const submitted = await this.submit(value, { completeWhen: "replied", ...options });
    return submitted.end({ signal: options.signal });
  }

  submitted(task: bigint): Submitted<R> {
    return this.#decoded(this.queue.submitted(task));
  }

  configure(options: QueueOptions): Promise<wire.Queue> {
    return this.queue.configure(options);
  }

  async setSchedule(name: string, value: T, options: ScheduleOptions): Promise<wire.Schedule> {
    return this.queue.setSchedule(name, this.#encode(value), options);
  }

  #encode(value: T): Value {
    try {
      return this.codec.encode(value);
    } catch (error) {
      throw new CoterieError("invalid_argument", `value: cannot be encoded: ${messageOf(error)}`);
    }
  }

  #decoded(submitted: Submitted): Submitted<R> {
    return submitted.decodedBy((reply) => this.replyCodec.decode(reply ?? EMPTY));
  }
}
