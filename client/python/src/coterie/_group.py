"""A handle of one group."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass

from coterie._handle import Handle
from coterie._member import Member
from coterie._message import Messages
from coterie._queue import Queue
from coterie._resume import Changes
from coterie._stream import Stream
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
from coterie.group_event import Connection, Deleted, Event, from_wire
from coterie.v1 import coterie_pb2 as v1


@dataclass(frozen=True, kw_only=True)
class Group(Handle):
    """Members, one of which leads. Two handles of one name are the same replicated group."""

    async def create(
        self, config: GroupConfig | None = None, replication: Replication = Replication()
    ) -> GroupInfo:
        """Makes the group if there is none; joining does too. Fails with `exists_differently` if there is one with
        another configuration (`None`: whatever it is), or that is replicated otherwise."""
        message = v1.CreateGroupRequest(
            group=self.name,
            partition_group=self.partition_group,
            config=None if config is None else config_to_wire(config),
            replication=replication.to_wire(),
        )
        return group_from_wire(await self.connection.write("Groups/Create", message, v1.Group, self.request))

    async def get(self, consistency: Consistency = Consistency.LINEARIZABLE) -> GroupInfo:
        """Members, leader and term."""
        message = v1.GetGroupRequest(
            group=self.name, partition_group=self.partition_group, consistency=consistency.value
        )
        return group_from_wire(await self.connection.read("Groups/Get", message, v1.Group))

    async def members(self) -> tuple[MemberInfo, ...]:
        """The members, in the order of joining."""
        return (await self.get()).members

    async def delete(self) -> None:
        """Removes the group; its members leave. Terms go on rising if it is made again."""
        message = v1.DeleteGroupRequest(group=self.name, partition_group=self.partition_group)
        await self.connection.write("Groups/Delete", message, v1.DeleteGroupResponse, self.request)

    async def step_down(self, if_term: Term | None = None, *, reason: str = "") -> GroupInfo:
        """Asks the leader to release: it is told first, and when it has released, or its time-out has passed, the next
        one leads. Only if `if_term` is the present term; `None`: whoever leads. The event that follows has the reason;
        empty: `requested`."""
        message = v1.StepDownRequest(
            group=self.name, partition_group=self.partition_group, if_term=if_term or 0, reason=reason
        )
        return group_from_wire(await self.connection.write("Groups/StepDown", message, v1.Group, self.request))

    async def promote(self, member: MemberId, *, reason: str = "") -> GroupInfo:
        """This member leads next, before those who stand for longer. No effect if it leads."""
        message = v1.PromoteRequest(
            group=self.name, partition_group=self.partition_group, member=member, reason=reason
        )
        return group_from_wire(await self.connection.write("Groups/Promote", message, v1.Group, self.request))

    async def evict(self, member: MemberId, *, reason: str = "") -> GroupInfo:
        """Removes a member. One that leads is asked to release first, as by `step_down`, and goes when it has."""
        message = v1.EvictRequest(
            group=self.name, partition_group=self.partition_group, member=member, reason=reason
        )
        return group_from_wire(await self.connection.write("Groups/Evict", message, v1.Group, self.request))

    async def set_candidate(self, member: MemberId, *, candidate: bool) -> MemberInfo:
        """Says whether a member may be elected. One that leads, and may not any more, is asked to release."""
        message = v1.SetCandidateRequest(
            group=self.name, partition_group=self.partition_group, member=member, candidate=candidate
        )
        return member_from_wire(await self.connection.write("Groups/SetCandidate", message, v1.Member, self.request))

    @asynccontextmanager
    async def join(
        self, metadata: Mapping[str, str] | None = None, *, zone: str = "", candidate: bool = True
    ) -> AsyncIterator[Member]:
        """Is a member as long as this context, or until its session is lost. Makes the group if there is none.

        When this process ends, however it ends, its membership ends within milliseconds. A cancelled join leaves no
        member behind.

        `metadata` is free for the application, at most 16 KiB; every member and watcher sees it. `zone` is the failure
        domain; empty: the sidecar's. `candidate`: whether it may be elected.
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

    def watch(self, *, after: str = "") -> Watch:
        """The present state, then every change, in order; resumes by itself after a broken connection. `after`: the
        changes after the event of this id instead; a resync comes first if that is too long ago."""
        return Watch(self, after)

    def queue(self, name: str) -> Queue:
        """A handle of the task queue of this name in this group."""
        return Queue(
            connection=self.connection,
            group=self.name,
            name=name,
            partition_group=self.partition_group,
            request=self.request,
        )

    def messages(self, name: str) -> Messages:
        """Messages to members of this group, under a name that both sides have agreed on."""
        return Messages(
            connection=self.connection, group=self.name, name=name, partition_group=self.partition_group
        )


class Watch(Changes[v1.GroupEvent, Event]):
    """Changes of one group, in order. Ends after `Deleted`."""

    def __init__(self, group: Group, after: str) -> None:
        super().__init__(group.connection, after)
        self._group = group

    def _open(self) -> Stream[v1.GroupEvent]:
        group = self._group
        message = v1.WatchRequest(group=group.name, partition_group=group.partition_group, after=self._after)
        return self._connection.open("Groups/Watch", message, v1.GroupEvent)

    def _take(self, said: v1.GroupEvent) -> Iterable[Event]:
        event = from_wire(said)
        if isinstance(event.kind, Connection):
            yield from self._say(event.kind.state)
            return
        self._after = event.id or self._after
        self._over = isinstance(event.kind, Deleted)
        yield from self._say(SessionState.LIVE)
        yield event

    def _connection_is(self, state: SessionState) -> Event:
        return Event("", Revision(0), Connection(state))
