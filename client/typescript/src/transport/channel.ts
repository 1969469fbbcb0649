import * as http2 from "node:http2";
import * as net from "node:net";
import { checkText, invalid } from "../arguments";
import { CoterieError, ignore } from "../errors";

/** What the sidecar may send ahead on one stream. The events of a slow watcher stay in the sidecar. */
export const STREAM_WINDOW_BYTES = 256 * 1024;
const CONNECTION_WINDOW_BYTES = 16 * 1024 * 1024;
/** Node.js refuses new streams once this much is unsent. Its default is only ten large values. */
const SESSION_MEMORY_MB = 4_096;
const PING_INTERVAL_MS = 5_000;
/** 20 s exceed the session timeout. Counting intervals, and not time, keeps a busy event loop from ending a connection. */
const SILENT_INTERVALS_MAX = 4;

export interface Target {
  readonly endpoint: string;
  readonly origin: string;
  readonly address: net.NetConnectOpts;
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

export interface ChannelCall {
  /** Called once the sidecar has answered, so a call that fails earlier has certainly not been applied. */
  start(session: http2.ClientHttp2Session): void;
  end(error: CoterieError): void;
}

/** One HTTP/2 connection. It keeps the process alive only while a call waits for the sidecar. */
export class Channel {
  readonly #socket: net.Socket;
  readonly #session: http2.ClientHttp2Session;
  readonly #calls = new Set<ChannelCall>();
  readonly #busy = new Set<ChannelCall>();
  readonly #pinger = setInterval(() => this.#ping(), PING_INTERVAL_MS).unref();
  #silentIntervals = 0;
  #isConnected = false;

  constructor(
    private readonly target: Target,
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
      for (const call of [...this.#calls]) call.start(session);
    });
  }

  /** Whether it takes new calls. After a GOAWAY, the running ones continue. */
  get isUsable(): boolean {
    return !this.#session.closed && !this.#session.destroyed;
  }

  add(call: ChannelCall): void {
    this.#calls.add(call);
    this.setBusy(call, true);
    if (this.#isConnected) call.start(this.#session);
  }

  remove(call: ChannelCall): void {
    this.#calls.delete(call);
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

  unreachable(cause: string): CoterieError {
    return new CoterieError("unreachable", `cannot reach the sidecar at ${this.target.endpoint}: ${cause}`, "later");
  }

  close(error: CoterieError): void {
    clearInterval(this.#pinger);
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

  #ping(): void {
    if (this.#silentIntervals++ >= SILENT_INTERVALS_MAX) {
      this.#break("it does not respond");
    } else if (this.#isConnected && !this.#session.destroyed) {
      this.#session.ping((error) => {
        if (!error) this.#silentIntervals = 0;
      });
    }
  }
}
