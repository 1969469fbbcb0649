"""Counters, rate limiters and latches. Each is one map entry that holds a decimal number."""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from coterie._error import Error
from coterie._types import period_to_wire
from coterie.map_event import Deleted, Dropped, Entry, Put, Resync, Snapshot

if TYPE_CHECKING:
    from coterie._map import Map


@dataclass(frozen=True, slots=True)
class Counter:
    """A handle to a signed 64-bit counter, returned by `Map.counter`. A missing entry counts as 0."""

    _map: Map
    key: str

    async def add(
        self, by: int = 1, *, min: int | None = None, max: int | None = None, ttl: float | None = None
    ) -> int:
        """Adds `by`, and returns the sum. The other parameters and the errors are those of `Map.add`."""
        return (await self._map.add(self.key, by, min=min, max=max, ttl=ttl)).value

    async def get(self) -> int:
        """Reads the counter."""
        return _number(await self._map.get(self.key))

    async def reserve(self, count: int) -> range:
        """Adds `count`, and returns the numbers that it took, which no other call gets. A new counter starts with 1."""
        check_positive("count", count)
        last = await self.add(count)
        return range(last - count + 1, last + 1)

    async def reset(self) -> None:
        """Deletes the entry, so that the counter is 0."""
        await self._map.delete(self.key)


@dataclass(frozen=True, slots=True)
class RateLimiter:
    """A handle that grants `limit` permits per `period` seconds, returned by `Map.rate_limiter`.

    The window is fixed, and starts with its first permit. So up to twice the limit can pass around a window's end.
    """

    _map: Map
    key: str
    limit: int
    period: float

    def __post_init__(self) -> None:
        check_positive("limit", self.limit)

    async def try_acquire(self, permits: int = 1) -> bool:
        """Takes the permits if the current window has them, and returns whether it did."""
        if not 1 <= permits <= self.limit:
            raise Error("invalid_argument", f"permits: must be 1 to the limit of {self.limit}, not {permits}")
        # The addition would call it `ttl`, and would take `None` for a window that never ends.
        if not period_to_wire("period", self.period):
            raise TypeError("period: must be a number of seconds, not None")
        return await _add_up_to(self._map, self.key, permits, self.limit, self.period) is not None

    async def acquire(self, permits: int = 1) -> None:
        """Waits for a window that has the permits, and takes them. Waiters are served in no particular order."""
        limiter = self
        while not await limiter.try_acquire(permits):
            # With the ID of the rejected request, the cluster would repeat its rejection.
            limiter = replace(self, _map=replace(self._map, request=None))
            await _until(self._map, self.key, lambda used: used + permits <= self.limit)


@dataclass(frozen=True, slots=True)
class Latch:
    """A handle to a latch that opens after `count` calls of `count_down`, returned by `Map.latch`.

    The entry counts up from 0, so nobody has to initialize it. Delete the entry to close the latch again. A latch
    with a count of 0 is open.
    """

    _map: Map
    key: str
    count: int

    def __post_init__(self) -> None:
        if self.count < 0:
            raise Error("invalid_argument", f"count: must be at least 0, not {self.count}")

    async def count_down(self) -> int:
        """Counts one event, and returns how many are missing. No effect if the latch is open."""
        counted = await _add_up_to(self._map, self.key, 1, self.count, None)
        return 0 if counted is None else self.count - counted

    async def remaining(self) -> int:
        """Reads how many events are missing."""
        return max(self.count - _number(await self._map.get(self.key)), 0)

    async def wait(self) -> None:
        """Waits until the latch is open."""
        await _until(self._map, self.key, lambda counted: counted >= self.count)


def check_positive(field: str, number: int) -> None:
    if number < 1:
        raise Error("invalid_argument", f"{field}: must be at least 1, not {number}")


async def _add_up_to(map: Map, key: str, by: int, limit: int, ttl: float | None) -> int | None:
    """Returns the sum, or `None` if it would exceed the limit."""
    try:
        return (await map.add(key, by, max=limit, ttl=ttl)).value
    except Error as error:
        if error.code == "out_of_range":
            return None
        raise


async def _until(map: Map, key: str, is_reached: Callable[[int], bool]) -> None:
    """Watches an entry until its number satisfies `is_reached`."""
    while True:
        async with map.watch(key) as watch:
            async for event in watch:
                # The watch also reports longer keys. In a snapshot, this key sorts before them.
                match event.kind:
                    case Snapshot(part) | Resync(part) if part.first:
                        found = next((entry for entry in part.entries if entry.key == key), None)
                    case Put(entry) if entry.key == key:
                        found = entry
                    case Deleted(deleted) if deleted == key:
                        found = None
                    case Dropped():
                        found = None
                    case _:
                        continue
                if is_reached(_number(found)):
                    return


def _number(entry: Entry | None) -> int:
    """Reads a number. As the sidecar does, it accepts what shells and editors add."""
    if entry is None or not (text := entry.value.removeprefix(codecs.BOM_UTF8).strip()):
        return 0
    if not re.fullmatch(rb"[+-]?[0-9]{1,19}", text):
        raise Error("invalid_argument", f"the value of {entry.key!r} is not a decimal number")
    return int(text)
