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

from coterie import _fork, _released
from coterie._callback import Raised, describe, outcome, text_of
from coterie._codec import JSON, Codec, encode_reply
from coterie._error import TASK_LOST, Error
from coterie._heartbeat import Heartbeat, Hold
from coterie._http2 import Call
from coterie._map import Fence
from coterie._queue import CREDIT_MAX, Consumer, Queue, Task
from coterie._retry import CALL_BACKOFF, RetryPolicy
from coterie._stream import detach
from coterie._traces import create_untraced_task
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
REASON_BYTES_MAX = 253
"""The longest reason of a dead letter that a sidecar accepts."""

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
    """The fencing token of this delivery. Above 1, an earlier attempt may have done part of the work."""
    schedule: str
    """The schedule that submitted the task; empty if a producer did."""
    due: float | None
    """For the task of a schedule, its due time in Unix seconds."""
    _fence: Fence = field(repr=False)
    attempts_used: int = 0
    """How many attempts are used, including this one; 0 with an older sidecar or cluster."""
    max_attempts: int = 0
    """How many attempts the producer and the handler's `retry` allow; 0 with an older sidecar or cluster."""
    sequence: str = ""
    """The task's sequence; empty if it has none."""
    sequence_token: int = 0
    """A fencing token that rises with every delivery in the sequence; 0 without one."""

    def fence(self) -> Fence:
        """Returns the fence of this attempt, for `Map.fenced`. In a sequence, it also fences the earlier tasks."""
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
        | returns | is complete, and the result is the reply. `None` is `null` in JSON, and otherwise no bytes. |
        | raises `PermanentError` | becomes a dead letter. So does one whose value or reply cannot be converted. |
        | raises anything else | is requeued, with the pause of `retry` or else that of `Task.requeue`. |

        A task becomes a dead letter when its own attempts or those of `retry` are used up, and has the last error as
        its reason. The policy's total time does not apply. The worker keeps a task while its handler runs and the event
        loop turns, and cancels the handler when it learns that the task has gone to another consumer.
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

        A child that is forked meanwhile has the default action for SIGTERM, so that a pool of processes can end it.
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
                with _fork.current().running(self):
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
            heartbeat = Heartbeat(self.queue, tag)
            taking, stopped = detach(self._take(consumer, heartbeat, running, stopping)), detach(stopping.wait())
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
                heartbeat.stop()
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

    async def _take(
        self, consumer: Consumer, heartbeat: Heartbeat, running: set[asyncio.Task[None]], stopping: asyncio.Event
    ) -> None:
        while True:
            # The credit alone is no limit: after a reconnect, it does not count the handlers that still run.
            while len(running) >= self.concurrency:
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            task = await anext(consumer, None)
            if stopping.is_set():
                return
            if task is None:
                raise Error("group_unknown", f"the group {self.queue.group!r} was deleted")
            # A task that was buffered when its stream ended has gone to another consumer.
            if consumer._stream is None or not consumer._stream.call.is_open():
                continue
            work = self._process(task, consumer._stream.call, heartbeat)
            processing = create_untraced_task(self.queue.connection.tracer, work)
            running.add(processing)
            processing.add_done_callback(running.discard)

    async def _process(self, task: Task, stream: Call, heartbeat: Heartbeat) -> None:
        if (settle := await self._handle(task, stream, heartbeat)) is None:
            return
        try:
            await _through_outage(settle)
        except Error as error:
            log.warning("settlement failed queue=%s task=%d error=%s", self.queue.name, task.id, error)
            if error.code not in TASK_LOST:
                # Only the end of the stream frees the task and its credit. The consumer registers again.
                stream.cancel()

    async def _handle(self, task: Task, stream: Call, heartbeat: Heartbeat) -> Callable[[], Awaitable[None]] | None:
        """Runs the handler, and returns the call that settles the task, unless the end of its stream has done so."""
        processing = asyncio.current_task()
        assert processing is not None
        # In a task of its own, the handler cannot cancel its settlement.
        handling = asyncio.create_task(outcome(partial(self._call, task)))
        with heartbeat.keep(Hold(task, stream, handling)) as hold:
            try:
                result = await handling
            except asyncio.CancelledError as cancelled:
                result = Raised(cancelled)

        if not isinstance(result, Raised):
            return result
        error = result.error
        if isinstance(error, PermanentError):
            return partial(self._fail, task, text_of(error) or type(error).__name__)
        if processing.cancelling():
            raise asyncio.CancelledError
        if hold.is_lost:
            return task.requeue if stream.is_open() else None
        message = "handler failed queue=%s task=%d attempt=%d"
        log.warning(message, self.queue.name, task.id, task.attempt, exc_info=error)
        return partial(self._requeue, task, describe(error))

    async def _call(self, task: Task) -> Callable[[], Awaitable[None]]:
        """Starts the task, calls the handler, and returns the call that settles the task."""
        try:
            await _through_outage(task.start)
        except Error as error:
            log.warning("start rejected, skipping the task queue=%s task=%d error=%s", self.queue.name, task.id, error)
            # A task that was lost takes up credit until it is settled.
            return task.requeue

        try:
            value = self.codec.decode(task.value)
        except Exception as error:
            raise PermanentError(f"cannot decode the value: {text_of(error)}") from error
        allowed = self.retry.attempts if self.retry is not None else None
        counts = task.attempts_used, min(task.max_attempts, allowed or task.max_attempts)
        sequence = task.sequence, task.sequence_token
        job = Job(value, task.id, task.attempt, task.schedule, task.due, task.fence(), *counts, *sequence)
        called = self.handler(job)
        if not inspect.isawaitable(called):
            # Another attempt would only repeat what the function has done.
            raise PermanentError("the handler returned no awaitable; make it `async def`, or use coterie.sync")
        result = await called

        try:
            reply = encode_reply(self.reply_codec, result)
        except Exception as error:
            raise PermanentError(f"cannot encode the reply: {text_of(error)}") from error
        return partial(self._ack if result is None else self._reply, task, reply)

    async def _ack(self, task: Task, empty_reply: bytes) -> None:
        """Sends no reply unless the producer waits for one."""
        try:
            await task.ack()
        except Error as error:
            if error.code != "invalid_argument":
                raise
            await self._reply(task, empty_reply)

    async def _reply(self, task: Task, reply: bytes) -> None:
        try:
            await task.reply(reply)
        except Error as error:
            if error.code not in ("too_large", "invalid_argument"):
                raise
            await self._fail(task, f"the reply was rejected: {error.message}")

    async def _requeue(self, task: Task, reason: str) -> None:
        if task.max_attempts or self.retry is None:
            await task._requeue(reason, policy=self.retry)
        elif (pause := _released.pause_after(task, self.retry)) is not None:
            await task.requeue(pause)
        else:
            await self._fail(task, reason)

    async def _fail(self, task: Task, reason: str) -> None:
        log.warning("task failed, making it a dead letter queue=%s task=%d reason=%r", self.queue.name, task.id, reason)
        await task.fail(_dead_letter_reason(reason))


async def _through_outage(settle: Callable[[], Awaitable[None]]) -> None:
    """Repeats a start or a settlement until it has a final result. Each names its attempt, and so applies once."""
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
