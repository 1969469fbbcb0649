"""The public data types of groups, and their conversions from the wire format."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Literal, NewType

from coterie._error import Error
from coterie.v1 import coterie_pb2 as v1

PERIOD_MS_MIN = 100
"""The shortest time to live or interval that a sidecar accepts."""
PERIOD_MS_MAX = 366 * 24 * 3_600 * 1_000
"""The longest."""

Term = NewType("Term", int)
"""The number of a leadership period in a group. Use it as a fencing token for external resources.

Each new leader gets a higher term, even if the group was deleted and created again. Term 0 means that the group has had
no leader.
"""

MemberId = NewType("MemberId", int)
"""The ID of a group member. IDs increase in join order and are never reused."""

Revision = NewType("Revision", int)
"""A position in the sequence of a partition's changes. Revisions of one partition only increase."""

Token = NewType("Token", int)
"""The fencing token of a lock holder. It is greater than the tokens of all earlier holders.

Pass it to the resource that the lock protects, and let the resource reject any token lower than the highest it has
seen.
"""


class Consistency(Enum):
    """The consistency level of a read."""

    LINEARIZABLE = v1.CONSISTENCY_LINEARIZABLE
    """The result includes every write that was acknowledged before the read started. Needs a quorum."""
    LEASED = v1.CONSISTENCY_LEASED
    """Involves only the partition's leader. Linearizable as long as clock rates differ by less than a tenth."""
    STALE = v1.CONSISTENCY_STALE
    """The sidecar or a nearby replica responds from its own state. Needs no quorum."""


class SessionState(Enum):
    """The state of a session or a watch, which says whether its data is current."""

    LIVE = v1.SESSION_STATE_LIVE
    """The data is current."""
    SUSPENDED = v1.SESSION_STATE_SUSPENDED
    """Contact is interrupted, and the data may be stale. The state becomes live again, or lost."""
    LOST = v1.SESSION_STATE_LOST
    """The session has ended, and the membership with it."""


@dataclass(frozen=True, slots=True)
class GroupConfig:
    """A group's configuration, which all its clients share."""

    release_timeout: float | None = None
    """How many seconds a leader may take to release after it was asked to, at most 3,600. `None`: 5."""
    max_members: int | None = None
    """The maximum number of members, 1 to 10,000. `None`: 10,000."""


@dataclass(frozen=True, slots=True)
class Replication:
    """The replication settings of a map, lock or group in an in-memory partition group.

    A field that is `None` takes the partition group's value.
    """

    backups: int | None = None
    """The number of replicas in addition to the primary."""
    asynchronous: bool | None = None
    """Whether the primary acknowledges a write before its backups have it.

    If the primary then fails, the writes of its last 100 ms may be lost. Only maps support this.
    """

    def to_wire(self) -> v1.Replication:
        """Converts the settings to the wire format."""
        modes = {
            None: v1.REPLICATION_MODE_UNSPECIFIED,
            False: v1.REPLICATION_MODE_SYNCHRONOUS,
            True: v1.REPLICATION_MODE_ASYNCHRONOUS,
        }
        return v1.Replication(backups=self.backups, mode=modes[self.asynchronous])


def replication_from_wire(replication: v1.Replication) -> Replication:
    return Replication(replication.backups, replication.mode == v1.REPLICATION_MODE_ASYNCHRONOUS)


@dataclass(frozen=True, slots=True)
class MemberInfo:
    """A member of a group."""

    id: MemberId
    metadata: Mapping[str, str]
    """Application data, at most 16 KiB."""
    zone: str
    """The member's failure domain; empty if unknown."""
    sidecar: str
    """The name of the sidecar through which the member joined."""
    candidate: bool
    """Whether the member can be elected."""
    suspension: str = ""
    """In the result of `Group.get`, why the member is suspended, and so no candidate; empty if it is not."""


@dataclass(frozen=True, slots=True)
class GroupInfo:
    """The state of a group at one revision."""

    name: str
    term: Term
    """The current term; 0 before the first election."""
    leader: MemberId | None
    """The leader's ID; `None` while the group has no leader."""
    releasing: bool
    """Whether the leader was asked to release."""
    members: tuple[MemberInfo, ...]
    """The members, in join order."""
    config: GroupConfig
    revision: Revision
    """The partition's revision at the time of the read."""
    stale_for: float
    """For a stale read, the seconds since the replica last heard from its leader. Otherwise 0."""
    partition_group: str = ""
    """The partition group that stores the group."""
    config_revision: Revision = field(default=Revision(0), compare=False)
    """The revision of the last change to `config`, for `Group.configure`."""


@dataclass(frozen=True, slots=True)
class TermRecord:
    """One term of a group, returned by `Group.terms`."""

    term: Term
    leader: MemberId
    sidecar: str
    """The name of the leader's sidecar."""
    elected: float
    """When the term began, in Unix seconds."""
    ended: float | None
    """When it ended, in Unix seconds; `None` while it lasts."""
    cause: str
    """Why it ended, such as `left`, `stepped_down` or `session_expired`; empty while it lasts."""
    reason: str
    """The reason with which the leader was asked to step down, or was evicted."""


def session_state(state: v1.SessionState) -> SessionState:
    """Decodes a session state. Without a reported state, the data cannot be assumed current."""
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
    return MemberInfo(
        MemberId(member.id), dict(member.metadata), member.zone, member.sidecar, member.candidate, member.suspension
    )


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
        config_revision=Revision(group.config_revision),
    )


def term_from_wire(record: v1.TermRecord) -> TermRecord:
    return TermRecord(
        term=Term(record.term),
        leader=MemberId(record.leader),
        sidecar=record.sidecar,
        elected=record.elected_ms / 1_000,
        ended=limit_from_wire(record.ended_ms),
        cause=record.cause,
        reason=record.reason,
    )


def milliseconds(seconds: float) -> int:
    """Converts to milliseconds, rounding up so that a short duration does not become zero."""
    return -int(-seconds * 1_000 // 1)


def condition_to_wire(field: str, expected: int | Literal["any"]) -> int | None:
    """Encodes a term or a revision that must still be current. `None` is refused, because `Member.guard` returns it."""
    if not expected:
        raise ValueError(f"{field}: is {expected!r}; give the expected number, or leave it out for no condition")
    return None if expected == "any" else expected


def limit_to_wire(seconds: float | None) -> int:
    """Encodes an optional time limit. On the wire, 0 means no limit, so a limit is at least 1 ms."""
    return 0 if seconds is None else max(math.ceil(seconds * 1_000), 1)


def period_to_wire(field: str, seconds: float | None) -> int:
    """Encodes an optional time to live or interval. The sidecar's rejection would speak of milliseconds."""
    try:
        period_ms = limit_to_wire(seconds)
    except TypeError:
        fix = "for a timedelta, pass its total_seconds()"
        raise TypeError(f"{field}: must be a number of seconds, not {type(seconds).__name__}; {fix}") from None
    if seconds is not None and not PERIOD_MS_MIN <= period_ms <= PERIOD_MS_MAX:
        raise Error("invalid_argument", f"{field}: is {seconds} seconds; give 0.1 seconds to 366 days")
    return period_ms


def confirm_timeout_to_wire(seconds: float | None) -> int:
    """Encodes how long an application may be silent. On the wire, 0 means the sidecar's default."""
    if seconds and not (isinstance(seconds, int | float) and 1 <= seconds <= 3_600):
        raise Error("invalid_argument", f"confirm_timeout: is {seconds!r}; give 1 to 3,600 seconds, or None")
    return milliseconds(seconds or 0)


def limit_from_wire(milliseconds: int) -> float | None:
    """Decodes an optional duration or point in time to seconds."""
    return milliseconds / 1_000 if milliseconds else None
