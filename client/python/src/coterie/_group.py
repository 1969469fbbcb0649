"""The handle to a group, and its watch."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, TypeVar

from coterie._barrier import Barrier
from coterie._block import block
from coterie._error import Error
from coterie._handle import Handle
from coterie._member import Member
from coterie._message import Messages
from coterie._queue import Queue
from coterie._resume import ResumingWatch
from coterie._stream import Stream
from coterie._subscription import LeaderCallback, Subscription
from coterie._types import (
    Consistency,
    GroupConfig,
    GroupInfo,
    MemberId,
    MemberInfo,
    Replication,
    Revision,
    SessionState,
    Term,
    config_to_wire,
    group_from_wire,
    member_from_wire,
)
from coterie._worker import GRACE_DEFAULT, Worker
from coterie.group_event import Connection, Deleted, Event, from_wire
from coterie.v1 import coterie_pb2 as v1

T = TypeVar("T")

FAILED_JOIN_PAUSE = 1.0
"""Seconds that `Group.lead` waits after a failed join."""

log = logging.getLogger("coterie")


@dataclass(frozen=True, kw_only=True)
class Group(Handle):
    """A handle to a group: a set of members with at most one leader.

    All handles with the same name refer to the same group.
    """

    async def create(self, config: GroupConfig | None = None, replication: Replication = Replication()) -> GroupInfo:
        """Creates the group if it does not exist. Joining also creates it.

        Without `config`, a new group gets the default configuration and an existing group keeps its own. Fails with
        `exists_differently` if the group exists with another configuration or other replication settings.
        """
        message = v1.CreateGroupRequest(
            group=self.name,
            partition_group=self.partition_group,
            config=None if config is None else config_to_wire(config),
            replication=replication.to_wire(),
        )
        return group_from_wire(await self.connection.write("Groups/Create", message, v1.Group, self.request))

    async def get(self, consistency: Consistency = Consistency.LINEARIZABLE) -> GroupInfo:
        """Reads the group's members, leader and term."""
        message = v1.GetGroupRequest(
            group=self.name, partition_group=self.partition_group, consistency=consistency.value
        )
        return group_from_wire(await self.connection.read("Groups/Get", message, v1.Group))

    async def members(self) -> tuple[MemberInfo, ...]:
        """Reads the members, in join order."""
        return (await self.get()).members

    async def delete(self) -> None:
        """Deletes the group and ends all its memberships. If it is created again, its terms continue to increase."""
        message = v1.DeleteGroupRequest(group=self.name, partition_group=self.partition_group)
        await self.connection.write("Groups/Delete", message, v1.DeleteGroupResponse, self.request)

    async def step_down(self, if_term: Term | None = None, *, reason: str = "") -> GroupInfo:
        """Asks the leader to release leadership.

        The next member is elected once the leader has released or the group's release timeout has passed. With
        `if_term`, the request applies only to the leader of that term. Watchers see `reason` in
        `group_event.Releasing`; an empty reason becomes `requested`.
        """
        message = v1.StepDownRequest(
            group=self.name, partition_group=self.partition_group, if_term=if_term or 0, reason=reason
        )
        return group_from_wire(await self.connection.write("Groups/StepDown", message, v1.Group, self.request))

    async def promote(self, member: MemberId, *, reason: str = "") -> GroupInfo:
        """Makes this member the next leader, ahead of candidates that have waited longer. No effect if it leads."""
        message = v1.PromoteRequest(group=self.name, partition_group=self.partition_group, member=member, reason=reason)
        return group_from_wire(await self.connection.write("Groups/Promote", message, v1.Group, self.request))

    async def evict(self, member: MemberId, *, reason: str = "") -> GroupInfo:
        """Removes a member. A leader is first asked to release, as with `step_down`, and is removed once it has."""
        message = v1.EvictRequest(group=self.name, partition_group=self.partition_group, member=member, reason=reason)
        return group_from_wire(await self.connection.write("Groups/Evict", message, v1.Group, self.request))

    async def set_candidate(self, member: MemberId, *, candidate: bool) -> MemberInfo:
        """Sets whether a member can be elected. A leader that stops being a candidate is asked to release."""
        message = v1.SetCandidateRequest(
            group=self.name, partition_group=self.partition_group, member=member, candidate=candidate
        )
        return member_from_wire(await self.connection.write("Groups/SetCandidate", message, v1.Member, self.request))

    @block
    async def join(
        self, metadata: Mapping[str, str] | None = None, *, zone: str = "", candidate: bool = True
    ) -> AsyncIterator[Member]:
        """Joins the group for the duration of the `async with` block, and creates the group if it does not exist.

        The membership ends earlier if the connection breaks or the sidecar loses its session. If this process exits or
        crashes, it ends within milliseconds. A cancelled join leaves no member behind.

        - `metadata`: application data that every member and watcher can read, at most 16 KiB.
        - `zone`: the member's failure domain. Empty: the sidecar's zone.
        - `candidate`: whether the member can be elected.
        """
        message = v1.JoinRequest(
            group=self.name,
            partition_group=self.partition_group,
            metadata=metadata or {},
            zone=zone,
            candidate=candidate,
            brief=True,
        )
        member = await Member.join(self.connection, message)
        try:
            yield member
        finally:
            await member.leave()

    async def lead(
        self,
        work: Callable[[Term], Coroutine[Any, Any, T]],
        metadata: Mapping[str, str] | None = None,
        *,
        zone: str = "",
    ) -> T:
        """Joins the group, runs `work(term)` while its member leads, and then leaves; see `Member.lead` and `join`.

        It waits for a sidecar, a quorum or a partition group that is not there yet, and joins again whenever the
        membership ends. It logs each failed join, and fails only with `work`, or if no retry can help.
        """
        generation = self.connection.generation
        while self.connection.generation == generation:
            member = None
            try:
                async with self.join(metadata, zone=zone) as member:
                    try:
                        return await member.lead(work)
                    except Error as error:
                        if error.code != "member_unknown" or member.session is not SessionState.LOST:
                            raise
            except Error as error:
                if member is not None or (error.retry == "never" and error.code != "partition_group_unknown"):
                    raise
                log.warning("join of %r failed, retrying: %s", self.name, error)
                await asyncio.sleep(FAILED_JOIN_PAUSE)
        raise Error("closed", "the test that began to lead has ended")

    def watch(self, *, after: str = "", brief: bool = False) -> Watch:
        """Watches the group: first its current state, then every change in order.

        The watch resumes automatically after a broken connection. With `after`, it starts after the event with that ID,
        or with a `Resync` if that event is too old. With `brief`, it follows only who leads: the state lists no other
        member, and the changes of members are left out, unless the sidecar is of an earlier release.
        """
        return Watch(self, after, brief=brief)

    def queue(self, name: str) -> Queue:
        """Returns a handle to the named task queue of this group. Sends no request."""
        return Queue(
            connection=self.connection,
            group=self.name,
            name=name,
            partition_group=self.partition_group,
            request=self.request,
        )

    def messages(self, name: str) -> Messages:
        """Returns a handle for direct messages. Senders and receivers must use the same `name`."""
        return Messages(connection=self.connection, group=self.name, name=name, partition_group=self.partition_group)

    def barrier(self, count: int) -> Barrier:
        """Returns a handle that waits until this group has `count` members. Sends no request."""
        return Barrier(self, count)

    def on_leader(self, callback: LeaderCallback) -> Subscription:
        """Calls `callback(leader, term)` with the current leader, and then at each change, until it is stopped.

        `leader` is a member ID, or `None` while the group has none. The calls start once the group exists, and run one
        at a time, in order. A result that is awaitable is awaited, and an exception is logged. A call may be late, so
        use `Member.lead` for work that only the leader may do. If more than 32 sidecars subscribe to a group, elections
        in quick succession may arrive as one change.
        """
        return Subscription(self, callback)

    def worker(self, *, grace: float = GRACE_DEFAULT) -> Worker:
        """Returns a worker for this group's queues. When it stops, handlers get `grace` seconds to finish."""
        return Worker(self, grace)


class Watch(ResumingWatch[v1.GroupEvent, Event]):
    """An async iterator over a group's events, returned by `Group.watch`. It ends after `group_event.Deleted`."""

    def __init__(self, group: Group, after: str, *, brief: bool = False) -> None:
        super().__init__(group.connection, after)
        self._group = group
        self._brief = brief

    def _open(self) -> Stream[v1.GroupEvent]:
        group = self._group
        message = v1.WatchRequest(
            group=group.name, partition_group=group.partition_group, after=self._after, brief=self._brief
        )
        return self._connection.open("Groups/Watch", message, v1.GroupEvent)

    def _decode(self, response: v1.GroupEvent) -> Iterable[Event]:
        event = from_wire(response)
        if isinstance(event.kind, Connection):
            yield from self._report(event.kind.state)
            return
        self._after = event.id or self._after
        self._done = isinstance(event.kind, Deleted)
        yield from self._report(SessionState.LIVE)
        yield event

    def _connection_event(self, state: SessionState) -> Event:
        return Event("", Revision(0), Connection(state))
