//   running ── a stop, or a queue fails ──▶ draining ── handlers done, or grace over ──▶ consumers closed
//
// A consumer stays open while its handlers drain, because closing it gives their tasks to others. The sidecar is told
// of the drain, so that it stops the deliveries, and the tasks that return use no attempt.
import { randomUUID } from "node:crypto";
import { CALL, type CallOptions, checkNumber, checkOptions } from "../arguments";
import { CoterieError, ignore } from "../errors";
import { Tasks } from "../generated/methods";
import { onAbort, outlasts, settledWithin } from "../signals";
import { UPKEEP_TIMEOUT_MS } from "../transport/connection";
import { type Handler, type HandlerOptions, QueueHandler } from "./handler";
import { Heartbeat } from "./heartbeat";
import type { Queue } from "./queue";
import { deliveries } from "./task";

/** Kubernetes kills a pod 30 s after SIGTERM by default. */
const GRACE_MS_DEFAULT = 25_000;
/** How long aborted handlers get to stop, before their tasks go to others regardless. */
const CANCEL_WAIT_MS = 1_000;

export interface WorkerOptions {
  /** How long running handlers get to finish at a stop. Default: 25,000. */
  graceMs?: number | undefined;
}

type AnyHandler = Pick<QueueHandler<unknown, unknown>, "queue" | "concurrency" | "process">;

/** Runs a handler for each task of a group's queues. It keeps a task while its handler runs and the event loop turns. */
export class Worker implements AsyncDisposable {
  readonly #queue: (name: string) => Queue;
  readonly #graceMs: number;
  readonly #handlers = new Map<string, AnyHandler>();
  readonly #stopping = new AbortController();
  #running: Promise<unknown> | undefined;
  #failure: { error: unknown } | undefined;

  /** @internal */
  constructor(queue: (name: string) => Queue, options: WorkerOptions) {
    this.#queue = queue;
    this.#graceMs = checkNumber("graceMs", checkOptions(options, ["graceMs"]).graceMs ?? GRACE_MS_DEFAULT, 0);
  }

  /**
   * Sets the handler of a queue.
   *
   * | the handler | the task |
   * |---|---|
   * | returns | is complete, and the result is the reply. |
   * | throws a `PermanentError` | becomes a dead letter. So does one whose value or reply cannot be converted. |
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
   * Fails with `group_unknown` if the group does not exist or is deleted. A broken connection is no error.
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
    if (this.#failure) throw this.#failure.error;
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
    const { connection, address } = handler.queue;
    const [tag, stopping] = [randomUUID(), this.#stopping.signal];
    const [cancelled, closed] = [new AbortController(), new AbortController()];
    const heartbeat = new Heartbeat(connection, tag, closed.signal);
    const running = new Set<Promise<void>>();

    const take = async (): Promise<void> => {
      let wake: () => void = ignore;
      for await (const [task, call] of deliveries(
        connection,
        address,
        { credit: handler.concurrency, tag },
        closed.signal,
      )) {
        // The credit alone is no limit: after a reconnect, it does not count the handlers that still run.
        while (running.size >= handler.concurrency) await new Promise<void>((resolve) => (wake = resolve));
        if (stopping.aborted || !call.isOpen) continue;
        const processing = handler.process(task, call, heartbeat, cancelled.signal).then(() => {
          running.delete(processing);
          wake();
        });
        running.add(processing);
      }
      throw new CoterieError("group_unknown", `the group "${address.group}" was deleted`);
    };
    const fail = (error: unknown): void => {
      if (!stopping.aborted) this.#failure = { error };
      this.#stopping.abort();
      cancelled.abort(error);
    };
    const unsubscribe = onAbort(connection.closed, () => fail(connection.closed.reason));
    take().catch(fail);
    await outlasts(Infinity, stopping);

    // If the drain fails, as with an older sidecar, the stop counts like a crash.
    const drained = connection.read(Tasks.Drain, { tag }, {}, UPKEEP_TIMEOUT_MS).catch(ignore);
    await settledWithin(this.#graceMs, Promise.race([Promise.all(running), outlasts(Infinity, cancelled.signal)]));
    cancelled.abort();
    await settledWithin(CANCEL_WAIT_MS, Promise.all(running));

    await drained;
    closed.abort();
    unsubscribe();
  }
}
