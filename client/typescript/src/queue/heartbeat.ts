import { CoterieError, ignore } from "../errors";
import { Tasks } from "../generated/methods";
import * as released from "../released";
import { outlasts } from "../signals";
import { type Connection, UPKEEP_TIMEOUT_MS } from "../transport/connection";
import { now } from "../validity";
import type { Task } from "./task";

/** The shortest hold is 1 s. */
const INTERVAL_MS = 250;

interface Hold {
  readonly task: Task;
  readonly lose: () => void;
  /** For how long the heartbeats have had no response. */
  unansweredMs: number;
}

/** Shows the sidecar that a consumer's handlers are alive. It runs on their event loop, and so stalls with them. */
export class Heartbeat {
  readonly #holds = new Set<Hold>();
  #isBeating = false;

  constructor(
    private readonly connection: Connection,
    private readonly tag: string,
    private readonly stopped: AbortSignal,
  ) {}

  /** Keeps a task until the result is disposed, and aborts its handler if it is lost. */
  keep(task: Task, handler: AbortController): Disposable {
    const lose = (): void =>
      handler.abort(new CoterieError("task_unknown", "the task may have gone to another consumer"));
    if (!task.maxAttempts) return released.keepExtended(task, INTERVAL_MS, handler.signal, lose);

    const hold = { task, lose, unansweredMs: 0 };
    this.#holds.add(hold);
    if (!this.#isBeating) void this.#run();
    return { [Symbol.dispose]: () => this.#holds.delete(hold) };
  }

  async #run(): Promise<void> {
    this.#isBeating = true;
    let sent = now();
    while ((await outlasts(sent + INTERVAL_MS - now(), this.stopped)) && this.#holds.size > 0) {
      // The response says nothing about tasks that arrive after the request.
      const holds = [...this.#holds];
      sent = now();
      const response = await this.connection
        .read(Tasks.Heartbeat, { tag: this.tag }, { signal: this.stopped }, UPKEEP_TIMEOUT_MS)
        .catch(ignore);

      // A pause of this process does not count.
      const silenceMs = Math.min(Math.max(now() - sent, INTERVAL_MS), UPKEEP_TIMEOUT_MS);
      for (const hold of holds.filter((each) => this.#holds.has(each))) {
        const { id, attempt, heartbeatTimeoutMs } = hold.task;
        hold.unansweredMs = response ? 0 : hold.unansweredMs + silenceMs;
        const isLost = response
          ? response.consumers === 0 || response.lost.some((lost) => lost.task === id && lost.attempt === attempt)
          : hold.unansweredMs >= heartbeatTimeoutMs;
        if (isLost) hold.lose();
      }
    }
    this.#isBeating = false;
  }
}
