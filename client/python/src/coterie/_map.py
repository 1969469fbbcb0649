"""The handle to a map."""

from dataclasses import dataclass, replace

from coterie._counter import Counter, Latch, RateLimiter
from coterie._entries import MapEntries
from coterie._fence import Fence
from coterie._value import check_text


@dataclass(frozen=True, kw_only=True)
class Map(MapEntries):
    """A handle to a replicated map from string keys to byte values. The first put creates the map.

    Each entry carries the revision of its last change. A key has 1 to 1,024 bytes, and a value at most 1 MiB. Text is
    stored as UTF-8.
    """

    def fenced(self, fence: Fence) -> Map:
        """Returns a handle whose reads and writes carry a fence.

        Once the map has seen a newer fence of the same group or lock, these calls fail with `stale_term`. So a deposed
        leader cannot overwrite what its successor has read or written. Calls without a fence are not checked, nor are
        stale reads.

        With the fence of a shard, they fail in the same way once its run has failed, or the next has started.
        """
        if not isinstance(fence, Fence):
            raise TypeError(f"fence: must be a Fence, not {type(fence).__name__}; pass member.fence() or guard.fence()")
        return replace(self, fence=fence)

    def counter(self, key: str) -> Counter:
        """Returns a handle to the counter in the entry `key`. Sends no request."""
        check_text("key", key)
        return Counter(self, key)

    def rate_limiter(self, key: str, limit: int, period: float) -> RateLimiter:
        """Returns a handle that grants `limit` permits per `period` seconds, counted in `key`. Sends no request."""
        check_text("key", key)
        return RateLimiter(self, key, limit, period)

    def latch(self, key: str, count: int) -> Latch:
        """Returns a handle to a latch that opens after `count` events, counted in `key`. Sends no request."""
        check_text("key", key)
        return Latch(self, key, count)
