"""A barrier that opens when a group has enough members."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Mapping
from dataclasses import dataclass

from coterie._block import block
from coterie._connection import WAIT_MS_MAX
from coterie._error import Error
from coterie._handle import Handle
from coterie._member import Member, join_request, membership
from coterie._stream import detach
from coterie.v1 import coterie_pb2 as v1


@dataclass(frozen=True, slots=True)
class Barrier:
    """A handle that waits until a group has `count` members, returned by `Group.barrier`. One for 0 is open."""

    _group: Handle
    count: int

    def __post_init__(self) -> None:
        if self.count < 0:
            raise Error("invalid_argument", f"count: must be at least 0, not {self.count}")

    @block
    async def enter(
        self, metadata: Mapping[str, str] | None = None, *, zone: str = "", candidate: bool = True
    ) -> AsyncIterator[Member]:
        """Joins like `Group.join`, and starts the `async with` block once the group has had `count` members.

        A member that was in the group at that moment passes even if others have left since. Cancelling leaves the
        group. Fails with `member_unknown` if the membership ends first.
        """
        request = join_request(self._group, metadata, zone=zone, candidate=candidate)
        request.outlasts_drain = True
        async with membership(self._group.connection, request) as member:
            await _until_open(self._filled(member.id), member.ended())
            yield member

    async def wait(self) -> None:
        """Waits until the group has `count` members, without joining. The group need not exist yet."""
        await self._filled(0)

    async def _filled(self, member: int) -> None:
        if not self.count:
            return
        group = self._group
        message = v1.WaitForMembersRequest(
            group=group.name,
            partition_group=group.partition_group,
            members=self.count,
            member=member,
            wait_ms=WAIT_MS_MAX,
        )
        await group.connection.wait("Groups/WaitForMembers", message, v1.WaitForMembersResponse)


async def _until_open(opening: Awaitable[None], leaving: Awaitable[object]) -> None:
    """Waits for the barrier, and fails if the membership ends first. Without a sidecar, only the member knows that."""
    opened, ended = detach(opening), detach(leaving)
    try:
        done, _ = await asyncio.wait((opened, ended), return_when=asyncio.FIRST_COMPLETED)
    finally:
        ended.cancel()
        opened.cancel()
        # The wait is withdrawn before the member leaves.
        await asyncio.wait((opened,))
    if opened not in done:
        raise Error("member_unknown", "the membership ended before the barrier opened; enter again")
    opened.result()
