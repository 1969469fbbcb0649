"""The conditions, changes and results of `Map.transact`."""

from dataclasses import dataclass

from coterie._types import Revision, period_to_wire
from coterie._value import Value, key_to_wire, to_bytes
from coterie.v1 import coterie_pb2 as v1


@dataclass(frozen=True, slots=True)
class Condition:
    """What must hold for a transaction to be applied. Create it with one of the class methods."""

    _wire: v1.EntryCondition

    @classmethod
    def revision(cls, key: str, revision: Revision) -> Condition:
        """The entry was last changed at this revision. Revision 0 requires that the key does not exist."""
        check_revision(revision)
        return cls(v1.EntryCondition(key=key_to_wire(key), if_revision=revision, if_absent=revision == 0))

    @classmethod
    def absent(cls, key: str) -> Condition:
        """The key does not exist."""
        return cls(v1.EntryCondition(key=key_to_wire(key), if_absent=True))

    @classmethod
    def present(cls, key: str) -> Condition:
        """The key exists."""
        return cls(v1.EntryCondition(key=key_to_wire(key), if_present=True))

    @classmethod
    def value(cls, key: str, value: Value) -> Condition:
        """The entry has this value."""
        return cls(v1.EntryCondition(key=key_to_wire(key), if_value=to_bytes(value)))


@dataclass(frozen=True, slots=True)
class Change:
    """A write of a transaction. Create it with one of the class methods."""

    _wire: v1.EntryChange

    @classmethod
    def put(cls, key: str, value: Value, *, ttl: float | None = None, ephemeral: bool = False) -> Change:
        """Sets a key, like `Map.put`."""
        ttl_ms = period_to_wire("ttl", ttl) or None
        return cls(v1.EntryChange(key=key_to_wire(key), value=to_bytes(value), ttl_ms=ttl_ms, ephemeral=ephemeral))

    @classmethod
    def add(
        cls, key: str, by: int = 1, *, min: int | None = None, max: int | None = None, ttl: float | None = None
    ) -> Change:
        """Adds to the number in an entry, like `Map.add`."""
        ttl_ms = period_to_wire("ttl", ttl) or None
        return cls(v1.EntryChange(key=key_to_wire(key), add=by, min=min, max=max, ttl_ms=ttl_ms))

    @classmethod
    def delete(cls, key: str) -> Change:
        """Deletes a key, if it exists."""
        return cls(v1.EntryChange(key=key_to_wire(key), delete=True))


@dataclass(frozen=True, slots=True)
class ChangeResult:
    """The result of one change of a transaction."""

    previous_revision: Revision
    """The entry's revision before the change; 0 if the key did not exist."""
    sum: int
    """For `Change.add`, the sum. Otherwise 0."""


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """The result of a transaction that was applied."""

    revision: Revision
    """The revision of all its changes."""
    results: tuple[ChangeResult, ...]
    """The result of each change, in the order of the changes."""


def transaction_from_wire(response: v1.TransactResponse) -> TransactionResult:
    results = tuple(ChangeResult(Revision(result.previous_revision), result.sum) for result in response.results)
    return TransactionResult(Revision(response.revision), results)


def check_revision(revision: Revision | None) -> None:
    """Rejects `None`, which protobuf would turn into an unconditional write."""
    if revision is None:
        raise TypeError("revision: must be an int, not None; pass Entry.revision, or 0 for a key that must not exist")
