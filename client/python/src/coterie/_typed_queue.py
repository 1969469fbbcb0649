"""The producer's side of a `Worker`: tasks and replies as typed values."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Generic, TypedDict, TypeVar, Unpack

from coterie._codec import Codec
from coterie._schedule import Missed, Schedule
from coterie._types import MemberId

if TYPE_CHECKING:
    from coterie._queue import CompleteWhen, Queue, Submitted

T = TypeVar("T")
R = TypeVar("R")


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
    max_attempts: int | None
    priority: int
    retention: float | None
    hold: float | None


@dataclass(frozen=True)
class TypedQueue(Generic[T, R]):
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
class TypedSubmitted(Generic[R]):
    """A handle to a submitted task whose reply has the type `R`."""

    _submitted: Submitted
    _reply_codec: Codec[R]

    @property
    def id(self) -> int:
        """The task's ID within its queue."""
        return self._submitted.id

    async def end(self) -> R:
        """Waits like `Submitted.end`, and decodes the reply. The codec reads a missing reply as no bytes."""
        return self._reply_codec.decode(await self._submitted.end() or b"")
