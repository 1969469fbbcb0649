"""The IDs that make the retry of a write safe.

A request ID starts with a number in place of a date. The number starts at the wall clock, which is close to the numbers
of other clients, and then rises with the monotonic clock. It jumps when a partition finds it too low.
"""

import os
from dataclasses import dataclass
from uuid import UUID

from coterie._clock import now, unix_ns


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

NUMBERED_MARK = 0xC07E5 << 108
"""The first digits of a client ID whose request IDs have numbers."""

FIRST_NUMBER_MAX = 1 << 45
"""The highest number to start from. Partitions accept twice that with any clock."""

VERSION_AND_VARIANT = 0x7 << 76 | 0x2 << 62
RANDOM_BITS = 0xFFF << 64 | (1 << 61) - 1
"""The bit above the lower ones stays free, so that counting on from them never reaches the variant."""


class _Slot:
    __slots__ = ("client", "in_flight", "minted")

    def __init__(self) -> None:
        self.client = (NUMBERED_MARK | int.from_bytes(os.urandom(16)) >> 20).to_bytes(16)
        self.minted = 0
        self.in_flight: dict[bytes, int] = {}
        """The position of each request ID, oldest first."""

    def has_capacity(self) -> bool:
        return self.minted - next(iter(self.in_flight.values()), self.minted) < SPAN_MAX


class ClientIdSlots:
    """Mints request IDs for one thread. It moves to another client ID while a delayed write is being overtaken."""

    def __init__(self) -> None:
        self._slot = _Slot()
        self._slots = {self._slot.client: self._slot}
        self._offset_ms = min(max(unix_ns() // 1_000_000, 0), FIRST_NUMBER_MAX) - _monotonic_ms()
        self._number = -1
        self._last = 0

    def mint(self) -> WriteId:
        """Returns the IDs of a write, which counts as in flight until `finish`.

        The request ID is a UUID of version 7 (RFC 9562, section 5.7) that is greater than all earlier ones of its
        client ID.
        """
        slot = self._slot
        if not slot.has_capacity():
            slot = self._slot = next((other for other in self._slots.values() if other.has_capacity()), None) or _Slot()
            self._slots[slot.client] = slot

        number = _monotonic_ms() + self._offset_ms
        if number > self._number:
            self._number = number
            self._last = number << 80 | VERSION_AND_VARIANT | int.from_bytes(os.urandom(10)) & RANDOM_BITS
        self._last += 1
        request = self._last.to_bytes(16)

        slot.in_flight[request] = slot.minted
        slot.minted += 1
        return slot.client, request

    def finish(self, ids: WriteId) -> None:
        del self._slots[ids[0]].in_flight[ids[1]]

    def jump_to(self, number: int) -> None:
        """Raises the number to at least this one, from which it goes on rising."""
        self._offset_ms = max(self._offset_ms, number - _monotonic_ms())


class WriteIdentity:
    """The IDs of one write over all its attempts: the caller's, or new ones that are in flight until `close`."""

    __slots__ = ("_is_minted", "_slots", "ids", "may_be_applied")

    def __init__(self, slots: ClientIdSlots, request: RequestId | None) -> None:
        self._slots = slots
        self._is_minted = request is None
        self.ids = slots.mint() if request is None else (request.client.bytes, request.request.bytes)
        self.may_be_applied = request is not None
        """Whether an attempt may have been applied. The write then keeps its IDs."""

    def renumber(self, next_number: int) -> bool:
        """Follows a partition that has found the number too low. Returns whether the write has new IDs to send."""
        self._slots.jump_to(next_number)
        if self.may_be_applied:
            return False
        self._slots.finish(self.ids)
        self.ids = self._slots.mint()
        return True

    def close(self) -> None:
        if self._is_minted:
            self._slots.finish(self.ids)


def _monotonic_ms() -> int:
    return int(now() * 1_000)
