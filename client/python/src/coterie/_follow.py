"""Follows a group across its deletions."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable
from typing import TYPE_CHECKING

from coterie._error import Error
from coterie._retry import STREAM_BACKOFF, pauses
from coterie.group_event import Connection, Deleted, Kind

if TYPE_CHECKING:
    from coterie._group import Watch


async def follow(open_watch: Callable[[], Watch]) -> AsyncGenerator[Kind]:
    """Yields a group's state and its changes, without end. A group that is missing or deleted is awaited."""
    exists, backoff = False, pauses(STREAM_BACKOFF)
    while True:
        try:
            async with open_watch() as watch:
                async for event in watch:
                    if not isinstance(event.kind, Connection):
                        exists, backoff = not isinstance(event.kind, Deleted), pauses(STREAM_BACKOFF)
                        yield event.kind
        except Error as error:
            if error.code != "group_unknown":
                raise
            # The group may have been deleted while the watch was disconnected.
            if exists:
                exists = False
                yield Deleted()
        # A group cannot be watched before it exists.
        await asyncio.sleep(next(backoff))
