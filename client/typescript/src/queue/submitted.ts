import { CALL, type CallOptions, checkOptions } from "../arguments";
import { CoterieError } from "../errors";
import type { MemberState, TaskState } from "../generated/messages";
import { Tasks } from "../generated/methods";
import { loggable } from "../json";
import type { Connection } from "../transport/connection";
import type { QueueAddress } from "./task";

interface QueueLocation {
  readonly connection: Connection;
  readonly address: QueueAddress;
}

/** A submitted task, for whose outcome a producer can wait. The waits have no time limit, and outlast outages. */
export class Submitted<R = Buffer | undefined> {
  static {
    loggable(this.prototype);
  }

  readonly id: bigint;
  readonly #queue: QueueLocation;
  readonly #decode: (reply: Buffer | undefined) => R;
  /** The response to a submission may have an outcome that the queue has forgotten since. */
  readonly #known: TaskState | undefined;

  /** @internal */
  constructor(queue: QueueLocation, id: bigint, decode: (reply: Buffer | undefined) => R, known?: TaskState) {
    this.id = id;
    this.#queue = queue;
    this.#decode = decode;
    this.#known = known;
  }

  /** @internal */
  decodedBy<T>(decode: (reply: Buffer | undefined) => T): Submitted<T> {
    return new Submitted(this.#queue, this.id, decode, this.#known);
  }

  /** Waits until the task is settled, and returns the reply. Fails with `task_failed` if it became a dead letter. */
  async end(options: CallOptions = {}): Promise<R> {
    const { status, reason, reply } = await this.#settled(options);
    if (status === "failed") throw new CoterieError("task_failed", reason);
    return this.#decode(reply);
  }

  /** Waits for a task for `everyone`, and returns the outcome for each member. */
  async ends(options: CallOptions = {}): Promise<MemberState[]> {
    return (await this.#settled(options)).members;
  }

  async #settled(options: CallOptions): Promise<TaskState> {
    checkOptions(options, CALL);
    let state = this.#known;
    while (state?.status !== "done" && state?.status !== "failed") {
      state = await this.#queue.connection.wait(Tasks.Wait, { ...this.#queue.address, task: this.id }, options);
    }
    return state;
  }
}
