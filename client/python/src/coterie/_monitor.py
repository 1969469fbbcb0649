"""Confirms a claim at the sidecar, ends its validity on time, and logs why it was lost."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress

from coterie._clock import now
from coterie._error import Error
from coterie._http2 import Call
from coterie._log import log, quoted

CONFIRM_INTERVAL_MAX = 1.0
"""A claim is confirmed three times per validity period, and at least this often."""
RETRY_DELAY = 0.25
"""The delay before a failed confirmation is retried."""
CALL_TIMEOUT = 1.0
"""The timeout of a call that the sidecar answers by itself, and of a leave."""
LATE_MIN = 0.25
"""Seconds by which a timer or a response must be late to count as the cause of a loss."""

NO_QUORUM = "the sidecar has no quorum"
ENDED_BY_SIDECAR = "the sidecar ended it"
RELEASE_TIMED_OUT = "the release timeout passed"


class LossLog:
    """Times the confirmations of a claim, to tell a blocked process from a silent sidecar."""

    def __init__(self) -> None:
        self._awake_by = math.inf
        self._blocked = 0.0
        self._unanswered_since = math.inf

    def expect_wake(self, within: float) -> None:
        self._blocked += max(now() - self._awake_by, 0)
        self._awake_by = now() + within

    @contextmanager
    def confirming(self) -> Iterator[None]:
        self.expect_wake(CALL_TIMEOUT)
        self._unanswered_since = min(self._unanswered_since, now())
        yield
        self._blocked, self._unanswered_since = 0, math.inf

    def warn(self, event: str, stream: Call, cause: str) -> None:
        """Logs a loss, unless the client was closed. `cause` applies if the process and the stream are healthy."""
        if stream.error is not None and stream.error.code == "closed":
            return

        blocked = self._blocked + max(now() - self._awake_by, 0)
        if blocked >= LATE_MIN:
            cause = f"the process or its event loop was blocked for at least {blocked * 1_000:.0f} ms"
        elif not stream.is_connected():
            cause = "the connection or its stream ended"
        elif now() - self._unanswered_since >= LATE_MIN:
            cause = "the sidecar did not respond"
        log.warning("%s cause=%s", event, quoted(cause))


class Monitor:
    """The confirmations and the validity of a leadership, or of a member's shards."""

    def __init__(self, on_lapse: Callable[[], None]) -> None:
        self.losses = LossLog()
        self.call_now = asyncio.Event()
        self.valid_until = -math.inf
        self._on_lapse = on_lapse
        self._expiry: asyncio.TimerHandle | None = None

    async def run(self, confirm: Callable[[], Awaitable[float | None]]) -> None:
        """Repeats `confirm`, which returns the seconds until its next call, or `None` after the last."""
        while True:
            self.call_now.clear()
            delay: float | None = RETRY_DELAY
            # The join stream reports the end of the membership.
            with suppress(Error), self.losses.confirming():
                delay = await confirm()
            if delay is None:
                return

            self.losses.expect_wake(delay)
            with suppress(TimeoutError):
                async with asyncio.timeout(delay):
                    await self.call_now.wait()

    def set_validity(self, until: float) -> None:
        """Calls `on_lapse` at this time, unless another call comes first or the validity has lapsed already."""
        was_valid = self._expiry is not None
        if self._expiry is not None:
            self._expiry.cancel()
        self.valid_until, left = until, until - now()
        self._expiry = asyncio.get_running_loop().call_later(left, self.check) if left > 0 else None
        if was_valid and left <= 0:
            self._on_lapse()

    def check(self) -> None:
        """Reports a lapse that is due. A response may overtake the timer, which also stands still in a suspend."""
        self.set_validity(self.valid_until)


def confirmation_interval(granted: float) -> float:
    """Returns the seconds until a validity of this length is confirmed again."""
    return min(max(granted / 3, RETRY_DELAY), CONFIRM_INTERVAL_MAX)
