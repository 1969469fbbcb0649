"""The event loop behind all synchronous clients of a process, and what happens to it at a fork and at exit.

There is one loop, because `grpc.aio` has one poller per process. It runs in a daemon thread that starts on first use.

| at a fork, the clients have | before it | in the child |
|---|---|---|
| no open stream | Calls in flight finish, and all channels close, which shuts gRPC down. | The clients work. |
| an open stream | The channels stay, because a membership ends with its stream. | Calls fail with `forked`. |

In both cases the loop stops for the fork, so that its thread holds no lock. It then continues in the parent only.
"""

from __future__ import annotations

import asyncio
import atexit
import os
import selectors
import sys
import threading
import time
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from coterie import _fork
from coterie._connection import Connection
from coterie._error import Error

T = TypeVar("T")

IDLE_WAIT = 5.0
"""Seconds that a fork waits for the calls of other threads to finish. It is the default timeout of a call."""
IDLE_TURNS = 4
"""Turns of the loop in which the tasks of finished calls let go of gRPC's objects."""
EXIT_WAIT = 1.0
"""Seconds that the exit of the process waits for the cleanup of cancelled calls."""


class LoopThread:
    """An event loop in a daemon thread."""

    def __init__(self) -> None:
        # A forked child shares an epoll instance with its parent, and would change it by closing the loop.
        self.loop = asyncio.SelectorEventLoop(selectors.PollSelector())
        self._tasks: set[asyncio.Task[Any]] = set()
        self.pinned: list[Connection] = []
        """Connections that the interpreter must not finalize. The thread's frame keeps this object alive."""
        self.start()

    def start(self) -> None:
        self._thread = threading.Thread(target=self._run, name="coterie", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        self.loop.run_forever()

    def join(self) -> None:
        self._thread.join()

    def is_current(self) -> bool:
        return threading.current_thread() is self._thread

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task, and keeps it alive. Call it on the loop."""
        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


_lock = threading.RLock()
"""Guards this module's state, and holds new calls back during a fork. A signal handler may enter it again."""
_current: LoopThread | None = None
_stopped_for_fork: LoopThread | None = None
_inherited: list[LoopThread] = []
"""The loops of ancestor processes. Collecting their tasks would run cleanups that are the parent's."""
_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


def register(connection: Connection) -> None:
    """Includes a connection in the handling of forks and of the exit."""
    with _lock:
        _connections.add(connection)


def is_usable() -> bool:
    """Returns whether calls can run. If not, a close has nothing to do: the connection is the parent's, or ends now."""
    return not _fork.is_broken() and not sys.is_finalizing()


def is_own(thread: LoopThread) -> bool:
    """Returns whether a loop belongs to this process."""
    return thread is _current


def submit(callback: Callable[[LoopThread], object]) -> LoopThread:
    """Runs a callback on the loop, with the caller's context variables. The caller may then wait for the loop."""
    global _current  # noqa: PLW0603
    _fork.check()
    if sys.is_finalizing():
        raise Error("closed", "the interpreter is exiting")
    if _current is not None and _current.is_current():
        raise RuntimeError("a blocking call on the SDK's event loop, as from a codec, would never return")
    with _lock:
        thread = _current = _current or LoopThread()
        thread.loop.call_soon_threadsafe(callback, thread)
        return thread


def post(callback: Callable[[], object]) -> None:
    """Runs a callback on the loop, or here if there is none yet. It never blocks, so `__del__` may call it."""
    if _current is None:
        callback()
    else:
        _current.loop.call_soon_threadsafe(callback)


def _is_hopeless(connections: list[Connection], deadline: float) -> bool:
    return time.monotonic() > deadline or any(connection.has_streams() for connection in connections)


async def _disconnect_when_idle(connections: list[Connection], deadline: float) -> None:
    idle_turns = 0
    while idle_turns < IDLE_TURNS:
        if _is_hopeless(connections, deadline):
            return
        await asyncio.sleep(0 if idle_turns else 0.001)
        is_busy = any(connection.has_calls() or connection.has_streams() for connection in connections)
        idle_turns = 0 if is_busy else idle_turns + 1
    for connection in connections:
        await connection.disconnect()
    # A client that was dropped without a close leaves its channel as garbage.
    _fork.channel_closed()


def _before_fork() -> None:
    global _stopped_for_fork  # noqa: PLW0603
    _lock.acquire()
    thread = _current
    if thread is None or thread.is_current():
        return

    connections, deadline = list(_connections), time.monotonic() + IDLE_WAIT

    async def prepare() -> None:
        try:
            await _disconnect_when_idle(connections, deadline)
        finally:
            thread.loop.stop()

    _stopped_for_fork = thread
    while True:
        thread.loop.call_soon_threadsafe(thread.spawn, prepare())
        thread.join()
        # The renewal of a lease may have opened a channel again in the loop's last turn.
        if _is_hopeless(connections, deadline) or not any(connection.has_calls() for connection in connections):
            return
        thread.start()


def _in_parent() -> None:
    global _stopped_for_fork
    try:
        thread, _stopped_for_fork = _stopped_for_fork, None
        if thread is not None:
            thread.join()
            thread.start()
    finally:
        _lock.release()


def _in_child() -> None:
    global _lock, _current, _stopped_for_fork
    if _current is not None:
        # The exit of the child destroys the parent's pending tasks, which is no error.
        _current.loop.set_exception_handler(lambda _loop, _context: None)
        _inherited.append(_current)
    _lock, _current, _stopped_for_fork = threading.RLock(), None, None
    for connection in _connections:
        connection.forget_parent()


def _at_exit() -> None:
    """Lets cleanups finish. The loop keeps running, for exit handlers that come later and for daemon threads."""
    with _lock:
        thread, connections = _current, list(_connections)
    if thread is None:
        return
    # Finalizing gRPC's last channel would join its poller, a daemon thread that cannot run any more.
    thread.pinned = connections
    finished = threading.Event()

    async def finish() -> None:
        for connection in connections:
            await connection.finish_cleanups()
        finished.set()

    thread.loop.call_soon_threadsafe(thread.spawn, finish())
    finished.wait(EXIT_WAIT)


# Hooks before a fork run in reverse order, so this one precedes that of `_fork`, which waits for gRPC's threads.
os.register_at_fork(before=_before_fork, after_in_parent=_in_parent, after_in_child=_in_child)
atexit.register(_at_exit)
