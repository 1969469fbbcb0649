"""Calls a worker's handler for one task, and settles the task with its outcome."""

import asyncio
import inspect
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

from coterie._callback import describe, text_of
from coterie._codec import Codec, encode_reply
from coterie._consumer import Task
from coterie._error import TASK_LOST, Error
from coterie._fence import Fence
from coterie._handle import GroupPart
from coterie._heartbeat import Hold, Settlement
from coterie._log import log, quoted
from coterie._retry import CALL_BACKOFF, RetryPolicy

REASON_BYTES_MAX = 253
"""The longest reason of a dead letter that a sidecar accepts."""


class PermanentError(Exception):
    """Raise this in a handler to make its task a dead letter without another attempt. The message is the reason."""


@dataclass(frozen=True)
class Job[T]:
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
    """How many attempts are used, including this one."""
    max_attempts: int = 0
    """How many attempts the producer and the handler's `retry` allow."""
    sequence: str = ""
    """The task's sequence; empty if it has none."""
    sequence_token: int = 0
    """A fencing token that rises with every delivery in the sequence; 0 without one."""

    def fence(self) -> Fence:
        """Returns the fence of this attempt, for `Map.fenced`. In a sequence, it also fences the earlier tasks."""
        return self._fence


@dataclass(frozen=True)
class TaskHandler[T, R]:
    """The handler of one queue, with its options."""

    queue: GroupPart
    handler: Callable[[Job[T]], Awaitable[R]]
    concurrency: int
    codec: Codec[T]
    reply_codec: Codec[R]
    retry: RetryPolicy | None

    async def settle(self, hold: Hold) -> None:
        """Settles the task of a run that has ended or hangs."""
        if (settlement := self._settlement(hold)) is None:
            return
        try:
            await self._through_outage(hold.task, settlement)
        except Error as error:
            log.warning(
                "settlement failed queue=%s task=%d error=%s", quoted(self.queue.name), hold.task.id, quoted(error)
            )
            if error.code not in TASK_LOST:
                # Only the end of the stream frees the task and its credit. The consumer registers again.
                hold.stream.cancel()

    def _settlement(self, hold: Hold) -> Settlement | None:
        """Returns the call that settles the task, unless the end of its stream does so."""
        task, run, error = hold.task, hold.run, hold.run.error()
        if isinstance(error, PermanentError):
            return partial(self._fail, task, text_of(error) or type(error).__name__)
        if error is None and run.task.done():
            return run.result()
        if error is None or run.is_cancelled:
            return task.requeue if hold.is_lost and hold.stream.is_open() else None

        message = "handler failed queue=%s task=%d attempt=%d"
        log.warning(message, quoted(self.queue.name), task.id, task.attempt, exc_info=error)
        return partial(task._requeue, describe(error), policy=self.retry)

    async def call(self, task: Task) -> Settlement:
        """Starts the task, calls the handler, and returns the call that settles the task."""
        try:
            await self._through_outage(task, task.start)
        except Error as error:
            log.warning(
                "start rejected, skipping the task queue=%s task=%d error=%s",
                quoted(self.queue.name),
                task.id,
                quoted(error),
            )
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

    async def _fail(self, task: Task, reason: str) -> None:
        log.warning(
            "task failed, making it a dead letter queue=%s task=%d reason=%s",
            quoted(self.queue.name),
            task.id,
            quoted(reason),
        )
        await task.fail(_dead_letter_reason(reason))

    async def _through_outage(self, task: Task, settle: Callable[[], Awaitable[None]]) -> None:
        """Repeats a start or a settlement until it has a final result.

        Each repetition has a new request ID. That is safe, because the request names its attempt, and so applies once.
        """
        expiries = 0
        while True:
            try:
                return await settle()
            except Error as error:
                if error.code == "expired":
                    expiries += 1
                    # Powers of two keep a lasting cause visible without flooding the log.
                    if expiries.bit_count() == 1:
                        message = "task request expired, repeating it queue=%s task=%d failures=%d error=%s"
                        log.warning(message, quoted(self.queue.name), task.id, expiries, quoted(error))
                elif error.retry == "never" and error.code != "unknown":
                    raise
            await asyncio.sleep(CALL_BACKOFF.longest_pause)


def _dead_letter_reason(text: str) -> str:
    """Returns the text as a reason that a queue accepts: short, valid UTF-8, and without control characters."""
    printable = re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", text)
    return printable.encode(errors="replace")[:REASON_BYTES_MAX].decode(errors="ignore")
