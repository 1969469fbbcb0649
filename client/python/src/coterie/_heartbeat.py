"""Shows the sidecar that a worker's handlers are alive, and cancels those whose tasks are lost."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from coterie._clock import now
from coterie._connection import Connection
from coterie._consumer import Task
from coterie._error import Error
from coterie._http2 import Call
from coterie._log import quoted
from coterie._monitor import CALL_TIMEOUT, ENDED_BY_SIDECAR, LossLog
from coterie._run import Run
from coterie.v1 import coterie_pb2 as v1

BEAT_INTERVAL = 0.25
"""Seconds between two heartbeats. The shortest hold is 1 s."""

Settlement = Callable[[], Awaitable[None]]


@dataclass(eq=False)
class Hold:
    """A task with the stream that has delivered it, and the run of its handler."""

    task: Task
    stream: Call
    run: Run[Settlement]
    is_lost: bool = False
    may_be_held: bool = False
    """Whether the task counts as lost only because the sidecar was silent."""
    unanswered: float = 0
    """For how many seconds the heartbeats have had no response."""


class Heartbeat:
    """Beats for the consumer with a tag while it has unsettled tasks. It stalls with the event loop of the handlers."""

    def __init__(self, connection: Connection, tag: str) -> None:
        self._connection = connection
        self._losses = LossLog()
        self._message = v1.HeartbeatRequest(tag=tag)
        self._holds: set[Hold] = set()
        self._beating: asyncio.Task[None] | None = None

    @contextmanager
    def keep(self, hold: Hold) -> Iterator[None]:
        """Keeps a task for the duration of the block, or cancels its handler."""
        lose = partial(self._lose, hold)
        self._holds.add(hold)
        if self._beating is None or self._beating.done():
            self._losses = LossLog()
            self._beating = asyncio.create_task(self._beat())

        hold.stream.on_end.add(lose)
        if not hold.stream.is_open():
            lose()
        try:
            yield
        finally:
            hold.stream.on_end.discard(lose)
            self._holds.discard(hold)

    def _lose(self, hold: Hold, *, may_be_held: bool = False) -> None:
        if hold.run.cancel():
            hold.is_lost, hold.may_be_held = True, may_be_held
            event = f"task lost queue={quoted(hold.task._queue.name)} task={hold.task.id}"
            self._losses.warn(event, hold.stream, ENDED_BY_SIDECAR)

    def close(self) -> None:
        if self._beating is not None:
            self._beating.cancel()

    async def _beat(self) -> None:
        due = now() + BEAT_INTERVAL
        while True:
            self._losses.expect_wake(BEAT_INTERVAL)
            await asyncio.sleep(due - now())
            due = now() + BEAT_INTERVAL
            # The response says nothing about tasks that arrive after the request.
            if not (holds := tuple(self._holds)):
                return
            sent = now()
            try:
                with self._losses.confirming():
                    await self._confirm(holds)
            except Error:
                for hold in holds:
                    # A pause of this process does not count.
                    hold.unanswered += min(now() - sent, CALL_TIMEOUT)
                    if hold.unanswered >= hold.task._heartbeat_timeout:
                        self._lose(hold, may_be_held=True)

    async def _confirm(self, holds: tuple[Hold, ...]) -> None:
        beat = await self._connection.read("Tasks/Heartbeat", self._message, v1.HeartbeatResponse, within=CALL_TIMEOUT)
        lost = {(task.task, task.attempt) for task in beat.lost}
        for hold in holds:
            hold.unanswered = 0
            if not beat.consumers or (hold.task.id, hold.task.attempt) in lost:
                self._lose(hold)
