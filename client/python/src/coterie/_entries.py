"""Reads, writes and watches the entries of a map."""

from collections.abc import AsyncIterator, Awaitable, Iterable
from dataclasses import dataclass

from coterie._error import Error
from coterie._fence import Fence, fence_to_wire
from coterie._handle import Handle
from coterie._listing import paged
from coterie._resume import ResumingWatch
from coterie._stream import Stream
from coterie._transaction import Change, Condition, TransactionResult, check_revision, transaction_from_wire
from coterie._types import (
    Consistency,
    Replication,
    Revision,
    SessionState,
    limit_from_wire,
    period_to_wire,
    replication_from_wire,
    session_state,
)
from coterie._value import Value, key_to_wire, to_bytes
from coterie.map_event import Connection as ConnectionEvent
from coterie.map_event import Deleted, Dropped, Entry, Event, Kind, Part, Put, Resync, Snapshot
from coterie.v1 import coterie_pb2 as v1

PAGE = 1_000
"""The page size of listings: the largest that a sidecar accepts."""


@dataclass(frozen=True, slots=True)
class Expiry:
    """What ends an entry."""

    at: float | None
    """When its time to live ends, in Unix seconds by the clock of the partition's leader; `None` if it has none."""
    ephemeral: bool
    """Whether it ends with the client or the sidecar that wrote it."""


@dataclass(frozen=True, slots=True)
class AddResult:
    """The result of `Map.add`."""

    value: int
    """The sum."""
    revision: Revision
    ttl: float | None
    """The seconds that were left of the entry's time to live; `None` if it has none."""


@dataclass(frozen=True, kw_only=True)
class MapEntries(Handle):
    """The calls of a `Map`, on which counters, rate limiters and latches build."""

    fence: Fence | None = None

    async def create(self, replication: Replication = Replication()) -> Replication:
        """Creates the map if it does not exist, and returns its replication settings.

        You need this only to override the settings of the partition group. Fails with `exists_differently` if the map
        exists with other settings.
        """
        message = v1.CreateMapRequest(
            map=self.name, partition_group=self.partition_group, replication=replication.to_wire()
        )
        created = await self.connection.write("Maps/Create", message, v1.CreateMapResponse, self.request)
        return replication_from_wire(created.replication)

    async def get(self, key: str, consistency: Consistency = Consistency.LINEARIZABLE) -> Entry | None:
        """Reads the entry for `key`. Returns `None` if the key does not exist."""
        found = await self._get(key, consistency)
        return _entry(found.entry) if found.HasField("entry") else None

    async def get_fenced(self, key: str) -> Entry | None:
        """Reads like `get`, and requires the fence of a leader, a shard or a lock."""
        if self.fence is None:
            raise Error("invalid_argument", "fence: is missing; call fenced(fence).get_fenced(key)")
        message = v1.GetFencedRequest(
            map=self.name, partition_group=self.partition_group, key=key_to_wire(key), fence=self._fence()
        )
        found = await self.connection.read("Maps/GetFenced", message, v1.GetEntryResponse)
        return _entry(found.entry) if found.HasField("entry") else None

    async def get_with_expiry(
        self, key: str, consistency: Consistency = Consistency.LINEARIZABLE
    ) -> tuple[Entry, Expiry] | None:
        """Reads the entry for `key` like `get`, and when it ends."""
        found = await self._get(key, consistency)
        if not found.HasField("entry"):
            return None
        return _entry(found.entry), Expiry(limit_from_wire(found.expires_ms), found.ephemeral)

    async def put(self, key: str, value: Value, *, ttl: float | None = None, ephemeral: bool = False) -> Revision:
        """Sets `key` unconditionally, and returns the entry's new revision.

        - `ttl`: deletes the entry after so many seconds, 0.1 to 366 days, unless it is touched or put again.
        - `ephemeral`: deletes the entry when this client closes or stays away for the session timeout, and when the
          sidecar's session ends. The entry survives a reconnect.

        A put with neither makes the entry permanent again.
        """
        return await self._put(key, value, None, ttl, ephemeral)

    async def put_if(
        self, key: str, value: Value, revision: Revision, *, ttl: float | None = None, ephemeral: bool = False
    ) -> Revision | None:
        """Sets `key` like `put` if its `Entry.revision` equals `revision`, and returns the new revision.

        Otherwise changes nothing and returns `None`. Revision 0 requires that the key does not exist.
        """
        check_revision(revision)
        return await _none_on_mismatch(self._put(key, value, revision, ttl, ephemeral))

    async def put_if_absent(
        self, key: str, value: Value, *, ttl: float | None = None, ephemeral: bool = False
    ) -> Revision | None:
        """Sets `key` like `put` if it does not exist, and returns its revision. Otherwise returns `None`."""
        return await self.put_if(key, value, Revision(0), ttl=ttl, ephemeral=ephemeral)

    async def touch(self, key: str, *, ttl: float | None = None, if_revision: Revision | None = None) -> float:
        """Restarts the entry's time to live, and returns it. The value and the revision stay, and no event is sent.

        `ttl` replaces the entry's own time to live. Fails with `entry_unknown` if the entry has ended, and with
        `revision_mismatch` if `if_revision` is not its revision.
        """
        if if_revision == 0:
            raise ValueError("if_revision: no entry has revision 0; pass None for no condition")
        message = v1.TouchRequest(
            map=self.name,
            partition_group=self.partition_group,
            key=key_to_wire(key),
            ttl_ms=period_to_wire("ttl", ttl) or None,
            if_revision=if_revision,
            fence=self._fence(),
        )
        return (await self.connection.write("Maps/Touch", message, v1.TouchResponse, self.request)).ttl_ms / 1_000

    async def add(
        self, key: str, by: int = 1, *, min: int | None = None, max: int | None = None, ttl: float | None = None
    ) -> AddResult:
        """Adds `by` to the decimal number in an entry. A missing or empty entry counts as 0.

        Fails with `out_of_range` if the sum is below `min`, above `max` or beyond 64 bits, and with `invalid_argument`
        if the value is no number. `ttl` applies to an entry that has no time to live; a running one is not extended.
        """
        message = v1.AddRequest(
            map=self.name,
            partition_group=self.partition_group,
            key=key_to_wire(key),
            by=by,
            min=min,
            max=max,
            ttl_ms=period_to_wire("ttl", ttl) or None,
            fence=self._fence(),
        )
        added = await self.connection.write("Maps/Add", message, v1.AddResponse, self.request)
        return AddResult(added.value, Revision(added.revision), limit_from_wire(added.ttl_ms))

    async def transact(self, conditions: Iterable[Condition], changes: Iterable[Change]) -> TransactionResult:
        """Applies all changes at one revision if all conditions hold, and otherwise none.

        Fails with `revision_mismatch`, which names the condition, or with `out_of_range`. A transaction has at most 128
        conditions, 128 changes of different keys, and 1 MiB.
        """
        message = v1.TransactRequest(
            map=self.name,
            partition_group=self.partition_group,
            conditions=[condition._wire for condition in conditions],
            changes=[change._wire for change in changes],
            fence=self._fence(),
        )
        if any(change.ephemeral for change in message.changes):
            message.owner = self.connection.keep_entries()
        response = await self.connection.write("Maps/Transact", message, v1.TransactResponse, self.request)
        return transaction_from_wire(response)

    async def delete(self, key: str) -> bool:
        """Deletes `key`, and returns whether it existed."""
        return await self._delete(key)

    async def delete_if(self, key: str, revision: Revision) -> bool:
        """Deletes `key` if its `Entry.revision` equals `revision`, and returns whether it did.

        No entry has revision 0, so that revision never deletes anything.
        """
        check_revision(revision)
        if revision == 0:
            return False
        return await _none_on_mismatch(self._delete(key, revision)) or False

    @paged
    async def list(self, prefix: str = "") -> AsyncIterator[Iterable[Entry]]:
        """Yields the entries whose keys start with `prefix`, in key order.

        The entries are those of one revision. If the map has changed and that view is lost, as after a failover, the
        list fails with `revision_mismatch`: start it again.
        """
        after = view = ""
        while True:
            message = v1.ListEntriesRequest(
                map=self.name,
                partition_group=self.partition_group,
                prefix=prefix,
                after=after,
                view=view,
                limit=PAGE,
                fence=self._fence(),
            )
            page = await self.connection.read("Maps/List", message, v1.ListEntriesResponse)
            yield map(_entry, page.entries)
            if not page.more:
                return
            after, view = page.entries[-1].key, page.view

    def watch(self, prefix: str = "", *, after: str = "") -> MapWatch:
        """Watches the keys that start with `prefix`: first the current entries, then every change in order.

        The watch resumes automatically after a broken connection. With `after`, it starts after the event with that ID,
        or with a `Resync` if that event is too old.
        """
        return MapWatch(self, prefix, after)

    async def drop(self) -> None:
        """Deletes the map with all its entries, and ends its watches."""
        message = v1.DropMapRequest(map=self.name, partition_group=self.partition_group, fence=self._fence())
        await self.connection.write("Maps/Drop", message, v1.DropMapResponse, self.request)

    def _fence(self) -> v1.Fence | None:
        return None if self.fence is None else fence_to_wire(self.fence)

    def _get(self, key: str, consistency: Consistency) -> Awaitable[v1.GetEntryResponse]:
        message = v1.GetEntryRequest(
            map=self.name,
            partition_group=self.partition_group,
            key=key_to_wire(key),
            consistency=consistency.value,
            fence=self._fence(),
        )
        return self.connection.read("Maps/Get", message, v1.GetEntryResponse)

    async def _put(
        self, key: str, value: Value, revision: Revision | None, ttl: float | None, ephemeral: bool
    ) -> Revision:
        if ephemeral:
            # Only a transaction names the entry's owner.
            conditions = [] if revision is None else [Condition.revision(key, revision)]
            return (await self.transact(conditions, [Change.put(key, value, ttl=ttl, ephemeral=ephemeral)])).revision
        message = v1.PutRequest(
            map=self.name,
            partition_group=self.partition_group,
            key=key_to_wire(key),
            value=to_bytes(value),
            if_revision=revision,
            if_absent=revision == 0,
            ttl_ms=period_to_wire("ttl", ttl) or None,
            fence=self._fence(),
        )
        written = await self.connection.write("Maps/Put", message, v1.PutResponse, self.request)
        return Revision(written.revision)

    async def _delete(self, key: str, if_revision: Revision | None = None) -> bool:
        message = v1.DeleteEntryRequest(
            map=self.name,
            partition_group=self.partition_group,
            key=key_to_wire(key),
            if_revision=if_revision,
            fence=self._fence(),
        )
        written = await self.connection.write("Maps/Delete", message, v1.DeleteEntryResponse, self.request)
        return written.previous_revision != 0


class MapWatch(ResumingWatch[v1.MapEvent, Event]):
    """An async iterator over a map's events, returned by `Map.watch`. It ends after `map_event.Dropped`.

    It yields the events of a transaction only once all have arrived, so a broken connection never splits one.
    """

    def __init__(self, map: MapEntries, prefix: str, after: str) -> None:
        super().__init__(map.connection, after)
        self._map = map
        self._prefix = prefix
        self._first = True
        self._transaction: list[Event] = []

    async def next_batch(self) -> tuple[Event, ...]:
        """Waits for the next event, and returns it with the rest of its transaction. Empty: the watch has ended."""
        if (first := await anext(self, None)) is None:
            return ()
        batch = [first]
        while batch[-1].more:
            batch.append(self._ready.popleft())
        return tuple(batch)

    def _open(self) -> Stream[v1.MapEvent]:
        self._first = True
        # The new stream repeats an incomplete transaction from its start.
        self._transaction = []
        message = v1.WatchMapRequest(
            map=self._map.name,
            partition_group=self._map.partition_group,
            prefix=self._prefix,
            after=self._after,
            fence=self._map._fence(),
        )
        return self._connection.open("Maps/Watch", message, v1.MapEvent)

    def _decode(self, response: v1.MapEvent) -> Iterable[Event]:
        if response.WhichOneof("kind") == "connection":
            yield from self._report(session_state(response.connection.state))
            return
        self._after = response.id or self._after
        yield from self._report(SessionState.LIVE)
        kind = self._kind(response)
        self._done = isinstance(kind, Dropped)
        if isinstance(kind, Snapshot | Resync):
            self._transaction = []
        self._transaction.append(Event(response.id, Revision(response.revision), kind, response.more))
        if not response.more:
            events, self._transaction = self._transaction, []
            yield from events

    def _kind(self, response: v1.MapEvent) -> Kind:
        match response.WhichOneof("kind"):
            case "snapshot":
                return Snapshot(self._part(response.snapshot))
            case "resync":
                return Resync(self._part(response.resync))
            case "put":
                return Put(_entry(response.put))
            case "deleted":
                return Deleted(response.deleted, response.expired)
            case "dropped":
                return Dropped()
            case _:
                raise Error("protocol", "the sidecar sent an event that this version does not know")

    def _part(self, part: v1.Entries) -> Part:
        first, self._first = self._first, part.last
        return Part(tuple(map(_entry, part.entries)), first, part.last)

    def _connection_event(self, state: SessionState) -> Event:
        return Event("", Revision(0), ConnectionEvent(state))


def _entry(entry: v1.Entry) -> Entry:
    return Entry(entry.key, entry.value, Revision(entry.revision))


async def _none_on_mismatch[T](written: Awaitable[T]) -> T | None:
    """Turns a failed revision condition into `None`."""
    try:
        return await written
    except Error as error:
        if error.code == "revision_mismatch":
            return None
        raise
