"""The handle to a task queue, with its producers and consumers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from google.protobuf.message import Message

from coterie._clock import Deadline, now
from coterie._codec import JSON, Codec
from coterie._error import Error
from coterie._handle import Handle
from coterie._map import Fence
from coterie._resume import ReconnectingIterator
from coterie._retry import STREAM_BACKOFF, RetryPolicy, pauses, policy_to_wire
from coterie._schedule import Missed, Schedule, schedule_from_wire
from coterie._stream import Stream
from coterie._typed_queue import TypedQueue
from coterie._types import MemberId, limit_from_wire, limit_to_wire, period_to_wire
from coterie._value import Value, check_text, to_bytes
from coterie.v1 import coterie_pb2 as v1

if TYPE_CHECKING:
    from typing_extensions import TypeVar

    # Without a codec, the values are any JSON. Python has such defaults from 3.13 on.
    T = TypeVar("T", default=Any)
    R = TypeVar("R", default=Any)
    A = TypeVar("A", bound=Message)

CompleteWhen = Literal["accepted", "acknowledged", "replied"]
"""When a task counts as complete for its producer; see `Queue.submit`."""

CREDIT_MAX = 256
"""The most tasks that a consumer can hold at once."""
SETTLE_TIMEOUTS = 4
"""How long a settlement is retried, as a multiple of the client's timeout. It outlasts an election."""
REASON_LENGTH_MAX = 1_024
"""The characters of a requeue's reason that are sent. The sidecar keeps fewer."""


@dataclass(frozen=True, slots=True)
class QueueInfo:
    """The task and consumer counts of a queue."""

    ready: int
    """The number of tasks that wait for a consumer."""
    delayed: int
    """The number of tasks whose delay has not passed."""
    held: int
    """The number of tasks that consumers hold."""
    dead: int
    """The number of dead letters."""
    consumers: int
    oldest: float | None
    """When the oldest ready task was submitted, in Unix seconds; `None` if no task is ready."""
    blocked: int = 0
    """The number of tasks that wait for an earlier task of their sequence. They are not ready."""


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """A task that failed, or ran out of attempts or retention time.

    It stays until you call `Queue.redrive` or `Queue.purge`.
    """

    id: int
    """The task's ID within its queue."""
    value: bytes
    """The task's payload."""
    attempts: int
    """How many times the task was delivered."""
    reason: str
    """Why the task failed."""
    member: MemberId | None
    """The member that the task was for; `None`: any consumer."""
    sequence: str = ""
    """The task's sequence; empty if it has none."""


@dataclass(frozen=True, slots=True)
class WaitingTask:
    """A task that is ready, delayed or blocked."""

    id: int
    """The task's ID within its queue."""
    value: bytes
    """The task's payload."""
    delayed: bool
    """Whether the task waits for a delay or a backoff to pass."""
    priority: int
    attempts: int
    """How many times the task was delivered."""
    member: MemberId | None
    """The member that the task is for; `None`: any consumer."""
    submitted: float
    """When the task was submitted, in Unix seconds."""
    sequence: str = ""
    """The task's sequence; empty if it has none."""
    blocked: bool = False
    """Whether the task waits for an earlier task of its sequence."""


@dataclass(frozen=True, kw_only=True)
class Queue(Handle):
    """A handle to a task queue. The queue delivers each task to one consumer at a time, until one settles it.

    The group must exist. The queue is created on first use.
    """

    group: str

    async def submit(  # noqa: PLR0913
        self,
        value: Value,
        *,
        key: str = "",
        max_attempts: int | None = None,
        priority: int = 0,
        complete_when: CompleteWhen = "acknowledged",
        delay: float = 0,
        retention: float | None = None,
        hold: float | None = None,
        member: MemberId | None = None,
        everyone: bool = False,
        sequence: str = "",
    ) -> Submitted:
        """Submits a task of at most 1 MiB, and returns once the cluster has committed it.

        `Submitted.end` waits for the outcome.

        - `key`: if any producer has already submitted a task with this key, that task is returned instead. A key has at
          most 253 bytes. A queue remembers its last 10,000 keys, up to 1 MiB in total.
        - `max_attempts`: how many times the task may be delivered before it becomes a dead letter, 1 to 1,000. Default:
          5.
        - `priority`: 0 to 255. Higher priorities are delivered first, and equal ones in submission order.
        - `complete_when`: with `acknowledged`, the task is complete when a consumer settles it. `replied` also rejects
          an acknowledgement without a reply. With `accepted`, it is complete once the queue has it. The outcome is then
          not stored, so `Submitted.end` fails with `task_unknown` once the task is done.
        - `delay`: how long the task waits before its first delivery.
        - `retention`: how long it may then wait for a consumer before it becomes a dead letter.
        - `hold`: how long a consumer may hold it before it is redelivered, at least 1. `Task.extend` extends this.
        - `member`: only the consumers of this group member receive the task; see `consume`. It fails if the member
          leaves.
        - `everyone`: every member that is in the group at submission gets a copy. `Submitted.ends` returns the
          outcomes.
        - `sequence`: a name of up to 253 bytes, such as a customer's. The tasks of a sequence start one at a time, in
          the order in which the queue accepted them.

        Durations are in seconds, take effect to within a tenth of a second, and are limited to 366 days. `None` means
        no limit.
        """
        _check_max_attempts(max_attempts)
        check_text("sequence", sequence)
        message = v1.SubmitRequest(
            group=self.group,
            partition_group=self.partition_group,
            queue=self.name,
            value=to_bytes(value),
            complete_when=f"COMPLETE_WHEN_{complete_when.upper()}",
            max_attempts=max_attempts or 0,
            priority=priority,
            detached=True,
            key=key,
            delay_ms=limit_to_wire(delay or None),
            retention_ms=limit_to_wire(retention),
            hold_ms=limit_to_wire(hold),
            member=member or 0,
            everyone=everyone,
            sequence=sequence,
        )

        # An older sidecar would ignore the field.
        method = "Tasks/SubmitInSequence" if sequence else "Tasks/Submit"
        state = await self.connection.write(method, message, v1.TaskState, self.request)
        return Submitted(self, state.task, state if _has_ended(state) else None)

    def submitted(self, task: int) -> Submitted:
        """Returns a handle to the task with this ID, which another process may have submitted. Sends no request."""
        return Submitted(self, task)

    def typed(self, codec: Codec[T] = JSON, reply_codec: Codec[R] = JSON) -> TypedQueue[T, R]:
        """Returns a handle that encodes values and decodes replies, for a `Worker` with the same codecs."""
        return TypedQueue(self, codec, reply_codec)

    def consume(self, credit: int = 1, *, member: MemberId | None = None) -> Consumer:
        """Returns a consumer that holds at most `credit` unsettled tasks, 1 to 256. The first wait registers it.

        With `member`, it also receives the tasks for that group member and for everyone. If it has to reconnect after
        the member has left, it fails with `member_unknown`.
        """
        if not 1 <= credit <= CREDIT_MAX:
            raise ValueError(f"credit: must be 1 to {CREDIT_MAX}, not {credit}")
        return Consumer(self, credit, member or 0)

    async def get(self) -> QueueInfo:
        """Reads the queue's task and consumer counts."""
        message = v1.GetQueueRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        return queue_from_wire(await self.connection.read("Tasks/Get", message, v1.Queue))

    async def waiting_tasks(self) -> AsyncIterator[WaitingTask]:
        """Yields the ready and delayed tasks in submission order.

        The list is read page by page, so it may reflect concurrent changes.
        """
        message = v1.ListWaitingRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        while True:
            page = await self.connection.read("Tasks/ListWaiting", message, v1.ListWaitingResponse)
            for item in page.tasks:
                delayed, member = item.status == v1.TASK_STATUS_DELAYED, MemberId(item.member) if item.member else None
                yield WaitingTask(
                    item.task,
                    item.value,
                    delayed,
                    item.priority,
                    item.attempts,
                    member,
                    item.submitted_ms / 1_000,
                    item.sequence,
                    item.blocked,
                )
            if not page.more:
                return
            message.after = page.tasks[-1].task

    async def cancel(self, task: int) -> bool:
        """Cancels a task if it is ready or delayed, and returns whether it did.

        The producer gets `task_failed` with the message `cancelled`.
        """
        message = v1.CancelTaskRequest(
            group=self.group, partition_group=self.partition_group, queue=self.name, task=task
        )
        cancelled = await self.connection.write("Tasks/CancelTask", message, v1.CancelTasksResponse, self.request)
        return cancelled.count > 0

    async def purge_waiting(self) -> int:
        """Cancels all ready and delayed tasks, at most 10,000 per call. Returns how many were cancelled."""
        message = v1.PurgeWaitingRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        return (await self.connection.write("Tasks/PurgeWaiting", message, v1.CancelTasksResponse, self.request)).count

    async def dead_letters(self) -> AsyncIterator[DeadLetter]:
        """Yields the dead letters in submission order.

        The list is read page by page, so it may reflect concurrent changes.
        """
        after = 0
        while True:
            message = v1.ListDeadRequest(
                group=self.group, partition_group=self.partition_group, queue=self.name, after=after
            )
            page = await self.connection.read("Tasks/ListDead", message, v1.ListDeadResponse)
            for item in page.letters:
                member = MemberId(item.member) if item.member else None
                yield DeadLetter(item.task, item.value, item.attempts, item.reason, member, item.sequence)
            if not page.more:
                return
            after = page.letters[-1].task

    async def redrive(self, task: int | None = None) -> int:
        """Returns a dead letter to the queue, with its full number of attempts.

        `None` redrives all dead letters, at most 10,000 per call. Returns how many were redriven. Their producers are
        not notified again.
        """
        return await self._change_dead("Redrive", task)

    async def purge(self, task: int | None = None) -> int:
        """Deletes a dead letter. `None` deletes all, at most 10,000 per call. Returns how many were deleted."""
        return await self._change_dead("Purge", task)

    async def set_schedule(  # noqa: PLR0913
        self,
        name: str,
        value: Value = b"",
        *,
        cron: str = "",
        time_zone: str = "",
        interval: float | None = None,
        missed: Missed = "one",
        grace: float | None = None,
        max_attempts: int | None = None,
        priority: int = 0,
        retention: float | None = None,
        hold: float | None = None,
    ) -> Schedule:
        """Creates or replaces a schedule, which submits at most one task with `value` for each due time.

        Setting it again with the same times neither repeats nor skips a due time, so every process may set it when it
        starts. Give either `cron` or `interval`. The value has at most 64 KiB.

        - `cron`: minute, hour, day, month and weekday, as in `30 2 * * MON-FRI`, or a name such as `@daily`. With six
          fields, the first is the second.
        - `time_zone`: the IANA time zone of `cron`, such as `Europe/Berlin`. Empty: UTC.
        - `interval`: due at each multiple of so many seconds in Unix time, 0.1 to 366 days.
        - `missed`: after an outage, `one` submits one task with the last due time, and `none` submits none.
        - `grace`: how late a task may be submitted before that counts as an outage, at most an hour. `None`: until the
          following due time, at most a minute.

        The other parameters apply to each task, as in `submit`.
        """
        _check_max_attempts(max_attempts)
        check_text("time_zone", time_zone)
        if not isinstance(missed, str) or missed.lower() not in ("one", "none"):
            raise ValueError(f'missed: is {missed!r}; give the text "one" or "none"')
        message = v1.SetScheduleRequest(
            group=self.group,
            partition_group=self.partition_group,
            queue=self.name,
            schedule=name,
            cron=cron,
            time_zone=time_zone,
            interval_ms=period_to_wire("interval", interval),
            missed=f"MISSED_{missed.upper()}",
            grace_ms=limit_to_wire(grace),
            value=to_bytes(value),
            max_attempts=max_attempts,
            priority=priority,
            retention_ms=limit_to_wire(retention),
            hold_ms=limit_to_wire(hold),
        )
        return schedule_from_wire(await self.connection.write("Tasks/SetSchedule", message, v1.Schedule, self.request))

    async def delete_schedule(self, name: str) -> bool:
        """Deletes a schedule, and returns whether it existed. The tasks that it has submitted stay."""
        message = v1.DeleteScheduleRequest(
            group=self.group, partition_group=self.partition_group, queue=self.name, schedule=name
        )
        response = await self.connection.write("Tasks/DeleteSchedule", message, v1.DeleteScheduleResponse, self.request)
        return response.deleted

    async def schedules(self) -> AsyncIterator[Schedule]:
        """Yields the schedules in the order of their names.

        The list is read page by page, so it may reflect concurrent changes.
        """
        message = v1.ListSchedulesRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        while True:
            page = await self.connection.read("Tasks/ListSchedules", message, v1.ListSchedulesResponse)
            for schedule in page.schedules:
                yield schedule_from_wire(schedule)
            if not page.more:
                return
            message.after = page.schedules[-1].name

    async def _change_dead(self, call: str, task: int | None) -> int:
        if task == 0:
            raise ValueError("task: 0 is not a task ID; pass None for all tasks")
        message = v1.DeadRequest(
            group=self.group, partition_group=self.partition_group, queue=self.name, task=task or 0
        )
        return (await self.connection.write(f"Tasks/{call}", message, v1.DeadResponse, self.request)).count


@dataclass(frozen=True, slots=True)
class MemberEnd:
    """The outcome of one member's copy of a task for everyone."""

    status: Literal["done", "failed", "left"]
    """`left` means that the member left the group before it settled the task."""
    reply: bytes | None
    """For `done`, the member's reply, if any."""
    reason: str
    """For `failed`, the reason."""


@dataclass(frozen=True, slots=True)
class Submitted:
    """A handle to a submitted task, with which a producer waits for the outcome."""

    queue: Queue
    id: int
    """The task's ID within its queue; see `Queue.submitted`."""
    _end: v1.TaskState | None = field(default=None, repr=False, compare=False)
    """The outcome, if the response to the submission included it. The queue may not store it any more."""

    async def end(self) -> bytes | None:
        """Waits until a consumer has settled the task, and returns the reply, if any.

        The wait has no time limit, and survives sidecar restarts. Fails with `task_failed` if the task became a dead
        letter.
        """
        state = await self._settled()
        if state.status == v1.TASK_STATUS_FAILED:
            raise Error("task_failed", state.reason)
        return state.reply if state.HasField("reply") else None

    async def ends(self) -> dict[MemberId, MemberEnd]:
        """Waits until every recipient of a task for everyone has completed it, failed it or left.

        Returns the outcome per member; a member's failure raises no error. The result is empty for other tasks.
        """
        return {MemberId(item.member): _member_end(item) for item in (await self._settled()).members}

    async def _settled(self) -> v1.TaskState:
        if self._end is not None:
            return self._end
        queue = self.queue
        message = v1.WaitTaskRequest(
            group=queue.group, partition_group=queue.partition_group, queue=queue.name, task=self.id
        )
        backoff = pauses(STREAM_BACKOFF)
        while True:
            try:
                state = await queue.connection.read("Tasks/Wait", message, v1.TaskState)
            except Error as error:
                if error.retry == "never":
                    raise
                await asyncio.sleep(next(backoff))
                continue
            if _has_ended(state):
                return state


def queue_from_wire(queue: v1.Queue) -> QueueInfo:
    oldest = queue.oldest_ms / 1_000 if queue.oldest_ms else None
    return QueueInfo(queue.ready, queue.delayed, queue.held, queue.dead, queue.consumers, oldest, queue.blocked)


def _check_max_attempts(max_attempts: int | None) -> None:
    if max_attempts == 0:
        raise ValueError("max_attempts: must be 1 to 1,000, not 0")


def _has_ended(state: v1.TaskState) -> bool:
    return state.status in {v1.TASK_STATUS_DONE, v1.TASK_STATUS_FAILED}


def _member_end(item: v1.MemberState) -> MemberEnd:
    if item.status == v1.TASK_STATUS_FAILED:
        return MemberEnd("failed", None, item.reason)
    if item.status == v1.TASK_STATUS_LEFT:
        return MemberEnd("left", None, "")
    return MemberEnd("done", item.reply if item.HasField("reply") else None, "")


@dataclass(frozen=True, slots=True)
class Task:
    """A task that was delivered to this process.

    Settle it with `ack`, `reply`, `fail` or `requeue`. Until then, the consumer holds it, unless you close the consumer
    or the task's `hold` expires.

    Settling fails with `task_unknown` if the consumer does not hold the task any more. It is retried for four times the
    client's timeout. If it still fails, close the consumer, so that the task is redelivered.
    """

    id: int
    """The task's ID within its queue."""
    attempt: int
    """The fencing token of this delivery. Above 1, an earlier consumer may have done part of the work."""
    value: bytes
    """The task's payload."""
    _queue: Queue = field(repr=False)
    schedule: str = ""
    """The schedule that submitted the task; empty if a producer did."""
    due: float | None = None
    """For the task of a schedule, its due time in Unix seconds."""
    attempts_used: int = 0
    """How many attempts are used, including this one; 0 with an older sidecar or cluster."""
    max_attempts: int = 0
    """How many attempts are allowed; 0 with an older sidecar or cluster."""
    _heartbeat_timeout: float = field(default=0, repr=False)
    sequence: str = ""
    """The task's sequence; empty if it has none."""
    sequence_token: int = 0
    """A fencing token that rises with every delivery in the sequence; 0 without one."""

    def fence(self) -> Fence:
        """Returns the fence of this attempt, for `Map.fenced`. In a sequence, it also fences the earlier tasks."""
        queue = self._queue
        if self.sequence:
            return Fence(
                group=queue.group,
                partition_group=queue.partition_group,
                queue=queue.name,
                sequence=self.sequence,
                token=self.sequence_token,
            )
        return Fence(group=queue.group, partition_group=queue.partition_group, task=self.id, token=self.attempt)

    async def start(self) -> None:
        """Reports that the work begins. Do not begin if this fails with `task_unknown`.

        From a consumer's first report on, only the tasks that it has started use an attempt when it ends. With an
        older sidecar or cluster, this does nothing.
        """
        if self.max_attempts:
            await self._write("Start", v1.StartRequest, v1.StartResponse)

    async def ack(self) -> None:
        """Completes the task, and returns once the cluster has committed that."""
        await self._settle("Ack", v1.AckRequest)

    async def reply(self, reply: Value | None) -> None:
        """Completes the task with a reply for its producer. `None` is the same as `ack`."""
        await self._settle("Ack", v1.AckRequest, reply=None if reply is None else to_bytes(reply, "reply"))

    async def fail(self, reason: str) -> None:
        """Fails the task permanently, so that it becomes a dead letter. The reason has at most 253 bytes."""
        await self._settle("Fail", v1.FailRequest, reason=reason)

    async def requeue(self, delay: float | None = None, *, reason: str = "") -> None:
        """Returns the task to the queue for another attempt after `delay` seconds.

        Without `delay`, the backoff starts at 250 ms and doubles with each attempt, up to a minute. After the last
        attempt, the task becomes a dead letter, which has the start of the last `reason`.
        """
        delay_ms = None if delay is None else limit_to_wire(delay or None)
        await self._requeue(reason, delay_ms=delay_ms)

    async def _requeue(self, reason: str, *, delay_ms: int | None = None, policy: RetryPolicy | None = None) -> None:
        reason = reason[:REASON_LENGTH_MAX].encode(errors="replace").decode()
        retry = None if policy is None else policy_to_wire(policy)
        await self._settle("Requeue", v1.RequeueRequest, delay_ms=delay_ms, reason=reason, retry=retry)

    async def extend(self, hold: float | None = None) -> Deadline:
        """Extends the time for which this consumer may hold the task to `hold` seconds from now.

        `None` uses the task's original hold time. Returns the deadline until which no other consumer gets the task,
        provided that this consumer stays open. The deadline is a few seconds away at most, because the sidecar's own
        lease limits it. Call this again before the deadline.
        """
        sent_at = now()
        extended = await self._settle("Extend", v1.ExtendRequest, hold_ms=limit_to_wire(hold))
        return Deadline(sent_at + extended.valid_ms / 1_000)

    async def _settle(self, call: str, request: Callable[..., Message], **fields: object) -> v1.SettleResponse:
        return await self._write(call, request, v1.SettleResponse, **fields)

    async def _write(self, call: str, request: Callable[..., Message], answer: type[A], **fields: object) -> A:
        queue = self._queue
        message = request(
            group=queue.group,
            partition_group=queue.partition_group,
            queue=queue.name,
            task=self.id,
            attempt=self.attempt,
            **fields,
        )
        within = SETTLE_TIMEOUTS * queue.connection.timeout
        return await queue.connection.write(f"Tasks/{call}", message, answer, within=within)


class Consumer(ReconnectingIterator[v1.ConsumeResponse, Task]):
    """An async iterator over tasks, returned by `Queue.consume`. Closing it returns its unsettled tasks to the queue.

    The consumer registers again after a broken connection, a sidecar restart or a lost session. It ends when the group
    is deleted, and fails with `group_unknown` if the group does not exist when it first registers.
    """

    ends = frozenset({"group_unknown"})

    def __init__(self, queue: Queue, credit: int, member: int, tag: str = "") -> None:
        super().__init__(queue.connection)
        self._queue = queue
        self._credit = credit
        self._member = member
        self._tag = tag

    def _open(self) -> Stream[v1.ConsumeResponse]:
        queue = self._queue
        message = v1.ConsumeRequest(
            group=queue.group,
            partition_group=queue.partition_group,
            queue=queue.name,
            credit=self._credit,
            member=self._member,
            tag=self._tag,
        )
        return self._connection.open("Tasks/Consume", message, v1.ConsumeResponse)

    def _decode(self, response: v1.ConsumeResponse) -> Iterable[Task]:
        # The only other response reports a lost session, and the stream ends after it.
        if response.WhichOneof("kind") == "task":
            task = response.task
            yield Task(
                task.task,
                task.attempt,
                task.value,
                self._queue,
                task.schedule,
                limit_from_wire(task.due_ms),
                task.attempts_used,
                task.max_attempts,
                task.heartbeat_timeout_ms / 1000,
                task.sequence,
                task.sequence_token,
            )
