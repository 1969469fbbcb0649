"""Task queues, with their producers and consumers."""

from typing import Any, Unpack

import coterie as aio
from coterie._queue import ScheduleOptions, SubmitOptions
from coterie.sync._call import run
from coterie.sync._wrap import (
    Field,
    Handle,
    StreamIterator,
    Wrapper,
    blocking,
    blocking_handle,
    direct,
    handle,
    listing,
)


class Task(Wrapper[aio.Task]):
    """A task that was delivered to this process; see `coterie.Task`."""

    id = Field[int]()
    attempt = Field[int]()
    value = Field[bytes]()
    schedule = Field[str]()
    due = Field[float | None]()
    attempts_used = Field[int]()
    max_attempts = Field[int]()
    sequence = Field[str]()
    sequence_token = Field[int]()
    fence = direct(aio.Task.fence)
    start = blocking(aio.Task.start)
    ack = blocking(aio.Task.ack)
    reply = blocking(aio.Task.reply)
    fail = blocking(aio.Task.fail)
    requeue = blocking(aio.Task.requeue)
    extend = blocking(aio.Task.extend)


class Consumer(StreamIterator[aio.Consumer, Task]):
    """An iterator over tasks. Closing it returns its unsettled tasks to the queue; see `coterie.Consumer`."""

    def _wrap(self, item: aio.Task) -> Task:
        return Task(item)


class Submitted(Wrapper[aio.Submitted]):
    """A handle to a submitted task; see `coterie.Submitted`."""

    id = Field[int]()
    end = blocking(aio.Submitted.end)
    ends = blocking(aio.Submitted.ends)
    _json_value = direct(aio.Submitted._json_value)

    @property
    def queue(self) -> Queue:
        """The task's queue."""
        return Queue(self._inner.queue)


class TypedSubmitted[R = Any](Wrapper[aio.TypedSubmitted[R]]):
    """A handle to a submitted task whose reply has the type `R`."""

    id = Field[int]()

    def _json_value(self) -> int:
        """A handler may return the task that it has submitted."""
        return self.id

    def end(self) -> R:
        """Waits like `Submitted.end`, and decodes the reply."""
        return run(self._inner.end)


class TypedQueue[T = Any, R = Any](Wrapper[aio.TypedQueue[T, R]]):
    """A handle that submits values of type `T` and reads replies of type `R`; see `coterie.TypedQueue`."""

    def submit(self, value: T, **options: Unpack[SubmitOptions]) -> TypedSubmitted[R]:
        """Submits a task like `Queue.submit`, and returns once the cluster has committed it."""
        return TypedSubmitted(run(lambda: self._inner.submit(value, **options)))

    def submitted(self, task: int) -> TypedSubmitted[R]:
        """Returns a handle to the task with this ID. Sends no request."""
        return TypedSubmitted(self._inner.submitted(task))

    def call(self, value: T, **options: Unpack[SubmitOptions]) -> R:
        """Submits a task, and waits for its reply. Interrupting the wait does not cancel the task."""
        return run(lambda: self._inner.call(value, **options))

    def set_schedule(self, name: str, value: T, **options: Unpack[ScheduleOptions]) -> aio.Schedule:
        """Creates or replaces a schedule that submits `value`, like `Queue.set_schedule`."""
        return run(lambda: self._inner.set_schedule(name, value, **options))


class Queue(Handle[aio.Queue]):
    """A handle to a task queue; see `coterie.Queue`."""

    group = Field[str]()
    submit = blocking_handle(aio.Queue.submit, Submitted)
    submitted = handle(aio.Queue.submitted, Submitted)
    consume = handle(aio.Queue.consume, Consumer)
    get = blocking(aio.Queue.get)
    configure = blocking(aio.Queue.configure)
    waiting_tasks = listing(aio.Queue.waiting_tasks)
    cancel = blocking(aio.Queue.cancel)
    purge_waiting = blocking(aio.Queue.purge_waiting)
    dead_letters = listing(aio.Queue.dead_letters)
    redrive = blocking(aio.Queue.redrive)
    purge = blocking(aio.Queue.purge)
    set_schedule = blocking(aio.Queue.set_schedule)
    delete_schedule = blocking(aio.Queue.delete_schedule)
    schedules = listing(aio.Queue.schedules)

    def typed[T = Any, R = Any](
        self, codec: aio.Codec[T] = aio.JSON, reply_codec: aio.Codec[R] = aio.JSON
    ) -> TypedQueue[T, R]:
        """Returns a handle that encodes values and decodes replies, for a `Worker` with the same codecs."""
        return TypedQueue(self._inner.typed(codec, reply_codec))
