"""A local copy of a group's members and leader, which a watch keeps current."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from coterie._error import Error
from coterie._retry import STREAM_BACKOFF, pauses
from coterie._types import MemberId, Term
from coterie.group_event import Deleted, Elected, Joined, Kind, Left, Resync, Snapshot, Vacated

if TYPE_CHECKING:
    from coterie._group import Watch


@dataclass(slots=True)
class GroupView:
    """The members and the leader of a group, as of the last event."""

    members: set[MemberId] = field(default_factory=set)
    leader: MemberId | None = None
    term: Term = Term(0)  # noqa: RUF009

    def apply(self, kind: Kind) -> bool:
        """Applies an event, and returns whether it concerns the members or the leader."""
        match kind:
            case Snapshot(group) | Resync(group):
                self.members = {member.id for member in group.members}
                self.leader, self.term = group.leader, group.term
            case Joined(member):
                self.members.add(member.id)
            case Left(left):
                self.members.discard(left)
            case Elected(term, leader):
                self.leader, self.term = leader, term
            case Vacated():
                self.leader = None
            case Deleted():
                self.members, self.leader = set(), None
            case _:
                return False
        return True


async def follow(open_watch: Callable[[], Watch]) -> AsyncGenerator[GroupView]:
    """Yields the view after each change, without end. A group that is missing or deleted is awaited."""
    view, backoff = GroupView(), pauses(STREAM_BACKOFF)
    while True:
        try:
            async with open_watch() as watch:
                async for event in watch:
                    if view.apply(event.kind):
                        backoff = pauses(STREAM_BACKOFF)
                        yield view
        except Error as error:
            if error.code != "group_unknown":
                raise
            # The group may have been deleted while the watch was disconnected.
            if view.members or view.leader is not None:
                view.apply(Deleted())
                yield view
        # A group cannot be watched before it exists.
        await asyncio.sleep(next(backoff))
