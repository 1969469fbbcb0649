// A worker's consumer of one queue.
//
//   taking ── a stop, or a queue fails ──▶ draining ── handlers done, or grace over ──▶ closed
//     ▲  └─── all handlers are overdue ──▶ drained and closed ──┐
//     └────────────────────── one returns ──────────────────────┘
//
// A consumer stays open while its handlers drain, because closing it gives their tasks to others. The sidecar is told
// of the drain, so that it stops the deliveries, and the tasks that return use no attempt.
import { crypto } from "../builtins";
import { CoterieError, hasCode, ignore } from "../errors";
import type { ConsumeRequestInput } from "../generated/messages";
import { Tasks } from "../generated/methods";
import { STREAM_BACKOFF } from "../retry";
import { onAbort, outlasts, Scope, settledWithin } from "../signals";
import { CANCEL_WAIT_MS, RunSet } from "../supervisor";
import { quoted } from "../telemetry";
import { UPKEEP_TIMEOUT_MS } from "../transport/connection";
import type { QueueHandler } from "./handler";
import { Heartbeat } from "./heartbeat";
import { deliveries, type Delivery } from "./task";

/** @internal */
export type AnyHandler = Pick<QueueHandler<unknown, unknown>, "queue" | "concurrency" | "process">;

/** @internal */
export class WorkerConsumer {
  readonly #running = new RunSet();
  readonly #cancelled = new AbortController();
  #overdueCount = 0;
  #hasSeenGroup = false;
  #taking: Scope | undefined;
  #slotFreed: Scope | undefined;

  constructor(
    private readonly handler: AnyHandler,
    private readonly confirmTimeoutMs: number,
  ) {}

  /** Runs until the stop is complete. `onFailure` must begin the stop. */
  async run(stopping: AbortSignal, graceMs: number, onFailure: (error: unknown) => void): Promise<void> {
    const { connection } = this.handler.queue;
    const fail = (error: unknown): void => {
      onFailure(error);
      this.#cancelled.abort(error);
    };
    const unsubscribe = onAbort(connection.closed, () => fail(connection.closed.reason));

    while (await this.#waitForSlot(stopping)) {
      // A drained tag stays drained.
      const [tag, closed] = [crypto.randomUUID(), new AbortController()];
      this.#taking = new Scope(stopping);
      this.#take(tag, this.#taking.signal, closed.signal).catch((error: unknown) => {
        if (!closed.signal.aborted) fail(error);
      });
      await outlasts(Infinity, this.#taking.signal);

      // If the drain fails, the close counts like a crash.
      const drained = connection.read(Tasks.Drain, { tag }, {}, UPKEEP_TIMEOUT_MS).catch(ignore);
      if (stopping.aborted) await this.#stopHandlers(graceMs);
      await drained;
      closed.abort();
    }
    unsubscribe();
  }

  async #take(tag: string, taking: AbortSignal, closed: AbortSignal): Promise<void> {
    const { handler, confirmTimeoutMs } = this;
    const { connection, address } = handler.queue;
    const request = { credit: handler.concurrency, tag, confirmTimeoutMs };
    const heartbeat = new Heartbeat(connection, tag, closed);
    const onOverdue = (isOverdue: boolean): void => {
      this.#overdueCount += isOverdue ? 1 : -1;
      if (this.#overdueCount === handler.concurrency) this.#taking?.abort();
    };

    for await (const delivery of this.#deliveries(request, closed)) {
      this.#hasSeenGroup ||= delivery !== undefined;
      // The credit does not count the handlers of a broken stream. So a task waits for a slot, and so does a reopening.
      if (!(await this.#waitForSlot(taking)) || !delivery?.call.isOpen) continue;
      const processing = handler.process(delivery, heartbeat, this.#cancelled.signal, onOverdue);
      void this.#running.track(processing).then(() => this.#slotFreed?.abort(null));
    }
    throw new CoterieError("group_unknown", `the group "${address.group}" was deleted`);
  }

  /** Waits for the group, which another process may create later, and then yields until it is deleted. */
  async *#deliveries(request: ConsumeRequestInput, closed: AbortSignal): AsyncGenerator<Delivery | undefined, void> {
    const { connection, address } = this.handler.queue;
    for (let attempt = 1; ; attempt++) {
      try {
        return yield* deliveries(connection, address, request, closed);
      } catch (error) {
        if (this.#hasSeenGroup || !hasCode(error, "group_unknown")) throw error;
      }
      if (attempt === 1)
        connection.warn(`waiting for the group group=${quoted(address.group)} queue=${quoted(address.queue)}`);
      await connection.pause(STREAM_BACKOFF.pauseMs(attempt), closed);
    }
  }

  /** Returns false if the signal is aborted first. */
  async #waitForSlot(signal: AbortSignal): Promise<boolean> {
    while (this.#running.size >= this.handler.concurrency && !signal.aborted) {
      this.#slotFreed = new Scope(signal);
      await outlasts(Infinity, this.#slotFreed.signal);
    }
    return !signal.aborted;
  }

  async #stopHandlers(graceMs: number): Promise<void> {
    await settledWithin(graceMs, this.#running.settled(), this.#cancelled.signal);
    this.#cancelled.abort();
    await settledWithin(CANCEL_WAIT_MS, this.#running.settled());
  }
}
