"""The events of `Group.watch`. Match on `Event.kind`."""

from dataclasses import dataclass

from coterie._error import Error
from coterie._types import (
    GroupConfig,
    GroupInfo,
    MemberId,
    MemberInfo,
    Revision,
    SessionState,
    Term,
    config_from_wire,
    group_from_wire,
    member_from_wire,
    session_state,
)
from coterie.v1 import coterie_pb2 as v1


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state of the group when the watch starts."""

    group: GroupInfo


@dataclass(frozen=True, slots=True)
class Resync:
    """The current state of the group. It replaces your copy, because the watch may have skipped changes."""

    group: GroupInfo


@dataclass(frozen=True, slots=True)
class Joined:
    """A member joined."""

    member: MemberInfo


@dataclass(frozen=True, slots=True)
class Updated:
    """A member's metadata or candidacy changed."""

    member: MemberInfo


@dataclass(frozen=True, slots=True)
class Left:
    """A member left or failed."""

    member: MemberId
    reason: str
    """`left`, `session_expired`, `session_closed`, `group_deleted` or `evicted`."""
    note: str = ""
    """For an eviction, the reason that the caller gave."""


@dataclass(frozen=True, slots=True)
class Promoted:
    """A member was promoted and leads next."""

    member: MemberId
    reason: str


@dataclass(frozen=True, slots=True)
class NewTerm:
    """A new term started. `Elected` follows."""

    term: Term


@dataclass(frozen=True, slots=True)
class Elected:
    """A leader was elected."""

    term: Term
    leader: MemberId


@dataclass(frozen=True, slots=True)
class Vacated:
    """The leadership of this term ended."""

    term: Term
    leader: MemberId


@dataclass(frozen=True, slots=True)
class Releasing:
    """The leader was asked to release leadership."""

    term: Term
    leader: MemberId
    timeout: float
    """How many seconds the leader may take to release."""
    reason: str


@dataclass(frozen=True, slots=True)
class Config:
    """The configuration changed."""

    config: GroupConfig


@dataclass(frozen=True, slots=True)
class Deleted:
    """The group was deleted; the watch ends."""


@dataclass(frozen=True, slots=True)
class Connection:
    """The state of the watch's connection changed. Your copy may be stale unless the state is `LIVE`."""

    state: SessionState


Kind = (
    Snapshot
    | Resync
    | Joined
    | Updated
    | Left
    | Promoted
    | NewTerm
    | Elected
    | Vacated
    | Releasing
    | Config
    | Deleted
    | Connection
)


@dataclass(frozen=True, slots=True)
class Event:
    """An event of a group's watch."""

    id: str
    """The event's position, for `Group.watch(after=...)`. Empty for `Connection`."""
    revision: Revision
    """The revision of the change; 0 for `Connection`."""
    kind: Kind


def from_wire(event: v1.GroupEvent) -> Event:
    return Event(event.id, Revision(event.revision), _kind(event))


def _kind(event: v1.GroupEvent) -> Kind:  # noqa: PLR0911, PLR0912
    match event.WhichOneof("kind"):
        case "snapshot":
            return Snapshot(group_from_wire(event.snapshot))
        case "resync":
            return Resync(group_from_wire(event.resync))
        case "joined":
            return Joined(member_from_wire(event.joined))
        case "updated":
            return Updated(member_from_wire(event.updated))
        case "left":
            return Left(MemberId(event.left.member), event.left.reason, event.left.note)
        case "promoted":
            return Promoted(MemberId(event.promoted.member), event.promoted.reason)
        case "term":
            return NewTerm(Term(event.term))
        case "elected":
            return Elected(Term(event.elected.term), MemberId(event.elected.leader))
        case "vacated":
            return Vacated(Term(event.vacated.term), MemberId(event.vacated.leader))
        case "releasing":
            releasing = event.releasing
            return Releasing(
                Term(releasing.term), MemberId(releasing.leader), releasing.timeout_ms / 1_000, releasing.reason
            )
        case "config":
            return Config(config_from_wire(event.config.config))
        case "deleted":
            return Deleted()
        case "connection":
            return Connection(session_state(event.connection.state))
        case _:
            raise Error("protocol", "the sidecar sent an event that this version does not know")
