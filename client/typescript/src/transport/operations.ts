// The operation stream, which carries many requests in few messages.
//
//   caller ──▶ queued ── one batch in each tick, while the limits allow ──▶ sent ──▶ sidecar
//      ▲                                                                                │
//      └──────────────────── the promise of each operation ◀─────────────── results ────┘
//
// Every call takes this path, so an operation has no timer. One timer serves the earliest deadline.
import { Reader, Writer } from "protobufjs/minimal";
import { CoterieError, fromSidecar, hasCode, ignore, messageOf, noResponse } from "../errors";
import { decodeFailure } from "../generated/methods";
import { afterPoll, nextTick, now, startTimer } from "../runtime";
import { onAbort, TIMER_MS_MAX } from "../signals";
import type { Call } from "./call";
import { bytesTag, EMPTY, type Method, read, varintTag } from "./fields";
import { toRequestId, type WriteId } from "./write-id";

/** Half of what a sidecar takes from one stream. So it never stops reading, and always sees a cancellation. */
const IN_FLIGHT_MAX = 512;
/** Likewise. One more operation may exceed it. */
const IN_FLIGHT_BYTES = 2 * 1024 * 1024;
/** A batch ends with the operation that exceeds this. One above 4 MiB would break the stream for all callers. */
const BATCH_BYTES = 1024 * 1024;
/** The least time between two searches for expired operations. */
const EXPIRY_STEP_MS = 20;
/** The longest timeout that a sidecar accepts. */
export const TIMEOUT_MS_MAX = 60_000;

/** The fields that `Operation`, `Result` and their batches have besides those of the methods. */
const TAGS = {
  item: bytesTag(1),
  id: varintTag(1),
  timeoutMs: varintTag(2),
  clientId: bytesTag(3),
  requestId: bytesTag(4),
  traceparent: bytesTag(5),
  failure: bytesTag(7),
  cancel: bytesTag(18),
};

export interface EncodedRequest<A> {
  readonly method: Method<never, A>;
  readonly body: Uint8Array;
  /** Set for a write. */
  readonly ids: WriteId | undefined;
  readonly deadline: number;
  readonly signal: AbortSignal | undefined;
  /** For a wait, how long the sidecar may take for each of its steps. */
  readonly stepMs?: number;
  /** Undoes a result that arrives after its caller has given up. */
  onLate?(response: A): void;
}

interface Operation {
  readonly request: EncodedRequest<unknown>;
  readonly traceparent: string | undefined;
  resolve(response: unknown): void;
  reject(reason: unknown): void;
  unsubscribe: () => void;
  /** 0 until it is sent. */
  id: number;
  isSettled: boolean;
}

/**
 * Returns the sidecar's timeout. It is shorter, so that its error, which names the cause, arrives first. It is coarse,
 * because only operations with equal timeouts share a batch in the sidecar.
 */
export function sidecarTimeoutMs(leftMs: number): number {
  const shorter = Math.floor(Math.min(leftMs, TIMEOUT_MS_MAX) * 0.9);
  return Math.max(shorter - (shorter % (shorter >= 1_000 ? 100 : 10)), 1);
}

/** Returns the error of a request that was sent. Without a response, the outcome of a write is unknown, and its IDs note that. */
export function afterSending<E>(error: E, ids: WriteId | undefined): E | CoterieError {
  if (!ids || !hasCode(error, "unknown", "disconnected", "deadline_exceeded")) return error;
  ids.mayBeApplied = true;
  return new CoterieError("unknown", error.message, "later", toRequestId(ids));
}

/** One stream. When it breaks, its operations fail, and its locks are lost. */
export class OperationStream {
  #queued: Operation[] = [];
  /** The index of the first queued operation that is not sent. */
  #head = 0;
  readonly #sent = new Map<number, Operation>();
  readonly #cancelled: number[] = [];
  #unsettled = 0;
  #roomBytes: number;
  #lastId = 0;
  #isFlushDue = false;
  #timer: NodeJS.Timeout | undefined;
  #timerAt = Infinity;

  /** A stream of waits has no limit of bytes, because a message may wait for the reply to a later one. */
  constructor(
    readonly call: Call,
    private readonly isForWaits: boolean,
  ) {
    this.#roomBytes = isForWaits ? Infinity : IN_FLIGHT_BYTES;
    call.onChange = () => this.#onChange();
    call.channel.setBusy(call, false);
  }

  /** A wait must not queue, because the operations before it may never end. */
  get takesMore(): boolean {
    const isFull = this.isForWaits && this.#queued.length - this.#head + this.#sent.size >= IN_FLIGHT_MAX;
    return this.call.isOpen && !isFull;
  }

  submit<A>(request: EncodedRequest<A>, traceparent?: string): Promise<A> {
    return new Promise<A>((resolve, reject) => {
      const operation: Operation = {
        request,
        traceparent,
        resolve,
        reject,
        unsubscribe: ignore,
        id: 0,
        isSettled: false,
      };
      this.#queued.push(operation);
      if (this.#unsettled++ === 0) this.call.channel.setBusy(this.call, true);
      this.#flushSoon();

      const { signal, deadline } = request;
      if (deadline < this.#timerAt) this.#expireAt(deadline);
      if (signal) operation.unsubscribe = onAbort(signal, () => this.#withdraw(operation, signal.reason));
    });
  }

  /** Returns whether the caller was still waiting. */
  #settle(operation: Operation): boolean {
    if (operation.isSettled) return false;
    operation.isSettled = true;
    operation.unsubscribe();
    if (--this.#unsettled === 0) this.call.channel.setBusy(this.call, false);
    return true;
  }

  #fail(operation: Operation, reason: unknown): void {
    if (this.#settle(operation)) operation.reject(reason);
  }

  /** An operation that was sent counts as in flight until its result arrives. */
  #withdraw(operation: Operation, reason: unknown): void {
    this.#fail(operation, reason);
    if (this.isForWaits && operation.id) {
      this.#cancelled.push(operation.id);
      this.#flushSoon();
    }
  }

  #flushSoon(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    nextTick(() => {
      this.#isFlushDue = false;
      if (!this.call.isStarted || !this.call.isOpen) return;
      while (this.#cancelled.length > 0 || this.#canSend()) {
        const batch = this.#nextBatch();
        if (batch.length > 0) this.call.send(batch);
      }
    });
  }

  #canSend(): boolean {
    return this.#head < this.#queued.length && this.#sent.size < IN_FLIGHT_MAX && this.#roomBytes > 0;
  }

  #nextBatch(): Uint8Array {
    const writer = Writer.create();
    for (const id of this.#cancelled.splice(0)) {
      writer.uint32(TAGS.item).fork().uint32(TAGS.id).uint64(id).uint32(TAGS.cancel).bytes(EMPTY).ldelim();
    }

    const time = now();
    for (let bytes = 0; bytes < BATCH_BYTES && this.#canSend();) {
      const operation = this.#queued[this.#head++];
      if (!operation || operation.isSettled) continue;
      const { method, body, ids, deadline, stepMs } = operation.request;
      operation.id = ++this.#lastId;
      this.#sent.set(operation.id, operation);
      this.#roomBytes -= body.length;
      bytes += body.length;

      writer.uint32(TAGS.item).fork().uint32(TAGS.id).uint64(operation.id);
      writer.uint32(TAGS.timeoutMs).uint32(sidecarTimeoutMs(stepMs ?? deadline - time));
      if (ids) writer.uint32(TAGS.clientId).bytes(ids.client).uint32(TAGS.requestId).bytes(ids.request);
      if (operation.traceparent) writer.uint32(TAGS.traceparent).string(operation.traceparent);
      writer.uint32(bytesTag(method.field)).bytes(body).ldelim();
    }

    // Removing the front of a long array for each batch would take quadratic time.
    if (this.#head * 2 >= this.#queued.length) {
      this.#queued = this.#queued.slice(this.#head);
      this.#head = 0;
    }
    return writer.finish();
  }

  #onChange(): void {
    try {
      for (let batch; (batch = this.call.take());) {
        const reader = Reader.create(batch);
        while (reader.pos < batch.length) {
          const tag = reader.uint32();
          if (tag === TAGS.item) this.#readResult(reader, reader.uint32() + reader.pos);
          else reader.skipType(tag & 7);
        }
      }
    } catch (error) {
      this.call.end(new CoterieError("disconnected", `cannot decode a result: ${messageOf(error)}`, "later"));
    }

    if (!this.call.isOpen) this.#failAll();
    else if (this.#canSend()) this.#flushSoon();
  }

  #readResult(reader: Reader, end: number): void {
    const start = reader.pos;
    const seek = (wanted: number): boolean => {
      for (reader.pos = start; reader.pos < end;) {
        const tag = reader.uint32();
        if (tag === wanted) return true;
        reader.skipType(tag & 7);
      }
      return false;
    };

    const operation = seek(TAGS.id) && this.#sent.get(read.quantity(reader));
    if (operation) {
      const { request } = operation;
      if (seek(bytesTag(request.method.resultField))) {
        const response = request.method.decode(reader, reader.uint32() + reader.pos);
        if (this.#settle(operation)) operation.resolve(response);
        else request.onLate?.(response);
      } else {
        const error = seek(TAGS.failure)
          ? readFailure(reader)
          : new CoterieError("disconnected", "the sidecar ended the operation without a result", "later");
        this.#fail(operation, afterSending(error, request.ids));
      }
      this.#sent.delete(operation.id);
      this.#roomBytes += request.body.length;
    }
    reader.pos = end;
  }

  #failAll(): void {
    this.#timer?.close();
    let { error } = this.call;
    // The status of an accepted stream says nothing about the outcome of its operations.
    if (!error || (this.call.isAccepted && !hasCode(error, "closed"))) {
      error = new CoterieError("disconnected", error?.message ?? "the sidecar ended the stream", "later");
    }
    for (const operation of this.#sent.values()) this.#fail(operation, afterSending(error, operation.request.ids));
    this.#sent.clear();

    const unsent = hasCode(error, "disconnected") ? this.call.channel.unreachable(error.message) : error;
    for (const operation of this.#queued.splice(0)) this.#fail(operation, unsent);
  }

  #expireAt(deadline: number): void {
    this.#timer?.close();
    this.#timerAt = deadline;
    const delayMs = Math.min(Math.max(deadline - now(), EXPIRY_STEP_MS), TIMER_MS_MAX);
    // After a busy period, timers run before the results that have arrived are read. Immediates run after.
    this.#timer = startTimer(() => afterPoll(() => this.#expire()), delayMs).unref();
  }

  #expire(): void {
    const time = now();
    let earliest = Infinity;
    for (const operation of [...this.#sent.values(), ...this.#queued.slice(this.#head)]) {
      if (operation.isSettled) continue;
      if (operation.request.deadline > time) earliest = Math.min(earliest, operation.request.deadline);
      else this.#withdraw(operation, this.#timedOut(operation));
    }

    this.#timerAt = Infinity;
    if (earliest < Infinity) this.#expireAt(earliest);
  }

  #timedOut({ id, request }: Operation): CoterieError {
    if (id) return afterSending(noResponse(), request.ids);
    if (!this.call.isStarted) return this.call.channel.unreachable("it does not respond");
    return new CoterieError(
      "deadline_exceeded",
      "the request was not sent: earlier requests of this client fill its in-flight limit",
      "later",
    );
  }
}

function readFailure(reader: Reader): CoterieError {
  const { code, message, retry, nextNumber } = decodeFailure(reader, reader.uint32() + reader.pos);
  return fromSidecar(code, message, retry, nextNumber);
}
