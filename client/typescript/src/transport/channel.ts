import type { ClientHttp2Session, ClientHttp2Stream } from "node:http2";
import type { NetConnectOpts, Socket } from "node:net";
import { checkText, invalid } from "../arguments";
import { http2, net } from "../builtins";
import { CoterieError, ignore } from "../errors";
import { afterPoll, startTimer } from "../runtime";
import { waitsForVersionCheck } from "./version-check";

/** What the sidecar may send ahead on one stream. The events of a slow watcher stay in the sidecar. */
export const STREAM_WINDOW_BYTES = 256 * 1024;
const CONNECTION_WINDOW_BYTES = 16 * 1024 * 1024;
/** Node.js refuses new streams once this much is unsent. Its default is only ten large values. */
const SESSION_MEMORY_MB = 4_096;
const PING_INTERVAL_MS = 5_000;
/** 20 s exceed the session timeout. Counting intervals, and not time, keeps a busy event loop from ending a connection. */
const SILENT_INTERVALS_MAX = 4;
/** How long the frames that are on their way get to arrive. */
const IN_TRANSIT_MS = 100;

export interface Target {
  readonly endpoint: string;
  readonly origin: string;
  readonly address: NetConnectOpts;
}

export function parseEndpoint(given: unknown): Target {
  const endpoint = checkText("endpoint", given).trim();
  const path = /^unix:(?:\/\/)?(.+)/i.exec(endpoint)?.[1];
  if (path) return { endpoint, origin: "http://localhost", address: { path } };

  const url = URL.canParse(endpoint) ? new URL(endpoint) : undefined;
  if (url?.protocol !== "http:")
    throw invalid("endpoint", "like http://127.0.0.1:7300 or unix:/run/coterie/coterie.sock", given);
  return {
    endpoint,
    origin: url.origin,
    address: { host: url.hostname.replace(/^\[|\]$/g, ""), port: Number(url.port || 80), noDelay: true },
  };
}

/**
 * Each purpose has its own connection. nghttp2 1.67 and 1.68 end a connection after 1,000 frames for cancelled streams,
 * which closing streams with unread items can cause. Locks and memberships must not end with that.
 */
export type Purpose = "calls" | "consumers" | "receivers" | "watches";

export interface ChannelCall {
  readonly method: string;
  /** Called once the sidecar has answered, so a call that fails earlier has certainly not been applied. */
  start(session: ClientHttp2Session): void;
  end(error: CoterieError): void;
}

function afterTransit(callback: () => void): void {
  startTimer(() => afterPoll(callback), IN_TRANSIT_MS).unref();
}

/** One HTTP/2 connection. It keeps the process alive only while a call waits for the sidecar. */
export class Channel {
  readonly #socket: Socket;
  readonly #session: ClientHttp2Session;
  readonly #calls = new Set<ChannelCall>();
  readonly #busy = new Set<ChannelCall>();
  /** The calls that wait for the version check. */
  readonly #unchecked = new Set<ChannelCall>();
  #check: "due" | "running" | "passed" = "due";
  #pinger = this.#pingLater();
  #silentIntervals = 0;
  /** The cancelled streams that no answered ping has followed. */
  #unprobed = 0;
  #isConnected = false;

  constructor(
    private readonly target: Target,
    readonly purpose: Purpose,
    private readonly checkVersion: () => Promise<void>,
    private readonly onClosed: () => void,
  ) {
    const socket = (this.#socket = net.connect(target.address));
    const session = (this.#session = http2.connect(target.origin, {
      createConnection: () => socket,
      maxSessionMemory: SESSION_MEMORY_MB,
      settings: { initialWindowSize: STREAM_WINDOW_BYTES, enablePush: false },
    }));

    socket.on("error", ignore);
    session.on("error", (error: NodeJS.ErrnoException) => this.#break(error.code ?? error.message));
    session.on("close", () => this.#break("it closed the connection"));
    session.once("remoteSettings", () => {
      if (!this.isUsable) return;
      this.#isConnected = true;
      session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
      for (const call of this.#calls.difference(this.#unchecked)) call.start(session);
    });
  }

  /** Whether it takes new calls. After a GOAWAY, the running ones continue. */
  get isUsable(): boolean {
    return !this.#session.closed && !this.#session.destroyed;
  }

  add(call: ChannelCall): void {
    this.#calls.add(call);
    this.setBusy(call, true);
    if (this.#check !== "passed" && waitsForVersionCheck(call.method)) {
      this.#unchecked.add(call);
      if (this.#check === "due") void this.#startAfterCheck();
    } else if (this.#isConnected) {
      call.start(this.#session);
    }
  }

  /** No failure is remembered, so the next call checks again. */
  async #startAfterCheck(): Promise<void> {
    this.#check = "running";
    let failure = await this.checkVersion().then(ignore, (error: unknown) => error as CoterieError);
    if (!this.isUsable) failure ??= this.unreachable("it is closing the connection");
    this.#check = failure ? "due" : "passed";

    const calls = [...this.#unchecked];
    this.#unchecked.clear();
    for (const call of calls) {
      if (failure) call.end(failure);
      else if (this.#calls.has(call)) call.start(this.#session);
    }
  }

  remove(call: ChannelCall): void {
    this.#calls.delete(call);
    this.#unchecked.delete(call);
    this.setBusy(call, false);
  }

  setBusy(call: ChannelCall, isBusy: boolean): void {
    if (isBusy) this.#busy.add(call);
    else this.#busy.delete(call);

    // A destroyed socket would add a listener for each call.
    if (this.#socket.destroyed) return;
    if (this.#busy.size > 0) this.#socket.ref();
    else this.#socket.unref();
  }

  cancel(stream: ClientHttp2Stream): void {
    const reset = (): void => {
      if (stream.closed) return;
      stream.close(http2.constants.NGHTTP2_CANCEL);
      if (this.purpose !== "calls" && this.#unprobed++ === 0) afterTransit(() => this.#probe());
    };

    // A watch holds nothing, so it can first discard its unread events, which nghttp2 then does not count.
    if (this.purpose === "watches") afterTransit(reset);
    else reset();
  }

  unreachable(cause: string): CoterieError {
    return new CoterieError("unreachable", `cannot reach the sidecar at ${this.target.endpoint}: ${cause}`, "later");
  }

  close(error: CoterieError): void {
    this.#pinger.close();
    this.onClosed();
    for (const call of [...this.#calls]) call.end(error);
    this.#session.destroy();
    this.#socket.destroy();
  }

  #break(cause: string): void {
    this.close(
      this.#isConnected
        ? new CoterieError("disconnected", `lost the sidecar: ${cause}`, "later")
        : this.unreachable(cause),
    );
  }

  /** Node.js does not report that nghttp2 has ended a connection. Unlike with a slow sidecar, a ping then stays unsent. */
  #probe(): void {
    if (!this.isUsable) return;
    const [cancelled, written] = [this.#unprobed, this.#socket.bytesWritten];
    let isAnswered = false;
    this.#session.ping((error) => {
      if (!error) [isAnswered, this.#silentIntervals] = [true, 0];
    });

    afterTransit(() => {
      if (isAnswered) this.#unprobed -= cancelled;
      if (this.#session.state.outboundQueueSize && this.#socket.bytesWritten === written)
        this.#break("nghttp2 got too many frames for cancelled streams");
      else if (this.#unprobed > 0) this.#probe();
    });
  }

  #pingLater(): NodeJS.Timeout {
    return startTimer(() => this.#ping(), PING_INTERVAL_MS).unref();
  }

  #ping(): void {
    this.#pinger = this.#pingLater();
    if (this.#silentIntervals++ >= SILENT_INTERVALS_MAX) {
      this.#break("it does not respond");
    } else if (this.#isConnected && !this.#session.destroyed) {
      this.#session.ping((error) => {
        if (!error) this.#silentIntervals = 0;
      });
    }
  }
}
