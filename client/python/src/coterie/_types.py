"""What the sidecar tells, as types of this package."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import NewType

from coterie.v1 import coterie_pb2 as v1

Term = NewType("Term", int)
"""Who leads a group, as a number that only rises, also when the group is deleted and made again. Hand it to whatever
the leader writes to, and let that refuse a lower one. 0: nobody has led yet."""

MemberId = NewType("MemberId", int)
"""A member of a group. Ids rise in the order of joining and are never used again."""

Revision = NewType("Revision", int)
"""A place among the changes of a partition. Those of one partition only rise."""

Token = NewType("Token", int)
"""Fences what the holder of a lock does: larger than that of every holder before. Hand it to whatever the lock
protects, and let that refuse a smaller one than it has seen."""


class Consistency(Enum):
    """How fresh a read must be, or was."""

    LINEARIZABLE = v1.CONSISTENCY_LINEARIZABLE
    """Everything that was acknowledged before the read began is in it. Needs a quorum."""
    LEASED = v1.CONSISTENCY_LEASED
    """The same, while clocks run at rates that differ by less than a tenth; asks nobody but the partition's leader."""
    STALE = v1.CONSISTENCY_STALE
    """What the sidecar, or a replica near it, knows. Needs no quorum."""


class SessionState(Enum):
    """Whether what this client was told can be relied upon."""

    LIVE = v1.SESSION_STATE_LIVE
    """Up to date."""
    SUSPENDED = v1.SESSION_STATE_SUSPENDED
    """Not heard of in time; what is known may be stale. It becomes live again or lost."""
    LOST = v1.SESSION_STATE_LOST
    """Ended: the membership is gone."""


@dataclass(frozen=True, slots=True)
class GroupConfig:
    """A group's replicated configuration."""

    release_timeout: float | None = None
    """Seconds that a leader that was asked to release may take, up to 3,600. `None`: 5."""
    max_members: int | None = None
    """The largest number of members, 1 to 10,000. `None`: 10,000."""


@dataclass(frozen=True, slots=True)
class Replication:
    """How a map, a lock or a group is to be replicated that lives in memory. `None`: as its partition group has it."""

    backups: int | None = None
    """Replicas beside the primary."""
    asynchronous: bool | None = None
    """Whether the primary acknowledges a write before its backups have it: what it did in its last 100 ms may be lost with
    it. Only for maps."""

    def to_wire(self) -> v1.Replication:
        """As a sidecar is asked for it."""
        modes = {
            None: v1.REPLICATION_MODE_UNSPECIFIED,
            False: v1.REPLICATION_MODE_SYNCHRONOUS,
            True: v1.REPLICATION_MODE_ASYNCHRONOUS,
        }
        return v1.Replication(backups=self.backups, mode=modes[self.asynchronous])


def replication_from_wire(replication: v1.Replication) -> Replication:
    """As a sidecar says that it is."""
    return Replication(replication.backups, replication.mode == v1.REPLICATION_MODE_ASYNCHRONOUS)


@dataclass(frozen=True, slots=True)
class MemberInfo:
    """A member of a group."""

    id: MemberId
    metadata: Mapping[str, str]
    """Free for the application; at most 16 KiB."""
    zone: str
    """Its failure domain; empty if unknown."""
    sidecar: str
    """The cluster member that holds it."""
    candidate: bool
    """Whether it may be elected."""


@dataclass(frozen=True, slots=True)
class GroupInfo:
    """A group at one revision."""

    name: str
    term: Term
    """The present term; 0 before the first leader."""
    leader: MemberId | None
    """Who leads; `None` while nobody does."""
    releasing: bool
    """Whether the leader was asked to release."""
    members: tuple[MemberInfo, ...]
    """In the order of joining."""
    config: GroupConfig
    revision: Revision
    """Of the partition, when this was read."""
    stale_for: float
    """For stale answers: seconds since the replica last heard from its leader; else 0."""
    partition_group: str = ""
    """The partition group that stores it."""


def session_state(state: v1.SessionState) -> SessionState:
    """Whoever says nothing about freshness does not vouch for it."""
    return SessionState.SUSPENDED if state == v1.SESSION_STATE_UNSPECIFIED else SessionState(state)


def config_from_wire(config: v1.GroupConfig) -> GroupConfig:
    return GroupConfig(
        release_timeout=config.release_timeout_ms / 1_000 if config.HasField("release_timeout_ms") else None,
        max_members=config.max_members if config.HasField("max_members") else None,
    )


def config_to_wire(config: GroupConfig) -> v1.GroupConfig:
    release_timeout_ms = None if config.release_timeout is None else milliseconds(config.release_timeout)
    return v1.GroupConfig(release_timeout_ms=release_timeout_ms, max_members=config.max_members)


def member_from_wire(member: v1.Member) -> MemberInfo:
    return MemberInfo(MemberId(member.id), dict(member.metadata), member.zone, member.sidecar, member.candidate)


def group_from_wire(group: v1.Group) -> GroupInfo:
    return GroupInfo(
        name=group.name,
        term=Term(group.term),
        leader=MemberId(group.leader) if group.leader else None,
        releasing=group.releasing,
        members=tuple(member_from_wire(member) for member in group.members),
        config=config_from_wire(group.config),
        revision=Revision(group.revision),
        stale_for=group.stale_ms / 1_000,
        partition_group=group.partition_group,
    )


def milliseconds(seconds: float) -> int:
    """Rounded up: less than a millisecond is not nothing."""
    return -int(-seconds * 1_000 // 1)
