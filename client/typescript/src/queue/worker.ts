import { CALL, type CallOptions, checkConfirmTimeout, checkNumber, checkOptions } from "../arguments";
import { CoterieError } from "../errors";
import { onAbort, outlasts } from "../signals";
import type { Connection } from "../transport/connection";
import { type AnyHandler, WorkerConsumer } from "./consumer";
import { type Handler, type HandlerOptions, QueueHandler } from "./handler";
import type { Queue } from "./queue";

/** Kubernetes kills a pod 30 s after SIGTERM by default. */
const GRACE_MS_DEFAULT = 25_000;

export interface WorkerOptions {
  /** How long running handlers get to finish at a stop. Default: 25,000. */
  graceMs?: number | undefined;
  /**
   * How long this process may be frozen before it loses its tasks without a hold time, 1,000 to 3,600,000.
   * Default: three session timeouts, and at least 15,000.
   */
  confirmTimeoutMs?: number | undefined;
}

/** Runs a handler for each task of a group's queues. It keeps a task while its handler runs and the event loop turns. */
export class Worker implements AsyncDisposable {
  readonly #queue: (name: string) => Queue;
  readonly #graceMs: number;
  readonly #confirmTimeoutMs: number;
  readonly #handlers = new Map<string, AnyHandler>();
  readonly #stopping = new AbortController();
  #running: Promise<unknown> | undefined;
  #failure: { error: unknown; connection: Connection } | undefined;

  /** @internal */
  constructor(queue: (name: string) => Queue, options: WorkerOptions) {
    const { graceMs, confirmTimeoutMs } = checkOptions(options, ["graceMs", "confirmTimeoutMs"]);
    this.#queue = queue;
    this.#graceMs = checkNumber("graceMs", graceMs ?? GRACE_MS_DEFAULT, 0);
    this.#confirmTimeoutMs = checkConfirmTimeout(confirmTimeoutMs);
  }

  /**
   * Sets the handler of a queue.
   *
   * | the handler | the task |
   * |---|---|
   * | returns | is complete, and the result is the reply. |
   * | throws a `PermanentError` | becomes a dead letter. So does one whose value or required reply cannot be converted. |
   * | throws anything else | is requeued. After its last attempt, it is a dead letter with that error. |
   */
  handle<T = unknown, R = unknown>(queue: string, handler: Handler<T, R>, options: HandlerOptions<T, R> = {}): this {
    if (this.#running) throw new CoterieError("invalid_argument", "the worker has started: call handle() before run()");
    if (this.#handlers.has(queue))
      throw new CoterieError("invalid_argument", `queue: "${queue}" already has a handler`);
    this.#handlers.set(queue, new QueueHandler(this.#queue(queue), handler, options));
    return this;
  }

  /**
   * Runs the handlers, and resolves after a graceful stop, which the signal or {@link stop} begins.
   *
   * It waits for a group that does not exist yet, and fails with `group_unknown` if the group is deleted.
   * A broken connection is no error.
   */
  async run(options: CallOptions = {}): Promise<void> {
    if (this.#running) throw new CoterieError("invalid_argument", "the worker has started: call run() once");
    if (this.#handlers.size === 0)
      throw new CoterieError("invalid_argument", "the worker has no handler: call handle() before run()");
    const stopping = this.#stopping;
    onAbort(
      stopping.signal,
      onAbort(checkOptions(options, CALL).signal, () => stopping.abort()),
    );
    if (stopping.signal.aborted) return;

    const handlers = [...this.#handlers.values()];
    this.#running = Promise.all(
      handlers.map((handler) => handler.queue.connection.untraced(() => this.#consume(handler))),
    );
    await this.#running;
    if (!this.#failure) return;

    // An unhandled rejection ends the process, which must not cut the close short.
    const { error, connection } = this.#failure;
    if (connection.closing.aborted) await outlasts(Infinity, connection.closed);
    throw error;
  }

  /**
   * Stops for good, and waits for that. Running handlers get the grace time, and are then aborted. Unfinished tasks go
   * to other consumers without using an attempt.
   */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#running;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #consume(handler: AnyHandler): Promise<void> {
    const { connection } = handler.queue;
    const stopping = this.#stopping;
    const fail = (error: unknown): void => {
      if (!stopping.signal.aborted) this.#failure = { error, connection };
      stopping.abort();
    };

    const unsubscribe = onAbort(connection.closing, () => fail(connection.closing.reason));
    const consumer = new WorkerConsumer(handler, this.#confirmTimeoutMs);
    await connection.keepOpenForHolder(consumer.run(stopping.signal, this.#graceMs, fail));
    unsubscribe();
  }
}
