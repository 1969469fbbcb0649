"""A clock that keeps running while the machine is suspended, so that a leader's lease expires during a suspend."""

import time
from dataclasses import dataclass

# macOS has no CLOCK_BOOTTIME. Its CLOCK_MONOTONIC counts during sleep, and its `time.monotonic` does not.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


@dataclass(frozen=True, slots=True, order=True)
class Deadline:
    """The time until which a guarantee holds. Check it immediately before you act."""

    at: float
    """Seconds on this package's monotonic clock."""

    def is_past(self) -> bool:
        """Returns whether the deadline has passed."""
        return self.remaining() == 0

    def remaining(self) -> float:
        """Returns the seconds left until the deadline, or 0 if it has passed."""
        return max(0.0, self.at - now())


def now() -> float:
    """Returns monotonic seconds since an arbitrary point in the past."""
    return time.clock_gettime(_CLOCK)
