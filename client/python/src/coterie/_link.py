"""What a client has on one event loop of one process: its connection, its operation streams and its client IDs."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import suppress

from coterie import _fork
from coterie._entry_keeper import EntryKeeper
from coterie._error import Error
from coterie._http2 import Channel
from coterie._methods import Lane
from coterie._operations import OperationStream
from coterie._request_id import ClientIdSlots


class Link:
    """Connects on demand. It is listed in `links` until it is closed, which the end of its loop does too."""

    def __init__(self, links: dict[asyncio.AbstractEventLoop, Link], connect: Callable[[], Channel]) -> None:
        self.loop = asyncio.get_running_loop()
        self.process = _fork.current()
        self.slots = ClientIdSlots()
        self._connect = connect
        self._channels: list[Channel] = []
        self._lanes: defaultdict[Lane, list[OperationStream]] = defaultdict(list)
        self._keeper: EntryKeeper | None = None
        self._links = links
        links[self.loop] = self

        self._lifetime = self._until_the_loop_ends()
        _step(anext(self._lifetime))

    def channel(self) -> Channel:
        """Returns the connection for a new call. An earlier one may still be finishing its calls."""
        if not self._channels or not self._channels[-1].takes_calls:
            self._channels = [*(channel for channel in self._channels if not channel.is_closed), self._connect()]
        return self._channels[-1]

    def stream(self, lane: Lane) -> OperationStream:
        """Returns the stream for a new operation. Waits get as many streams as they need; other operations queue."""
        for stream in self._lanes[lane]:
            if not stream.call.is_ended and not (stream.of_waits and stream.is_full()):
                return stream
        stream = OperationStream(self.channel(), of_waits=lane == "waits")
        self._lanes[lane] = [*(other for other in self._lanes[lane] if not other.call.is_ended), stream]
        return stream

    def keep_entries(self, owner: str, client: object) -> None:
        """Keeps the ephemeral entries of a client until the link ends."""
        if self._keeper is None or self._keeper.is_stopped:
            self._keeper = EntryKeeper(self.channel, owner, client)

    def close(self) -> None:
        """Ends all calls. Call it on the link's loop, or while that does not run."""
        self._end(Error("closed", "this client was closed during the call; a write may have been applied"))
        _step(self._lifetime.aclose())

    def close_soon(self) -> None:
        """Ends all calls. Any thread may call it, at any moment."""
        if self.process is not _fork.current():
            return
        try:
            self.loop.call_soon_threadsafe(self.close)
        except RuntimeError:
            # The loop is closed.
            self.close()

    async def _until_the_loop_ends(self) -> AsyncGenerator[None]:
        """`asyncio.run` closes generators after the cleanup of all tasks. A task would be cancelled along with them."""
        try:
            yield
        finally:
            self._end(Error("disconnected", "the event loop of the connection has ended", "later"))

    def _end(self, error: Error) -> None:
        # A forked child shares the loop's selector with its parent, and must not change it.
        if self.process is not _fork.current():
            return
        if self._links.get(self.loop) is self:
            self._links.pop(self.loop, None)
        if self._keeper is not None:
            self._keeper.stop()
        for channel in self._channels:
            channel.close(error)


def _step(step: Awaitable[object]) -> None:
    """Runs a step of a generator that never suspends."""
    with suppress(StopIteration):
        step.__await__().send(None)
