"""Helpers that several tests share."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from coterie import GroupInfo, Lock, Watch, group_event

ROOT = Path(__file__).parents[3]
"""The repository's root."""


async def until[T](check: Callable[[], Awaitable[T | None]]) -> T:
    """Polls until the result is neither `None` nor false."""
    while not (result := await check()):
        await asyncio.sleep(0.01)
    return result


async def until_waiting(lock: Lock, count: int) -> None:
    """Waits until the lock has `count` waiters."""

    async def reached() -> bool:
        return (await lock.get()).waiting == count

    await until(reached)


async def next_elected(watch: Watch) -> group_event.Elected:
    """Skips to the next election of a watch."""
    async for event in watch:
        if isinstance(event.kind, group_event.Elected):
            return event.kind
    raise AssertionError("the watch ended")


async def first_state(watch: Watch) -> GroupInfo:
    """Returns the snapshot with which a watch starts."""
    event = await anext(watch)
    assert isinstance(event.kind, group_event.Snapshot)
    return event.kind.group
