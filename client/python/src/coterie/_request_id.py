"""The IDs that make the retry of a write safe."""

from __future__ import annotations

import os
from dataclasses import dataclass
from uuid import UUID, uuid4

from coterie._clock import unix_ns


@dataclass(frozen=True, slots=True)
class RequestId:
    """Identifies one write. The cluster applies a write once, however often it is retried with the same ID."""

    client: UUID
    request: UUID


WriteId = tuple[bytes, bytes]
"""A `RequestId` as it is sent, which is much cheaper to create."""

SPAN_MAX = 120
"""How many request IDs a slot may mint from its oldest in-flight write on.

The cluster remembers the results of the last 128 writes of each client ID, and rejects an older one with `expired`.
"""

CLOCK_BACK_MS_MAX = 10_000
"""How far the wall clock may step back while request IDs continue from the newest.

It is far less than an ID may be ahead of a partition's time.
"""

VERSION_AND_VARIANT = 0x7 << 76 | 0x2 << 62
RANDOM_BITS = 0xFFF << 64 | (1 << 61) - 1
"""The bit above the lower ones stays free, so that counting on from them never reaches the variant."""


class _Slot:
    __slots__ = ("client", "in_flight", "minted")

    def __init__(self) -> None:
        self.client = uuid4().bytes
        self.minted = 0
        self.in_flight: dict[bytes, int] = {}
        """The number of each request ID, oldest first."""

    def has_capacity(self) -> bool:
        return self.minted - next(iter(self.in_flight.values()), self.minted) < SPAN_MAX


class ClientIdSlots:
    """Mints request IDs for one thread. It moves to another client ID while a delayed write is being overtaken."""

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self._slot = _Slot()
        self._slots = {self._slot.client: self._slot}
        self._millisecond = 0
        self._last = 0

    def mint(self) -> WriteId:
        """Returns the IDs of a write, which counts as in flight until `finish`.

        The request ID is a UUID of version 7 (RFC 9562, section 5.7) that is greater than all earlier ones of its
        client ID.
        """
        millisecond = unix_ns() // 1_000_000
        if millisecond + CLOCK_BACK_MS_MAX < self._millisecond:
            # Lower request IDs need new client IDs. Writes in flight keep theirs.
            self._reset()

        slot = self._slot
        if not slot.has_capacity():
            slot = self._slot = next((other for other in self._slots.values() if other.has_capacity()), None) or _Slot()
            self._slots[slot.client] = slot

        if millisecond > self._millisecond:
            self._millisecond = millisecond
            self._last = millisecond << 80 | VERSION_AND_VARIANT | int.from_bytes(os.urandom(10)) & RANDOM_BITS
        self._last += 1
        request = self._last.to_bytes(16)

        slot.in_flight[request] = slot.minted
        slot.minted += 1
        return slot.client, request

    def finish(self, ids: WriteId) -> None:
        # The slot is gone if the clock was set back during the write.
        if slot := self._slots.get(ids[0]):
            del slot.in_flight[ids[1]]
