"""The watch of a group."""

import asyncio
from collections.abc import AsyncGenerator, Iterable

from coterie._error import Error
from coterie._group_pages import add_page
from coterie._handle import Handle
from coterie._resume import ResumingWatch
from coterie._retry import STREAM_BACKOFF, pauses
from coterie._stream import Stream
from coterie._types import (
    Revision,
    SessionState,
)
from coterie.group_event import Connection, Deleted, Event, Kind, from_wire
from coterie.v1 import coterie_pb2 as v1


class Watch(ResumingWatch[v1.GroupEvent, Event]):
    """An async iterator over a group's events, returned by `Group.watch`. It ends after `group_event.Deleted`."""

    def __init__(self, group: Handle, after: str, *, brief: bool = False) -> None:
        super().__init__(group.connection, after)
        self._group = group
        self._brief = brief
        self._unfinished_view = v1.Group()

    def _open(self) -> Stream[v1.GroupEvent]:
        group = self._group
        message = v1.WatchRequest(
            group=group.name, partition_group=group.partition_group, after=self._after, brief=self._brief, paged=True
        )
        return self._connection.open("Groups/Watch", message, v1.GroupEvent)

    def _decode(self, response: v1.GroupEvent) -> Iterable[Event]:
        page = response.resync if response.HasField("resync") else response.snapshot
        if page.next_page or page.continues:
            self._unfinished_view = add_page(self._unfinished_view, page)
            if page.next_page:
                return
            page.CopyFrom(self._unfinished_view)
            self._unfinished_view = v1.Group()

        event = from_wire(response)
        if isinstance(event.kind, Connection):
            yield from self._report(event.kind.state)
            return
        self._after = event.id or self._after
        self._done = isinstance(event.kind, Deleted)
        yield from self._report(SessionState.LIVE)
        yield event

    def _connection_event(self, state: SessionState) -> Event:
        return Event("", Revision(0), Connection(state))


async def follow(group: Handle) -> AsyncGenerator[Kind]:
    """Yields a group's brief state and its changes, without end. A group that is missing or deleted is awaited."""
    exists, backoff = False, pauses(STREAM_BACKOFF)
    while True:
        try:
            async with Watch(group, "", brief=True) as watch:
                async for event in watch:
                    if not isinstance(event.kind, Connection):
                        exists, backoff = not isinstance(event.kind, Deleted), pauses(STREAM_BACKOFF)
                        yield event.kind
        except Error as error:
            if error.code != "group_unknown":
                raise
            # The group may have been deleted while the watch was disconnected.
            if exists:
                exists = False
                yield Deleted()
        # A group cannot be watched before it exists.
        await asyncio.sleep(next(backoff))
