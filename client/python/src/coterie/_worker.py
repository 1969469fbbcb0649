"""A worker that runs a handler for each task of a group's queues.

    running ── stop(), or a queue fails ──▶ draining ── handlers done, or grace over ──▶ consumers closed
       └──────────────────────── run() is cancelled: no grace ──────────────────────────────────┘

A consumer stays open while its handlers drain, because closing it gives their tasks to others. The sidecar is told of
the drain, so that it stops the deliveries, and the tasks that return when the consumer closes use no attempt.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import re
import uuid
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from coterie._codec import JSON, Codec
from coterie._error import Error
from coterie._map import Fence
from coterie._queue import CREDIT_MAX, Consumer, Queue, Task
from coterie._retry import CALL_BACKOFF, RetryPolicy
from coterie._stream import detach
from coterie._traces import create_untraced_task
from coterie._value import to_bytes
from coterie.v1 import coterie_pb2 as v1

if TYPE_CHECKING:
    from coterie._group import Group

T = TypeVar("T")
R = TypeVar("R")

GRACE_DEFAULT = 25.0
"""Seconds that handlers get to finish. Kubernetes kills a pod 30 s after SIGTERM by default."""
CANCEL_WAIT = 1.0
"""Seconds that cancelled handlers get to stop, before their tasks go to others regardless."""
DRAIN_TIMEOUT = 1.0
"""Seconds that a stop waits for the sidecar to confirm the drain. The sidecar completes it in any case."""
EXTEND_INTERVAL_MIN = 0.25
"""Seconds until a hold is first extended, and the least between two extensions. The shortest hold is 1 s."""
REASON_BYTES_MAX = 253
"""The longest reason of a dead letter that a sidecar accepts."""
DELAY_MAX = 366 * 24 * 3_600
"""The longest delay of a requeue that a sidecar accepts, in seconds."""
TASK_LOST = ("task_unknown", "group_unknown")
"""The codes which say that a consumer does not hold a task any more."""

log = logging.getLogger("coterie")


class PermanentError(Exception):
    """Raise this in a handler to make its task a dead letter without another attempt. The message is the reason."""


@dataclass(frozen=True)
class Job(Generic[T]):
    """A task with its decoded value, as a handler gets it. The worker settles it."""

    value: T
    id: int
    """The task's ID within its queue."""
    attempt: int
    """The number of this delivery, starting at 1. Above 1, an earlier attempt may have done part of the work."""
    schedule: str
    """The schedule that submitted the task; empty if a producer did."""
    due: float | None
    """For the task of a schedule, its due time in Unix seconds."""
    _fence: Fence = field(repr=False)

    def fence(self) -> Fence:
        """Returns the fence of this attempt, for `Map.fenced`."""
        return self._fence


class Worker:
    """Runs handlers for the queues of one group, returned by `Group.worker`. It logs to the logger `coterie`."""

    def __init__(self, group: Group, grace: float) -> None:
        if not grace >= 0:
            raise ValueError(f"grace: must be at least 0 seconds, not {grace}")
        self._group = group
        self._grace = grace
        self._runners: dict[str, _QueueRunner[Any, Any]] = {}
        self._is_running = False
        self._stopping = asyncio.Event()

    def handle(  # noqa: PLR0913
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
        | returns | is complete. A result other than `None` is the reply. |
        | raises `PermanentError` | becomes a dead letter. So does one whose value or reply cannot be converted. |
        | raises another exception | is requeued, with the pause of `retry` or else that of `Task.requeue`. |

        A task becomes a dead letter when its own attempts or those of `retry` are used up. The policy's total time does
        not apply. The worker extends a task's hold while its handler runs, and cancels the handler when it learns that
        the task has gone to another consumer.
        """
        if not 1 <= concurrency <= CREDIT_MAX:
            raise ValueError(f"concurrency: must be 1 to {CREDIT_MAX}, not {concurrency}")
        if queue in self._runners:
            raise ValueError(f"queue: {queue!r} already has a handler")
        if self._is_running:
            raise RuntimeError("the worker is running: set all handlers before run()")
        self._runners[queue] = _QueueRunner(self._group.queue(queue), handler, concurrency, codec, reply_codec, retry)

    async def run(self) -> None:
        """Runs the handlers until `stop`. Cancelling this cancels the handlers without a grace time.

        Fails with `group_unknown` if the group does not exist or is deleted. A broken connection is no error.
        """
        if not self._runners:
            raise RuntimeError("the worker has no handler: call handle() before run()")
        if self._is_running:
            raise RuntimeError("the worker is already running")
        if self._stopping.is_set():
            return
        self._is_running = True
        try:
            runners = [detach(runner.run(self._stopping, self._grace)) for runner in self._runners.values()]
            try:
                await asyncio.wait(runners)
            finally:
                for runner in runners:
                    runner.cancel()
                await asyncio.wait(runners)
            for runner in runners:
                runner.result()
        finally:
            self._is_running = False

    def stop(self) -> None:
        """Starts a graceful stop, which is final, and returns at once. Call it on SIGTERM.

        The worker starts no new task. Running handlers get the grace time to finish, and are then cancelled. Unfinished
        tasks go to other consumers without using an attempt, and `run` returns.
        """
        self._stopping.set()


@dataclass(frozen=True)
class _QueueRunner(Generic[T, R]):
    """Consumes one queue for a worker."""

    queue: Queue
    handler: Callable[[Job[T]], Awaitable[R]]
    concurrency: int
    codec: Codec[T]
    reply_codec: Codec[R]
    retry: RetryPolicy | None

    async def run(self, stopping: asyncio.Event, grace: float) -> None:
        running: set[asyncio.Task[None]] = set()
        tag = str(uuid.uuid4())
        async with Consumer(self.queue, self.concurrency, 0, tag) as consumer:
            taking, stopped = detach(self._take(consumer, running, stopping)), detach(stopping.wait())
            draining = detach(self._drain(tag, stopping))
            try:
                await asyncio.wait((taking, stopped), return_when=asyncio.FIRST_COMPLETED)
                stopping.set()
                taking.cancel()
                if running:
                    await asyncio.wait(running, timeout=grace)
            except BaseException:
                draining.cancel()
                raise
            finally:
                stopped.cancel()
                for pending in (taking, *running):
                    pending.cancel()
                await asyncio.wait((taking, *running), timeout=CANCEL_WAIT)
            await draining
        if taking.done() and not taking.cancelled():
            taking.result()

    async def _drain(self, tag: str, stopping: asyncio.Event) -> None:
        """Tells the sidecar when the consumer stops. If that fails, as with an older one, it counts like a crash."""
        await stopping.wait()
        with suppress(Error):
            message = v1.DrainRequest(tag=tag)
            await self.queue.connection.read("Tasks/Drain", message, v1.DrainResponse, within=DRAIN_TIMEOUT)

    async def _take(self, consumer: Consumer, running: set[asyncio.Task[None]], stopping: asyncio.Event) -> None:
        while True:
            # The credit alone is no limit: after a reconnect, it does not count the handlers that still run.
            while len(running) >= self.concurrency:
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            task = await anext(consumer, None)
            if stopping.is_set():
                return
            if task is None:
                raise Error("group_unknown", f"the group {self.queue.group!r} was deleted")
            processing = create_untraced_task(self.queue.connection.tracer, self._process(task, consumer))
            running.add(processing)
            processing.add_done_callback(running.discard)

    async def _process(self, task: Task, consumer: Consumer) -> None:
        settle = await self._handle(task)
        try:
            await _through_outage(settle)
        except Error as error:
            log.warning("settlement failed queue=%s task=%d error=%s", self.queue.name, task.id, error)
            if error.code not in TASK_LOST:
                # Only the end of the stream frees the task and its credit. The consumer registers again.
                consumer._close()

    async def _handle(self, task: Task) -> Callable[[], Awaitable[None]]:
        """Runs the handler, and returns the call that settles the task."""
        try:
            job = Job(self.codec.decode(task.value), task.id, task.attempt, task.schedule, task.due, task.fence())
        except Exception as error:
            return partial(self._fail, task, f"cannot decode the value: {error}")
        processing = asyncio.current_task()
        assert processing is not None
        extending = detach(self._extend(task, processing))
        try:
            result = await self._call(job)
        except PermanentError as error:
            return partial(self._fail, task, str(error) or type(error).__name__)
        except (Exception, asyncio.CancelledError) as error:
            if extending.done() and processing.uncancel() == 0:
                # A task that was lost takes up credit until it is settled.
                return task.requeue
            # Without a request to cancel it, the handler has only awaited something that was cancelled.
            if processing.cancelling():
                raise asyncio.CancelledError from None
            message = "handler failed queue=%s task=%d attempt=%d"
            log.warning(message, self.queue.name, task.id, task.attempt, exc_info=True)
            if self.retry and self.retry.attempts and task.attempt >= self.retry.attempts:
                return partial(self._fail, task, f"{type(error).__name__}: {error}")
            return partial(task.requeue, None if self.retry is None else min(self.retry.pause(task.attempt), DELAY_MAX))
        finally:
            extending.cancel()
        return partial(self._reply, task, result)

    async def _call(self, job: Job[T]) -> R:
        called = self.handler(job)
        if not inspect.isawaitable(called):
            # Another attempt would only repeat what the function has done.
            raise PermanentError("the handler returned no awaitable; make it `async def`, or use coterie.sync")
        return await called

    async def _extend(self, task: Task, processing: asyncio.Task[None]) -> None:
        """Extends the hold until this is cancelled. A task does not say how long its hold is; an extension does."""
        pause = EXTEND_INTERVAL_MIN
        while True:
            await asyncio.sleep(pause)
            try:
                pause = max((await task.extend()).remaining() / 3, EXTEND_INTERVAL_MIN)
            except Error as error:
                if error.code in TASK_LOST:
                    log.warning("task lost, cancelling its handler queue=%s task=%d", self.queue.name, task.id)
                    processing.cancel()
                    return
                pause = EXTEND_INTERVAL_MIN

    async def _reply(self, task: Task, result: R) -> None:
        try:
            reply = None if result is None else to_bytes(self.reply_codec.encode(result), "reply")
        except Exception as error:
            await self._fail(task, f"cannot encode the reply: {error}")
            return
        try:
            await task.reply(reply)
        except Error as error:
            if error.code not in ("too_large", "invalid_argument"):
                raise
            await self._fail(task, f"the reply was rejected: {error.message}")

    async def _fail(self, task: Task, reason: str) -> None:
        log.warning("task failed, making it a dead letter queue=%s task=%d reason=%r", self.queue.name, task.id, reason)
        await task.fail(_dead_letter_reason(reason))


async def _through_outage(settle: Callable[[], Awaitable[None]]) -> None:
    """Repeats a settlement until it has a final result. A second one cannot apply, because each names its attempt."""
    while True:
        try:
            return await settle()
        except Error as error:
            if error.retry == "never" and error.code not in ("unknown", "expired"):
                raise
        await asyncio.sleep(CALL_BACKOFF.longest_pause)


def _dead_letter_reason(text: str) -> str:
    """Returns the text as a reason that a queue accepts: short, valid UTF-8, and without control characters."""
    printable = re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", text)
    return printable.encode(errors="replace")[:REASON_BYTES_MAX].decode(errors="ignore")
