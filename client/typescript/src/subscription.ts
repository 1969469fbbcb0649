import { Scope } from "./signals";

/**
 * An async iterator over a stream from the sidecar. The first read opens the stream, which reopens after a break.
 *
 * `break`, `close()` and the end of `await using` close it, even while a read waits. The call's signal closes it too,
 * and makes the read reject. While it is open, it keeps the process alive.
 */
export class Subscription<T> implements AsyncIterableIterator<T>, AsyncDisposable {
  readonly #closed = new AbortController();
  readonly #items: AsyncGenerator<T, undefined>;

  /** @internal */
  constructor(signals: (AbortSignal | undefined)[], source: (signal: AbortSignal) => AsyncIterable<T>) {
    this.#items = this.#read(signals, source);
  }

  async *#read(
    signals: (AbortSignal | undefined)[],
    source: (signal: AbortSignal) => AsyncIterable<T>,
  ): AsyncGenerator<T, undefined> {
    using scope = new Scope(this.#closed.signal, ...signals);
    try {
      yield* source(scope.signal);
    } catch (error) {
      if (!this.#closed.signal.aborted) throw error;
    }
  }

  next(): Promise<IteratorResult<T, undefined>> {
    return this.#items.next();
  }

  return(): Promise<IteratorResult<T, undefined>> {
    this.#closed.abort();
    return this.#items.return(undefined);
  }

  /** Closes the stream, and ends the iteration. */
  async close(): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
