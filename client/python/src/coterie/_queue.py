"""A handle of one task queue of a group."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass, field
from typing import Literal

from google.protobuf.message import Message

from coterie._clock import Deadline, now
from coterie._error import Error
from coterie._handle import Handle
from coterie._map import Fence
from coterie._resume import PAUSE_MAX, PAUSE_MIN, Resumed
from coterie._stream import Stream
from coterie._types import MemberId
from coterie._value import Value, to_bytes
from coterie.v1 import coterie_pb2 as v1

CompleteWhen = Literal["accepted", "acknowledged", "replied"]
"""When a task counts as processed; see `Queue.submit`."""

CREDIT_MAX = 256
"""How many tasks a consumer can hold at once."""
SETTLE_TIMEOUTS = 4
"""How long what came of a task is repeated, in time-outs of the client: longer than an election takes."""


def _milliseconds(seconds: float | None) -> int:
    """At least one, unless it is none: 0 would say that there is no limit."""
    return 0 if seconds is None else max(math.ceil(seconds * 1_000), 1)


@dataclass(frozen=True, slots=True)
class QueueInfo:
    """How a queue stands."""

    ready: int
    """Tasks that wait for a consumer."""
    delayed: int
    """Tasks whose delay has not passed."""
    held: int
    """Tasks that a consumer has."""
    dead: int
    """Tasks that failed, or were tried as often as they may be."""
    consumers: int
    oldest: float | None
    """When the oldest of those that wait for a consumer was submitted, as `time.time()` counts; `None`: none waits."""


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """A task that failed, or was given to a consumer as often as it may be. It stays until somebody says
    `Queue.redrive` or `Queue.purge`."""

    id: int
    """Names the task within its queue."""
    value: bytes
    """What was to be done."""
    attempts: int
    """How often it was given to a consumer."""
    reason: str
    """Why it failed."""
    member: MemberId | None
    """Whom it was for; `None`: any consumer."""


@dataclass(frozen=True, slots=True)
class WaitingTask:
    """A task that is ready or delayed."""

    id: int
    """Names the task within its queue."""
    value: bytes
    """What is to be done."""
    delayed: bool
    """Whether it waits for a delay or a backoff to pass."""
    priority: int
    attempts: int
    """How often it was delivered."""
    member: MemberId | None
    """The member that it is for; `None`: any consumer."""
    submitted: float
    """When it was submitted, as `time.time()` counts."""


@dataclass(frozen=True, kw_only=True)
class Queue(Handle):
    """Each task is given to one consumer at a time, until one says that it is done.

    The group must exist; the queue is made by whoever uses it first.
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
    ) -> Submitted:
        """Adds a task of up to 1 MiB; returns once it is on the disks of a majority. `Submitted.end` tells what comes
        of it.

        Consumers may begin it at most `max_attempts` times, 1 to 1,000 (default 5); then it is a dead letter. Tasks
        of a higher `priority`, 0 to 255, are given first; among equals, the one that came first.

        It counts as processed when a consumer has settled it. With `replied` no consumer can acknowledge it without a
        reply. With `accepted` it counts as soon as it is taken, and nothing is kept of its end: `Submitted.end` fails
        with `task_unknown` once it is done.

        It is not given to a consumer before `delay` has passed; then it waits for one for `retention` at most, and is a
        dead letter after that. A consumer may work on it for `hold`, a second or more, unless it says `Task.extend`; then
        another is given it. All in seconds, to a tenth, up to 366 days; `None`: without end.

        With `member` only consumers of that member of the group are given it (`Queue.consume`), and it fails when the
        member leaves. For `everyone` each member that the group has at that moment is given a copy; `Submitted.ends`
        tells what came of them.

        A task that was submitted under the same `key` before, by whoever, is this one. A key has up to 253 bytes, and a
        queue remembers the last 10,000, with up to 1 MiB.
        """
        if max_attempts == 0:
            raise ValueError("max_attempts: 0 is not 1 to 1,000")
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
            delay_ms=_milliseconds(delay or None),
            retention_ms=_milliseconds(retention),
            hold_ms=_milliseconds(hold),
            member=member or 0,
            everyone=everyone,
        )
        state = await self.connection.write("Tasks/Submit", message, v1.TaskState, self.request)
        return Submitted(self, state.task, state if _has_ended(state) else None)

    def submitted(self, task: int) -> Submitted:
        """A task that was submitted before, perhaps by another process."""
        return Submitted(self, task)

    def consume(self, credit: int = 1, *, member: MemberId | None = None) -> Consumer:
        """Becomes a consumer that is given at most `credit` tasks at once, 1 to 256, when it is first asked for one.

        With `member`, a member of the group, it is also given what is for that one alone, and its copy of what is for
        everyone. It fails with `member_unknown` once the member has left and it has to consume again.
        """
        if not 1 <= credit <= CREDIT_MAX:
            raise ValueError(f"credit: {credit} is not 1 to {CREDIT_MAX}")
        return Consumer(self, credit, member or 0)

    async def get(self) -> QueueInfo:
        """How it stands."""
        message = v1.GetQueueRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        return queue_from_wire(await self.connection.read("Tasks/Get", message, v1.Queue))

    async def waiting_tasks(self) -> AsyncIterator[WaitingTask]:
        """The ready and delayed tasks, in the order of their submission. They are read page by page: what changes
        meanwhile may show."""
        message = v1.ListWaitingRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        while True:
            page = await self.connection.read("Tasks/ListWaiting", message, v1.ListWaitingResponse)
            for of in page.tasks:
                delayed, member = of.status == v1.TASK_STATUS_DELAYED, MemberId(of.member) if of.member else None
                yield WaitingTask(of.task, of.value, delayed, of.priority, of.attempts, member, of.submitted_ms / 1_000)
            if not page.more:
                return
            message.after = page.tasks[-1].task

    async def cancel(self, task: int) -> bool:
        """Removes a task if it is ready or delayed, and returns whether it was. Its producer gets `task_failed` with
        the message `cancelled`."""
        message = v1.CancelTaskRequest(
            group=self.group, partition_group=self.partition_group, queue=self.name, task=task
        )
        cancelled = await self.connection.write("Tasks/CancelTask", message, v1.CancelTasksResponse, self.request)
        return cancelled.count > 0

    async def purge_waiting(self) -> int:
        """Cancels all ready and delayed tasks, at most 10,000 at a time. Returns how many it cancelled."""
        message = v1.PurgeWaitingRequest(group=self.group, partition_group=self.partition_group, queue=self.name)
        return (await self.connection.write("Tasks/PurgeWaiting", message, v1.CancelTasksResponse, self.request)).count

    async def dead_letters(self) -> AsyncIterator[DeadLetter]:
        """The dead letters, in the order of their submission. They are read page by page: what changes meanwhile may
        show."""
        after = 0
        while True:
            message = v1.ListDeadRequest(
                group=self.group, partition_group=self.partition_group, queue=self.name, after=after
            )
            page = await self.connection.read("Tasks/ListDead", message, v1.ListDeadResponse)
            for of in page.letters:
                member = MemberId(of.member) if of.member else None
                yield DeadLetter(of.task, of.value, of.attempts, of.reason, member)
            if not page.more:
                return
            after = page.letters[-1].task

    async def redrive(self, task: int | None = None) -> int:
        """Makes a dead letter a task again, with as many attempts as before; `None`: all, at most 10,000 at a time.
        Gives how many there were. Their producers are told nothing more."""
        return await self._change_dead("Redrive", task)

    async def purge(self, task: int | None = None) -> int:
        """Removes a dead letter; `None`: all, at most 10,000 at a time. Gives how many there were."""
        return await self._change_dead("Purge", task)

    async def _change_dead(self, call: str, task: int | None) -> int:
        if task == 0:
            raise ValueError("task: 0 is none")
        message = v1.DeadRequest(
            group=self.group, partition_group=self.partition_group, queue=self.name, task=task or 0
        )
        return (await self.connection.write(f"Tasks/{call}", message, v1.DeadResponse, self.request)).count


@dataclass(frozen=True, slots=True)
class MemberEnd:
    """What came of a member's copy of a task for everyone."""

    status: Literal["done", "failed", "left"]
    """`left`: the member left the group before."""
    reply: bytes | None
    """Of one that is done, if there is one."""
    reason: str
    """Of one that failed."""


@dataclass(frozen=True, slots=True)
class Submitted:
    """A task that was taken."""

    queue: Queue
    id: int
    """Names the task within its queue; see `Queue.submitted`."""
    _end: v1.TaskState | None = field(default=None, repr=False, compare=False)
    """If it was known when it was submitted: the queue may keep it no more."""

    async def end(self) -> bytes | None:
        """Waits until a consumer has settled the task, however long that takes, also across a restart of the sidecar;
        gives the reply, if there is one. Fails with `task_failed` if it is a dead letter."""
        state = await self._settled()
        if state.status == v1.TASK_STATUS_FAILED:
            raise Error("task_failed", state.reason)
        return state.reply if state.HasField("reply") else None

    async def ends(self) -> dict[MemberId, MemberEnd]:
        """Waits in the same way for the end of a task for everyone: until each member has done its copy, failed or left.

        Gives what came of it with each, by the member's id; that some failed is no error. Empty if the task was not for
        everyone.
        """
        return {MemberId(of.member): _member_end(of) for of in (await self._settled()).members}

    async def _settled(self) -> v1.TaskState:
        if self._end is not None:
            return self._end
        queue = self.queue
        message = v1.WaitTaskRequest(
            group=queue.group, partition_group=queue.partition_group, queue=queue.name, task=self.id
        )
        pause = PAUSE_MIN
        while True:
            try:
                state = await queue.connection.read("Tasks/Wait", message, v1.TaskState)
            except Error as error:
                if error.retry == "never":
                    raise
                await asyncio.sleep(pause)
                pause = min(pause * 2, PAUSE_MAX)
                continue
            if _has_ended(state):
                return state


def queue_from_wire(queue: v1.Queue) -> QueueInfo:
    oldest = queue.oldest_ms / 1_000 if queue.oldest_ms else None
    return QueueInfo(queue.ready, queue.delayed, queue.held, queue.dead, queue.consumers, oldest)


def _has_ended(state: v1.TaskState) -> bool:
    return state.status in {v1.TASK_STATUS_DONE, v1.TASK_STATUS_FAILED}


def _member_end(of: v1.MemberState) -> MemberEnd:
    if of.status == v1.TASK_STATUS_FAILED:
        return MemberEnd("failed", None, of.reason)
    if of.status == v1.TASK_STATUS_LEFT:
        return MemberEnd("left", None, "")
    return MemberEnd("done", of.reply if of.HasField("reply") else None, "")


@dataclass(frozen=True, slots=True)
class Task:
    """A task that this process was given. Who neither settles it nor ends its consumer keeps it.

    Settling fails with `task_unknown` if it is another's by now. It is repeated for four time-outs of the client; if it fails
    even so, end the consumer, and others are given the task.
    """

    id: int
    """Names the task within its queue."""
    attempt: int
    """The how many-th consumer this is, from 1 on. Above 1 somebody may have done a part of it."""
    value: bytes
    """What is to be done."""
    _queue: Queue = field(repr=False)

    def fence(self) -> Fence:
        """The fence of this attempt, for `Map.fenced`."""
        queue = self._queue
        return Fence(group=queue.group, partition_group=queue.partition_group, task=self.id, token=self.attempt)

    async def ack(self) -> None:
        """It is done. Returns once that is on the disks of a majority."""
        await self._settle("Ack", v1.AckRequest)

    async def reply(self, reply: Value | None) -> None:
        """It is done, with a reply for its producer. `None` is the same as `ack`."""
        await self._settle("Ack", v1.AckRequest, reply=None if reply is None else to_bytes(reply, "reply"))

    async def fail(self, reason: str) -> None:
        """It failed for good, and becomes a dead letter. Up to 253 bytes say why."""
        await self._settle("Fail", v1.FailRequest, reason=reason)

    async def requeue(self, delay: float | None = None) -> None:
        """Somebody else is to try after `delay` seconds, unless this was the last attempt. Without a delay the pause
        is 250 ms and doubles with each attempt, up to a minute."""
        delay_ms = None if delay is None else _milliseconds(delay or None)
        await self._settle("Requeue", v1.RequeueRequest, delay_ms=delay_ms)

    async def extend(self, hold: float | None = None) -> Deadline:
        """This consumer needs it for so many seconds more, from now on; `None`: for as long as it had at first.

        Gives until when surely nobody else is given it, as long as the consumer is there: a few seconds at most, since
        that is how long the sidecar can vouch for anything. Ask again before.
        """
        asked_at = now()
        extended = await self._settle("Extend", v1.ExtendRequest, hold_ms=_milliseconds(hold))
        return Deadline(asked_at + extended.valid_ms / 1_000)

    async def _settle(
        self, call: str, request: Callable[..., Message], **said: str | bytes | int | None
    ) -> v1.SettleResponse:
        queue = self._queue
        message = request(
            group=queue.group,
            partition_group=queue.partition_group,
            queue=queue.name,
            task=self.id,
            attempt=self.attempt,
            **said,
        )
        within = SETTLE_TIMEOUTS * queue.connection.timeout
        return await queue.connection.write(f"Tasks/{call}", message, v1.SettleResponse, within=within)


class Consumer(Resumed[v1.ConsumeResponse, Task]):
    """A consumer of a queue. When it ends, others are given what it has not settled, at once.

    Consumes again by itself after a broken connection, a restart of the sidecar or a lost session. Ends when the group
    is deleted; fails with `group_unknown` if there never was one.
    """

    ends = frozenset({"group_unknown"})

    def __init__(self, queue: Queue, credit: int, member: int) -> None:
        super().__init__(queue.connection)
        self._queue = queue
        self._credit = credit
        self._member = member

    def _open(self) -> Stream[v1.ConsumeResponse]:
        queue = self._queue
        message = v1.ConsumeRequest(
            group=queue.group,
            partition_group=queue.partition_group,
            queue=queue.name,
            credit=self._credit,
            member=self._member,
        )
        return self._connection.open("Tasks/Consume", message, v1.ConsumeResponse)

    def _take(self, said: v1.ConsumeResponse) -> Iterable[Task]:
        # All else it can say is that the session is lost; then the stream ends.
        if said.WhichOneof("kind") == "task":
            yield Task(said.task.task, said.task.attempt, said.task.value, self._queue)
