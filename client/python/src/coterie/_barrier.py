"""A barrier that opens when a group has enough members."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from coterie._counter import check_positive
from coterie._error import Error
from coterie._group_view import GroupView, follow
from coterie._member import Member
from coterie._stream import detach
from coterie._types import MemberId

if TYPE_CHECKING:
    from coterie._group import Group


@dataclass(frozen=True, slots=True)
class Barrier:
    """A handle that waits until a group has `count` members, returned by `Group.barrier`."""

    _group: Group
    count: int

    def __post_init__(self) -> None:
        check_positive("count", self.count)

    @asynccontextmanager
    async def enter(
        self, metadata: Mapping[str, str] | None = None, *, zone: str = "", candidate: bool = True
    ) -> AsyncIterator[Member]:
        """Joins like `Group.join`, and starts the `async with` block once the group has had `count` members.

        A member that was in the group at that moment passes even if others have left since. Cancelling leaves the
        group. Fails with `member_unknown` if the membership ends first.
        """
        group = self._group
        # The watch needs the group. `create` alone would be a write, even if the group exists.
        try:
            await group.get()
        except Error as error:
            if error.code != "group_unknown":
                raise
            await group.create()
        async with aclosing(follow(group.watch)) as views:
            # The watch starts before the join. A later snapshot could lack members that have passed and left.
            await anext(views)
            async with group.join(metadata, zone=zone, candidate=candidate) as member:
                filled, ended = detach(self._filled(views, member.id)), detach(member.ended())
                try:
                    done, _ = await asyncio.wait((filled, ended), return_when=asyncio.FIRST_COMPLETED)
                finally:
                    ended.cancel()
                    filled.cancel()
                    # The watch cannot be closed while it is being read.
                    await asyncio.wait((filled,))
                if filled not in done:
                    raise Error("member_unknown", "the membership ended before the barrier opened; enter again")
                filled.result()
                await views.aclose()
                yield member

    async def wait(self) -> None:
        """Waits until the group has `count` members, without joining. The group need not exist yet."""
        async with aclosing(follow(self._group.watch)) as views:
            await self._filled(views, None)

    async def _filled(self, views: AsyncIterator[GroupView], own: MemberId | None) -> None:
        async for view in views:
            if len(view.members) >= self.count and (own is None or own in view.members):
                return
