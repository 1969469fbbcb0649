"""Async iterators that reopen their streams after a broken connection."""

import asyncio
import traceback
import weakref
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from types import TracebackType
from typing import Any, Self

from google.protobuf.message import Message

from coterie._connection import Connection
from coterie._error import Error, inherited
from coterie._retry import STREAM_BACKOFF
from coterie._stream import Stream
from coterie._types import SessionState


class ReconnectingIterator[A: Message, T](ABC):
    """An async iterator over a server stream. It opens the stream on first use, and reopens it after it breaks.

    Cancelling a wait loses nothing. `aclose`, or the end of `async with`, closes the stream immediately. Otherwise the
    stream closes when this object is garbage collected, or when the task that created it is cancelled or fails and no
    other task reads it.
    """

    ends: frozenset[str] = frozenset()
    """The error codes that end the iteration silently once the stream has been open."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._stream: Stream[A] | None = None
        self._ready: deque[T] = deque()
        self._failures = 0
        self._was_open = False
        self._done = False
        self._read_lock = asyncio.Lock()
        self._reader: weakref.ref[asyncio.Task[Any]] | None = None
        # There is no task outside an event loop.
        with suppress(RuntimeError):
            if (owner := asyncio.current_task()) is not None:
                _close_with(owner, self)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if self._stream is not None:
            if self._stream.call.is_inherited():
                raise inherited(type(self).__name__)
            if not self._stream.is_on_running_loop():
                self._close()
        task = asyncio.current_task()
        self._reader = None if task is None else weakref.ref(task)
        try:
            async with self._read_lock:
                return await self._next()
        except asyncio.CancelledError as cancelled:
            # A caller that keeps the exception or the task must not keep this object and its stream alive.
            traceback.clear_frames(cancelled.__traceback__)
            del self, task
            raise

    async def _next(self) -> T:
        while not self._ready:
            if self._done:
                raise StopAsyncIteration
            try:
                stream = self._stream = self._stream or self._open()
                self._was_open |= await stream.opened()
                response = await stream.next()
            except Error as error:
                if self._is_final(error):
                    await self.aclose()
                    if self._was_open and error.code in self.ends:
                        continue
                    raise
                response = None
            if response is None:
                await self._on_broken()
            else:
                self._failures = 0
                self._ready.extend(self._decode(response))
        return self._ready.popleft()

    def _is_final(self, error: Error) -> bool:
        """Returns whether the stream stays closed after this error."""
        return error.retry == "never"

    async def _on_broken(self) -> None:
        self._close()
        self._ready.extend(self._interrupted())
        if not self._ready:
            await asyncio.sleep(STREAM_BACKOFF.pause(self._failures + 1))
            self._failures += 1

    async def aclose(self) -> None:
        """Closes the stream and ends the iteration."""
        self._done = True
        self._close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.aclose()

    def _close(self) -> None:
        if self._stream is not None:
            self._stream.close()
            self._stream = None

    @abstractmethod
    def _open(self) -> Stream[A]:
        """Opens a stream that continues where the last one ended."""

    @abstractmethod
    def _decode(self, response: A) -> Iterable[T]:
        """Converts a response into items for the reader. Sets `_done` at the last one."""

    def _interrupted(self) -> Iterable[T]:
        """Returns the items that report a broken stream."""
        return ()


def _close_with[A: Message, T](owner: asyncio.Task[Any], iterator: ReconnectingIterator[A, T]) -> None:
    """Closes the stream if its owner is cancelled or fails.

    Such a task keeps its local variables, so a consumer among them would continue to receive tasks.
    """
    weak, weak_owner = weakref.ref(iterator), weakref.ref(owner)

    def close(ended: asyncio.Task[Any]) -> None:
        # `Task.exception` would stop asyncio from logging the failure. Of finished tasks, only failed ones have a
        # stack.
        if (alive := weak()) is not None and (ended.cancelled() or ended.get_stack(limit=1)):
            reader = None if alive._reader is None else alive._reader()
            if reader is None or reader.done():
                alive._close()

    def forget() -> None:
        if (task := weak_owner()) is not None:
            task.remove_done_callback(close)

    owner.add_done_callback(close)
    weakref.finalize(iterator, forget)


class ResumingWatch[A: Message, T](ReconnectingIterator[A, T]):
    """A watch. It resumes after the last delivered event, and reports the state of its connection."""

    def __init__(self, connection: Connection, after: str) -> None:
        super().__init__(connection)
        self._after = after
        self._state = SessionState.LIVE

    def _interrupted(self) -> Iterable[T]:
        return self._report(SessionState.SUSPENDED)

    def _report(self, state: SessionState) -> Iterable[T]:
        """Yields a connection event if the state has changed."""
        if state is not self._state:
            self._state = state
            yield self._connection_event(state)

    @abstractmethod
    def _connection_event(self, state: SessionState) -> T:
        """Builds the event that reports a connection state."""
