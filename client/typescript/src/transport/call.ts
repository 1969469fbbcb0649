import type { ClientHttp2Session, ClientHttp2Stream, IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http2";
import { querystring } from "../builtins";
import { CoterieError, fromSidecar, ignore, noResponse } from "../errors";
import { startTimer } from "../runtime";
import { onAbort } from "../signals";
import { type Channel, type ChannelCall, STREAM_WINDOW_BYTES } from "./channel";

/** A gRPC message starts with a flag for compression, and its length. */
const PREFIX_BYTES = 5;
const GRPC_OK = "0";
const GRPC_UNIMPLEMENTED = "12";

/** One gRPC call. It has one reader, which either awaits `next` or sets `onChange`. */
export class Call implements ChannelCall {
  onChange: () => void = ignore;
  onAccepted: () => void = ignore;
  /** Whether the sidecar has responded without rejecting the call. */
  isAccepted = false;
  isOpen = true;
  error: Error | undefined;

  readonly #ended = new AbortController();
  #stream: ClientHttp2Stream | undefined;
  #chunks: Buffer[] = [];
  #bufferedBytes = 0;
  #neededBytes = PREFIX_BYTES;

  /** Without a request, the caller streams its messages with `send`. */
  constructor(
    readonly channel: Channel,
    readonly method: string,
    private readonly headers: OutgoingHttpHeaders,
    private readonly request?: Uint8Array,
  ) {
    channel.add(this);
  }

  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  get isStarted(): boolean {
    return this.#stream !== undefined;
  }

  start(session: ClientHttp2Session): void {
    const stream = (this.#stream = session.request({
      ":method": "POST",
      ":path": `/coterie.v1.${this.method}`,
      "content-type": "application/grpc",
      te: "trailers",
      ...this.headers,
    }));
    let status: IncomingHttpHeaders = {};
    const finish = (): void => this.end(this.#errorOf(status));

    stream.on("response", (headers) => {
      status = headers;
      this.isAccepted = headers[":status"] === 200 && !("grpc-status" in headers);
      if (this.isAccepted) this.onAccepted();
      else finish();
    });
    stream.on("trailers", (trailers: IncomingHttpHeaders) => (status = trailers));
    stream.on("data", (chunk: Buffer) => this.#receive(chunk));
    stream.on("end", finish).on("close", finish).on("error", finish);

    if (this.request) stream.end(frame(this.request));
    this.onChange();
  }

  send(message: Uint8Array): void {
    this.#stream?.write(frame(message));
  }

  /** Returns the next message if it has arrived. */
  take(): Buffer | undefined {
    while (this.#bufferedBytes >= this.#neededBytes) {
      const [first] = this.#chunks;
      const bytes = first && this.#chunks.length === 1 ? first : Buffer.concat(this.#chunks);
      const end = PREFIX_BYTES + bytes.readUInt32BE(1);
      if (bytes.length >= end) {
        this.#chunks = bytes.length > end ? [bytes.subarray(end)] : [];
        this.#bufferedBytes -= end;
        this.#neededBytes = PREFIX_BYTES;
        return bytes.subarray(PREFIX_BYTES, end);
      }
      this.#neededBytes = end;
    }
    this.#stream?.resume();
    return undefined;
  }

  /** Waits for the next message. Returns `undefined` at the end. */
  async next(): Promise<Buffer | undefined> {
    for (;;) {
      const message = this.take();
      if (message) return message;
      if (this.error) throw this.error;
      if (!this.isOpen) return undefined;
      await new Promise<void>((resolve) => (this.onChange = resolve));
    }
  }

  /** Waits for the first message, and ends the call if there is none in time. */
  async first(withinMs: number, signal: AbortSignal | undefined): Promise<Buffer> {
    const timer = startTimer(
      () => this.end(this.isStarted ? noResponse() : this.channel.unreachable("it does not respond")),
      Math.max(withinMs, 0),
    );
    const unsubscribe = onAbort(signal, () => this.end());
    try {
      const message = await this.next();
      signal?.throwIfAborted();
      if (!message) throw new CoterieError("disconnected", "the sidecar ended the call without a response", "later");
      return message;
    } finally {
      timer.close();
      unsubscribe();
    }
  }

  /** Whatever the call holds is invalid here before the sidecar learns of its end. */
  end(error?: Error): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.error = error;
    this.#ended.abort(error);

    this.channel.remove(this);
    // Node.js frees a stream only once all its data is read.
    if (this.#stream) this.channel.cancel(this.#stream.resume());
    this.onChange();
  }

  #receive(chunk: Buffer): void {
    if (!this.isOpen) return;
    this.#chunks.push(chunk);
    this.#bufferedBytes += chunk.length;
    this.onChange();
    if (this.#bufferedBytes > this.#neededBytes + STREAM_WINDOW_BYTES) this.#stream?.pause();
  }

  #errorOf(trailers: IncomingHttpHeaders): CoterieError | undefined {
    const { "grpc-status": status, "coterie-code": code, "grpc-message": text } = trailers;
    if (status === GRPC_OK) return undefined;
    if (status === GRPC_UNIMPLEMENTED && code !== "not_in_this_version") {
      const cause = "the sidecar is of an earlier release than this SDK";
      return new CoterieError("not_in_this_version", `${cause}: upgrade the sidecar before the SDK`);
    }

    const message = querystring.unescape(String(text ?? "the stream to the sidecar broke"));
    return code
      ? fromSidecar(String(code), message, trailers["coterie-retry"], Number(trailers["coterie-next-number"] ?? 0))
      : new CoterieError("disconnected", message, "later");
  }
}

function frame(message: Uint8Array): Buffer {
  const framed = Buffer.allocUnsafe(PREFIX_BYTES + message.length);
  framed[0] = 0;
  framed.writeUInt32BE(message.length, 1);
  framed.set(message, PREFIX_BYTES);
  return framed;
}
