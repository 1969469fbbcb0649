"""Shows the sidecar that a worker's handlers are alive, and cancels those whose tasks are lost."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from coterie import _released
from coterie._error import Error
from coterie._http2 import Call
from coterie._queue import Queue, Task
from coterie._traces import create_untraced_task
from coterie.v1 import coterie_pb2 as v1

BEAT_INTERVAL = 0.25
"""Seconds between two heartbeats. The shortest hold is 1 s."""
BEAT_TIMEOUT = 1.0

log = logging.getLogger("coterie")


@dataclass(eq=False)
class Hold:
    """A task with the stream that has delivered it, and its running handler."""

    task: Task
    stream: Call
    handler: asyncio.Task[Any]
    is_lost: bool = False
    unanswered: float = 0
    """For how many seconds the heartbeats have had no response."""

    def lose(self) -> None:
        if not self.is_lost and self.handler.cancel():
            log.warning("task lost, cancelling its handler queue=%s task=%d", self.task._queue.name, self.task.id)
        self.is_lost = True


class Heartbeat:
    """Beats for the consumer with a tag while a handler runs. It runs on their loop, so it stalls with them."""

    def __init__(self, queue: Queue, tag: str) -> None:
        self._connection = queue.connection
        self._message = v1.HeartbeatRequest(tag=tag)
        self._holds: set[Hold] = set()
        self._beating: asyncio.Task[None] | None = None

    @contextmanager
    def keep(self, hold: Hold) -> Iterator[Hold]:
        """Keeps a task for the duration of the block, or cancels its handler."""
        extending = None
        if not hold.task.max_attempts:
            extending = asyncio.create_task(_released.extend(hold.task, hold.lose))
        else:
            self._holds.add(hold)
            if self._beating is None or self._beating.done():
                self._beating = create_untraced_task(self._connection.tracer, self._beat())

        hold.stream.on_end.add(hold.lose)
        if not hold.stream.is_open():
            hold.lose()
        try:
            yield hold
        finally:
            hold.stream.on_end.discard(hold.lose)
            self._holds.discard(hold)
            if extending is not None:
                extending.cancel()

    def stop(self) -> None:
        if self._beating is not None:
            self._beating.cancel()

    async def _beat(self) -> None:
        due = time.monotonic() + BEAT_INTERVAL
        while True:
            await asyncio.sleep(due - time.monotonic())
            due = time.monotonic() + BEAT_INTERVAL
            # The response says nothing about tasks that arrive after the request.
            if not (holds := tuple(self._holds)):
                return
            sent = time.monotonic()
            try:
                response = await self._connection.read(
                    "Tasks/Heartbeat", self._message, v1.HeartbeatResponse, within=BEAT_TIMEOUT
                )
            except Error:
                for hold in holds:
                    # A pause of this process does not count.
                    hold.unanswered += min(time.monotonic() - sent, BEAT_TIMEOUT)
                    if hold.unanswered >= hold.task._heartbeat_timeout:
                        hold.lose()
                continue

            lost = {(task.task, task.attempt) for task in response.lost}
            for hold in holds:
                hold.unanswered = 0
                if not response.consumers or (hold.task.id, hold.task.attempt) in lost:
                    hold.lose()
