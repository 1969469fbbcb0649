"""The IDs that make the retry of a write safe."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from uuid import UUID

_last = 0


def uuid7() -> UUID:
    """Returns a UUID of version 7 (RFC 9562, section 5.7) that is greater than all earlier ones of this process."""
    global _last  # noqa: PLW0603
    random = int.from_bytes(os.urandom(10))
    fresh = time.time_ns() // 1_000_000 << 80 | random
    fresh = fresh & ~(0xF << 76) | 0x7 << 76
    fresh = fresh & ~(0x3 << 62) | 0x2 << 62
    _last = max(fresh, _last + 1)
    return UUID(int=_last)


def _forget_last() -> None:
    """Keeps forked children from all counting on from the same UUID."""
    global _last  # noqa: PLW0603
    _last = 0


os.register_at_fork(after_in_child=_forget_last)


@dataclass(frozen=True, slots=True)
class RequestId:
    """Identifies one write. The cluster applies a write once, however often it is retried with the same ID."""

    client: UUID
    request: UUID


SPAN_MAX = 120
"""How many request IDs a slot may mint from its oldest in-flight write on.

The cluster remembers the results of the last 128 writes of each client ID, and rejects an older one with `expired`.
"""


@dataclass(slots=True)
class _Slot:
    client: UUID = field(default_factory=uuid7)
    minted: int = 0
    in_flight: set[int] = field(default_factory=set)

    def has_capacity(self) -> bool:
        return not self.in_flight or self.minted - min(self.in_flight) < SPAN_MAX


class ClientIdSlots:
    """Mints a client's request IDs. It moves to another client ID while a delayed write is being overtaken."""

    def __init__(self) -> None:
        self._slots: list[_Slot] = []

    @contextmanager
    def mint(self) -> Iterator[RequestId]:
        """Yields a new request ID. The write counts as in flight until the context ends."""
        slot = next((slot for slot in self._slots if slot.has_capacity()), None)
        if slot is None:
            slot = _Slot()
            self._slots.append(slot)
        number = slot.minted
        slot.minted += 1
        slot.in_flight.add(number)
        try:
            yield RequestId(slot.client, uuid7())
        finally:
            slot.in_flight.remove(number)
