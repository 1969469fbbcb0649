"""A handle of one map."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Iterable
from dataclasses import dataclass, replace
from typing import TypeVar

from coterie._error import Error
from coterie._handle import Handle
from coterie._resume import Changes
from coterie._stream import Stream
from coterie._types import (
    Consistency,
    Replication,
    Revision,
    SessionState,
    replication_from_wire,
    session_state,
)
from coterie._value import Value, to_bytes
from coterie.map_event import Connection as ConnectionIs
from coterie.map_event import Deleted, Dropped, Entry, Event, Kind, Part, Put, Resync, Snapshot
from coterie.v1 import coterie_pb2 as v1

T = TypeVar("T")

PAGE = 1_000
"""Entries that are asked for at once: the most that the sidecar gives."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Fence:
    """Shows that whoever writes leads a group, or holds a lock or a task; see `Map.fenced`."""

    group: str = ""
    """The group that is led, or whose task is held; or"""
    lock: str = ""
    """the lock that is held."""
    partition_group: str = ""
    """Where that is. Empty: the cluster's default."""
    task: int = 0
    """The task that is held (`Task.id`). Each entry remembers the last task that wrote it, and refuses earlier attempts of
    that; so a task writes an empty value instead of deleting."""
    token: int
    """The term (`Member.guard`), the token of the lock, or the attempt at the task (`Task.attempt`)."""


@dataclass(frozen=True, kw_only=True)
class Map(Handle):
    """Keys with values of bytes, each with the revision that last changed it. The first put makes the map.

    Keys have 1 to 1,024 bytes, values up to 1 MiB. Text is stored as UTF-8.
    """

    fence: Fence | None = None

    def fenced(self, fence: Fence) -> Map:
        """A handle whose writes show a fence. Once the map has seen a newer one of the same group or lock, they
        fail with `stale_term`: so a former leader changes nothing, whatever it still believes. Others who write without
        a fence are not asked for one."""
        if not isinstance(fence, Fence):
            raise TypeError(f"fence: must be a Fence, not {type(fence).__name__}; pass member.fence() or guard.fence()")
        return replace(self, fence=fence)

    async def create(self, replication: Replication = Replication()) -> Replication:
        """Makes the map if there is none, and says how it is replicated. Only needed where that is to be otherwise than its
        partition group has it. Fails with `exists_differently` if there is one that is replicated otherwise."""
        message = v1.CreateMapRequest(
            map=self.name, partition_group=self.partition_group, replication=replication.to_wire()
        )
        made = await self.connection.write("Maps/Create", message, v1.CreateMapResponse, self.request)
        return replication_from_wire(made.replication)

    async def get(self, key: str, consistency: Consistency = Consistency.LINEARIZABLE) -> Entry | None:
        """The entry of this key; `None` if there is none."""
        message = v1.GetEntryRequest(
            map=self.name, partition_group=self.partition_group, key=key, consistency=consistency.value
        )
        found = await self.connection.read("Maps/Get", message, v1.GetEntryResponse)
        return _entry(found.entry) if found.HasField("entry") else None

    async def put(self, key: str, value: Value) -> Revision:
        """Sets a key, whatever it was. Gives the revision of the entry."""
        return await self._put(key, value)

    async def put_if(self, key: str, value: Value, revision: Revision) -> Revision | None:
        """Sets a key if it was last changed at this revision (`Entry.revision`); `None` if it was changed or removed
        since, and then nothing changed. Revision 0 means that the key must not exist."""
        _check_revision(revision)
        return await _met(self._put(key, value, if_revision=revision, if_absent=revision == 0))

    async def put_if_absent(self, key: str, value: Value) -> Revision | None:
        """Sets a key that is not there; `None` if it is, and then nothing changed."""
        return await _met(self._put(key, value, if_absent=True))

    async def delete(self, key: str) -> bool:
        """Removes a key; false if it was not there."""
        return await self._delete(key)

    async def delete_if(self, key: str, revision: Revision) -> bool:
        """Removes a key if it was last changed at this revision; false if it was changed or removed since, and then
        nothing changed. No entry has revision 0, so that removes nothing."""
        _check_revision(revision)
        if revision == 0:
            return False
        return await _met(self._delete(key, revision)) or False

    async def list(self, prefix: str = "") -> AsyncIterator[Entry]:
        """The entries whose keys begin so, in the order of the keys. They are read page by page: what changes
        meanwhile may show."""
        after = ""
        while True:
            message = v1.ListEntriesRequest(
                map=self.name, partition_group=self.partition_group, prefix=prefix, after=after, limit=PAGE
            )
            page = await self.connection.read("Maps/List", message, v1.ListEntriesResponse)
            for entry in page.entries:
                yield _entry(entry)
            if not page.more:
                return
            after = page.entries[-1].key

    def watch(self, prefix: str = "", *, after: str = "") -> MapWatch:
        """What there is under keys that begin so, then every change, in order; resumes by itself after a broken
        connection. `after`: the changes after the event of this id instead."""
        return MapWatch(self, prefix, after)

    async def drop(self) -> None:
        """Removes the map and all that is in it; its watches end."""
        message = v1.DropMapRequest(map=self.name, partition_group=self.partition_group, fence=self._fence())
        await self.connection.write("Maps/Drop", message, v1.DropMapResponse, self.request)

    def _fence(self) -> v1.Fence | None:
        if self.fence is None:
            return None
        fence = self.fence
        return v1.Fence(
            group=fence.group,
            lock=fence.lock,
            partition_group=fence.partition_group,
            task=fence.task,
            token=fence.token,
        )

    async def _put(self, key: str, value: Value, *, if_revision: int = 0, if_absent: bool = False) -> Revision:
        message = v1.PutRequest(
            map=self.name,
            partition_group=self.partition_group,
            key=key,
            value=to_bytes(value),
            if_revision=if_revision,
            if_absent=if_absent,
            fence=self._fence(),
        )
        written = await self.connection.write("Maps/Put", message, v1.PutResponse, self.request)
        return Revision(written.revision)

    async def _delete(self, key: str, if_revision: int = 0) -> bool:
        message = v1.DeleteEntryRequest(
            map=self.name,
            partition_group=self.partition_group,
            key=key,
            if_revision=if_revision,
            fence=self._fence(),
        )
        written = await self.connection.write("Maps/Delete", message, v1.DeleteEntryResponse, self.request)
        return written.previous_revision != 0


class MapWatch(Changes[v1.MapEvent, Event]):
    """Changes of one map, in order. Ends after `Dropped`."""

    def __init__(self, map: Map, prefix: str, after: str) -> None:
        super().__init__(map.connection, after)
        self._map = map
        self._prefix = prefix
        self._first = True

    def _open(self) -> Stream[v1.MapEvent]:
        self._first = True
        message = v1.WatchMapRequest(
            map=self._map.name, partition_group=self._map.partition_group, prefix=self._prefix, after=self._after
        )
        return self._connection.open("Maps/Watch", message, v1.MapEvent)

    def _take(self, said: v1.MapEvent) -> Iterable[Event]:
        if said.WhichOneof("kind") == "connection":
            yield from self._say(session_state(said.connection.state))
            return
        self._after = said.id or self._after
        yield from self._say(SessionState.LIVE)
        kind = self._kind(said)
        self._over = isinstance(kind, Dropped)
        yield Event(said.id, Revision(said.revision), kind)

    def _kind(self, said: v1.MapEvent) -> Kind:
        match said.WhichOneof("kind"):
            case "snapshot":
                return Snapshot(self._part(said.snapshot))
            case "resync":
                return Resync(self._part(said.resync))
            case "put":
                return Put(_entry(said.put))
            case "deleted":
                return Deleted(said.deleted)
            case "dropped":
                return Dropped()
            case _:
                raise Error("protocol", "the sidecar sent an event that this version does not know")

    def _part(self, part: v1.Entries) -> Part:
        first, self._first = self._first, part.last
        return Part(tuple(map(_entry, part.entries)), first, part.last)

    def _connection_is(self, state: SessionState) -> Event:
        return Event("", Revision(0), ConnectionIs(state))


def _check_revision(revision: Revision | None) -> None:
    """Protobuf would take `None` for a write without a condition."""
    if revision is None:
        raise TypeError("revision: must be an int, not None; pass Entry.revision, or 0 for a key that must not exist")


def _entry(entry: v1.Entry) -> Entry:
    return Entry(entry.key, entry.value, Revision(entry.revision))


async def _met(written: Awaitable[T]) -> T | None:
    """Whether the condition of a write was met."""
    try:
        return await written
    except Error as error:
        if error.code == "revision_mismatch":
            return None
        raise
