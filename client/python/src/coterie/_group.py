"""The handle to a group."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from contextvars import Context
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

from google.protobuf.message import Message as ProtobufMessage

from coterie._barrier import Barrier
from coterie._block import block
from coterie._error import Error
from coterie._group_pages import FIRST_PAGE, complete
from coterie._handle import Handle
from coterie._member import Member, join_request, membership, rejoining, set_metadata
from coterie._message import Messages
from coterie._own_shards import ShardRunner
from coterie._ownership import ShardHandler, ShardWork
from coterie._queue import Queue
from coterie._run import Run
from coterie._shards import ShardOwner, Shards, ShardWatch, shards_from_wire
from coterie._subscription import LeaderCallback, Subscription
from coterie._types import (
    Consistency,
    GroupConfig,
    GroupInfo,
    MemberId,
    MemberInfo,
    Replication,
    Revision,
    Term,
    TermRecord,
    condition_to_wire,
    config_to_wire,
    group_from_wire,
    member_from_wire,
    term_from_wire,
)
from coterie._value import check_text
from coterie._watch import Watch
from coterie._worker import GRACE_DEFAULT, Worker
from coterie.v1 import coterie_pb2 as v1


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
        return await self._change("Groups/Create", message)

    async def get(self, consistency: Consistency = Consistency.LINEARIZABLE) -> GroupInfo:
        """Reads the group's members, leader and term."""
        unread = v1.Group(name=self.name, partition_group=self.partition_group, next_page=FIRST_PAGE)
        return group_from_wire(await complete(self.connection, unread, consistency))

    async def _change(self, method: str, message: ProtobufMessage) -> GroupInfo:
        changed = await self.connection.write(method, message, v1.Group, self.request)
        try:
            return group_from_wire(await complete(self.connection, changed))
        except Error as error:
            raise Error("incomplete", f"the change is applied, but reading its group failed: {error}") from error

    async def members(self) -> tuple[MemberInfo, ...]:
        """Reads the members, in join order."""
        return (await self.get()).members

    async def terms(self) -> tuple[TermRecord, ...]:
        """Reads the group's last terms and why each has ended, the latest first."""
        message = v1.ListTermsRequest(group=self.name, partition_group=self.partition_group)
        listed = await self.connection.read("Groups/ListTerms", message, v1.ListTermsResponse)
        return tuple(map(term_from_wire, listed.terms))

    async def configure(
        self,
        config: GroupConfig,
        *,
        if_term: Term | Literal["any"] = "any",
        if_config_revision: Revision | Literal["any"] = "any",
    ) -> GroupInfo:
        """Changes the group's configuration. A field that is `None` keeps its value.

        Fails with `stale_term` if the group has a newer term than `if_term`, and with `revision_mismatch` if
        `if_config_revision` is not its `GroupInfo.config_revision`.
        """
        message = v1.ConfigureGroupRequest(
            group=self.name,
            partition_group=self.partition_group,
            config=config_to_wire(config),
            if_term=condition_to_wire("if_term", if_term),
            if_config_revision=condition_to_wire("if_config_revision", if_config_revision),
        )
        return await self._change("Groups/Configure", message)

    async def delete(self) -> None:
        """Deletes the group and ends all its memberships. If it is created again, its terms continue to increase."""
        message = v1.DeleteGroupRequest(group=self.name, partition_group=self.partition_group)
        await self.connection.write("Groups/Delete", message, v1.DeleteGroupResponse, self.request)

    async def step_down(self, if_term: Term | Literal["any"] = "any", *, reason: str = "") -> GroupInfo:
        """Asks the leader to release leadership.

        The next member is elected once the leader has released or the group's release timeout has passed. With
        `if_term`, the request applies only to the leader of that term. Watchers see `reason` in
        `group_event.Releasing`; an empty reason becomes `requested`.
        """
        message = v1.StepDownRequest(
            group=self.name,
            partition_group=self.partition_group,
            if_term=condition_to_wire("if_term", if_term),
            reason=reason,
        )
        return await self._change("Groups/StepDown", message)

    async def promote(self, member: MemberId, *, reason: str = "") -> GroupInfo:
        """Makes this member the next leader, ahead of candidates that have waited longer. No effect if it leads."""
        message = v1.PromoteRequest(group=self.name, partition_group=self.partition_group, member=member, reason=reason)
        return await self._change("Groups/Promote", message)

    async def evict(self, member: MemberId, *, reason: str = "") -> GroupInfo:
        """Removes a member. A leader is first asked to release, as with `step_down`, and is removed once it has."""
        message = v1.EvictRequest(group=self.name, partition_group=self.partition_group, member=member, reason=reason)
        return await self._change("Groups/Evict", message)

    async def set_candidate(self, member: MemberId, *, candidate: bool) -> MemberInfo:
        """Sets whether a member can be elected. A leader that stops being a candidate is asked to release."""
        message = v1.SetCandidateRequest(
            group=self.name, partition_group=self.partition_group, member=member, candidate=candidate
        )
        return member_from_wire(await self.connection.write("Groups/SetCandidate", message, v1.Member, self.request))

    async def set_metadata(
        self, member: MemberId, metadata: Mapping[str, str], *, if_term: Term | Literal["any"] = "any"
    ) -> MemberInfo:
        """Replaces all metadata of a member. Fails with `stale_term` if the group has a newer term than `if_term`."""
        return await set_metadata(self, member, metadata, if_term)

    @block
    async def join(
        self,
        metadata: Mapping[str, str] | None = None,
        *,
        zone: str = "",
        candidate: bool = True,
        confirm_timeout: float | None = None,
    ) -> AsyncIterator[Member]:
        """Joins the group for the duration of the `async with` block, and creates the group if it does not exist.

        The membership ends earlier if the connection breaks or the sidecar loses its session. If this process exits or
        crashes, it ends within milliseconds. A cancelled join leaves no member behind.

        - `metadata`: application data that every member and watcher can read, at most 16 KiB.
        - `zone`: the member's failure domain. Empty: the sidecar's zone.
        - `candidate`: whether the member can be elected.
        - `confirm_timeout`: after how many seconds a leader is replaced whose process is frozen or whose event loop is
          blocked, 1 to 3,600. `None`: the session timeout.
        """
        request = join_request(self, metadata, zone=zone, candidate=candidate, confirm_timeout=confirm_timeout)
        async with membership(self.connection, request) as member:
            yield member

    async def lead[T](
        self,
        work: Callable[[Term], Coroutine[Any, Any, T]],
        metadata: Mapping[str, str] | None = None,
        *,
        zone: str = "",
        confirm_timeout: float | None = None,
    ) -> T:
        """Joins the group, runs `work(term)` while its member leads, and then leaves; see `Member.lead` and `join`.

        It waits for a sidecar, a quorum or a partition group that is not there yet, and joins again whenever the
        membership ends. It logs failed joins, and fails only with `work`, or if no retry can help.
        """
        request = join_request(self, metadata, zone=zone, confirm_timeout=confirm_timeout)
        runs: dict[Run[T], Term] = {}
        finished = await rejoining(self.connection, request, lambda member: member._lead(work, runs))
        return finished.result()

    async def own_shards(  # noqa: PLR0913
        self,
        count: int,
        work: ShardWork,
        *,
        max_shards: int | None = None,
        rebalance_delay: float | None = None,
        metadata: Mapping[str, str] | None = None,
        receivers: Mapping[str, ShardHandler] | None = None,
        wait_for_ready: bool = False,
        confirm_timeout: float | None = None,
    ) -> None:
        """Joins the group, and runs `work(shard)` in a task for each shard that this member owns.

        The work is cancelled if the member is asked to release the shard, loses it or cannot confirm it. The shard is
        released after the work has returned, or at the group's release timeout. So a `finally` block can write a last
        checkpoint. Work that ends while the shard is owned runs again after a second, and its exception is logged.
        After three failures in a row, the shard goes to another member. Shards start a few at a time.

        A run waits up to 5 s for the shard's earlier one to return. It then starts beside it, as in another process,
        and always with a higher token: a shard whose token is unchanged is released first.

        Cancel this call to stop: it cancels all work, hands each shard over as its work returns, and leaves. Like
        `lead`, it joins again whenever the membership ends, and fails only if no retry can help.

        - `count`: the group's number of shards, 1 to 4,096. The first call fixes it until the group is deleted.
        - `max_shards`: how many this member owns at most. `None`: no limit.
        - `rebalance_delay`: sets, for the whole group, how many seconds a new member waits before shards are taken from
          living owners for it. `None` keeps the group's delay, which is 30 at first.
        - `metadata`: application data that `owner` returns, at most 16 KiB.
        - `receivers`: the handlers for `Messages.send_to_owner`, by name. Each `handler(shard, message)` runs in a task
          and replies to the message; an exception is logged. A release waits for it, so it is cancelled only when the
          shard is lost or cannot be confirmed, or 5 s after the work has failed. It may outlast the shard's work: store
          its changes before you reply.
        - `wait_for_ready`: a shard's messages wait until the current run of its work has called `Shard.ready`.
        - `confirm_timeout`: lengthens the 15 seconds after which a frozen process loses its shards, up to 3,600.
        """
        request = join_request(self, metadata, candidate=False, confirm_timeout=confirm_timeout)
        runner = ShardRunner(self, count, work, max_shards, rebalance_delay, dict(receivers or {}), wait_for_ready)
        if self.connection.work.is_closing:
            raise Error("closed", "this client was closed")

        # Its requests would extend the caller's trace without end.
        running = Run(partial(runner.run, request), context=Context() if self.connection.tracer else None)
        self.connection.work.add(running)
        try:
            await asyncio.wait((running.task,))
        except asyncio.CancelledError:
            running.cancel()
            await asyncio.wait((running.task,))
            raise

        if not running.task.cancelled():
            running.result()
        raise Error("closed", "this client was closed")

    async def shards(self) -> Shards:
        """Reads the owners of all shards."""
        return await self._read_shards(None)

    async def owner(self, key: str) -> ShardOwner:
        """Reads who owns the shard of a key. Fails with `member_unreachable` if no member has taken shards yet."""
        check_text("key", key)
        owners = (await self._read_shards(key)).owners
        if not owners:
            raise Error("member_unreachable", f"no member of {self.name!r} has taken shards yet", "later")
        return owners[0]

    async def _read_shards(self, key: str | None) -> Shards:
        message = v1.GetShardsRequest(group=self.name, partition_group=self.partition_group, key=key)
        return shards_from_wire(await self.connection.read("Groups/GetShards", message, v1.Shards))

    def watch_shards(self) -> ShardWatch:
        """Watches the owners: first those of all shards, then those that change.

        After a broken connection it yields all again; see `Shards.whole`. It may lag, so only `Shard.is_held` says who
        may act.
        """
        return ShardWatch(self)

    def watch(self, *, after: str = "", brief: bool = False) -> Watch:
        """Watches the group: first its current state, then every change in order.

        The watch resumes automatically after a broken connection. With `after`, it starts after the event with that ID,
        or with a `Resync` if that event is too old. With `brief`, it follows only who leads: the state lists no other
        member, and the changes of members are left out.
        """
        return Watch(self, after, brief=brief)

    def queue(self, name: str) -> Queue:
        """Returns a handle to the named task queue of this group. Sends no request."""
        return Queue._of(self, name, self.request)

    def messages(self, name: str) -> Messages:
        """Returns a handle for direct messages. Senders and receivers must use the same `name`."""
        return Messages._of(self, name)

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

    def worker(self, *, grace: float = GRACE_DEFAULT, confirm_timeout: float | None = None) -> Worker:
        """Returns a worker for this group's queues. When it stops, handlers get `grace` seconds to finish.

        A frozen worker loses its tasks after `confirm_timeout` seconds, 1 to 3,600, unless their hold time is longer.
        `None`: three session timeouts, and at least 15.
        """
        return Worker(self, grace, confirm_timeout)
