import type * as wire from "../generated/messages";
import { Maps } from "../generated/methods";
import { loggable } from "../json";
import type { Connection } from "../transport/connection";
import { resuming } from "../transport/resume";

/**
 * An event of a map's watch. A `snapshot` or a `resync` comes in parts, from `first` to `last`, which together replace
 * your copy. That copy may be stale while the `connection` is not live.
 */
export type MapEvent = {
  /** The position, for the option `after`. Empty: a watch cannot resume here. */
  id: string;
  revision: bigint;
} & (
  | { kind: "snapshot" | "resync"; entries: wire.Entry[]; first: boolean; last: boolean }
  | { kind: "put"; entry: wire.Entry }
  | { kind: "deleted"; key: string; expired: boolean }
  | { kind: "dropped" }
  | { kind: "connection"; state: wire.SessionState }
);

/** Yields the events of each transaction once all have arrived. */
export async function* transactions(
  connection: Connection,
  request: wire.WatchMapRequestInput,
  signal: AbortSignal,
): AsyncGenerator<MapEvent[], void> {
  let pending: MapEvent[] = [];
  let first = true;
  // The next stream repeats an incomplete transaction or snapshot from its start.
  const onBreak = (): void => {
    [pending, first] = [[], true];
  };

  for await (const event of resuming(connection, Maps.Watch, request, signal, onBreak)) {
    const { id, revision, kind } = event;
    switch (kind) {
      case "connection":
        yield [loggable({ id, revision, kind, state: event.connection.state })];
        continue;
      case "snapshot":
      case "resync": {
        const part = kind === "snapshot" ? event.snapshot : event.resync;
        pending = [{ id, revision, kind, first, ...part }];
        first = part.last;
        break;
      }
      case "put":
        pending.push({ id, revision, kind, entry: event.put });
        break;
      case "deleted":
        pending.push({ id, revision, kind, key: event.deleted, expired: event.expired });
        break;
      case "dropped":
        yield [loggable({ id, revision, kind })];
        return;
    }
    if (!event.more && pending.length > 0) yield pending.splice(0).map(loggable);
  }
}
