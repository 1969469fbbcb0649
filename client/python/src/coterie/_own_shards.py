"""Follows the shards of a member, and starts, stops and releases them.

As for a leader, shards are valid from before the SelfShards call that confirmed them, and a push only triggers a call.

| event | work | handlers | then |
|---|---|---|---|
| release requested | cancelled | finish | released when both have returned |
| validity ended | cancelled | cancelled | run again with the same token, if it is confirmed |
| lost, or a new token | cancelled | cancelled | forgotten |
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any

from coterie._clock import now
from coterie._error import Error
from coterie._map import Fence
from coterie._member import CALL_TIMEOUT, RETRY_DELAY, Member, confirmation_interval, pause_after_failed_join
from coterie._message import Message, Receiver
from coterie._shard_run import Shard, ShardHandler, ShardRun, ShardRuns, ShardWork, Tasks, all_done, spawn
from coterie._types import milliseconds
from coterie.v1 import coterie_pb2 as v1

if TYPE_CHECKING:
    from coterie._group import Group

SHARDS_MAX = 4_096
"""The most shards that a group can have."""

log = logging.getLogger("coterie")


@dataclass
class ShardRunner:
    """One call of `Group.own_shards`. It outlasts its memberships, as their work may."""

    group: Group
    count: int
    work: ShardWork
    max_shards: int | None
    rebalance_delay: float | None
    metadata: Mapping[str, str] | None
    receivers: Mapping[str, ShardHandler]
    runs: ShardRuns = field(default_factory=ShardRuns)

    def __post_init__(self) -> None:
        if not isinstance(self.count, int) or not 1 <= self.count <= SHARDS_MAX:
            raise Error("invalid_argument", f"count: is {self.count!r}; choose 1 to {SHARDS_MAX} shards")
        if self.max_shards is not None and not (isinstance(self.max_shards, int) and self.max_shards >= 0):
            raise Error("invalid_argument", f"max_shards: is {self.max_shards!r}; give an int from 0, or None")
        delay = self.rebalance_delay
        if delay is not None and not (isinstance(delay, int | float) and 0 <= delay < math.inf):
            raise Error("invalid_argument", f"rebalance_delay: is {delay!r}; give a number of seconds from 0")

    async def run(self) -> None:
        """Owns shards until it is cancelled, or the test that started it has ended."""
        generation = self.group.connection.generation
        try:
            while self.group.connection.generation == generation:
                try:
                    async with self.group.join(self.metadata, candidate=False) as member:
                        await _OwnedShards(self, member).run()
                except Error as error:
                    await pause_after_failed_join(self.group.name, error)
        finally:
            await self.returned()

    async def returned(self) -> None:
        await all_done(self.runs.tasks)


async def _until_accepted(call: Callable[[], Awaitable[object]]) -> None:
    while True:
        with suppress(Error):
            await call()
            return
        await asyncio.sleep(RETRY_DELAY)


class _OwnedShards:
    """The shards of one membership."""

    def __init__(self, runner: ShardRunner, member: Member) -> None:
        group = runner.group
        self._runner = runner
        self._member = member
        self._connection = group.connection
        self._group_fields: dict[str, Any] = {"group": group.name, "partition_group": group.partition_group}
        self._shards: dict[int, Shard] = {}
        self._runs: dict[int, ShardRun] = {}
        self._releasing: set[int] = set()
        self._valid_until = -math.inf
        self._expiry: asyncio.TimerHandle | None = None
        self._is_paused = True
        """Whether the end of the validity has cancelled all runs."""
        self._is_stopping = False
        self._refreshed = asyncio.Event()
        """Set after the next SelfShards call that starts."""
        self._background: Tasks = set()
        self._deliveries: Tasks = set()

    async def run(self) -> None:
        """Owns shards until the membership ends. A cancellation stops gracefully."""
        runner = self._runner
        async with AsyncExitStack() as cleanup:
            cleanup.push_async_callback(self._end)
            # No message must find an owner that does not receive.
            for name, handler in runner.receivers.items():
                receiver = await cleanup.enter_async_context(runner.group.messages(name).receive(self._member.id))
                await receiver._register()
                spawn(self._background, self._receive(receiver, handler))

            await self._take(runner.max_shards, runner.rebalance_delay)
            spawn(self._background, self._monitor())
            try:
                await self._member.ended()
            except asyncio.CancelledError:
                await self._drain()
                raise

    async def _take(self, most: int | None, delay: float | None) -> None:
        message = v1.TakeShardsRequest(
            **self._group_fields,
            member=self._member.id,
            shards=self._runner.count,
            max_shards=None if most is None else min(most, self._runner.count),
            rebalance_delay_ms=None if delay is None else milliseconds(delay),
        )
        await self._connection.write("Groups/TakeShards", message, v1.TakeShardsResponse)

    async def _drain(self) -> None:
        """Stops all work. The sidecar asks for each shard, so that slow work delays no other.

        Without a quorum it cannot, and the end of the membership frees them all.
        """
        asking = spawn(self._background, _until_accepted(partial(self._take, 0, None)))
        self._is_stopping = True
        for run in self._runs.values():
            run.stop()
        await self._runner.returned()

        # Until the sidecar has asked, it delivers messages, which must return to their senders.
        await asyncio.wait((asking,), timeout=CALL_TIMEOUT)

    async def _end(self) -> None:
        for index in tuple(self._shards):
            self._forget(index)
        if self._expiry is not None:
            self._expiry.cancel()
        for task in self._background:
            task.cancel()

        self._is_stopping = True
        self._refreshed.set()
        await all_done(self._deliveries)

    async def _monitor(self) -> None:
        changed, cursor = self._member._shards_changed, 0
        while True:
            changed.clear()
            refreshed, self._refreshed = self._refreshed, asyncio.Event()
            message = v1.SelfShardsRequest(**self._group_fields, member=self._member.id, after=cursor)
            sent_at = now()
            try:
                report = await self._connection.read("Groups/SelfShards", message, v1.OwnedShards, within=CALL_TIMEOUT)
            except Error:
                # The join stream reports the end of the membership.
                delay = RETRY_DELAY
            else:
                self._apply(sent_at, report)
                cursor, delay = report.cursor, confirmation_interval(report.valid_ms / 1_000)
            finally:
                refreshed.set()

            with suppress(TimeoutError):
                async with asyncio.timeout(delay):
                    await changed.wait()

    def _apply(self, sent_at: float, report: v1.OwnedShards) -> None:
        lost = self._shards.keys() - {listed.shard for listed in report.shards} if report.whole else report.lost
        for index in lost:
            self._forget(index)

        for listed in report.shards:
            index = listed.shard
            shard = self._shards.get(index)
            if shard is None or shard.token != listed.token:
                self._forget(index)
                fence = Fence(**self._group_fields, shard=index, token=listed.token)
                shard = self._shards[index] = Shard(index, self._runner.count, fence, self._is_valid)
            if listed.releasing and index not in self._releasing:
                self._release(shard, sent_at + listed.release_ms / 1_000, self._runner.runs.tasks_of(shard))
            self._start(shard)

        self._valid_until = sent_at + report.valid_ms / 1_000
        self._follow_validity()

    def _is_valid(self) -> bool:
        return now() < self._valid_until and self._member._stream.call.is_open()

    def _follow_validity(self) -> None:
        """Cancels all runs if the validity has ended, and starts them if it is back."""
        left = self._valid_until - now()
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = asyncio.get_running_loop().call_later(left, self._follow_validity) if left > 0 else None

        was_paused, self._is_paused = self._is_paused, left <= 0
        if self._is_paused:
            while self._runs:
                self._runs.popitem()[1].abort()
        elif was_paused:
            for shard in self._shards.values():
                self._start(shard)

    def _start(self, shard: Shard) -> None:
        index = shard.index
        if not (self._is_paused or self._is_stopping or index in self._releasing or index in self._runs):
            release = partial(self._release, shard, by=-math.inf, after=set())
            self._runs[index] = ShardRun(shard, self._runner.work, self._runner.runs, release)

    def _forget(self, index: int) -> None:
        self._releasing.discard(index)
        if shard := self._shards.pop(index, None):
            shard._ends_at = -math.inf
        if run := self._runs.pop(index, None):
            run.abort()

    def _release(self, shard: Shard, by: float, after: Tasks) -> None:
        self._releasing.add(shard.index)
        shard._ends_at = by
        if run := self._runs.get(shard.index):
            run.stop()
        spawn(self._background, self._release_after(after, shard))

    async def _release_after(self, tasks: Tasks, shard: Shard) -> None:
        await all_done(tasks)
        shard._ends_at = -math.inf

        released = [v1.ShardToken(shard=shard.index, token=shard.token)]
        message = v1.ReleaseShardsRequest(**self._group_fields, member=self._member.id, shards=released)
        send = partial(self._connection.write, "Groups/ReleaseShards", message, v1.ReleaseShardsResponse)
        # No timeout completes a release that the sidecar has not asked for.
        await _until_accepted(send)

    async def _receive(self, receiver: Receiver, handler: ShardHandler) -> None:
        # A registered receiver fails only with its client.
        with suppress(Error):
            async for message in receiver:
                if message.key:
                    spawn(self._deliveries, self._deliver(message, handler))
                else:
                    log.warning("message without a key dropped, use send_to_owner group=%s", self._runner.group.name)

    async def _deliver(self, message: Message, handler: ShardHandler) -> None:
        """Starts the handler, or returns the message to its sender, who tries the next owner."""
        if self._run_for(message) is None and not self._is_stopping:
            # The message may have overtaken the grant.
            self._member._shards_changed.set()
            await self._refreshed.wait()

        run = self._run_for(message)
        if run is None or not await run.deliver(message, handler):
            # If this fails, the sender has given up or will.
            with suppress(Error):
                await message._respond(v1.ReplyRequest(message=message._id, not_owner=True))

    def _run_for(self, message: Message) -> ShardRun | None:
        run = self._runs.get(message._shard)
        return run if run is not None and run.shard.token == message._token else None
