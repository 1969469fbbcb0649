"""Follows the shards of a member, and starts, stops and releases them.

As for a leader, shards are valid from before the SelfShards call that confirmed them, and a push only triggers a call.
"""

import asyncio
import math
from collections.abc import Iterable, Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from functools import partial

from coterie._clock import now
from coterie._error import Error
from coterie._fence import Fence
from coterie._handle import Handle
from coterie._log import log, quoted
from coterie._member import Member, rejoining
from coterie._message import Message, Messages, Receiver
from coterie._monitor import (
    CALL_TIMEOUT,
    ENDED_BY_SIDECAR,
    NO_QUORUM,
    RELEASE_TIMED_OUT,
    RETRY_DELAY,
    Monitor,
    confirmation_interval,
)
from coterie._ownership import (
    Ownership,
    ShardHandler,
    ShardMembership,
    ShardRuns,
    ShardWork,
    StartQueue,
    until_accepted,
)
from coterie._run import all_returned
from coterie._tasks import Tasks, spawn
from coterie._types import milliseconds
from coterie.v1 import coterie_pb2 as v1

SHARDS_MAX = 4_096
"""The most shards that a group can have."""
START_INTERVAL = 0.05
"""Seconds between two SelfShards calls while runs wait for their start."""


@dataclass
class ShardRunner:
    """One call of `Group.own_shards`. It outlasts its memberships, as their work may."""

    group: Handle
    count: int
    work: ShardWork
    max_shards: int | None
    rebalance_delay: float | None
    receivers: Mapping[str, ShardHandler]
    wait_for_ready: bool

    def __post_init__(self) -> None:
        if not isinstance(self.count, int) or not 1 <= self.count <= SHARDS_MAX:
            raise Error("invalid_argument", f"count: is {self.count!r}; choose 1 to {SHARDS_MAX} shards")
        if self.max_shards is not None and not (isinstance(self.max_shards, int) and self.max_shards >= 0):
            raise Error("invalid_argument", f"max_shards: is {self.max_shards!r}; give an int from 0, or None")
        delay = self.rebalance_delay
        if delay is not None and not (isinstance(delay, int | float) and 0 <= delay < math.inf):
            raise Error("invalid_argument", f"rebalance_delay: is {delay!r}; give a number of seconds from 0")

    async def run(self, request: v1.JoinRequest) -> None:
        """Owns shards until it is cancelled, or the test that started it has ended."""
        runs = ShardRuns(self.count, self.work, self.wait_for_ready)
        try:
            await rejoining(self.group.connection, request, lambda member: _OwnedShards(self, runs, member).run())
        finally:
            await all_returned(runs.unfinished)


class _OwnedShards:
    """The shards of one membership."""

    def __init__(self, runner: ShardRunner, runs: ShardRuns, member: Member) -> None:
        group = runner.group
        self._runner = runner
        self._runs = runs
        self._member = member
        self._connection = group.connection
        self._monitor = Monitor(self._on_lapse)
        member._on_shards_changed = self._monitor.call_now.set

        fields = {"group": group.name, "partition_group": group.partition_group, "member": member.id}
        self._shared = ShardMembership(group.connection, fields, self._is_valid, StartQueue(self._monitor.call_now.set))
        self._shards: dict[int, Ownership] = {}
        self._cursor = 0
        self._is_stopping = False
        self._refreshed = asyncio.Event()
        """Set after the next SelfShards call that starts."""
        self._deliveries: Tasks = set()

    async def run(self) -> None:
        """Owns shards until the membership ends. A cancellation stops gracefully."""
        runner = self._runner
        async with AsyncExitStack() as cleanup:
            cleanup.push_async_callback(self._end)
            # No message must find an owner that does not receive.
            for name, handler in runner.receivers.items():
                receiver = await cleanup.enter_async_context(Messages._of(runner.group, name).receive(self._member.id))
                await receiver._register()
                spawn(self._shared.tasks, self._receive(receiver, handler))

            await self._take(runner.max_shards, runner.rebalance_delay)
            spawn(self._shared.tasks, self._monitor.run(self._confirm))
            try:
                await self._member.ended()
            except asyncio.CancelledError:
                await self._drain()
                raise
            self._lose(list(self._shards), "the membership ended")

    async def _take(self, most: int | None, delay: float | None) -> None:
        message = v1.TakeShardsRequest(
            **self._shared.fields,
            shards=self._runner.count,
            max_shards=None if most is None else min(most, self._runner.count),
            rebalance_delay_ms=None if delay is None else milliseconds(delay),
        )
        await self._connection.write("Groups/TakeShards", message, v1.TakeShardsResponse)

    async def _drain(self) -> None:
        """Stops all work. The sidecar asks for each shard, so that slow work delays no other.

        Without a quorum it cannot, and the end of the membership frees them all.
        """
        asking = spawn(self._shared.tasks, until_accepted(partial(self._take, 0, None)))
        self._is_stopping = True
        for ownership in self._shards.values():
            ownership.stop()
        await all_returned(self._runs.unfinished)

        # Until the sidecar has asked, it delivers messages, which must return to their senders.
        await asyncio.wait((asking,), timeout=CALL_TIMEOUT)

    async def _end(self) -> None:
        self._forget(tuple(self._shards))
        self._monitor.set_validity(-math.inf)
        for task in self._shared.tasks:
            task.cancel()

        self._is_stopping = True
        self._refreshed.set()
        if self._deliveries:
            await asyncio.wait(self._deliveries)

    async def _confirm(self) -> float:
        starts = self._shared.starts
        refreshed, self._refreshed = self._refreshed, asyncio.Event()
        message = v1.SelfShardsRequest(**self._shared.fields, after=self._cursor, started=starts.unreported)
        sent_at = now()
        try:
            report = await self._connection.read("Groups/SelfShards", message, v1.OwnedShards, within=CALL_TIMEOUT)
        finally:
            refreshed.set()

        self._apply(sent_at, report)
        starts.unreported -= message.started
        if not self._is_valid():
            return RETRY_DELAY

        self._shared.confirmed.notify()
        starts.allow(report.starts)
        return START_INTERVAL if starts.waiting else confirmation_interval(report.valid_ms / 1_000)

    def _apply(self, sent_at: float, report: v1.OwnedShards) -> None:
        tokens = {listed.shard: listed.token for listed in report.shards}
        changed = self._shards.keys() if report.whole else self._shards.keys() & {*report.lost, *tokens}
        lost = [index for index in changed if self._shards[index].token != tokens.get(index)]
        self._lose(lost, RELEASE_TIMED_OUT if all(self._shards[i].is_releasing for i in lost) else ENDED_BY_SIDECAR)

        group = self._runner.group
        for listed in report.shards:
            index = listed.shard
            if index not in self._shards:
                fence = Fence(group=group.name, partition_group=group.partition_group, shard=index, token=listed.token)
                self._shards[index] = Ownership(index, fence, self._runs, self._shared)
            if listed.releasing:
                self._shards[index].release(by=sent_at + listed.release_ms / 1_000)
            elif self._is_stopping:
                self._shards[index].stop()

        self._cursor = report.cursor
        self._monitor.set_validity(sent_at + report.valid_ms / 1_000)

    def _is_valid(self) -> bool:
        return now() < self._monitor.valid_until and self._member._stream.call.is_open()

    def _on_lapse(self) -> None:
        self._warn(self._shards, NO_QUORUM)
        self._shared.starts.allow(0)
        for ownership in self._shards.values():
            ownership.abort()

    def _lose(self, indexes: list[int], cause: str) -> None:
        # After a lapse, the loss is logged already.
        self._monitor.check()
        if now() < self._monitor.valid_until:
            self._warn(indexes, cause)
        self._forget(indexes)

    def _warn(self, indexes: Iterable[int], cause: str) -> None:
        if count := sum(not self._shards[index].is_over() for index in indexes):
            event = f"shards lost group={quoted(self._runner.group.name)} count={count}"
            self._monitor.losses.warn(event, self._member._stream.call, cause)

    def _forget(self, indexes: Iterable[int]) -> None:
        for index in indexes:
            self._shards.pop(index).end()

    async def _receive(self, receiver: Receiver, handler: ShardHandler) -> None:
        # A registered receiver fails only with its client.
        with suppress(Error):
            async for message in receiver:
                if message.key:
                    spawn(self._deliveries, self._deliver(message, handler))
                else:
                    log.warning(
                        "message without a key dropped, use send_to_owner group=%s", quoted(self._runner.group.name)
                    )

    async def _deliver(self, message: Message, handler: ShardHandler) -> None:
        """Starts the handler, or returns the message to its sender, who tries again."""
        if self._ownership_for(message) is None and not self._is_stopping:
            # The message may have overtaken the grant.
            self._monitor.call_now.set()
            await self._refreshed.wait()

        ownership = self._ownership_for(message)
        if ownership is None or not ownership.deliver(message, handler):
            # If this fails, the sender has given up or will.
            with suppress(Error):
                await message._respond(v1.ReplyRequest(message=message._id, not_owner=True))

    def _ownership_for(self, message: Message) -> Ownership | None:
        ownership = self._shards.get(message._shard)
        return ownership if ownership is not None and ownership.token == message._token else None
