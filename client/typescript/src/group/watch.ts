import { hasCode } from "../errors";
import type * as wire from "../generated/messages";
import { Groups } from "../generated/methods";
import { loggable } from "../json";
import { STREAM_BACKOFF } from "../retry";
import type { Connection } from "../transport/connection";
import { resuming } from "../transport/resume";
import { addPage } from "./pages";

type GroupChange =
  | { kind: "snapshot" | "resync"; group: wire.Group }
  | { kind: "joined" | "updated"; member: wire.Member }
  | ({ kind: "left" } & wire.MemberLeft)
  | { kind: "term"; term: bigint }
  | ({ kind: "elected" } & wire.Elected)
  | ({ kind: "vacated" } & wire.Vacated)
  | ({ kind: "releasing" } & wire.Releasing)
  | ({ kind: "promoted" } & wire.Promoted)
  | ({ kind: "config" } & wire.ConfigChanged)
  | { kind: "deleted" }
  | ({ kind: "connection" } & wire.Connection);

/** An event of a group's watch. A `resync` replaces your copy, because the watch may have skipped changes. */
export type GroupEvent = GroupChange & {
  /** The position, for the option `after`. Empty: a watch cannot resume here. */
  id: string;
  revision: bigint;
};

export interface LeaderChange {
  /** The leader's member ID. `0n`: the group has none. */
  leader: bigint;
  term: bigint;
}

function changeOf(event: wire.GroupEvent): GroupChange | undefined {
  const { kind } = event;
  switch (kind) {
    case "snapshot":
      return { kind, group: event.snapshot };
    case "resync":
      return { kind, group: event.resync };
    case "joined":
      return { kind, member: event.joined };
    case "updated":
      return { kind, member: event.updated };
    case "left":
      return { kind, ...event.left };
    case "term":
      return { kind, term: event.term };
    case "elected":
      return { kind, ...event.elected };
    case "vacated":
      return { kind, ...event.vacated };
    case "releasing":
      return { kind, ...event.releasing };
    case "promoted":
      return { kind, ...event.promoted };
    case "config":
      return { kind, ...event.config };
    case "deleted":
      return { kind };
    case "connection":
      return { kind, ...event.connection };
    case "selfState":
    case undefined:
      return undefined;
  }
}

export async function* events(
  connection: Connection,
  request: wire.WatchRequestInput,
  signal: AbortSignal,
): AsyncGenerator<GroupEvent, void> {
  // Those of a view whose last page is still to come.
  let members: wire.Member[] = [];
  for await (const event of resuming(connection, Groups.Watch, { ...request, paged: true }, signal)) {
    const change = changeOf(event);
    if (change && "group" in change) {
      change.group = addPage(members, change.group);
      members = change.group.nextPage ? change.group.members : [];
      if (change.group.nextPage) continue;
    }

    if (change) yield loggable({ id: event.id, revision: event.revision, ...change });
    if (event.kind === "deleted") return;
  }
}

/** Yields a group's state and its changes without end. It waits for a group that is missing or deleted. */
export async function* follow(
  connection: Connection,
  request: wire.WatchRequestInput,
  signal: AbortSignal,
): AsyncGenerator<GroupChange, void> {
  let exists = false;
  for (let failures = 1; ; failures++) {
    try {
      for await (const event of events(connection, request, signal)) {
        if (event.kind === "connection") continue;
        [exists, failures] = [event.kind !== "deleted", 1];
        yield event;
      }
    } catch (error) {
      if (!hasCode(error, "group_unknown")) throw error;
      // The group was deleted while the watch was disconnected.
      if (exists) yield { kind: "deleted" };
      exists = false;
    }
    await connection.pause(STREAM_BACKOFF.pauseMs(failures), signal);
  }
}

export async function* leaderChanges(changes: AsyncIterable<GroupChange>): AsyncGenerator<LeaderChange, void> {
  let last: LeaderChange | undefined;
  for await (const change of changes) {
    let next: LeaderChange;
    if (change.kind === "snapshot" || change.kind === "resync") next = change.group;
    else if (change.kind === "elected") next = change;
    else if (change.kind === "vacated" || change.kind === "deleted") next = { leader: 0n, term: last?.term ?? 0n };
    else continue;

    if (next.leader !== last?.leader || next.term !== last.term)
      yield loggable({ leader: next.leader, term: next.term });
    last = next;
  }
}
