"""The SDK's background tasks, and their waits for each other."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

Tasks = set[asyncio.Task[None]]


def spawn(tasks: Tasks, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """Starts a task, which stays in the set until it is done."""
    task = asyncio.create_task(work)
    tasks.add(task)
    task.add_done_callback(tasks.discard)
    return task


class Changes:
    """A condition variable for one event loop, which needs no lock."""

    def __init__(self) -> None:
        self._next = asyncio.Event()

    def notify(self, *_: object) -> None:
        self._next.set()
        self._next = asyncio.Event()

    async def until(self, condition: Callable[[], object], within: float | None = None) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(within):
                while not condition():
                    await self._next.wait()
