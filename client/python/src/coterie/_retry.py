"""Backoff, and the retry of an application's operations."""

import asyncio
import itertools
import math
import random
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass

from coterie._clock import now
from coterie._error import Error
from coterie._types import PERIOD_MS_MAX, milliseconds
from coterie.v1 import coterie_pb2 as v1

UINT32_MAX = 2**32 - 1


class _DefaultPause(float):
    """A longest pause that the application has not set."""


LONGEST_PAUSE_DEFAULT = _DefaultPause(10.0)


@dataclass(frozen=True, kw_only=True, slots=True)
class RetryPolicy:
    """Exponential backoff, for `retry` and `Worker.handle`. Durations are in seconds."""

    first_pause: float = 0.1
    factor: float = 2.0
    """How much longer each pause is than the one before, at least 1."""
    longest_pause: float = LONGEST_PAUSE_DEFAULT
    """The limit of a pause. Default: 10, or the first pause if that is longer."""
    jitter: float = 0.2
    """The largest fraction by which a pause is shortened at random, 0 to 1."""
    attempts: int | None = 10
    """How many attempts there are at most, including the first. `None`: no limit."""
    total_time: float | None = None
    """No attempt starts later than this after the first. `None`: no limit."""

    def __post_init__(self) -> None:
        if isinstance(self.longest_pause, _DefaultPause):
            object.__setattr__(self, "longest_pause", _DefaultPause(max(LONGEST_PAUSE_DEFAULT, self.first_pause)))
        for field, is_valid, rule in (
            ("first_pause", self.first_pause > 0, "above 0"),
            ("factor", self.factor >= 1, "at least 1"),
            ("longest_pause", 0 < self.longest_pause < math.inf, "above 0 and finite"),
            ("jitter", 0 <= self.jitter <= 1, "0 to 1"),
            ("attempts", self.attempts is None or self.attempts >= 1, "at least 1"),
            ("total_time", self.total_time is None or self.total_time >= 0, "at least 0"),
        ):
            if not is_valid:
                raise ValueError(f"{field}: must be {rule}, not {getattr(self, field)}")

    def pause(self, attempt: int) -> float:
        """Returns the pause after the failure of this attempt. The first attempt is 1."""
        try:
            pause = min(self.first_pause * math.pow(self.factor, attempt - 1), self.longest_pause)
        except OverflowError:
            pause = self.longest_pause
        return pause * (1 - self.jitter * _chance.random())


# The application's seeded sequence stays untouched, and forked processes do not pause in step.
_chance = random.SystemRandom()

DEFAULT_POLICY = RetryPolicy()
CALL_BACKOFF = RetryPolicy(first_pause=0.01, longest_pause=0.25, jitter=0)
"""The pauses between the attempts of one call."""
STREAM_BACKOFF = RetryPolicy(first_pause=0.02, longest_pause=1.0, jitter=0)
"""The pauses before a stream or a long wait is opened again."""


def policy_to_wire(policy: RetryPolicy) -> v1.RetryPolicy:
    """Encodes a policy for a requeue. What exceeds the sidecar's limits has the same effect as those."""
    longest_pause = min(policy.longest_pause, PERIOD_MS_MAX / 1_000)
    return v1.RetryPolicy(
        first_pause_ms=milliseconds(min(policy.first_pause, longest_pause)),
        factor_percent=round(min(policy.factor * 100, UINT32_MAX)),
        longest_pause_ms=milliseconds(longest_pause),
        jitter_percent=round(policy.jitter * 100),
        max_attempts=int(min(policy.attempts or 0, UINT32_MAX)),
    )


def pauses(policy: RetryPolicy) -> Iterator[float]:
    """Yields the pause after each attempt, without end."""
    return map(policy.pause, itertools.count(1))


async def retry[T](operation: Callable[[], Awaitable[T]], policy: RetryPolicy = DEFAULT_POLICY) -> T:
    """Calls `operation` until it succeeds, and returns its result. When the policy ends, raises the last error.

    Only an `Error` whose advice is `now` or `later` is retried. The code `unknown` is not, because a new call could
    apply the write twice: use `with_request` for it. The whole operation runs again, including the writes that had
    succeeded and the messages that it had sent.
    """
    deadline = now() + (math.inf if policy.total_time is None else policy.total_time)
    attempt = 1
    while True:
        try:
            return await operation()
        except Error as error:
            pause = policy.pause(attempt)
            is_last = attempt == policy.attempts or now() + pause > deadline
            if error.retry == "never" or error.code == "unknown" or is_last:
                raise
        await asyncio.sleep(pause)
        attempt += 1
