"""The work of leaders and shard owners, which must stop before its client closes."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import suppress
from contextvars import Context, ContextVar
from typing import Any, Generic, TypeVar

from coterie import _fork

T = TypeVar("T")

_enclosing: ContextVar[tuple[Work[Any], ...]] = ContextVar("coterie_work", default=())


class Work(Generic[T]):
    """A task that is cancelled at most once, so that nothing interrupts its cleanup."""

    def __init__(self, coroutine: Coroutine[Any, Any, T], context: Context) -> None:
        context.run(_enclosing.set, (*_enclosing.get(), self))
        self.task = asyncio.create_task(coroutine, context=context)
        self.process = _fork.current()
        self.is_cancelled = False

    def cancel(self) -> None:
        if not self.is_cancelled:
            self.is_cancelled = self.task.cancel()

    def stop(self) -> asyncio.Future[None]:
        """Cancels the work from any event loop, and returns a future for its end."""
        loop = asyncio.get_running_loop()
        ended: asyncio.Future[None] = loop.create_future()

        def report(_: object) -> None:
            # The loop may be closed.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(ended.set_result, None)

        self.task.get_loop().call_soon_threadsafe(self.task.add_done_callback, report)
        self.task.get_loop().call_soon_threadsafe(self.cancel)
        return ended


class RunningWork:
    """The work of one client."""

    def __init__(self) -> None:
        self.is_closing = False
        self._running: set[Work[Any]] = set()

    def start(self, coroutine: Coroutine[Any, Any, T], context: Context) -> Work[T]:
        work = Work(coroutine, context)
        self._running.add(work)
        work.task.add_done_callback(lambda _: self._running.discard(work))
        return work

    def stop(self) -> list[asyncio.Future[None]]:
        """Stops all work that can respond. That excludes the work which calls this."""
        self.is_closing = True
        return [
            work.stop()
            for work in tuple(self._running)
            if work.process is _fork.current() and work.task.get_loop().is_running() and work not in _enclosing.get()
        ]
