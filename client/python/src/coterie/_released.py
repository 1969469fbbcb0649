"""Does for a released sidecar what a current one does itself: it extends holds, counts attempts, and waits.

Such a sidecar delivers tasks with `max_attempts` 0, and rejects a wait with `not_in_this_version`.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager

from coterie import group_event, map_event
from coterie._clock import now
from coterie._consumer import Task
from coterie._entrant import until_open
from coterie._entries import MapEntries
from coterie._error import TASK_LOST, Error
from coterie._handle import Handle
from coterie._member import Member
from coterie._number import number_in
from coterie._retry import RetryPolicy
from coterie._watch import follow
from coterie.v1 import coterie_pb2 as v1

ATTEMPTS_JUMP = 2**20
"""The step by which a restore raises the attempt numbers of all tasks."""
EXTEND_INTERVAL_MIN = 0.25
"""Seconds until a hold is first extended, and the least between two extensions. The shortest hold is 1 s."""
DELAY_MAX = 366 * 24 * 3_600
"""The longest delay of a requeue that a sidecar accepts, in seconds."""
SHARD_STARTS = 8
"""On how many shards work may start after a SelfShards response without `starts`."""
SHARD_RETRY_PAUSE = 1.0
"""Seconds until a shard's failed work runs again, if the sidecar lacks FailShard."""


async def extend(task: Task, on_lost: Callable[[], None]) -> None:
    """Extends the hold until this is cancelled. A task does not say how long its hold is; an extension does."""
    pause = EXTEND_INTERVAL_MIN
    while True:
        await asyncio.sleep(pause)
        try:
            pause = max((await task.extend()).remaining() / 3, EXTEND_INTERVAL_MIN)
        except Error as error:
            if error.code in TASK_LOST:
                on_lost()
                return
            pause = EXTEND_INTERVAL_MIN


def pause_after(task: Task, policy: RetryPolicy) -> float | None:
    """Returns the pause before the next attempt, or `None` if the policy allows none."""
    used = task.attempt % ATTEMPTS_JUMP
    return None if policy.attempts and used >= policy.attempts else min(policy.pause(used), DELAY_MAX)


async def wait_for_number(entries: MapEntries, key: str, is_reached: Callable[[int], bool]) -> None:
    # A watch ends when its map is dropped.
    while True:
        async with entries.watch(key) as watch:
            async for event in watch:
                match event.kind:
                    # The watch also reports longer keys. In a snapshot, this key sorts before them.
                    case map_event.Snapshot(part) | map_event.Resync(part) if part.first:
                        found = next((entry for entry in part.entries if entry.key == key), None)
                    case map_event.Put(entry) if entry.key == key:
                        found = entry
                    case map_event.Deleted(deleted) if deleted == key:
                        found = None
                    case map_event.Dropped():
                        found = None
                    case _:
                        continue
                if is_reached(number_in(found)):
                    return


async def lacks_barriers(group: Handle) -> bool:
    """An entrant must know this before it joins: a later watch could miss members that have passed and left."""
    probe = v1.WaitForMembersRequest(group=group.name, partition_group=group.partition_group, members=1, wait_ms=1)
    deadline = now() + group.connection.timeout
    try:
        await group.connection.read("Groups/WaitForMembers", probe, v1.WaitForMembersResponse)
    except Error as error:
        # The client's own timeout has the same code as the end of the wait.
        if error.code not in ("deadline_exceeded", "not_in_this_version") or now() >= deadline:
            raise
        return error.code == "not_in_this_version"
    return False


async def wait_for_members(group: Handle, count: int) -> None:
    async with aclosing(_members(group)) as changes:
        await _filled(changes, count, None)


@asynccontextmanager
async def enter_barrier(group: Handle, count: int, join: AbstractAsyncContextManager[Member]) -> AsyncIterator[Member]:
    # The watch needs the group.
    message = v1.CreateGroupRequest(group=group.name, partition_group=group.partition_group)
    await group.connection.write("Groups/Create", message, v1.Group)
    async with aclosing(_members(group)) as changes:
        await anext(changes)
        async with join as member:
            await until_open(_filled(changes, count, member.id), member.ended())
            await changes.aclose()
            yield member


async def _filled(changes: AsyncIterator[set[int]], count: int, own: int | None) -> None:
    async for members in changes:
        if len(members) >= count and (own is None or own in members):
            return


async def _members(group: Handle) -> AsyncGenerator[set[int]]:
    members: set[int] = set()
    async with aclosing(follow(group)) as changes:
        async for change in changes:
            match change:
                case group_event.Snapshot(state) | group_event.Resync(state):
                    members = {member.id for member in state.members}
                case group_event.Joined(member):
                    members.add(member.id)
                case group_event.Left(left):
                    members.discard(left)
                case _:
                    continue
            yield members
