"""An owned shard, and the runs of the application's work and handlers for it.

| event | work | handlers | then |
|---|---|---|---|
| work returned | | go on | run again after a second |
| work failed | | get 5 s | the sidecar decides whether it runs again |
| release requested | cancelled | finish | released when both have returned |
| validity ended | cancelled | cancelled | run again with the same token, if it is confirmed |
| lost, or a new token | cancelled | cancelled | forgotten |
"""

import asyncio
import math
import weakref
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from coterie._callback import describe
from coterie._clock import now
from coterie._connection import Connection
from coterie._error import Error
from coterie._fence import Fence, revocable
from coterie._log import log, quoted
from coterie._message import Message
from coterie._monitor import RETRY_DELAY
from coterie._run import Run, all_returned, current_run
from coterie._shards import shard_of
from coterie._tasks import Changes, Tasks, spawn
from coterie._types import Token
from coterie._value import reason_to_wire
from coterie.v1 import coterie_pb2 as v1

RERUN_PAUSE = 1.0
"""Seconds that a shard's work pauses after it has returned."""
EARLIER_RUN_TIMEOUT = 5.0
"""Seconds that a run waits for the shard's earlier one. It equals the default release timeout."""
HANDLER_GRACE = 5.0
"""Seconds that running handlers get after their shard's work has failed."""


class Shard:
    """An owned shard, as one run of its work and the handlers that follow that run get it. Any thread may use it.

    The values of one ownership are equal, and share the attributes that you set.
    """

    # What differs between runs is not in the shared dictionary.
    __slots__ = ("__dict__", "__weakref__", "_fence", "_is_ready", "_is_valid")

    def __init__(self, index: int, count: int, fence: Fence, is_valid: Callable[[], bool]) -> None:
        self.index = index
        """The shard's index, from 0."""
        self.token = Token(fence.token)
        """The fencing token, which is greater than that of every earlier owner of the shard."""
        self._count = count
        self._fence = fence
        self._is_valid = is_valid
        self._is_ready = False

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Shard) and self._fence == other._fence

    def __hash__(self) -> int:
        return hash(self._fence)

    def __repr__(self) -> str:
        return f"Shard(index={self.index}, token={self.token})"

    def contains(self, key: str) -> bool:
        """Returns whether a key belongs to this shard."""
        return shard_of(key, self._count) == self.index

    def fence(self) -> Fence:
        """Returns the fence for `Map.fenced`. Its writes fail once this run has failed, or the next has started."""
        return self._fence

    def is_held(self) -> bool:
        """Returns whether this member may act for the shard at this moment, as `Member.guard` does for a leader.

        It stays true while cancelled work writes its last checkpoint. It is false once the run has failed or the next
        has started, except inside a handler that got this value and is not cancelled.
        """
        return self._is_valid()

    def ready(self) -> None:
        """Lets the shard's messages in, if `own_shards` has `wait_for_ready`. Each run of the work calls it."""
        self._is_ready = True


ShardWork = Callable[[Shard], Awaitable[object]]
ShardHandler = Callable[[Shard, Message], Awaitable[object]]


async def until_accepted[T](call: Callable[[], Awaitable[T]]) -> T:
    while True:
        with suppress(Error):
            return await call()
        await asyncio.sleep(RETRY_DELAY)


class StartQueue:
    """Lets as many runs start as the sidecar has allowed, in order."""

    def __init__(self, ask_for_more: Callable[[], None]) -> None:
        self.unreported = 0
        self.waiting: deque[asyncio.Future[None]] = deque()
        self._allowed = 0
        self._ask_for_more = ask_for_more

    async def turn(self) -> None:
        turn = asyncio.get_running_loop().create_future()
        self.waiting.append(turn)
        self.allow(self._allowed)
        if len(self.waiting) == 1:
            self._ask_for_more()
        await turn

    def allow(self, starts: int) -> None:
        """Sets the limit of the starts that the sidecar does not know of."""
        self._allowed = starts
        while self.waiting and self.unreported < starts:
            if not (turn := self.waiting.popleft()).cancelled():
                turn.set_result(None)
                self.unreported += 1


@dataclass
class ShardRuns:
    """The work of one call of `Group.own_shards`, over all its memberships."""

    count: int
    work: ShardWork
    wait_for_ready: bool
    unfinished: set[Run[object]] = field(default_factory=set)
    latest: dict[int, dict[Run[object], Shard]] = field(default_factory=dict)
    """For each shard, the unfinished runs of the last ownership that has started its work."""


@dataclass
class ShardMembership:
    """What the ownerships of one membership share."""

    connection: Connection
    fields: dict[str, Any]
    """The fields that name the member in a request."""
    is_valid: Callable[[], bool]
    starts: StartQueue
    confirmed: Changes = field(default_factory=Changes)
    tasks: Tasks = field(default_factory=set)
    """Cancelled when the membership ends."""


class Ownership:
    """One shard under one token."""

    def __init__(self, index: int, fence: Fence, runs: ShardRuns, membership: ShardMembership) -> None:
        self.token = fence.token
        self.is_releasing = False
        self._index = index
        self._fence = fence
        self._runs = runs
        self._membership = membership
        self._ends_at = math.inf
        self._unfinished: dict[Run[object], Shard] = {}
        self._work: Run[object] | None = None
        self._serving: Shard | None = None
        """The value of the last run, while messages may follow it."""
        self._values: list[Shard] = []
        """The earlier values that a weak dictionary may have as its key, and then that of the last run."""
        self._repeating = spawn(membership.tasks, self._repeat())

    def is_over(self) -> bool:
        return self._ends_at == -math.inf

    def stop(self) -> None:
        """Cancels the work for good, and lets running handlers finish."""
        self._serving = None
        self._repeating.cancel()
        if self._work is not None:
            self._work.cancel()

    def abort(self) -> None:
        """Cancels the current run of the work, and the handlers."""
        self._serving = None
        for run in self._unfinished:
            run.cancel()

    def end(self) -> None:
        self._ends_at = -math.inf
        self.stop()
        self.abort()

    def release(self, by: float) -> None:
        self._ends_at = min(self._ends_at, by)
        self.stop()
        if not self.is_releasing:
            self.is_releasing = True
            spawn(self._membership.tasks, self._release())

    def deliver(self, message: Message, handler: ShardHandler) -> bool:
        """Starts a handler, unless the shard takes no messages at this moment."""
        shard = self._serving
        if shard is None or not self._is_held() or (self._runs.wait_for_ready and not shard._is_ready):
            return False

        self._start("handler", shard, partial(handler, shard, message))
        return True

    def _is_held(self) -> bool:
        # The loop ends a shard before it extends the validity of the others, so another thread reads in this order.
        return self._membership.is_valid() and now() < self._ends_at

    async def _repeat(self) -> None:
        while await self._follow_earlier_runs():
            await self._membership.starts.turn()
            run = self._work = self._start_work()
            await run.cancellation.wait()
            if run.is_cancelled:
                continue

            await all_returned([run])
            error = run.error()
            pause = RERUN_PAUSE if error is None else await self._fail(error)
            if not pause:
                self.end()
                return
            await asyncio.sleep(pause)

        self.release(by=-math.inf)

    async def _follow_earlier_runs(self) -> bool:
        """Waits for the shard's cancelled runs. Returns false if one with this token hangs, which nothing fences."""
        await self._membership.confirmed.until(self._membership.is_valid)
        earlier = self._runs.latest.get(self._index, {})
        if await all_returned((run for run in earlier if run.cancellation.is_set()), EARLIER_RUN_TIMEOUT):
            return True
        log.warning("earlier shard work hangs group=%s shard=%d", quoted(self._fence.group), self._index)
        return earlier is not self._unfinished

    def _start_work(self) -> Run[object]:
        def is_revoked() -> bool:
            caller = current_run()
            if caller and not caller.cancellation.is_set() and self._unfinished.get(caller) is shard:
                return False
            return run.has_failed() or self._work is not run

        fence = revocable(self._fence, is_revoked)
        shard = Shard(self._index, self._runs.count, fence, lambda: self._is_held() and not is_revoked())
        if self._values:
            shard.__dict__ = self._values[-1].__dict__
        self._values = [*filter(weakref.getweakrefcount, self._values), shard]

        self._runs.latest[self._index] = self._unfinished
        run = self._start("work", shard, partial(self._serve, shard))
        return run

    async def _serve(self, shard: Shard) -> None:
        # The starts before this one may have blocked the event loop.
        if not self._is_held():
            return

        self._serving = shard
        try:
            await self._runs.work(shard)
        except BaseException:
            self._serving = None
            raise

    def _start(self, what: str, shard: Shard, function: Callable[[], Awaitable[object]]) -> Run[object]:
        def on_end() -> None:
            del self._unfinished[run]
            self._runs.unfinished.discard(run)
            # The end of the event loop cancels all tasks at once.
            has_obeyed = run.task.cancelled() and (run.is_cancelled or self._repeating.cancelling())
            if not has_obeyed and (error := run.error()) is not None:
                log.warning(
                    "shard %s failed group=%s shard=%d", what, quoted(self._fence.group), self._index, exc_info=error
                )

        run = Run(function)
        run.on_change = on_end
        self._unfinished[run] = shard
        self._runs.unfinished.add(run)
        return run

    async def _fail(self, error: BaseException) -> float:
        """Returns the seconds until the next run, or 0. The sidecar may give the shard away as soon as it is told."""
        await all_returned(self._unfinished, HANDLER_GRACE)
        self.abort()

        membership, text = self._membership, reason_to_wire(describe(error))
        message = v1.FailShardRequest(**membership.fields, shard=self._index, token=self.token, error=text)
        connection = membership.connection
        response = await until_accepted(lambda: connection.read("Groups/FailShard", message, v1.FailShardResponse))
        return response.retry_ms / 1_000

    async def _release(self) -> None:
        if not self.is_over():
            await all_returned(self._unfinished)
        self._ends_at = -math.inf

        released = [v1.ShardToken(shard=self._index, token=self.token)]
        message = v1.ReleaseShardsRequest(**self._membership.fields, shards=released)
        send = partial(self._membership.connection.write, "Groups/ReleaseShards", message, v1.ReleaseShardsResponse)
        # No timeout completes a release that the sidecar has not asked for.
        await until_accepted(send)
