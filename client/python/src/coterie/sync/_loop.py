"""The event loop behind all synchronous clients of a process. It runs in a thread that starts on first use.

That is a real thread under gevent and eventlet too. In a greenlet, the loop would count as running in every request,
and Django would refuse their queries. It would also stop renewing leases whenever a request does not yield.
"""

import asyncio
import logging
import math
import select
import selectors
import sys
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from typing import Any

from coterie import _fork
from coterie._clock import now
from coterie._error import Error
from coterie._unpatched import has_eventlet_patches, original, start_thread
from coterie.sync._inbox import Inbox, new_inbox

POLL_IN, POLL_OUT = select.POLLIN, select.POLLOUT


class _Selector(selectors.BaseSelector):
    """Uses the unpatched `poll`. A forked child would share an epoll instance with its parent."""

    def __init__(self) -> None:
        self._poll = original("select", "poll")()
        self._keys: dict[Any, selectors.SelectorKey] = {}

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        reads, writes = events & selectors.EVENT_READ, events & selectors.EVENT_WRITE
        self._poll.register(fileobj, (POLL_IN if reads else 0) | (POLL_OUT if writes else 0))
        key = self._keys[fileobj] = selectors.SelectorKey(fileobj, fileobj, events, data)
        return key

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        self._poll.unregister(fileobj)
        return self._keys.pop(fileobj)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = []
        for descriptor, flags in self._poll.poll(None if timeout is None else math.ceil(timeout * 1_000)):
            # A failure wakes both the reader and the writer.
            events = selectors.EVENT_READ if flags & ~POLL_OUT else 0
            events |= selectors.EVENT_WRITE if flags & ~POLL_IN else 0
            ready.append((self._keys[descriptor], events & self._keys[descriptor].events))
        return ready

    def get_map(self) -> Mapping[Any, selectors.SelectorKey]:
        return self._keys


class _Loop(asyncio.SelectorEventLoop):
    """Its timers renew leases, so they must run under a test's fake clock too."""

    def time(self) -> float:
        return now()


class LoopThread:
    """An event loop in a thread of its own."""

    def __init__(self) -> None:
        self.process = _fork.current()
        self.loop = _Loop(_Selector())
        self._tasks: set[asyncio.Task[Any]] = set()
        # The exit of a forked child destroys the parent's pending tasks, which is no error.
        self.loop.set_exception_handler(lambda loop, context: self.is_own() and loop.default_exception_handler(context))
        if has_eventlet_patches():
            _log_in_a_greenlet(self.loop)
        start_thread(self._run)

    def _run(self) -> None:
        while True:
            # A task has passed these to its caller, who may have raised them in a codec.
            with suppress(SystemExit, KeyboardInterrupt):
                self.loop.run_forever()
                break
        self.loop.close()

    def is_own(self) -> bool:
        """Returns whether the loop belongs to this process."""
        return self.process is _fork.current()

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task, and keeps it alive. Call it on the loop."""
        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


def _log_in_a_greenlet(loop: asyncio.AbstractEventLoop) -> None:
    """Hands the log records of a loop to a greenlet. With eventlet, a thread would hang on a handler lock."""
    log = logging.getLogger("coterie")
    records: Inbox[logging.LogRecord] = new_inbox()

    def hand_over(record: logging.LogRecord) -> bool:
        if is_own := asyncio._get_running_loop() is loop:
            records.put(record)
        return not is_own

    def emit() -> None:
        while True:
            log.handle(records.get())

    log.addFilter(hand_over)
    sys.modules["eventlet"].spawn_n(emit)


_threads: dict[_fork.Process, LoopThread] = {}
"""The loops of ancestor processes stay here, because collecting their tasks would run the parent's cleanups."""


def is_usable() -> bool:
    """Returns whether calls can run. If not, a close has nothing to do, as the connection ends with the process."""
    return not sys.is_finalizing()


def current() -> LoopThread:
    """Returns the loop of this process, for a caller that will wait for it."""
    if sys.is_finalizing():
        raise Error("closed", "the interpreter is exiting")
    if (thread := _threads.get(_fork.current())) is None:
        # A lock could be held at a fork, or when a signal handler calls this. So of several new loops, the first stays.
        started = LoopThread()
        thread = _threads.setdefault(started.process, started)
        if thread is not started:
            started.loop.call_soon_threadsafe(started.loop.stop)
    if asyncio._get_running_loop() is thread.loop:
        raise RuntimeError("a blocking call on the SDK's event loop, as from a codec, would never return")
    return thread


def post(callback: Callable[[], object]) -> None:
    """Runs a callback on the loop, or here if there is none yet. It never blocks, so `__del__` may call it."""
    if (thread := _threads.get(_fork.current())) is None:
        callback()
    else:
        thread.loop.call_soon_threadsafe(callback)
