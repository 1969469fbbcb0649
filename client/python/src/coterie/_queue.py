"""The handle to a task queue, and what its producers get from it."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict, Unpack

from coterie._codec import JSON, Codec
from coterie._consumer import CREDIT_MAX, Consumer
from coterie._error import Error
from coterie._handle import GroupPart
from coterie._listing import paged
from coterie._retry import STREAM_BACKOFF, pauses
from coterie._schedule import Missed, Schedule, schedule_from_wire
from coterie._types import MemberId, limit_from_wire, limit_to_wire, period_to_wire
from coterie._value import Value, check_text, to_bytes
from coterie.v1 import coterie_pb2 as v1

CompleteWhen = Literal["accepted", "acknowledged", "replied"]
"""When a task counts as complete for its producer; see `Queue.submit`."""


class _NoName(str):
    """The default of a name, which differs from a caller's empty one by its identity."""

    __slots__ = ()


_NO_NAME = _NoName()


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
    halt_on_dead_letter: bool = False
    """The setting of `Queue.configure`."""
    halted_sequences: int = 0
    """The number of sequences that wait at a dead letter."""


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
    halts_sequence: bool = False
    """Whether the later tasks of its sequence wait for it."""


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
class Queue(GroupPart):
    """A handle to a task queue. The queue delivers each task to one consumer at a time, until one settles it.

    The group must exist. The queue is created on first use.
    """

    async def submit(  # noqa: PLR0913
        self,
        value: Value,
        *,
        key: str = _NO_NAME,
        max_attempts: int | None = None,
        priority: int = 0,
        complete_when: CompleteWhen = "acknowledged",
        delay: float = 0,
        retention: float | None = None,
        hold: float | None = None,
        member: MemberId | None = None,
        everyone: bool = False,
        sequence: str = _NO_NAME,
    ) -> Submitted:
        """Submits a task of at most 1 MiB, and returns once the cluster has committed it.

        `Submitted.end` waits for the outcome.

        - `key`: if any producer has already submitted a task with this key, that task is returned instead. A key has at
          most 253 bytes. It counts until at least five minutes after its task is done.
        - `max_attempts`: how many times the task may be delivered before it becomes a dead letter, 1 to 1,000. Default:
          5, or 70 in a sequence.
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
        _check_name("key", key)
        _check_name("sequence", sequence)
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
            member=member,
            everyone=everyone,
            sequence=sequence,
        )

        state = await self.connection.write("Tasks/Submit", message, v1.TaskState, self.request)
        return Submitted(self, state.task, state if _has_ended(state) else None)

    def submitted(self, task: int) -> Submitted:
        """Returns a handle to the task with this ID, which another process may have submitted. Sends no request."""
        return Submitted(self, task)

    def typed[T = Any, R = Any](self, codec: Codec[T] = JSON, reply_codec: Codec[R] = JSON) -> TypedQueue[T, R]:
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

    async def configure(self, *, halt_on_dead_letter: bool | None = None) -> QueueInfo:
        """Changes the queue's settings. `None` keeps a setting. Every process may call this when it starts.

        With `halt_on_dead_letter`, a sequence waits at its dead letter until that is redriven in its place or purged.
        Turning it off lets all sequences continue. A new queue has it on.
        """
        message = v1.ConfigureQueueRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        if halt_on_dead_letter is not None:
            message.halt_on_dead_letter = halt_on_dead_letter
        return queue_from_wire(await self.connection.write("Tasks/ConfigureQueue", message, v1.Queue, self.request))

    @paged
    async def waiting_tasks(self) -> AsyncIterator[Iterable[WaitingTask]]:
        """Yields the ready and delayed tasks in submission order.

        The list is read page by page, so it may reflect concurrent changes.
        """
        message = v1.ListWaitingRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        while True:
            page = await self.connection.read("Tasks/ListWaiting", message, v1.ListWaitingResponse)
            yield map(_waiting_task, page.tasks)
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
        """Cancels all ready and delayed tasks. Returns how many were cancelled."""
        message = v1.PurgeWaitingRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        return (await self.connection.write("Tasks/PurgeWaiting", message, v1.CancelTasksResponse, self.request)).count

    @paged
    async def dead_letters(self) -> AsyncIterator[Iterable[DeadLetter]]:
        """Yields the dead letters in submission order.

        The list is read page by page, so it may reflect concurrent changes.
        """
        message = v1.ListDeadRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        while True:
            page = await self.connection.read("Tasks/ListDead", message, v1.ListDeadResponse)
            yield map(_dead_letter, page.letters)
            if not page.more:
                return
            message.after = page.letters[-1].task

    async def redrive(self, task: int | Literal["all"] = "all") -> int:
        """Returns a dead letter to the queue, with its full number of attempts.

        `"all"` redrives all dead letters. Returns how many were redriven. Their producers are not notified again.
        """
        return await self._change_dead("Redrive", task)

    async def purge(self, task: int | Literal["all"] = "all") -> int:
        """Deletes a dead letter. `"all"` deletes all. Returns how many were deleted."""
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
        forbid_overlap: bool = False,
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
        - `forbid_overlap`: skips a due time while an earlier task waits or is held. The tasks are then in the sequence
          with the schedule's name.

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
            forbid_overlap=forbid_overlap,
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

    @paged
    async def schedules(self) -> AsyncIterator[Iterable[Schedule]]:
        """Yields the schedules in the order of their names.

        The list is read page by page, so it may reflect concurrent changes.
        """
        message = v1.ListSchedulesRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        while True:
            page = await self.connection.read("Tasks/ListSchedules", message, v1.ListSchedulesResponse)
            yield map(schedule_from_wire, page.schedules)
            if not page.more:
                return
            message.after = page.schedules[-1].name

    async def _change_dead(self, call: str, task: int | Literal["all"]) -> int:
        if not task:
            raise ValueError(f'task: {task!r} is not a task ID; pass "all" for all dead letters')
        message = v1.DeadRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        if task == "all":
            message.all = True
        else:
            message.task = task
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

    def _json_value(self) -> int:
        """A handler may return the task that it has submitted."""
        return self.id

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
    oldest = limit_from_wire(queue.oldest_ms)
    counts = queue.ready, queue.delayed, queue.held, queue.dead, queue.consumers
    return QueueInfo(*counts, oldest, queue.blocked, queue.halt_on_dead_letter, queue.halted_sequences)


def _check_name(field: str, name: str) -> None:
    """Rejects what a bug can produce, and the wire would take for no name."""
    check_text(field, name)
    if not name and name is not _NO_NAME:
        raise Error("invalid_argument", f"{field}: is empty; give a name, or leave it out")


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


class SubmitOptions(TypedDict, total=False):
    """The keyword parameters of `Queue.submit`."""

    key: str
    max_attempts: int | None
    priority: int
    complete_when: CompleteWhen
    delay: float
    retention: float | None
    hold: float | None
    member: MemberId | None
    everyone: bool
    sequence: str


class ScheduleOptions(TypedDict, total=False):
    """The keyword parameters of `Queue.set_schedule`."""

    cron: str
    time_zone: str
    interval: float | None
    missed: Missed
    grace: float | None
    forbid_overlap: bool
    max_attempts: int | None
    priority: int
    retention: float | None
    hold: float | None


@dataclass(frozen=True)
class TypedQueue[T = Any, R = Any]:
    """A handle that submits values of type `T` and reads replies of type `R`, returned by `Queue.typed`."""

    _queue: Queue
    _codec: Codec[T]
    _reply_codec: Codec[R]

    async def submit(self, value: T, **options: Unpack[SubmitOptions]) -> TypedSubmitted[R]:
        """Submits a task like `Queue.submit`, and returns once the cluster has committed it."""
        return TypedSubmitted(await self._queue.submit(self._codec.encode(value), **options), self._reply_codec)

    def submitted(self, task: int) -> TypedSubmitted[R]:
        """Returns a handle to the task with this ID, like `Queue.submitted`. Sends no request."""
        return TypedSubmitted(self._queue.submitted(task), self._reply_codec)

    async def call(self, value: T, **options: Unpack[SubmitOptions]) -> R:
        """Submits a task, and waits for its reply. Cancelling the wait does not cancel the task."""
        return await (await self.submit(value, **options)).end()

    async def set_schedule(self, name: str, value: T, **options: Unpack[ScheduleOptions]) -> Schedule:
        """Creates or replaces a schedule that submits `value`, like `Queue.set_schedule`."""
        return await self._queue.set_schedule(name, self._codec.encode(value), **options)


@dataclass(frozen=True)
class TypedSubmitted[R = Any]:
    """A handle to a submitted task whose reply has the type `R`."""

    _submitted: Submitted
    _reply_codec: Codec[R]

    @property
    def id(self) -> int:
        """The task's ID within its queue."""
        return self._submitted.id

    def _json_value(self) -> int:
        """A handler may return the task that it has submitted."""
        return self.id

    async def end(self) -> R:
        """Waits like `Submitted.end`, and decodes the reply. The codec reads a missing reply as no bytes."""
        return self._reply_codec.decode(await self._submitted.end() or b"")


def _waiting_task(task: v1.WaitingTask) -> WaitingTask:
    delayed, member = task.status == v1.TASK_STATUS_DELAYED, MemberId(task.member) if task.member else None
    return WaitingTask(
        task.task,
        task.value,
        delayed,
        task.priority,
        task.attempts,
        member,
        task.submitted_ms / 1_000,
        task.sequence,
        task.blocked,
    )


def _dead_letter(letter: v1.DeadLetter) -> DeadLetter:
    member = MemberId(letter.member) if letter.member else None
    return DeadLetter(
        letter.task, letter.value, letter.attempts, letter.reason, member, letter.sequence, letter.halts_sequence
    )
