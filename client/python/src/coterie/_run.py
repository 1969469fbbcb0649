"""The supervisor of the application's functions: the work of a leader or a shard, and the handlers.

    running ── returns or raises ────────────────────────────────▶ ended
       └────── cancel() ──▶ cancelled ── after a second ──▶ hung ──┘

A run's cancellation fires when it leaves `running`. Its own tasks are those that cancelling its function would reach.
Any other task that it has created may serve the whole process, as a library's pool does, and is left alone.
"""

import asyncio
import types
from collections.abc import Awaitable, Callable, Generator, Iterable
from contextlib import suppress
from contextvars import Context, ContextVar
from typing import Any

from coterie import _fork
from coterie._callback import Raised
from coterie._log import log
from coterie._stream import detach

CANCEL_WAIT = 1.0
"""Seconds after which a cancelled function that has not returned counts as hung."""


_enclosing: ContextVar[tuple[Run[Any], ...]] = ContextVar("coterie_runs", default=())


class Run[T]:
    """One call of a function, in a task that is cancelled at most once, so that nothing interrupts its cleanup.

    With `log_fields`, it logs when it hangs.
    """

    def __init__(
        self, function: Callable[[], Awaitable[T]], *, log_fields: str = "", context: Context | None = None
    ) -> None:
        self.cancellation = asyncio.Event()
        self.is_cancelled = False
        """Whether `cancel` came before the function's end."""
        self.is_hung = False
        self.on_change: Callable[[], object] = lambda: None
        """Called when the run hangs, and when it ends."""
        self.process = _fork.current()
        self._log_fields = log_fields
        self._gathered: set[asyncio.Task[Any]] = set()
        # With an eager task factory, `create_task` would call the function before its caller has the run.
        self.task = detach(asyncio.Task(self._supervise(function), context=context))
        self.task.add_done_callback(self._on_end)

    def error(self) -> BaseException | None:
        """Returns the exception with which the run has ended, if any."""
        if not self.task.done():
            return None
        if self.task.cancelled():
            return asyncio.CancelledError()
        if (error := self.task.exception()) is not None:
            return error
        result = self.task.result()
        return result.error if isinstance(result, Raised) else None

    def has_failed(self) -> bool:
        return not self.is_cancelled and self.error() is not None

    def result(self) -> T:
        if isinstance(result := self.task.result(), Raised):
            raise result.error
        return result

    def cancel(self) -> bool:
        """Returns whether the function was running until this call."""
        if self.cancellation.is_set():
            return False
        self.is_cancelled = True
        self.cancellation.set()
        self.task.cancel()
        if self._log_fields:
            self.task.get_loop().call_later(CANCEL_WAIT, self._check_return)
        return True

    def encloses_caller(self) -> bool:
        """Returns whether the caller has this run's context, and so must not wait for its end."""
        return self in _enclosing.get()

    def stop(self) -> bool:
        """Cancels the run from any event loop, unless it encloses the caller. Returns whether it did."""
        if self.encloses_caller():
            return False
        self.task.get_loop().call_soon_threadsafe(self.cancel)
        return True

    def _check_return(self) -> None:
        if not self.task.done():
            log.warning("cancelled work has not returned %s", self._log_fields)
            self.is_hung = True
            self.on_change()

    def _on_end(self, _: object) -> None:
        self.is_hung = False
        self.on_change()

    async def _supervise(self, function: Callable[[], Awaitable[T]]) -> T | Raised:
        async def call() -> T:
            return await function()

        entered = _enclosing.set((*_enclosing.get(), self))
        try:
            return await _observe(call().__await__(), self._adopt_gathered)
        except SystemExit as error:
            # As the exception of a task, this would end the event loop.
            return Raised(error)
        finally:
            # This breaks a reference cycle. It fails if the garbage collector closes the run.
            with suppress(ValueError):
                _enclosing.reset(entered)

            self.cancellation.set()
            for task in self._gathered:
                if not task.cancelling():
                    task.cancel()
            if self._gathered:
                await asyncio.wait(self._gathered, timeout=None if self.is_cancelled else CANCEL_WAIT)

    def _adopt_gathered(self, awaited: object) -> None:
        """`asyncio.gather` raises the first exception, and abandons its other tasks. It has no public list of them."""
        for child in getattr(awaited, "_children", ()):
            self._adopt_gathered(child)
            if isinstance(child, asyncio.Task) and not child.done():
                self._gathered.add(child)
                child.add_done_callback(self._gathered.discard)


@types.coroutine
def _observe[T](steps: Generator[Any, None, T], on_error: Callable[[object], None]) -> Generator[Any, None, T]:
    """Works like `yield from steps`, and calls `on_error` with each future whose wait ends in an exception."""
    error: BaseException | None = None
    while True:
        try:
            awaited = steps.send(None) if error is None else steps.throw(error)
        except StopIteration as returned:
            result: T = returned.value
            return result
        finally:
            error = None

        try:
            yield awaited
        except BaseException as thrown:
            error = thrown
            # The garbage collector closes the run of a loop that has ended.
            if not isinstance(thrown, GeneratorExit):
                on_error(awaited)


async def all_returned(runs: Iterable[Run[Any]], within: float | None = None) -> bool:
    """Waits for the end of these runs, and returns whether it came in time."""
    pending = {run.task for run in runs}
    if pending:
        _, pending = await asyncio.wait(pending, timeout=within)
    return not pending


def current_run() -> Run[Any] | None:
    """Returns the innermost run whose context the caller has."""
    runs = _enclosing.get()
    return runs[-1] if runs else None


def is_cancelled() -> bool:
    """Returns whether the work or handler that has started the calling task was cancelled, has returned or has failed.

    It also works in `asyncio.to_thread`. Outside work and handlers, it returns false.
    """
    run = current_run()
    return run is not None and run.cancellation.is_set()


async def until_cancelled() -> None:
    """Waits until `is_cancelled` is true. Outside work and handlers, it raises `RuntimeError`."""
    if (run := current_run()) is None:
        raise RuntimeError("until_cancelled() needs the context of a leader's work, a shard's work or a handler")
    await run.cancellation.wait()
