"""An owned shard, and the tasks that run the application's work and handlers for it."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Collection, Coroutine
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from coterie._callback import Raised, outcome
from coterie._clock import now
from coterie._map import Fence
from coterie._message import Message
from coterie._shards import shard_of
from coterie._types import Token

RERUN_PAUSE = 1.0
"""Seconds that a shard's work pauses after it has ended by itself."""
EARLIER_RUN_TIMEOUT = 5.0
"""Seconds that a run waits for the shard's earlier one. It equals the default release timeout."""

log = logging.getLogger("coterie")


class Shard:
    """One ownership of a shard, which `Group.own_shards` passes to its work. Any thread may use it."""

    def __init__(self, index: int, count: int, fence: Fence, is_valid: Callable[[], bool]) -> None:
        self.index = index
        """The shard's index, from 0."""
        self.token = Token(fence.token)
        """The fencing token, which is greater than that of every earlier owner of the shard."""
        self._count = count
        self._fence = fence
        self._is_valid = is_valid
        self._ends_at = math.inf

    def __repr__(self) -> str:
        return f"Shard(index={self.index}, token={self.token})"

    def contains(self, key: str) -> bool:
        """Returns whether a key belongs to this shard."""
        return shard_of(key, self._count) == self.index

    def fence(self) -> Fence:
        """Returns the fence of this ownership, for `Map.fenced`.

        A map learns of it only from a write, so make a fenced write before you read a checkpoint.
        """
        return self._fence

    def is_held(self) -> bool:
        """Returns whether this member may act for the shard at this moment, as `Member.guard` does for a leader.

        It stays true while cancelled work writes its last checkpoint before a release.
        """
        # The loop ends a shard before it extends the validity of the others, so another thread reads in this order.
        return self._is_valid() and now() < self._ends_at


ShardWork = Callable[[Shard], Awaitable[object]]
ShardHandler = Callable[[Shard, Message], Awaitable[object]]
Tasks = set[asyncio.Task[None]]


def spawn(tasks: Tasks, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """Starts a task, which stays in the set until it is done."""
    task = asyncio.create_task(work)
    tasks.add(task)
    task.add_done_callback(tasks.discard)
    return task


async def all_done(tasks: Collection[asyncio.Task[None]]) -> None:
    if tasks:
        await asyncio.wait(tasks)


@dataclass
class ShardRuns:
    """The runs of one call of `Group.own_shards`, over all its memberships."""

    tasks: Tasks = field(default_factory=set)
    """All unfinished work and handlers."""
    latest: dict[int, ShardRun] = field(default_factory=dict)
    """Each shard's last run that has started."""

    def tasks_of(self, shard: Shard) -> Tasks:
        """Returns the unfinished work and handlers of one ownership."""
        run = self.latest.get(shard.index)
        return set(run.tasks) if run and run.shard is shard else set()


class ShardRun:
    """A shard's work and handlers during one unbroken period of validity.

    It calls `release` instead of the work if an earlier run with the same token hangs: only a new token fences that.
    """

    def __init__(self, shard: Shard, work: ShardWork, runs: ShardRuns, release: Callable[[], None]) -> None:
        self.shard = shard
        self.tasks: Tasks = set()
        self._runs = runs
        self._release = release
        self._started_or_stopped = asyncio.Event()
        self._working = self._spawn(self._repeat(work))

    def is_working(self) -> bool:
        return not self._working.cancelling()

    def stop(self) -> None:
        """Cancels the work, and lets running handlers finish."""
        if self.is_working():
            self._working.cancel()
        self._started_or_stopped.set()

    def abort(self) -> None:
        """Cancels the work and the handlers."""
        self.stop()
        for task in self.tasks:
            if not task.cancelling():
                task.cancel()

    async def deliver(self, message: Message, handler: ShardHandler) -> bool:
        """Starts a handler after the wait for the earlier run. Returns false if this run has stopped by then."""
        await self._started_or_stopped.wait()
        if accepts := self.is_working() and self.shard.is_held():
            self._spawn(self._call("handler", partial(handler, self.shard, message)))
        return accepts

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = spawn(self._runs.tasks, work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        return task

    async def _take_turn(self) -> bool:
        """Waits for the shard's earlier run, and returns whether this one may start."""
        shard = self.shard
        earlier = self._runs.latest.get(shard.index)
        if earlier and earlier.tasks:
            _, hung = await asyncio.wait(earlier.tasks, timeout=EARLIER_RUN_TIMEOUT)
            if hung:
                log.warning("earlier shard work hangs group=%s shard=%d", shard.fence().group, shard.index)
                if earlier.shard is shard:
                    return False

        self._runs.latest[shard.index] = self
        return True

    async def _repeat(self, work: ShardWork) -> None:
        if not await self._take_turn():
            self._release()
            return
        self._started_or_stopped.set()

        while True:
            if self.shard.is_held():
                await self._call("work", partial(work, self.shard))
            if not self.is_working():
                return
            await asyncio.sleep(RERUN_PAUSE)

    async def _call(self, what: str, function: Callable[[], Awaitable[object]]) -> None:
        # In a task of its own, the application's timeouts do not count as a cancellation of this one.
        result = await asyncio.create_task(outcome(function))
        if isinstance(result, Raised) and (self.is_working() or not isinstance(result.error, asyncio.CancelledError)):
            group = self.shard.fence().group
            log.warning("shard %s failed group=%s shard=%d", what, group, self.shard.index, exc_info=result.error)
