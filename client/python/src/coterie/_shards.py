"""Who owns the shards of a group."""

import zlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from coterie._handle import Handle
from coterie._resume import ReconnectingIterator
from coterie._stream import Stream
from coterie._types import MemberId, Revision, Token
from coterie._value import check_text
from coterie.v1 import coterie_pb2 as v1


def shard_of(key: str, count: int) -> int:
    """Returns the shard of a key: the CRC-32 of its UTF-8, modulo `count`. It is the same in all SDKs and releases."""
    check_text("key", key)
    if count < 1:
        raise ValueError(f"count: must be at least 1, not {count}")
    return zlib.crc32(key.encode()) % count


@dataclass(frozen=True, slots=True)
class OwningMember:
    """A member that owns shards."""

    id: MemberId
    sidecar: str
    """The name of the sidecar through which the member joined."""
    metadata: Mapping[str, str]
    """Application data, such as the member's address."""


@dataclass(frozen=True, slots=True)
class ShardOwner:
    """Who owns a shard."""

    shard: int
    member: OwningMember | None
    """`None` if the shard has no owner."""
    token: Token
    """The owner's fencing token, or 0."""
    releasing: bool
    """Whether the owner was asked to release the shard."""


@dataclass(frozen=True, slots=True)
class ShardFailure:
    """The last time that an owner gave up a shard, because its work kept failing."""

    shard: int
    member: MemberId
    sidecar: str
    """The name of that member's sidecar."""
    error: str
    """The last error of its work."""
    count: int
    """How often in a row the shard was given up."""
    failed: float
    """When, in Unix seconds."""


@dataclass(frozen=True, slots=True)
class Shards:
    """The owners of a group's shards, or their changes."""

    count: int
    """The group's number of shards; 0 if no member has taken shards yet."""
    rebalance_delay: float
    """How many seconds a new member waits before shards are taken from living owners for it."""
    whole: bool
    """Whether `owners` lists every shard. Otherwise it lists those that have changed."""
    owners: tuple[ShardOwner, ...]
    """Ordered by shard."""
    revision: Revision
    """The revision of the change, or of the partition at the time of the read."""
    failures: tuple[ShardFailure, ...] = ()
    """In a read, the shards that their owners have given up lately."""


def shards_from_wire(shards: v1.Shards) -> Shards:
    members = {item.id: OwningMember(MemberId(item.id), item.sidecar, dict(item.metadata)) for item in shards.members}
    owners = tuple(
        ShardOwner(item.shard, members.get(item.member), Token(item.token), item.releasing) for item in shards.owners
    )
    failures = tuple(
        ShardFailure(item.shard, MemberId(item.member), item.sidecar, item.error, item.count, item.failed_ms / 1_000)
        for item in shards.failures
    )
    return Shards(
        shards.count, shards.rebalance_delay_ms / 1_000, shards.whole, owners, Revision(shards.revision), failures
    )


class ShardWatch(ReconnectingIterator[v1.ShardsEvent, Shards]):
    """An async iterator over the owners of shards, returned by `Group.watch_shards`. It ends with the group."""

    ends = frozenset({"group_unknown"})

    def __init__(self, group: Handle) -> None:
        super().__init__(group.connection)
        self._request = v1.WatchShardsRequest(group=group.name, partition_group=group.partition_group)

    def _open(self) -> Stream[v1.ShardsEvent]:
        return self._connection.open("Groups/WatchShards", self._request, v1.ShardsEvent)

    def _decode(self, response: v1.ShardsEvent) -> Iterable[Shards]:
        if response.HasField("shards"):
            yield shards_from_wire(response.shards)
        elif response.HasField("deleted"):
            self._done = True
