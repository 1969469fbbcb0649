"""A consumer of a queue, and the tasks that it gets."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from google.protobuf.message import Message

from coterie._clock import Deadline, now
from coterie._fence import Fence
from coterie._handle import GroupPart
from coterie._resume import ReconnectingIterator
from coterie._retry import RetryPolicy, policy_to_wire
from coterie._stream import Stream
from coterie._types import limit_from_wire, limit_to_wire
from coterie._value import Value, reason_to_wire, to_bytes
from coterie.v1 import coterie_pb2 as v1

CREDIT_MAX = 256
"""The most tasks that a consumer can hold at once."""
SETTLE_TIMEOUTS = 4
"""How long a settlement is retried, as a multiple of the client's timeout. It outlasts an election."""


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
    _queue: GroupPart = field(repr=False)
    schedule: str = ""
    """The schedule that submitted the task; empty if a producer did."""
    due: float | None = None
    """For the task of a schedule, its due time in Unix seconds."""
    attempts_used: int = 0
    """How many attempts are used, including this one."""
    max_attempts: int = 0
    """How many attempts are allowed."""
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

        From a consumer's first report on, only the tasks that it has started use an attempt when it ends.
        """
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
        retry = None if policy is None else policy_to_wire(policy)
        await self._settle("Requeue", v1.RequeueRequest, delay_ms=delay_ms, reason=reason_to_wire(reason), retry=retry)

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

    async def _write[A: Message](
        self, call: str, request: Callable[..., Message], answer: type[A], **fields: object
    ) -> A:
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

    def __init__(
        self, queue: GroupPart, credit: int, member: int, tag: str = "", confirm_timeout_ms: int | None = None
    ) -> None:
        super().__init__(queue.connection)
        self._queue = queue
        self._request = v1.ConsumeRequest(
            group=queue.group,
            partition_group=queue.partition_group,
            queue=queue.name,
            credit=credit,
            member=member,
            tag=tag,
            confirm_timeout_ms=confirm_timeout_ms,
        )

    def _open(self) -> Stream[v1.ConsumeResponse]:
        return self._connection.open("Tasks/Consume", self._request, v1.ConsumeResponse)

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
