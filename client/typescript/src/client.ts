import { CALL, type CallOptions, checkNumber, checkOptions, invalid } from "./arguments";
import { CoterieError } from "./errors";
import type * as wire from "./generated/messages";
import { ClusterInfo, Locks, Maps, Tasks } from "./generated/methods";
import { Group } from "./group/group";
import { listGroups } from "./group/pages";
import type { HandleOptions } from "./handle";
import { Lock, ReadWriteLock, Semaphore } from "./lock/lock";
import { DistributedMap } from "./map/map";
import type { Logger, Tracer } from "./telemetry";
import { parseEndpoint } from "./transport/channel";
import { Connection } from "./transport/connection";
import { TIMEOUT_MS_MAX } from "./transport/operations";

const DEFAULT_ENDPOINT = "http://127.0.0.1:7300";
const LIST = [...CALL, "partitionGroup", "prefix"] as const;

export interface ClientOptions {
  /** How long a call that is no wait may take with its retries, up to 60,000. Default: 5,000. */
  timeoutMs?: number | undefined;
  /** The API token, if the sidecar requires one. Default: `COTERIE_TOKEN`. */
  token?: string | undefined;
  /** Default: `console`. */
  logger?: Logger | undefined;
  tracer?: Tracer | undefined;
}

export interface ListOptions extends CallOptions, Pick<wire.ListMapsRequestInput, "partitionGroup" | "prefix"> {}

function variable(name: string): string {
  return process.env[name]?.trim() ?? "";
}

/**
 * A client for one sidecar. One is enough for a whole program: its calls travel in batches.
 *
 * It connects on first use, and again after a break. An idle client does not keep the process alive.
 */
export class Client implements AsyncDisposable {
  readonly #connection: Connection;

  /** Creates a client for the sidecar at `http://host:port` or `unix:/path`. */
  constructor(endpoint: string, options: ClientOptions = {}) {
    const {
      timeoutMs = 5_000,
      token = variable("COTERIE_TOKEN"),
      tracer,
    } = checkOptions(options, ["timeoutMs", "token", "logger", "tracer"]);
    const logger = options.logger ?? console;
    checkNumber("timeoutMs", timeoutMs, 1, TIMEOUT_MS_MAX);
    // The message must not quote the secret.
    if (typeof token !== "string" || /[^\t -~\x80-\uffff]/.test(token.trim()))
      throw new CoterieError("invalid_argument", "token: must be one line of text without control characters");
    if (typeof logger.warn !== "function") throw invalid("logger", "an object with the method warn", logger);
    if (tracer && typeof tracer.detach !== "function") throw invalid("tracer", "the result of otelTracer()", tracer);

    this.#connection = new Connection(parseEndpoint(endpoint), token.trim(), timeoutMs, logger, tracer);
  }

  /** Creates a client for this pod's sidecar: `COTERIE_SOCKET`, else `COTERIE_ENDPOINT`, else `http://127.0.0.1:7300`. */
  static fromEnv(options: ClientOptions = {}): Client {
    const socket = variable("COTERIE_SOCKET").replace(/^unix:/, "");
    return new Client(socket ? `unix:${socket}` : variable("COTERIE_ENDPOINT") || DEFAULT_ENDPOINT, options);
  }

  get endpoint(): string {
    return this.#connection.target.endpoint;
  }

  group(name: string, options?: HandleOptions): Group {
    return new Group(this.#connection, name, options);
  }

  map(name: string, options?: HandleOptions): DistributedMap {
    return new DistributedMap(this.#connection, name, options);
  }

  lock(name: string, options?: HandleOptions): Lock {
    return new Lock(this.#connection, name, options);
  }

  semaphore(name: string, permits: number, options?: HandleOptions): Semaphore {
    return new Semaphore(this.#connection, name, permits, options);
  }

  readWriteLock(name: string, options?: HandleOptions): ReadWriteLock {
    return new ReadWriteLock(this.#connection, name, options);
  }

  /** Yields the groups, ordered by partition group and name. */
  groups(options: ListOptions = {}): AsyncIterableIterator<wire.Group> {
    return listGroups(this.#connection, checkOptions(options, LIST), options);
  }

  /** Yields the maps, like {@link groups}. */
  maps(options: ListOptions = {}): AsyncIterableIterator<wire.MapSummary> {
    return this.#connection.list(Maps.ListMaps, checkOptions(options, LIST), options, (page) => [
      page.maps,
      page.nextAfter,
    ]);
  }

  /** Yields the locks that are held, like {@link groups}. */
  locks(options: ListOptions = {}): AsyncIterableIterator<wire.Lock> {
    return this.#connection.list(Locks.ListLocks, checkOptions(options, LIST), options, (page) => [
      page.locks,
      page.nextAfter,
    ]);
  }

  /** Yields the queues of one group or of all, like {@link groups}. */
  queues(options: ListOptions & { group?: string | undefined } = {}): AsyncIterableIterator<wire.Queue> {
    return this.#connection.list(Tasks.ListQueues, checkOptions(options, [...LIST, "group"]), options, (page) => [
      page.queues,
      page.nextAfter,
    ]);
  }

  /** Reads the cluster as the sidecar sees it. */
  async status(options: CallOptions = {}): Promise<wire.StatusResponse> {
    return this.#connection.read(ClusterInfo.Status, {}, checkOptions(options, CALL));
  }

  /**
   * Ends the client's memberships, locks, ephemeral entries and streams. Running and later calls fail with `closed`.
   *
   * It first aborts the work of each `lead` and `ownShards`, and stops the workers. It waits up to `timeoutMs` for that
   * work, for running handlers and writes, and for each lock that is held in `lock.run` or with `await using`.
   */
  close(): Promise<void> {
    return this.#connection.close();
  }

  /** @internal For a fixture that is about to stop, where no successor can start beside a holder. */
  closeWithSidecar(): Promise<void> {
    return this.#connection.close({ waitsForHolders: false });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
