"""Streams that go on across broken connections."""

from __future__ import annotations

import asyncio
import traceback
import weakref
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from google.protobuf.message import Message

from coterie import _fork
from coterie._connection import Connection
from coterie._error import Error
from coterie._stream import Stream
from coterie._types import SessionState

A = TypeVar("A", bound=Message)
T = TypeVar("T")

PAUSE_MIN = 0.02
PAUSE_MAX = 1.0
"""Seconds before a stream is opened again, at first and at most."""


class Resumed(ABC, Generic[A, T]):
    """An async iterator over what a stream says. It opens the stream when it is first asked, and again after it broke.

    Waiting for the next may be cancelled: nothing is lost. `aclose`, or the end of `async with`, ends the stream at
    once; else it ends when this object is forgotten, or when the task that made it is cancelled or fails and no other
    task reads it.
    """

    ends: frozenset[str] = frozenset()
    """Refusals that end it quietly once the stream was open."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._stream: Stream[A] | None = None
        self._ready: deque[T] = deque()
        self._pause = PAUSE_MIN
        self._was_open = False
        self._over = False
        self._turn = asyncio.Lock()
        self._reader: weakref.ref[asyncio.Task[Any]] | None = None
        # There is no task outside an event loop.
        with suppress(RuntimeError):
            if (owner := asyncio.current_task()) is not None:
                _close_with(owner, self)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        _fork.check()
        task = asyncio.current_task()
        self._reader = None if task is None else weakref.ref(task)
        try:
            async with self._turn:
                return await self._next()
        except asyncio.CancelledError as cancelled:
            # A caller that keeps the exception or the task must not keep this object, and with it the stream.
            traceback.clear_frames(cancelled.__traceback__)
            del self, task
            raise

    async def _next(self) -> T:
        while not self._ready:
            if self._over:
                raise StopAsyncIteration
            try:
                stream = self._stream = self._stream or self._open()
                self._was_open |= await stream.opened()
                said = await stream.next()
            except Error as error:
                if error.retry == "never":
                    await self.aclose()
                    if self._was_open and error.code in self.ends:
                        continue
                    raise
                said = None
            if said is None:
                await self._broke()
            else:
                self._pause = PAUSE_MIN
                self._ready.extend(self._take(said))
        return self._ready.popleft()

    async def _broke(self) -> None:
        self._close()
        self._ready.extend(self._interrupted())
        if not self._ready:
            await asyncio.sleep(self._pause)
            self._pause = min(self._pause * 2, PAUSE_MAX)

    async def aclose(self) -> None:
        """Ends it."""
        self._over = True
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
        """Asks for what has not been said yet."""

    @abstractmethod
    def _take(self, said: A) -> Iterable[T]:
        """What that means to the reader. Sets `_over` after the last."""

    def _interrupted(self) -> Iterable[T]:
        """What to tell the reader when the stream broke."""
        return ()


def _close_with(owner: asyncio.Task[Any], resumed: Resumed[A, T]) -> None:
    """A cancelled or failed task keeps its variables, so a consumer among them would go on taking tasks."""
    weak, weak_owner = weakref.ref(resumed), weakref.ref(owner)

    def close(ended: asyncio.Task[Any]) -> None:
        # `Task.exception` would keep asyncio from logging a failure. Of ended tasks only failed ones have a stack.
        if (left := weak()) is not None and (ended.cancelled() or ended.get_stack(limit=1)):
            reader = None if left._reader is None else left._reader()
            if reader is None or reader.done():
                left._close()

    def forget() -> None:
        if (task := weak_owner()) is not None:
            task.remove_done_callback(close)

    owner.add_done_callback(close)
    weakref.finalize(resumed, forget)


class Changes(Resumed[A, T]):
    """A watch: resumes after the last event that was given, and says when it is not up to date."""

    def __init__(self, connection: Connection, after: str) -> None:
        super().__init__(connection)
        self._after = after
        self._state = SessionState.LIVE

    def _interrupted(self) -> Iterable[T]:
        return self._say(SessionState.SUSPENDED)

    def _say(self, state: SessionState) -> Iterable[T]:
        """How the connection is, if that is news."""
        if state is not self._state:
            self._state = state
            yield self._connection_is(state)

    @abstractmethod
    def _connection_is(self, state: SessionState) -> T:
        """That, as an event."""
