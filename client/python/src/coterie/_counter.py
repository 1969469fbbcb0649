"""Counters, rate limiters and latches. Each is one map entry that holds a decimal number."""

import codecs
import re
from dataclasses import dataclass

from coterie._connection import WAIT_MS_MAX
from coterie._entries import MapEntries
from coterie._error import Error
from coterie._types import period_to_wire
from coterie.map_event import Entry
from coterie.v1 import coterie_pb2 as v1


@dataclass(frozen=True, slots=True)
class Counter:
    """A handle to a signed 64-bit counter, returned by `Map.counter`. A missing entry counts as 0."""

    _map: MapEntries
    key: str

    async def add(
        self, by: int = 1, *, min: int | None = None, max: int | None = None, ttl: float | None = None
    ) -> int:
        """Adds `by`, and returns the sum. The other parameters and the errors are those of `Map.add`."""
        return (await self._map.add(self.key, by, min=min, max=max, ttl=ttl)).value

    async def get(self) -> int:
        """Reads the counter."""
        return _number_in(await self._map.get(self.key))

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

    _map: MapEntries
    key: str
    limit: int
    period: float

    def __post_init__(self) -> None:
        check_positive("limit", self.limit)

    async def try_acquire(self, permits: int = 1) -> bool:
        """Takes the permits if the current window has them, and returns whether it did."""
        self._check(permits)
        return await _add_up_to(self._map, self.key, permits, self.limit, self.period) is not None

    async def acquire(self, permits: int = 1) -> None:
        """Waits for a window that has the permits, and takes them. The waiters of all processes are served in order.

        It fails as a read does if an outage lasts longer than the client's timeout.
        """
        self._check(permits)
        entries = self._map
        # Only an addition is applied once for a request ID.
        if entries.request is not None and await self.try_acquire(permits):
            return

        message = v1.TakePermitsRequest(
            map=entries.name,
            partition_group=entries.partition_group,
            key=self.key,
            permits=permits,
            limit=self.limit,
            period_ms=period_to_wire("period", self.period),
            wait_ms=WAIT_MS_MAX,
            fence=entries._fence(),
        )
        await entries.connection.wait(
            "Maps/TakePermits", message, v1.TakePermitsResponse, Counter(entries, self.key).get
        )

    def _check(self, permits: int) -> None:
        if not 1 <= permits <= self.limit:
            raise Error("invalid_argument", f"permits: must be 1 to the limit of {self.limit}, not {permits}")
        # The addition would call it `ttl`, and would take `None` for a window that never ends.
        if not period_to_wire("period", self.period):
            raise TypeError("period: must be a number of seconds, not None")


@dataclass(frozen=True, slots=True)
class Latch:
    """A handle to a latch that opens after `count` calls of `count_down`, returned by `Map.latch`.

    The entry counts up from 0, so nobody has to initialize it. Delete the entry to close the latch again. A latch
    with a count of 0 is open.
    """

    _map: MapEntries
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
        return max(self.count - _number_in(await self._map.get(self.key)), 0)

    async def wait(self) -> None:
        """Waits until the latch is open."""
        entries = self._map
        if entries.fence is not None:
            await entries.get(self.key)  # A wait carries no fence, so this read records the token.

        message = v1.WaitForNumberRequest(
            map=entries.name, partition_group=entries.partition_group, key=self.key, min=self.count, wait_ms=WAIT_MS_MAX
        )
        await entries.connection.wait("Maps/WaitForNumber", message, v1.WaitForNumberResponse)


def check_positive(field: str, number: int) -> None:
    if number < 1:
        raise Error("invalid_argument", f"{field}: must be at least 1, not {number}")


async def _add_up_to(map: MapEntries, key: str, by: int, limit: int, ttl: float | None) -> int | None:
    """Returns the sum, or `None` if it would exceed the limit."""
    try:
        return (await map.add(key, by, max=limit, ttl=ttl)).value
    except Error as error:
        if error.code == "out_of_range":
            return None
        raise


def _number_in(entry: Entry | None) -> int:
    """Reads a number. As the sidecar does, it accepts what shells and editors add."""
    if entry is None or not (text := entry.value.removeprefix(codecs.BOM_UTF8).strip()):
        return 0
    if not re.fullmatch(rb"[+-]?[0-9]{1,19}", text):
        raise Error("invalid_argument", f"the value of {entry.key!r} is not a decimal number")
    return int(text)
