"""The wait of a member that has entered a barrier."""

import asyncio
from collections.abc import Awaitable

from coterie._error import Error
from coterie._stream import detach


async def until_open(opening: Awaitable[None], leaving: Awaitable[object]) -> None:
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
