"""What must end before a client closes, because the end of its connection gives all its claims to other processes.

    open ── close() ──▶ closing ── the users of that moment have ended ──▶ refusing ── the later ones too ──▶ closed
                           └───────────────────────── the grace is over ──────┴──────────────────────────────────┘

Locks are granted while the client is `closing`, because a holder or a handler may need another one to finish.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any
from weakref import ref

from coterie import _fork
from coterie._clock import now
from coterie._log import log
from coterie._run import Run

_blocked_thread: ContextVar[int | None] = ContextVar("coterie_blocked_thread", default=None)


async def for_thread[T](thread: int, work: Callable[[], Awaitable[T]]) -> T:
    """Runs the work of a blocking call, in that call's own task. Its `Caller` is the thread that waits for it."""
    _blocked_thread.set(thread)
    return await work()


class Caller:
    """The task, or the thread of a blocking call, that has entered a block."""

    __slots__ = ("_task", "_thread")

    def __init__(self) -> None:
        task = asyncio.current_task()
        self._task = None if task is None else ref(task)
        self._thread = _blocked_thread.get()

    def runs_elsewhere(self) -> bool:
        """Returns whether it can leave its block while the present caller waits for that."""
        if self._thread is not None:
            return self._thread != _blocked_thread.get()
        task = None if self._task is None else self._task()
        return task is not None and not task.done() and task is not asyncio.current_task()


class RunningWork:
    """The users of one client: the work of leaders and shard owners, workers, and the blocks that hold a lock."""

    def __init__(self) -> None:
        self.is_closing = False
        self.refuses_locks = False
        self._users: dict[asyncio.Future[Any], tuple[_fork.Process, Callable[[], bool]]] = {}

    def add(self, run: Run[Any]) -> None:
        """Adds a run, which a close cancels."""
        self._users[run.task] = run.process, run.stop
        run.task.add_done_callback(self._users.pop)

    def enter(self, process: _fork.Process, on_close: Callable[[], bool]) -> asyncio.Future[None]:
        """Adds a user until `leave`. A close calls `on_close` on its own loop, and waits if that returns true."""
        user = asyncio.get_running_loop().create_future()
        self._users[user] = process, on_close
        return user

    def leave(self, user: asyncio.Future[None]) -> None:
        del self._users[user]
        if not user.get_loop().is_closed():
            user.set_result(None)

    async def stop(self, grace: float) -> None:
        """Stops the users, and waits for all that can respond. That excludes the user which calls this."""
        deadline = now() + grace
        self.is_closing = True
        await self._wait_for_users(deadline)

        self.refuses_locks = True
        if unfinished := await self._wait_for_users(deadline):
            log.warning("closing the client while its work runs, raise the grace count=%d grace=%g", unfinished, grace)

    async def _wait_for_users(self, deadline: float) -> int:
        """Returns how many have not ended in time."""
        pending = {
            _end_of(user)
            for user, (process, on_close) in self._users.copy().items()
            if process is _fork.current() and user.get_loop().is_running() and on_close()
        }
        if pending:
            _, pending = await asyncio.wait(pending, timeout=deadline - now())
        return len(pending)


def _end_of(user: asyncio.Future[Any]) -> asyncio.Future[None]:
    """Returns a future of the running loop for the end of a future of any loop."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[None] = loop.create_future()

    def report(_: object) -> None:
        # The loop may be closed.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(ended.set_result, None)

    user.get_loop().call_soon_threadsafe(user.add_done_callback, report)
    return ended
