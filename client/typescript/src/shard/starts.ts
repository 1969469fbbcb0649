import { ignore } from "../errors";
import { outlasts, Scope } from "../signals";

/** Starts as many runs as the sidecar allows, in order. Work that blocks at its start then delays no confirmation. */
export class StartQueue {
  /** How many runs have started that the sidecar does not know of. */
  unreported = 0;
  onWait: () => void = ignore;
  readonly #waiting = new Set<Scope>();
  #allowed = 0;

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  /** Waits until a run may start, or the signal is aborted. */
  async turn(signal: AbortSignal): Promise<void> {
    const waiter = new Scope(signal);
    this.#waiting.add(waiter);
    this.#admit();
    if (!waiter.signal.aborted) this.onWait();

    await outlasts(Infinity, waiter.signal);
    this.#waiting.delete(waiter);
  }

  /** Applies the response to a call that has reported some starts. Later ones count against the new allowance. */
  allow(starts: number, reported: number): void {
    this.unreported -= reported;
    this.#allowed = starts;
    this.#admit();
  }

  #admit(): void {
    for (const waiter of this.#waiting) {
      if (this.unreported >= this.#allowed) return;
      if (!waiter.signal.aborted) this.unreported++;
      this.#waiting.delete(waiter);
      waiter.abort();
    }
  }
}
