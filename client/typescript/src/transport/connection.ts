import type { OutgoingHttpHeaders } from "node:http2";
import type { CallOptions, WriteOptions } from "../arguments";
import { CoterieError, hasCode, isTransient } from "../errors";
import { Groups, Maps, Messages, Tasks } from "../generated/methods";
import { CALL_BACKOFF, STREAM_BACKOFF } from "../retry";
import { nextTick, now } from "../runtime";
import { settledWithin, sleep } from "../signals";
import { RunSet } from "../supervisor";
import type { Logger, Tracer } from "../telemetry";
import { Call } from "./call";
import { Channel, type Purpose, type Target } from "./channel";
import { EntryOwner } from "./entry-owner";
import { decode, encode, type Method } from "./fields";
import { type Lane, LANES } from "./lanes";
import { afterSending, type EncodedRequest, OperationStream, sidecarTimeoutMs, TIMEOUT_MS_MAX } from "./operations";
import { StreamStarts } from "./stream-starts";
import { VERSION_CHECK } from "./version-check";
import { beginWrite, finishWrite, renumber, toRequestId, type WriteId } from "./write-id";
import { WritesInFlight } from "./writes-in-flight";

/** The largest value with its key and names. A larger request is a unary call, so that it fails alone. */
const OPERATION_BYTES_MAX = 1024 * 1024 + 8 * 1024;
/** The timeout of a renewal, a heartbeat and the like, which are repeated or have a substitute. */
export const UPKEEP_TIMEOUT_MS = 1_000;
/** The page size of listings: the largest that a sidecar accepts. */
export const PAGE = 1_000;
/** After these, nothing was applied, and a prompt retry may succeed. */
const RETRYABLE = ["unreachable", "disconnected", "waiting_for_management_group", "overloaded", "shutting_down"];

const PURPOSES = new Map<string, Purpose>([
  [Groups.Watch.name, "watches"],
  [Groups.WatchShards.name, "watches"],
  [Maps.Watch.name, "watches"],
  [Tasks.Consume.name, "consumers"],
  [Messages.Receive.name, "receivers"],
]);

/** The failed attempts of one call. */
export class Retries {
  #attempts = 0;
  #unknown: CoterieError | undefined;

  constructor(private readonly ids?: WriteId) {}

  /** Returns the pause before the next attempt, or 0 for none. Throws the error of the call if no attempt follows. */
  pauseMs(error: unknown, deadline: number): number {
    if (this.ids && renumber(this.ids, error)) {
      if (now() < deadline) return 0;
      throw new CoterieError("deadline_exceeded", "the write was not applied in time", "later");
    }

    // After an unknown outcome, a transient rejection proves nothing.
    if (hasCode(error, "unknown")) this.#unknown = error;
    else if (this.#unknown && hasCode(error, "expired")) throw this.#unknown;
    else if (!hasCode(error, ...RETRYABLE) && !(this.#unknown && isTransient(error))) throw error;

    const pauseMs = CALL_BACKOFF.pauseMs(++this.#attempts);
    if (now() + pauseMs >= deadline) throw this.#unknown ?? error;
    return pauseMs;
  }
}

/** A client's way to its sidecar. It connects on first use, and again after a break. */
export class Connection {
  readonly streamStarts = new StreamStarts();
  readonly entryOwner = new EntryOwner((method, request) => this.open(method, request));
  readonly #closing = new AbortController();
  readonly #closed = new AbortController();
  readonly #lanes: Record<Lane, OperationStream[]> = { calls: [], settlements: [], upkeep: [], waits: [] };
  readonly #channels = new Set<Channel>();
  readonly #leaderWork = new RunSet();
  readonly #holders = new RunSet();
  readonly #writes = new WritesInFlight();
  readonly #credentials: OutgoingHttpHeaders;
  #admitsHolders = true;

  constructor(
    readonly target: Target,
    token: string,
    readonly timeoutMs: number,
    private readonly logger: Logger,
    private readonly tracer: Tracer | undefined,
  ) {
    // Node.js sends one byte for each character of a header, and the sidecar expects UTF-8.
    this.#credentials = token ? { authorization: `Bearer ${Buffer.from(token).toString("latin1")}` } : {};
  }

  /** Keeps the logger, which may be circular, out of a logged handle. */
  toJSON(): string {
    return this.target.endpoint;
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Is aborted before {@link closed}, while calls still work. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Delays a close until the work of a leader or shard owner has settled, because its successor starts then. */
  keepOpenFor<T>(work: Promise<T>): Promise<T> {
    return this.#leaderWork.track(work);
  }

  /** Delays a graceful close for the block of a lock or for a worker. A close does not abort these first. */
  keepOpenForHolder<T>(work: Promise<T>): Promise<T> {
    return this.#holders.track(work);
  }

  /** Is false once a close would not wait for a new holder. */
  get admitsHolders(): boolean {
    return this.#admitsHolders;
  }

  async close({ waitsForHolders = true } = {}): Promise<void> {
    const error = new CoterieError("closed", "this client was closed");
    this.#closing.abort(error);
    const running = [...this.#leaderWork, ...(waitsForHolders ? [...this.#holders, ...this.#writes.settled()] : [])];
    if (running.length > 0) await settledWithin(this.timeoutMs, this.#drain(running, waitsForHolders), this.closed);
    const endingEntries = this.entryOwner.end();
    if (endingEntries) await endingEntries;

    this.#closed.abort(error);
    for (const channel of this.#channels) channel.close(error);
  }

  /** The running work may need further locks. After that work, only those holders finish that are already inside. */
  async #drain(running: Promise<unknown>[], waitsForHolders: boolean): Promise<void> {
    await Promise.allSettled(running);
    this.#admitsHolders = false;
    if (!waitsForHolders) return;

    // A grant that was just admitted takes a few microtasks to reach its block.
    await new Promise<void>(nextTick);
    await this.#holders.settled();
  }

  warn(message: string): void {
    if (!this.closed.aborted) this.logger.warn(`coterie: ${message}`);
  }

  /** Runs work outside the caller's trace. */
  untraced<T>(work: () => T): T {
    return this.tracer ? this.tracer.detach(work) : work();
  }

  /** Runs one attempt in a span. */
  async traced<T>(method: string, attempt: (traceparent?: string) => Promise<T>): Promise<T> {
    const span = this.tracer?.start(method);
    try {
      const result = await attempt(span?.traceparent);
      span?.end();
      return result;
    } catch (error) {
      span?.end(error instanceof CoterieError ? error.code : "cancelled");
      throw error;
    }
  }

  /** Sleeps, unless the signal is aborted or the client is closed. */
  pause(delayMs: number, signal?: AbortSignal): Promise<void> {
    return sleep(delayMs, signal, this.closed);
  }

  /** Sends a request that is safe to repeat, and retries it until its deadline. */
  read<Q, A>(
    method: Method<Q, A>,
    request: NoInfer<Q>,
    { signal }: CallOptions = {},
    withinMs = this.timeoutMs,
  ): Promise<A> {
    return this.#persist({ method, body: encode(method, request), ids: undefined, deadline: now() + withinMs, signal });
  }

  /** Sends a write. All attempts share one request ID, so the cluster applies it once. */
  write<Q extends object, A>(
    method: Method<Q, A>,
    request: NoInfer<Q>,
    { signal, requestId }: WriteOptions = {},
    withinMs = this.timeoutMs,
  ): Promise<A> {
    const deadline = now() + withinMs;
    const encoded = { method, body: encode(method, request), ids: beginWrite(requestId), deadline, signal };
    return this.#persist(encoded, this.streamStarts.before(request, deadline, signal));
  }

  /** Sends a request that the cluster cannot deduplicate. Retries only if it has not reached the sidecar. */
  once<Q extends object, A>(method: Method<Q, A>, request: NoInfer<Q>, { signal }: CallOptions): Promise<A> {
    const deadline = now() + this.timeoutMs;
    const encoded = { method, body: encode(method, request), ids: undefined, deadline, signal };
    return this.#persist(encoded, this.streamStarts.before(request, deadline, signal), false);
  }

  /** Sends a wait without a deadline, and repeats it after every transient error, unless `check` fails. */
  async wait<Q extends object, A>(
    method: Method<Q, A>,
    request: NoInfer<Q>,
    { signal }: CallOptions,
    check?: () => Promise<unknown>,
  ): Promise<A> {
    const encoded = {
      method,
      body: encode(method, request),
      ids: undefined,
      deadline: Infinity,
      signal,
      stepMs: this.timeoutMs,
    };
    const earlierStreams = this.streamStarts.before(request, Infinity, signal);
    if (earlierStreams) await earlierStreams;

    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#attempt(encoded, false);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
      await this.pause(STREAM_BACKOFF.pauseMs(attempt), signal);
      await check?.();
    }
  }

  /** Yields the items of a listing. `split` returns those of a page, and where the next page starts. */
  async *list<Q extends { after?: unknown }, A extends { more: boolean }, T>(
    method: Method<Q, A>,
    request: NoInfer<Q>,
    options: CallOptions,
    split: (page: A) => [T[], Q["after"]],
  ): AsyncGenerator<T, void> {
    for (let after: Q["after"] = request.after, more = true; more;) {
      const page = await this.read(method, { ...request, limit: PAGE, after }, options);
      const [items, next] = split(page);
      yield* items;
      [after, more] = [next, page.more];
    }
  }

  /** Starts a gRPC call of its own, without retries. */
  open(method: string, request?: Uint8Array, headers?: OutgoingHttpHeaders): Call {
    this.closed.throwIfAborted();
    const purpose = PURPOSES.get(method) ?? "calls";
    const channel =
      [...this.#channels].find((each) => each.purpose === purpose && each.isUsable) ?? this.#connect(purpose);
    return new Call(channel, method, { ...this.#credentials, ...headers }, request);
  }

  /** Returns the stream for the next operation of a method. */
  streamFor(method: { readonly name: string }): OperationStream {
    const lane = LANES.get(method.name) ?? "calls";
    for (const stream of this.#lanes[lane]) if (stream.takesMore) return stream;

    const stream = new OperationStream(this.open("Operations/Stream"), lane === "waits");
    this.#lanes[lane] = [stream, ...this.#lanes[lane].filter(({ call }) => call.isOpen)];
    return stream;
  }

  #connect(purpose: Purpose): Channel {
    const channel: Channel = this.untraced(
      () =>
        new Channel(
          this.target,
          purpose,
          () => this.#checkVersion(channel),
          () => this.#channels.delete(channel),
        ),
    );
    this.#channels.add(channel);
    return channel;
  }

  /** Only the calls that wait for the check keep the process alive. */
  async #checkVersion(channel: Channel): Promise<void> {
    const call = new Call(channel, VERSION_CHECK.method, this.#credentials, VERSION_CHECK.request);
    channel.setBusy(call, false);
    while (await call.next());
  }

  async #persist<A>(request: EncodedRequest<A>, earlierStreams?: Promise<void>, isRepeatable = true): Promise<A> {
    let retries: Retries | undefined;
    let isUnary = false;
    const delaysClose = request.ids !== undefined && this.#writes.begin();
    try {
      if (earlierStreams) await earlierStreams;
      for (;;) {
        try {
          return await this.#attempt(request, isUnary);
        } catch (error) {
          if (!isRepeatable && !hasCode(error, "unreachable")) throw error;
          let outcome = error;
          // If only its result was too large for the stream, a write has been applied.
          if (isUnary && request.ids && isTransient(error))
            outcome = afterSending(new CoterieError("unknown", error.message), request.ids);

          if (!isUnary && fitsStream(request) && hasCode(error, "too_large")) {
            isUnary = true;
            if (request.ids) request.ids.mayBeApplied = true;
            continue;
          }

          // Renumbered writes keep their order, because none of them waits.
          const pauseMs = (retries ??= new Retries(request.ids)).pauseMs(outcome, request.deadline);
          if (pauseMs > 0) await this.pause(pauseMs, request.signal);
        }
      }
    } finally {
      if (request.ids) finishWrite(request.ids);
      if (delaysClose) this.#writes.finish();
    }
  }

  #attempt<A>(request: EncodedRequest<A>, isUnary: boolean): Promise<A> {
    request.signal?.throwIfAborted();
    const send = (traceparent?: string): Promise<A> =>
      !isUnary && fitsStream(request)
        ? this.streamFor(request.method).submit(request, traceparent)
        : this.#unary(request, traceparent);
    return this.tracer ? this.traced(request.method.name, send) : send();
  }

  async #unary<A>({ method, body, ids, deadline, signal }: EncodedRequest<A>, traceparent?: string): Promise<A> {
    const leftMs = Math.min(deadline - now(), TIMEOUT_MS_MAX);
    const id = ids && toRequestId(ids);
    const call = this.open(method.name, body, {
      "coterie-timeout-ms": sidecarTimeoutMs(leftMs),
      "coterie-client-id": id?.client,
      "coterie-request-id": id?.request,
      traceparent,
    });
    try {
      return decode(method, await call.first(leftMs, signal));
    } catch (error) {
      throw afterSending(error, ids);
    } finally {
      call.end();
    }
  }
}

export function fitsStream({ method, body }: EncodedRequest<unknown>): boolean {
  return method.field !== 0 && body.length <= OPERATION_BYTES_MAX;
}
