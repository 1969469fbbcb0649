"""The events of `Map.watch`. Match on `Event.kind`."""

from dataclasses import dataclass

from coterie._types import Revision, SessionState


@dataclass(frozen=True, slots=True)
class Entry:
    """One key and its value."""

    key: str
    value: bytes
    revision: Revision
    """The revision of the entry's last change. `Map.put_if` compares it."""


@dataclass(frozen=True, slots=True)
class Part:
    """One part of a snapshot of a map, in key order."""

    entries: tuple[Entry, ...]
    first: bool
    """Whether this is the first part. If so, clear your copy before you apply it."""
    last: bool
    """Whether this is the last part."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A part of the entries that exist when the watch starts."""

    part: Part


@dataclass(frozen=True, slots=True)
class Resync:
    """A part of the current entries. They replace your copy, because the watch may have skipped changes."""

    part: Part


@dataclass(frozen=True, slots=True)
class Put:
    """A key was set."""

    entry: Entry


@dataclass(frozen=True, slots=True)
class Deleted:
    """A key was deleted."""

    key: str
    expired: bool = False
    """Whether the entry's time to live or its session ended."""


@dataclass(frozen=True, slots=True)
class Dropped:
    """The map was dropped; the watch ends."""


@dataclass(frozen=True, slots=True)
class Connection:
    """The state of the watch's connection changed. Your copy may be stale unless the state is `LIVE`."""

    state: SessionState


Kind = Snapshot | Resync | Put | Deleted | Dropped | Connection


@dataclass(frozen=True, slots=True)
class Event:
    """An event of a map's watch."""

    id: str
    """The event's position, for `Map.watch(after=...)`.

    Empty for `Connection`, and for all but the last event of a snapshot or a transaction.
    """
    revision: Revision
    """The revision of the change; 0 for `Connection`."""
    kind: Kind
    more: bool = False
    """Whether the next event belongs to the same transaction. It has arrived already; see `MapWatch.next_batch`."""
