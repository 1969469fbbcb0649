"""Semaphores and read-write locks: locks that are held in shares."""

from collections.abc import AsyncIterator
from dataclasses import dataclass

from coterie._block import block
from coterie._error import Error
from coterie._lease import LockGuard, Share
from coterie._lock import TTL_DEFAULT, Acquirable, LockAcquisition, LockHandle, ShareAcquisition

PERMITS_MAX = 2**32 - 2
"""The most permits of a semaphore. On the wire, the next number and 0 both mean "all"."""


@dataclass(frozen=True, kw_only=True)
class Semaphore(Acquirable[Share]):
    """A handle to a fair semaphore with `of` permits. No request overtakes a waiter, even if its own permits are free.

    The cluster does not store `of`, so give all handles the same. `async with semaphore` holds one permit.
    """

    of: int

    def __post_init__(self) -> None:
        if not 1 <= self.of <= PERMITS_MAX:
            raise Error("invalid_argument", f"of: must be 1 to {PERMITS_MAX:,}, not {self.of}")

    @block
    async def acquire(
        self, permits: int = 1, *, wait: float | None = None, ttl: float = TTL_DEFAULT
    ) -> AsyncIterator[Share]:
        """Holds `permits` for the duration of the `async with` block. All else is as in `Lock.acquire`."""
        if not 1 <= permits <= self.of:
            raise Error("invalid_argument", f"permits: must be 1 to the semaphore's {self.of}, not {permits}")
        async with ShareAcquisition(self, permits, self.of).hold(wait, ttl) as share:
            yield share


@dataclass(frozen=True, kw_only=True)
class ReadWriteLock(LockHandle):
    """A handle to a fair lock for many readers or one writer. A waiting writer keeps later readers out.

    It is not reentrant, and a reader cannot become the writer without releasing.
    """

    @block
    async def read(self, *, wait: float | None = None, ttl: float = TTL_DEFAULT) -> AsyncIterator[Share]:
        """Holds a reader's share for the duration of the `async with` block. All else is as in `Lock.acquire`."""
        async with ShareAcquisition(self, permits=1).hold(wait, ttl) as share:
            yield share

    @block
    async def write(self, *, wait: float | None = None, ttl: float = TTL_DEFAULT) -> AsyncIterator[LockGuard]:
        """Holds the whole lock, like `Lock.acquire`."""
        async with LockAcquisition(self).hold(wait, ttl) as guard:
            yield guard
