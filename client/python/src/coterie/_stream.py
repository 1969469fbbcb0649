"""The responses of one gRPC call. A wait for them can be cancelled without closing the call."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress

from google.protobuf.message import Message

from coterie._clock import now
from coterie._error import Error, for_request, no_response
from coterie._http2 import Call


def detach[T](work: Awaitable[T]) -> asyncio.Future[T]:
    """Starts work whose result may never be read. Its failure is not logged."""
    future = asyncio.ensure_future(work)
    future.add_done_callback(lambda done: done.cancelled() or done.exception())
    return future


class Stream[A: Message]:
    """One stream from the sidecar. Its owner closes it on every path, because a traceback can delay `__del__`."""

    def __init__(self, call: Call, changed: asyncio.Event, answer: type[A], open_within: float) -> None:
        self.call = call
        self._changed = changed
        self._answer = answer
        self._open_by = now() + open_within

    async def opened(self) -> bool:
        """Waits until the sidecar has accepted or rejected the stream. `next` raises the rejection."""
        call = self.call
        if not (call.is_accepted or call.is_ended):
            try:
                async with asyncio.timeout(self._open_by - now()):
                    while not (call.is_accepted or call.is_ended):
                        await self._change()
            except TimeoutError:
                raise self.timed_out() from None
        return call.is_accepted

    async def next(self) -> A | None:
        """Returns the next message, or `None` at the end."""
        while (message := self.call.take()) is None:
            if self.call.error is not None:
                raise for_request(self.call.error, None)
            if self.call.is_ended:
                return None
            await self._change()
        return self._answer.FromString(message)

    async def _change(self) -> None:
        self._changed.clear()
        await self._changed.wait()

    def timed_out(self) -> Error:
        """Returns the error for a response that is overdue."""
        return no_response(None) if self.call.is_started else self.call.channel.unreachable("it does not respond")

    def is_on_running_loop(self) -> bool:
        try:
            return self.call.channel.loop is asyncio.get_running_loop()
        except RuntimeError:
            return False

    def close(self) -> None:
        """Cancels the stream."""
        if self.is_on_running_loop():
            self.call.cancel()
        else:
            self._close_soon()

    def _close_soon(self) -> None:
        if self.call.is_open():
            # The loop may be closed.
            with suppress(RuntimeError):
                self.call.channel.loop.call_soon_threadsafe(self.call.cancel)

    def __del__(self) -> None:
        # The garbage collector may interrupt any thread, also amid a frame of this connection.
        self._close_soon()
