import { ignore } from "../errors";
import type { HeartbeatResponse } from "../generated/messages";
import { Tasks } from "../generated/methods";
import { now } from "../runtime";
import { onAbort, outlasts } from "../signals";
import { type Connection, UPKEEP_TIMEOUT_MS } from "../transport/connection";
import { blockedFor, NO_RESPONSE } from "../validity";
import type { Delivery, Task } from "./task";

/** The shortest hold is 1 s. */
const INTERVAL_MS = 250;
const CONSUMER_ENDED = "its consumer or connection has ended";

interface Hold {
  readonly task: Task;
  readonly onLoss: (cause: string) => void;
  /** When the last heartbeat with a response was sent. */
  confirmedAt: number;
  /** For how long the heartbeats have had no response. */
  unansweredMs: number;
}

/** @internal Shows the sidecar that a consumer's handlers are alive. It stalls with their event loop. */
export class Heartbeat {
  readonly #holds = new Set<Hold>();
  #isBeating = false;

  constructor(
    private readonly connection: Connection,
    private readonly tag: string,
    private readonly stopped: AbortSignal,
  ) {}

  /** Keeps a task until the result is disposed. */
  keep({ task, call }: Delivery, onLoss: (cause: string) => void): Disposable {
    const hold = { task, onLoss, confirmedAt: now(), unansweredMs: 0 };
    const unsubscribe = onAbort(call.ended, () => lose(hold, CONSUMER_ENDED));
    this.#holds.add(hold);
    if (!this.#isBeating) void this.#run();
    return {
      [Symbol.dispose]: () => {
        unsubscribe();
        this.#holds.delete(hold);
      },
    };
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
        if (!response) hold.unansweredMs += silenceMs;
        const cause = causeOfLoss(hold, response);
        if (cause) lose(hold, cause);
        else if (response) [hold.confirmedAt, hold.unansweredMs] = [sent, 0];
      }
    }
    this.#isBeating = false;
  }
}

function causeOfLoss({ task, unansweredMs }: Hold, response: HeartbeatResponse | undefined): string | undefined {
  if (!response) return unansweredMs >= task.heartbeatTimeoutMs ? NO_RESPONSE : undefined;
  if (response.consumers === 0) return CONSUMER_ENDED;
  const isLost = response.lost.some((lost) => lost.task === task.id && lost.attempt === task.attempt);
  return isLost ? "its hold time has ended" : undefined;
}

/** Time that no heartbeat accounts for was a pause of this process. */
function lose({ onLoss, confirmedAt, unansweredMs }: Hold, cause: string): void {
  const pauseMs = now() - confirmedAt - unansweredMs;
  onLoss(pauseMs > INTERVAL_MS + UPKEEP_TIMEOUT_MS ? `${cause}: ${blockedFor(pauseMs)}` : cause);
}
