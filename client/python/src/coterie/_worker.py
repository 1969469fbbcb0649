"""A worker that runs a handler for each task of a group's queues.

    running ── stop(), or a queue fails ──▶ draining ── handlers done, or grace over ──▶ consumers closed
       └──────────────────────── run() is cancelled: no grace ──────────────────────────────────┘

A consumer stays open while its handlers drain, because closing it gives their tasks to others. The sidecar is told of
the drain, so that it stops the deliveries, and the tasks that return when the consumer closes use no attempt.
A queue whose handlers all hang is drained in the same way, and gets a new consumer when one of them returns.
"""

import asyncio
import uuid
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import cache, partial
from typing import Any

from coterie import _fork
from coterie._codec import JSON, Codec
from coterie._consumer import CREDIT_MAX, Consumer, Task
from coterie._error import Error
from coterie._handle import GroupPart, Handle
from coterie._heartbeat import Heartbeat, Hold
from coterie._http2 import Call
from coterie._job import Job, TaskHandler
from coterie._log import log, quoted
from coterie._monitor import CALL_TIMEOUT
from coterie._retry import RetryPolicy
from coterie._run import CANCEL_WAIT, Run, all_returned
from coterie._stream import detach
from coterie._tasks import Changes
from coterie._traces import create_untraced_task
from coterie._types import confirm_timeout_to_wire
from coterie.v1 import coterie_pb2 as v1

GRACE_DEFAULT = 25.0
"""Seconds that handlers get to finish. Kubernetes kills a pod 30 s after SIGTERM by default."""


class Worker:
    """Runs handlers for the queues of one group, returned by `Group.worker`. It logs to the logger `coterie`."""

    def __init__(self, group: Handle, grace: float, confirm_timeout: float | None = None) -> None:
        if not grace >= 0:
            raise ValueError(f"grace: must be at least 0 seconds, not {grace}")
        self._group = group
        self._grace = grace
        self._confirm_timeout_ms = confirm_timeout_to_wire(confirm_timeout)
        self._handlers: dict[str, TaskHandler[Any, Any]] = {}
        self._is_running = False
        self._was_stopped = False
        self._stopping = asyncio.Event()

    def handle[T, R](  # noqa: PLR0913
        self,
        queue: str,
        handler: Callable[[Job[T]], Awaitable[R]],
        *,
        concurrency: int = 1,
        codec: Codec[T] = JSON,
        reply_codec: Codec[R] = JSON,
        retry: RetryPolicy | None = None,
    ) -> None:
        """Sets the handler of a queue, which runs for at most `concurrency` tasks at once, 1 to 256.

        | the handler | the task |
        |---|---|
        | returns | is complete, and the result is the reply. `None` is `null` in JSON, and otherwise no bytes. |
        | raises `PermanentError` | becomes a dead letter. So does one whose value or reply cannot be converted. |
        | raises anything else | is requeued, with the pause of `retry` or else that of `Task.requeue`. |

        A task becomes a dead letter when its own attempts or those of `retry` are used up, and has the last error as
        its reason. The policy's total time does not apply. The worker keeps a task while its handler runs and the event
        loop turns, and cancels the handler when it learns that the task has gone to another consumer. A handler that
        ignores this still counts against `concurrency`.
        """
        if not 1 <= concurrency <= CREDIT_MAX:
            raise ValueError(f"concurrency: must be 1 to {CREDIT_MAX}, not {concurrency}")
        if queue in self._handlers:
            raise ValueError(f"queue: {queue!r} already has a handler")
        if self._is_running:
            raise RuntimeError("the worker is running: set all handlers before run()")
        named = GroupPart._of(self._group, queue)
        self._handlers[queue] = TaskHandler(named, handler, concurrency, codec, reply_codec, retry)

    async def run(self) -> None:
        """Runs the handlers until `stop`. Cancelling this cancels the handlers without a grace time.

        It waits for a group that does not exist yet, and fails with `group_unknown` if the group is deleted. A broken
        connection is no error. `Client.close` stops the worker like `stop`, and this call then fails with `closed`.

        A child that is forked meanwhile has the default action for SIGTERM, so that a pool of processes can end it.
        """
        if not self._handlers:
            raise RuntimeError("the worker has no handler: call handle() before run()")
        if self._is_running:
            raise RuntimeError("the worker is already running")
        if self._stopping.is_set():
            return
        work, loop = self._group.connection.work, asyncio.get_running_loop()
        if work.is_closing:
            raise Error("closed", "this client was closed")

        warn_once = cache(lambda: log.warning("waiting for the group group=%s", quoted(self._group.name)))
        queues = [_QueueRunner(handler, self._stopping, warn_once) for handler in self._handlers.values()]

        def on_close() -> bool:
            loop.call_soon_threadsafe(self._stopping.set)
            return not any(queue.encloses_caller() for queue in queues)

        self._is_running = True
        user = work.enter(_fork.current(), on_close)
        try:
            runners = [detach(queue.run(self._grace, self._confirm_timeout_ms)) for queue in queues]
            try:
                with _fork.current().running(self):
                    await asyncio.wait(runners)
            finally:
                for runner in runners:
                    runner.cancel()
                await asyncio.wait(runners)
            for runner in runners:
                runner.result()
            if not self._was_stopped:
                raise Error("closed", "this client was closed")
        finally:
            work.leave(user)
            self._is_running = False

    def stop(self) -> None:
        """Starts a graceful stop, which is final, and returns at once. Call it on SIGTERM.

        The worker starts no new task. Running handlers get the grace time to finish, and are then cancelled. Unfinished
        tasks go to other consumers without using an attempt, and `run` returns.
        """
        self._was_stopped = True
        self._stopping.set()


class _WorkerConsumer(Consumer):
    """With `on_missing`, it waits for a group that it has never seen, because pods start in any order."""

    on_missing: Callable[[], None] | None = None

    def _is_final(self, error: Error) -> bool:
        if error.code == "group_unknown" and not self._was_open and self.on_missing is not None:
            self.on_missing()
            return False
        return super()._is_final(error)


class _QueueRunner:
    """Consumes one queue during one `Worker.run`."""

    def __init__(self, handler: TaskHandler[Any, Any], stopping: asyncio.Event, on_missing: Callable[[], None]) -> None:
        self._on_missing: Callable[[], None] | None = on_missing
        self._handler = handler
        self._queue = handler.queue
        self._stopping = stopping
        self._slots: dict[asyncio.Task[None], Run[Any]] = {}
        """A slot is taken until the handler has returned and its task is settled."""
        self._changes = Changes()

    async def run(self, grace: float, confirm_timeout_ms: int) -> None:
        stopped = detach(self._stopping.wait())
        stopped.add_done_callback(self._changes.notify)
        try:
            while not self._stopping.is_set():
                # A drained tag gets no task again.
                tag = str(uuid.uuid4())
                consumer = _WorkerConsumer(self._queue, self._handler.concurrency, 0, tag, confirm_timeout_ms)
                consumer.on_missing, self._on_missing = self._on_missing, None
                async with consumer:
                    await self._consume(consumer, tag, grace)
                await self._changes.until(lambda: stopped.done() or not self._is_stuck())
        finally:
            stopped.cancel()
            for processing in self._slots:
                processing.cancel()

    def encloses_caller(self) -> bool:
        return any(run.encloses_caller() for run in tuple(self._slots.values()))

    def _is_full(self) -> bool:
        return len(self._slots) >= self._handler.concurrency

    def _is_idle(self) -> bool:
        return all(run.is_hung for run in self._slots.values())

    def _is_stuck(self) -> bool:
        return self._is_full() and self._is_idle()

    async def _consume(self, consumer: Consumer, tag: str, grace: float) -> None:
        """Takes tasks until the worker stops or all handlers hang, and then drains the consumer."""
        heartbeat = Heartbeat(self._queue.connection, tag)
        taking = detach(create_untraced_task(self._queue.connection.tracer, self._take(consumer, heartbeat)))
        taking.add_done_callback(self._changes.notify)
        try:
            await self._changes.until(lambda: self._stopping.is_set() or taking.done() or self._is_stuck())
            if taking.done():
                self._stopping.set()
            taking.cancel()
            draining = detach(self._drain(tag))
            await self._changes.until(self._is_idle, within=grace)
        finally:
            taking.cancel()
            for run in self._slots.values():
                run.cancel()
            with closing(heartbeat):
                await self._changes.until(self._is_idle, within=CANCEL_WAIT)

        await draining
        if taking.done() and not taking.cancelled():
            taking.result()

    async def _drain(self, tag: str) -> None:
        """Tells the sidecar that the consumer stops. If that fails, it counts like a crash."""
        with suppress(Error):
            message = v1.DrainRequest(tag=tag)
            await self._queue.connection.read("Tasks/Drain", message, v1.DrainResponse, within=CALL_TIMEOUT)

    async def _take(self, consumer: Consumer, heartbeat: Heartbeat) -> None:
        while True:
            # The credit alone is no limit: after a reconnect, it does not count the handlers that still run.
            await self._changes.until(lambda: not self._is_full())
            task = await anext(consumer, None)
            if self._stopping.is_set():
                return
            if task is None:
                raise Error("group_unknown", f"the group {self._queue.group!r} was deleted")
            # A task that was buffered when its stream ended has gone to another consumer.
            if consumer._stream is not None and consumer._stream.call.is_open():
                self._start(task, consumer._stream.call, heartbeat)

    def _start(self, task: Task, stream: Call, heartbeat: Heartbeat) -> None:
        run = Run(partial(self._handler.call, task), log_fields=f"queue={quoted(self._queue.name)} task={task.id}")
        processing = asyncio.create_task(self._process(Hold(task, stream, run), heartbeat))
        self._slots[processing] = run
        processing.add_done_callback(self._slots.pop)
        processing.add_done_callback(self._changes.notify)

    async def _process(self, hold: Hold, heartbeat: Heartbeat) -> None:
        run, ended_or_hung = hold.run, asyncio.Event()
        run.on_change = ended_or_hung.set
        with heartbeat.keep(hold):
            await ended_or_hung.wait()
            if run.is_hung:
                self._changes.notify()
                # An unsettled task takes up the credit of its slot, but one that is still held must move on.
                if not hold.may_be_held:
                    await all_returned([run])
            await self._handler.settle(hold)
            if run.is_hung:
                await all_returned([run])
