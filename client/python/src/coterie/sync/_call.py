"""Blocking calls: a thread runs a coroutine on the SDK's loop, waits for it, and cancels it when it is interrupted.

    caller's thread                          loop
    run() ─────────── start ───────────────▶ task
      inbox ◀──────── callback ───────────── in_caller()      such as the work of `Member.lead`
      inbox ◀──────── None ───────────────── the task ends
    Ctrl-C ────────── cancel ──────────────▶ the task cleans up, as in asyncio

A thread cannot be cancelled. So each callback, and each block that holds a lock, has a `Scope`. Cancelling that fails
the blocking calls inside it.
"""

import asyncio
import contextvars
import inspect
import math
import os
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from coterie import _fork, _run
from coterie._callback import describe
from coterie._clock import now
from coterie._error import Error
from coterie._log import log, quoted
from coterie.sync import _loop
from coterie.sync._inbox import Empty, Inbox, new_inbox

INTERRUPT_WAIT = 1.0
"""Seconds that an interrupted call waits for its cleanup, which then continues in the background."""


class Cancelled(BaseException):
    """Raised by a blocking call in cancelled work: that of a deposed leader, a stopped handler, or a lost lock's block.

    Let it propagate. Every further call of that work raises it too, except those that release or close something.
    """


class Scope:
    """The cancellation of one callback or block. Only the loop cancels it."""

    def __init__(self) -> None:
        self.is_cancelled = False
        self.is_left = False
        self.tasks: set[asyncio.Task[Any]] = set()

    def cancel(self) -> None:
        self.is_cancelled = True
        for task in self.tasks:
            task.cancel()

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Blocks may end in any order and in another thread, so a scope is marked as left instead of being removed."""
        _scopes.set((*_enclosing_scopes(), self))
        try:
            yield
        finally:
            self.is_left = True


_scopes: contextvars.ContextVar[tuple[Scope, ...]] = contextvars.ContextVar("coterie_scopes", default=())
_deadline = contextvars.ContextVar("coterie_deadline", default=math.inf)
_caller: contextvars.ContextVar[_Call[Any]] = contextvars.ContextVar("coterie_caller")


def _enclosing_scopes() -> list[Scope]:
    return [scope for scope in _scopes.get() if not scope.is_left]


def _leave_blocks() -> None:
    """A child of a pool never leaves the timeout or the callback in which it was forked."""
    _scopes.set(())
    _deadline.set(math.inf)


os.register_at_fork(after_in_child=_leave_blocks)


@contextmanager
def timeout(seconds: float | None) -> Iterator[None]:
    """Limits the SDK's blocking calls in a `with` block to `seconds` in total, like `asyncio.timeout`.

    A call that is not done by then is cancelled, and raises `TimeoutError`. Other code is not interrupted. A call that
    releases or closes something gets a second even after that. With 0, a call only returns what has already arrived.
    """
    with _deadline.set(min(_deadline.get(), math.inf if seconds is None else now() + seconds)):
        yield


@contextmanager
def shield() -> Iterator[None]:
    """Lets the blocking calls in a `with` block run although their work is cancelled, as for a last checkpoint."""
    with _scopes.set(()):
        yield


def is_cancelled() -> bool:
    """Returns whether the calling callback or lock's block was cancelled. Check it between steps without SDK calls."""
    return any(scope.is_cancelled for scope in _enclosing_scopes())


def until_cancelled() -> None:
    """Waits until the work or handler whose context this thread has was cancelled, has returned or has failed."""
    with shield():
        run(_run.until_cancelled)


def sleep(seconds: float) -> None:
    """Sleeps like `time.sleep`, but raises `Cancelled` as soon as the work that calls it is cancelled."""
    run(lambda: asyncio.sleep(seconds))


def check_plain(field: str, function: object) -> None:
    """Rejects a coroutine function, whose call would seem to succeed without running it."""
    if inspect.iscoroutinefunction(function):
        raise TypeError(f"{field}: must be a plain function; use coterie.Client for `async def`")


def run[T](work: Callable[[], Awaitable[T]], undo: Callable[[T], Awaitable[object]] | None = None) -> T:
    """Runs `work()` on the loop, and returns its result. If an interrupt keeps the caller from it, `undo` gets it."""
    return _Call(work, _enclosing_scopes(), _deadline.get(), undo).run()


def run_cleanup[T](work: Callable[[], Awaitable[T]]) -> T:
    """Runs `work()` like `run`, even after the caller's cancellation, and briefly after its timeout."""
    return _Call(work, [], max(_deadline.get(), now() + INTERRUPT_WAIT), None).run()


def run_to_its_end[T](work: Callable[[], Awaitable[T]]) -> T:
    """Runs `work()` like `run`. After an interrupt, it waits for the whole cleanup, or for a second interrupt."""
    return _Call(work, _enclosing_scopes(), _deadline.get(), None).run(interrupt_wait=None)


class _Call[T]:
    def __init__(
        self,
        work: Callable[[], Awaitable[T]],
        scopes: list[Scope],
        deadline: float,
        undo: Callable[[T], Awaitable[object]] | None,
    ) -> None:
        self._work: Callable[[], Awaitable[T]] | None = work
        self._scopes = scopes
        self._deadline = deadline
        self._undo = undo
        self._task: asyncio.Task[T] | None = None
        self._is_abandoned = False
        self.inbox: Inbox[_Callback[Any] | None] = new_inbox()
        self.callbacks: set[_Callback[Any]] = set()
        """The callbacks that wait for the caller's thread, or run in it."""

    def run(self, interrupt_wait: float | None = INTERRUPT_WAIT) -> T:
        thread = _loop.current()
        try:
            thread.loop.call_soon_threadsafe(self._start, thread)
            while (callback := self._next_callback()) is not None:
                callback.run()
                if not thread.is_own():
                    raise Error("forked", "this process was forked inside a callback, whose call is the parent's")
        except BaseException:
            self._interrupt(thread, interrupt_wait)
            raise
        task = self._task
        self._forget()
        assert task is not None
        try:
            if not task.cancelled():
                return task.result()
        finally:
            # An exception must not keep the task, and through it a stream, in a reference cycle.
            del task
        if any(scope.is_cancelled for scope in self._scopes):
            raise Cancelled
        raise RuntimeError("a callback raised Cancelled, but nothing had cancelled it")

    def _next_callback(self) -> _Callback[Any] | None:
        if self._deadline == math.inf:
            return self.inbox.get()
        try:
            # The loop enforces the deadline, unless a codec blocks it or a cleanup takes long.
            return self.inbox.get(timeout=max(self._deadline - now(), 0) + INTERRUPT_WAIT)
        except Empty:
            raise TimeoutError from None

    def _start(self, thread: _loop.LoopThread) -> None:
        task = self._task = thread.spawn(self._limited())
        for scope in self._scopes:
            scope.tasks.add(task)
            task.add_done_callback(scope.tasks.discard)
            if scope.is_cancelled:
                task.cancel()
        task.add_done_callback(lambda _: self.inbox.put(None))

    async def _limited(self) -> T:
        _caller.set(self)
        assert self._work is not None
        if self._deadline == math.inf:
            return await self._work()
        async with asyncio.timeout(self._deadline - now()):
            return await self._work()

    def _forget(self) -> None:
        """Lets go of the caller's objects. Background tasks that the call has started keep it in their context."""
        self._task = self._work = self._undo = None

    def _interrupt(self, thread: _loop.LoopThread, wait: float | None) -> None:
        if not thread.is_own() or not _loop.is_usable():
            return
        finished: Inbox[object] = new_inbox()
        thread.loop.call_soon_threadsafe(lambda: thread.spawn(self._abandon()).add_done_callback(finished.put))
        if now() < self._deadline:
            with suppress(Empty):
                finished.get(timeout=wait)

    async def _abandon(self) -> None:
        if (task := self._task) is None:
            return
        task.cancel()
        self._is_abandoned = True
        for callback in self.callbacks:
            callback.give_up()
        # An item that is put back must precede the caller's next call.
        if not task.done():
            await asyncio.wait((task,))
        if not task.cancelled() and task.exception() is None and self._undo is not None:
            with suppress(Error):
                await self._undo(task.result())
        self._forget()


class _Callback[T]:
    """A function of the application that the loop wants a thread to run. Create it on the loop."""

    def __init__(self, function: Callable[[], T]) -> None:
        self._function = function
        self._scope = Scope()
        self._context = contextvars.copy_context()
        self._context.run(_scopes.set, (self._scope,))
        # The timeout of the call around a callback reaches it as a cancellation.
        self._context.run(_deadline.set, math.inf)
        self._loop = asyncio.get_running_loop()
        self._process = _fork.current()
        self._ended = asyncio.Event()
        self._result: list[T] = []
        self._error: Exception | None = None

    def run(self, *, in_pool: bool = False) -> None:
        """Runs the function in this thread. Outside the pool, an interrupt or `SystemExit` propagates."""
        try:
            if not self._scope.is_cancelled:
                self._result.append(self._context.run(self._function))
        except Cancelled:
            pass
        except Exception as error:
            self._error = error
        except BaseException as error:
            if not in_pool:
                raise
            # As an exception of a task, this could end the loop or pass for a cancellation.
            self._error = RuntimeError(f"the callback raised {describe(error)}")
            self._error.__cause__ = error
        if self._process is _fork.current():
            self._loop.call_soon_threadsafe(self._ended.set)

    def give_up(self) -> None:
        """Ends the wait for a function that was interrupted or will never run."""
        self._ended.set()

    async def outcome(self, *, reports_late_errors: bool = False) -> T:
        """Waits for the function. A cancellation is passed on to it, and completes only once it has returned."""
        while not self._ended.is_set():
            try:
                await self._ended.wait()
            except asyncio.CancelledError:
                self._scope.cancel()

        was_cancelled, supervised = self._scope.is_cancelled, _run.current_run()
        if not was_cancelled and supervised is not None and supervised.task is asyncio.current_task():
            # The end of a run reaches the threads that it has given its context.
            self._scope.cancel()

        if self._error is not None and (reports_late_errors or not was_cancelled):
            raise self._error
        if was_cancelled or not self._result:
            raise asyncio.CancelledError
        return self._result[0]


async def in_caller[T](function: Callable[[], T]) -> T:
    """Runs a function in the thread that waits for the present call, so that it has that thread's local state."""
    call, callback = _caller.get(), _Callback(function)
    if call._is_abandoned:
        raise asyncio.CancelledError
    call.callbacks.add(callback)
    call.inbox.put(callback)
    try:
        return await callback.outcome()
    finally:
        call.callbacks.discard(callback)


class ThreadPool:
    """Threads for callbacks, or greenlets where those replace threads. So the application starts them, not the loop.

    The thread that was idle last runs the next callback, because a framework keeps connections per thread. They are
    daemons: the exit of the process waits for those of `ThreadPoolExecutor`, however long they block.

    In a pool that `grows`, the last idle thread starts another before it runs its callback.
    """

    def __init__(self, name: str, size: int, *, grows: bool = False) -> None:
        self._name = name
        self._grows = grows
        self._thread = _loop.current()
        self._idle: asyncio.LifoQueue[Inbox[_Callback[Any] | None]] = asyncio.LifoQueue()
        self._is_closed = False
        try:
            for _ in range(size):
                self._add_thread()
        except BaseException:
            self.close()
            raise

    async def run[T](self, function: Callable[[], T], *, reports_late_errors: bool = False) -> T:
        """With `reports_late_errors`, an exception after a cancellation is raised in place of that."""
        callback = _Callback(function)
        (await self._idle.get()).put(callback)
        return await callback.outcome(reports_late_errors=reports_late_errors)

    def close(self) -> None:
        """Ends each thread once it is idle."""
        if self._thread.is_own():
            self._thread.loop.call_soon_threadsafe(self._close)

    def _add_thread(self) -> None:
        threading.Thread(target=self._serve, name=self._name, daemon=True).start()

    def _close(self) -> None:
        self._is_closed = True
        while not self._idle.empty():
            self._idle.get_nowait().put(None)

    def _on_idle(self, inbox: Inbox[_Callback[Any] | None]) -> None:
        if self._is_closed:
            inbox.put(None)
        else:
            self._idle.put_nowait(inbox)

    def _serve(self) -> None:
        inbox: Inbox[_Callback[Any] | None] = new_inbox()
        # A child that a callback has forked gets no further one.
        while self._thread.is_own():
            self._thread.loop.call_soon_threadsafe(self._on_idle, inbox)
            if (callback := inbox.get()) is None:
                return

            if self._grows and self._idle.empty():
                try:
                    self._add_thread()
                except RuntimeError as error:
                    log.error("no thread for further work pool=%s error=%s", quoted(self._name), quoted(error))
            callback.run(in_pool=True)
            del callback
