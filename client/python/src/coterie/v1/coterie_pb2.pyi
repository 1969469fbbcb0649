from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Consistency(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONSISTENCY_UNSPECIFIED: _ClassVar[Consistency]
    CONSISTENCY_LINEARIZABLE: _ClassVar[Consistency]
    CONSISTENCY_STALE: _ClassVar[Consistency]
    CONSISTENCY_LEASED: _ClassVar[Consistency]

class Presence(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PRESENCE_UNSPECIFIED: _ClassVar[Presence]
    PRESENCE_STREAM: _ClassVar[Presence]
    PRESENCE_LEASE: _ClassVar[Presence]
    PRESENCE_PROBE: _ClassVar[Presence]

class SessionState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SESSION_STATE_UNSPECIFIED: _ClassVar[SessionState]
    SESSION_STATE_LIVE: _ClassVar[SessionState]
    SESSION_STATE_SUSPENDED: _ClassVar[SessionState]
    SESSION_STATE_LOST: _ClassVar[SessionState]

class ReplicationMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REPLICATION_MODE_UNSPECIFIED: _ClassVar[ReplicationMode]
    REPLICATION_MODE_SYNCHRONOUS: _ClassVar[ReplicationMode]
    REPLICATION_MODE_ASYNCHRONOUS: _ClassVar[ReplicationMode]

class CompleteWhen(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    COMPLETE_WHEN_UNSPECIFIED: _ClassVar[CompleteWhen]
    COMPLETE_WHEN_ACCEPTED: _ClassVar[CompleteWhen]
    COMPLETE_WHEN_ACKNOWLEDGED: _ClassVar[CompleteWhen]
    COMPLETE_WHEN_REPLIED: _ClassVar[CompleteWhen]

class TaskStatus(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TASK_STATUS_UNSPECIFIED: _ClassVar[TaskStatus]
    TASK_STATUS_READY: _ClassVar[TaskStatus]
    TASK_STATUS_HELD: _ClassVar[TaskStatus]
    TASK_STATUS_DONE: _ClassVar[TaskStatus]
    TASK_STATUS_FAILED: _ClassVar[TaskStatus]
    TASK_STATUS_DELAYED: _ClassVar[TaskStatus]
    TASK_STATUS_LEFT: _ClassVar[TaskStatus]

class Missed(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MISSED_UNSPECIFIED: _ClassVar[Missed]
    MISSED_ONE: _ClassVar[Missed]
    MISSED_NONE: _ClassVar[Missed]
CONSISTENCY_UNSPECIFIED: Consistency
CONSISTENCY_LINEARIZABLE: Consistency
CONSISTENCY_STALE: Consistency
CONSISTENCY_LEASED: Consistency
PRESENCE_UNSPECIFIED: Presence
PRESENCE_STREAM: Presence
PRESENCE_LEASE: Presence
PRESENCE_PROBE: Presence
SESSION_STATE_UNSPECIFIED: SessionState
SESSION_STATE_LIVE: SessionState
SESSION_STATE_SUSPENDED: SessionState
SESSION_STATE_LOST: SessionState
REPLICATION_MODE_UNSPECIFIED: ReplicationMode
REPLICATION_MODE_SYNCHRONOUS: ReplicationMode
REPLICATION_MODE_ASYNCHRONOUS: ReplicationMode
COMPLETE_WHEN_UNSPECIFIED: CompleteWhen
COMPLETE_WHEN_ACCEPTED: CompleteWhen
COMPLETE_WHEN_ACKNOWLEDGED: CompleteWhen
COMPLETE_WHEN_REPLIED: CompleteWhen
TASK_STATUS_UNSPECIFIED: TaskStatus
TASK_STATUS_READY: TaskStatus
TASK_STATUS_HELD: TaskStatus
TASK_STATUS_DONE: TaskStatus
TASK_STATUS_FAILED: TaskStatus
TASK_STATUS_DELAYED: TaskStatus
TASK_STATUS_LEFT: TaskStatus
MISSED_UNSPECIFIED: Missed
MISSED_ONE: Missed
MISSED_NONE: Missed

class Group(_message.Message):
    __slots__ = ("name", "partition_group", "term", "leader", "members", "config", "config_revision", "revision", "releasing", "consistency", "stale_ms", "next_page", "continues")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    CONFIG_REVISION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    RELEASING_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    STALE_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_FIELD_NUMBER: _ClassVar[int]
    CONTINUES_FIELD_NUMBER: _ClassVar[int]
    name: str
    partition_group: str
    term: int
    leader: int
    members: _containers.RepeatedCompositeFieldContainer[Member]
    config: GroupConfig
    config_revision: int
    revision: int
    releasing: bool
    consistency: Consistency
    stale_ms: int
    next_page: str
    continues: bool
    def __init__(self, name: _Optional[str] = ..., partition_group: _Optional[str] = ..., term: _Optional[int] = ..., leader: _Optional[int] = ..., members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., config: _Optional[_Union[GroupConfig, _Mapping]] = ..., config_revision: _Optional[int] = ..., revision: _Optional[int] = ..., releasing: _Optional[bool] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., stale_ms: _Optional[int] = ..., next_page: _Optional[str] = ..., continues: _Optional[bool] = ...) -> None: ...

class GroupConfig(_message.Message):
    __slots__ = ("release_timeout_ms", "max_members")
    RELEASE_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    release_timeout_ms: int
    max_members: int
    def __init__(self, release_timeout_ms: _Optional[int] = ..., max_members: _Optional[int] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("id", "metadata", "zone", "presence", "sidecar", "joined_revision", "joined_ms", "leader", "candidate", "suspension")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    PRESENCE_FIELD_NUMBER: _ClassVar[int]
    SIDECAR_FIELD_NUMBER: _ClassVar[int]
    JOINED_REVISION_FIELD_NUMBER: _ClassVar[int]
    JOINED_MS_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    CANDIDATE_FIELD_NUMBER: _ClassVar[int]
    SUSPENSION_FIELD_NUMBER: _ClassVar[int]
    id: int
    metadata: _containers.ScalarMap[str, str]
    zone: str
    presence: Presence
    sidecar: str
    joined_revision: int
    joined_ms: int
    leader: bool
    candidate: bool
    suspension: str
    def __init__(self, id: _Optional[int] = ..., metadata: _Optional[_Mapping[str, str]] = ..., zone: _Optional[str] = ..., presence: _Optional[_Union[Presence, str]] = ..., sidecar: _Optional[str] = ..., joined_revision: _Optional[int] = ..., joined_ms: _Optional[int] = ..., leader: _Optional[bool] = ..., candidate: _Optional[bool] = ..., suspension: _Optional[str] = ...) -> None: ...

class CreateGroupRequest(_message.Message):
    __slots__ = ("group", "partition_group", "config", "replication")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    config: GroupConfig
    replication: Replication
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., config: _Optional[_Union[GroupConfig, _Mapping]] = ..., replication: _Optional[_Union[Replication, _Mapping]] = ...) -> None: ...

class GetGroupRequest(_message.Message):
    __slots__ = ("group", "partition_group", "consistency", "page")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    PAGE_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    consistency: Consistency
    page: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., page: _Optional[str] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    __slots__ = ("partition_group", "prefix", "after", "limit", "paged")
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    PAGED_FIELD_NUMBER: _ClassVar[int]
    partition_group: str
    prefix: str
    after: str
    limit: int
    paged: bool
    def __init__(self, partition_group: _Optional[str] = ..., prefix: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ..., paged: _Optional[bool] = ...) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups", "more", "next_after")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[Group]
    more: bool
    next_after: str
    def __init__(self, groups: _Optional[_Iterable[_Union[Group, _Mapping]]] = ..., more: _Optional[bool] = ..., next_after: _Optional[str] = ...) -> None: ...

class ConfigureGroupRequest(_message.Message):
    __slots__ = ("group", "partition_group", "config", "if_config_revision", "if_term")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    IF_CONFIG_REVISION_FIELD_NUMBER: _ClassVar[int]
    IF_TERM_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    config: GroupConfig
    if_config_revision: int
    if_term: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., config: _Optional[_Union[GroupConfig, _Mapping]] = ..., if_config_revision: _Optional[int] = ..., if_term: _Optional[int] = ...) -> None: ...

class DeleteGroupRequest(_message.Message):
    __slots__ = ("group", "partition_group")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ...) -> None: ...

class DeleteGroupResponse(_message.Message):
    __slots__ = ("revision",)
    REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    def __init__(self, revision: _Optional[int] = ...) -> None: ...

class JoinRequest(_message.Message):
    __slots__ = ("group", "partition_group", "metadata", "zone", "ttl_ms", "candidate", "brief", "shards", "max_shards", "rebalance_delay_ms", "confirm_timeout_ms", "outlasts_drain")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    CANDIDATE_FIELD_NUMBER: _ClassVar[int]
    BRIEF_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    MAX_SHARDS_FIELD_NUMBER: _ClassVar[int]
    REBALANCE_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    OUTLASTS_DRAIN_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    metadata: _containers.ScalarMap[str, str]
    zone: str
    ttl_ms: int
    candidate: bool
    brief: bool
    shards: int
    max_shards: int
    rebalance_delay_ms: int
    confirm_timeout_ms: int
    outlasts_drain: bool
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., metadata: _Optional[_Mapping[str, str]] = ..., zone: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., candidate: _Optional[bool] = ..., brief: _Optional[bool] = ..., shards: _Optional[int] = ..., max_shards: _Optional[int] = ..., rebalance_delay_ms: _Optional[int] = ..., confirm_timeout_ms: _Optional[int] = ..., outlasts_drain: _Optional[bool] = ...) -> None: ...

class JoinResponse(_message.Message):
    __slots__ = ("member", "group", "ttl_ms")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    member: Member
    group: Group
    ttl_ms: int
    def __init__(self, member: _Optional[_Union[Member, _Mapping]] = ..., group: _Optional[_Union[Group, _Mapping]] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class JoinStreamResponse(_message.Message):
    __slots__ = ("joined", "event", "session", "self", "owned_shards")
    JOINED_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    SELF_FIELD_NUMBER: _ClassVar[int]
    OWNED_SHARDS_FIELD_NUMBER: _ClassVar[int]
    joined: JoinResponse
    event: GroupEvent
    session: SessionState
    self: SelfState
    owned_shards: OwnedShards
    def __init__(self_, joined: _Optional[_Union[JoinResponse, _Mapping]] = ..., event: _Optional[_Union[GroupEvent, _Mapping]] = ..., session: _Optional[_Union[SessionState, str]] = ..., self: _Optional[_Union[SelfState, _Mapping]] = ..., owned_shards: _Optional[_Union[OwnedShards, _Mapping]] = ...) -> None: ...

class RenewRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ...) -> None: ...

class RenewResponse(_message.Message):
    __slots__ = ("ttl_ms", "session")
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    ttl_ms: int
    session: SessionState
    def __init__(self, ttl_ms: _Optional[int] = ..., session: _Optional[_Union[SessionState, str]] = ...) -> None: ...

class LeaveRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ...) -> None: ...

class LeaveResponse(_message.Message):
    __slots__ = ("revision",)
    REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    def __init__(self, revision: _Optional[int] = ...) -> None: ...

class SetMetadataRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "metadata", "if_term")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    IF_TERM_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    metadata: _containers.ScalarMap[str, str]
    if_term: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., metadata: _Optional[_Mapping[str, str]] = ..., if_term: _Optional[int] = ...) -> None: ...

class StepDownRequest(_message.Message):
    __slots__ = ("group", "partition_group", "if_term", "reason")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    IF_TERM_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    if_term: int
    reason: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., if_term: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class ReleaseRequest(_message.Message):
    __slots__ = ("group", "partition_group", "term")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    term: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., term: _Optional[int] = ...) -> None: ...

class PromoteRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "reason")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    reason: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class EvictRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "reason")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    reason: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class SetCandidateRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "candidate")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    CANDIDATE_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    candidate: bool
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., candidate: _Optional[bool] = ...) -> None: ...

class WatchRequest(_message.Message):
    __slots__ = ("group", "partition_group", "after", "member", "brief", "paged")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    BRIEF_FIELD_NUMBER: _ClassVar[int]
    PAGED_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    after: str
    member: int
    brief: bool
    paged: bool
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., after: _Optional[str] = ..., member: _Optional[int] = ..., brief: _Optional[bool] = ..., paged: _Optional[bool] = ...) -> None: ...

class GroupEvent(_message.Message):
    __slots__ = ("id", "revision", "snapshot", "resync", "joined", "left", "term", "elected", "vacated", "releasing", "config", "updated", "deleted", "connection", "promoted", "self_state")
    ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    RESYNC_FIELD_NUMBER: _ClassVar[int]
    JOINED_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    ELECTED_FIELD_NUMBER: _ClassVar[int]
    VACATED_FIELD_NUMBER: _ClassVar[int]
    RELEASING_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    UPDATED_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    PROMOTED_FIELD_NUMBER: _ClassVar[int]
    SELF_STATE_FIELD_NUMBER: _ClassVar[int]
    id: str
    revision: int
    snapshot: Group
    resync: Group
    joined: Member
    left: MemberLeft
    term: int
    elected: Elected
    vacated: Vacated
    releasing: Releasing
    config: ConfigChanged
    updated: Member
    deleted: Deleted
    connection: Connection
    promoted: Promoted
    self_state: SelfState
    def __init__(self, id: _Optional[str] = ..., revision: _Optional[int] = ..., snapshot: _Optional[_Union[Group, _Mapping]] = ..., resync: _Optional[_Union[Group, _Mapping]] = ..., joined: _Optional[_Union[Member, _Mapping]] = ..., left: _Optional[_Union[MemberLeft, _Mapping]] = ..., term: _Optional[int] = ..., elected: _Optional[_Union[Elected, _Mapping]] = ..., vacated: _Optional[_Union[Vacated, _Mapping]] = ..., releasing: _Optional[_Union[Releasing, _Mapping]] = ..., config: _Optional[_Union[ConfigChanged, _Mapping]] = ..., updated: _Optional[_Union[Member, _Mapping]] = ..., deleted: _Optional[_Union[Deleted, _Mapping]] = ..., connection: _Optional[_Union[Connection, _Mapping]] = ..., promoted: _Optional[_Union[Promoted, _Mapping]] = ..., self_state: _Optional[_Union[SelfState, _Mapping]] = ...) -> None: ...

class MemberLeft(_message.Message):
    __slots__ = ("member", "reason", "note")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    member: int
    reason: str
    note: str
    def __init__(self, member: _Optional[int] = ..., reason: _Optional[str] = ..., note: _Optional[str] = ...) -> None: ...

class Promoted(_message.Message):
    __slots__ = ("member", "reason")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    member: int
    reason: str
    def __init__(self, member: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class Elected(_message.Message):
    __slots__ = ("term", "leader")
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    term: int
    leader: int
    def __init__(self, term: _Optional[int] = ..., leader: _Optional[int] = ...) -> None: ...

class Vacated(_message.Message):
    __slots__ = ("term", "leader")
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    term: int
    leader: int
    def __init__(self, term: _Optional[int] = ..., leader: _Optional[int] = ...) -> None: ...

class Releasing(_message.Message):
    __slots__ = ("term", "leader", "timeout_ms", "reason")
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    term: int
    leader: int
    timeout_ms: int
    reason: str
    def __init__(self, term: _Optional[int] = ..., leader: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class ConfigChanged(_message.Message):
    __slots__ = ("config", "config_revision")
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    CONFIG_REVISION_FIELD_NUMBER: _ClassVar[int]
    config: GroupConfig
    config_revision: int
    def __init__(self, config: _Optional[_Union[GroupConfig, _Mapping]] = ..., config_revision: _Optional[int] = ...) -> None: ...

class Deleted(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Connection(_message.Message):
    __slots__ = ("state",)
    STATE_FIELD_NUMBER: _ClassVar[int]
    state: SessionState
    def __init__(self, state: _Optional[_Union[SessionState, str]] = ...) -> None: ...

class SelfRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "confirms", "unfinished_term")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    CONFIRMS_FIELD_NUMBER: _ClassVar[int]
    UNFINISHED_TERM_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    confirms: bool
    unfinished_term: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., confirms: _Optional[bool] = ..., unfinished_term: _Optional[int] = ...) -> None: ...

class SelfResponse(_message.Message):
    __slots__ = ("members", "leads", "term")
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    LEADS_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    members: _containers.RepeatedCompositeFieldContainer[SelfState]
    leads: bool
    term: int
    def __init__(self, members: _Optional[_Iterable[_Union[SelfState, _Mapping]]] = ..., leads: _Optional[bool] = ..., term: _Optional[int] = ...) -> None: ...

class SelfState(_message.Message):
    __slots__ = ("member", "leads", "term", "valid_ms", "session", "releasing", "suspension")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    LEADS_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    VALID_MS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    RELEASING_FIELD_NUMBER: _ClassVar[int]
    SUSPENSION_FIELD_NUMBER: _ClassVar[int]
    member: int
    leads: bool
    term: int
    valid_ms: int
    session: SessionState
    releasing: bool
    suspension: str
    def __init__(self, member: _Optional[int] = ..., leads: _Optional[bool] = ..., term: _Optional[int] = ..., valid_ms: _Optional[int] = ..., session: _Optional[_Union[SessionState, str]] = ..., releasing: _Optional[bool] = ..., suspension: _Optional[str] = ...) -> None: ...

class WaitForMembersRequest(_message.Message):
    __slots__ = ("group", "partition_group", "members", "member", "wait_ms")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    members: int
    member: int
    wait_ms: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., members: _Optional[int] = ..., member: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class WaitForMembersResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListTermsRequest(_message.Message):
    __slots__ = ("group", "partition_group")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ...) -> None: ...

class ListTermsResponse(_message.Message):
    __slots__ = ("terms",)
    TERMS_FIELD_NUMBER: _ClassVar[int]
    terms: _containers.RepeatedCompositeFieldContainer[TermRecord]
    def __init__(self, terms: _Optional[_Iterable[_Union[TermRecord, _Mapping]]] = ...) -> None: ...

class TermRecord(_message.Message):
    __slots__ = ("term", "leader", "sidecar", "elected_ms", "ended_ms", "cause", "reason")
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    SIDECAR_FIELD_NUMBER: _ClassVar[int]
    ELECTED_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_MS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    term: int
    leader: int
    sidecar: str
    elected_ms: int
    ended_ms: int
    cause: str
    reason: str
    def __init__(self, term: _Optional[int] = ..., leader: _Optional[int] = ..., sidecar: _Optional[str] = ..., elected_ms: _Optional[int] = ..., ended_ms: _Optional[int] = ..., cause: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class TakeShardsRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "shards", "max_shards", "rebalance_delay_ms")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    MAX_SHARDS_FIELD_NUMBER: _ClassVar[int]
    REBALANCE_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    shards: int
    max_shards: int
    rebalance_delay_ms: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., shards: _Optional[int] = ..., max_shards: _Optional[int] = ..., rebalance_delay_ms: _Optional[int] = ...) -> None: ...

class TakeShardsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SelfShardsRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "after", "started")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    after: int
    started: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., after: _Optional[int] = ..., started: _Optional[int] = ...) -> None: ...

class OwnedShards(_message.Message):
    __slots__ = ("cursor", "whole", "shards", "lost", "valid_ms", "session", "starts")
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    VALID_MS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    STARTS_FIELD_NUMBER: _ClassVar[int]
    cursor: int
    whole: bool
    shards: _containers.RepeatedCompositeFieldContainer[OwnedShard]
    lost: _containers.RepeatedScalarFieldContainer[int]
    valid_ms: int
    session: SessionState
    starts: int
    def __init__(self, cursor: _Optional[int] = ..., whole: _Optional[bool] = ..., shards: _Optional[_Iterable[_Union[OwnedShard, _Mapping]]] = ..., lost: _Optional[_Iterable[int]] = ..., valid_ms: _Optional[int] = ..., session: _Optional[_Union[SessionState, str]] = ..., starts: _Optional[int] = ...) -> None: ...

class OwnedShard(_message.Message):
    __slots__ = ("shard", "token", "releasing", "release_ms")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    RELEASING_FIELD_NUMBER: _ClassVar[int]
    RELEASE_MS_FIELD_NUMBER: _ClassVar[int]
    shard: int
    token: int
    releasing: bool
    release_ms: int
    def __init__(self, shard: _Optional[int] = ..., token: _Optional[int] = ..., releasing: _Optional[bool] = ..., release_ms: _Optional[int] = ...) -> None: ...

class ReleaseShardsRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "shards")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    shards: _containers.RepeatedCompositeFieldContainer[ShardToken]
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., shards: _Optional[_Iterable[_Union[ShardToken, _Mapping]]] = ...) -> None: ...

class ShardToken(_message.Message):
    __slots__ = ("shard", "token")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    shard: int
    token: int
    def __init__(self, shard: _Optional[int] = ..., token: _Optional[int] = ...) -> None: ...

class ReleaseShardsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class FailShardRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "shard", "token", "error")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    shard: int
    token: int
    error: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., shard: _Optional[int] = ..., token: _Optional[int] = ..., error: _Optional[str] = ...) -> None: ...

class FailShardResponse(_message.Message):
    __slots__ = ("retry_ms",)
    RETRY_MS_FIELD_NUMBER: _ClassVar[int]
    retry_ms: int
    def __init__(self, retry_ms: _Optional[int] = ...) -> None: ...

class ShardFailure(_message.Message):
    __slots__ = ("shard", "member", "sidecar", "error", "count", "failed_ms")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SIDECAR_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    FAILED_MS_FIELD_NUMBER: _ClassVar[int]
    shard: int
    member: int
    sidecar: str
    error: str
    count: int
    failed_ms: int
    def __init__(self, shard: _Optional[int] = ..., member: _Optional[int] = ..., sidecar: _Optional[str] = ..., error: _Optional[str] = ..., count: _Optional[int] = ..., failed_ms: _Optional[int] = ...) -> None: ...

class GetShardsRequest(_message.Message):
    __slots__ = ("group", "partition_group", "key", "consistency")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    key: str
    consistency: Consistency
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., consistency: _Optional[_Union[Consistency, str]] = ...) -> None: ...

class Shards(_message.Message):
    __slots__ = ("count", "rebalance_delay_ms", "whole", "owners", "members", "revision", "stale_ms", "failures")
    COUNT_FIELD_NUMBER: _ClassVar[int]
    REBALANCE_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    OWNERS_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    STALE_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    count: int
    rebalance_delay_ms: int
    whole: bool
    owners: _containers.RepeatedCompositeFieldContainer[ShardOwner]
    members: _containers.RepeatedCompositeFieldContainer[OwningMember]
    revision: int
    stale_ms: int
    failures: _containers.RepeatedCompositeFieldContainer[ShardFailure]
    def __init__(self, count: _Optional[int] = ..., rebalance_delay_ms: _Optional[int] = ..., whole: _Optional[bool] = ..., owners: _Optional[_Iterable[_Union[ShardOwner, _Mapping]]] = ..., members: _Optional[_Iterable[_Union[OwningMember, _Mapping]]] = ..., revision: _Optional[int] = ..., stale_ms: _Optional[int] = ..., failures: _Optional[_Iterable[_Union[ShardFailure, _Mapping]]] = ...) -> None: ...

class ShardOwner(_message.Message):
    __slots__ = ("shard", "member", "token", "releasing")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    RELEASING_FIELD_NUMBER: _ClassVar[int]
    shard: int
    member: int
    token: int
    releasing: bool
    def __init__(self, shard: _Optional[int] = ..., member: _Optional[int] = ..., token: _Optional[int] = ..., releasing: _Optional[bool] = ...) -> None: ...

class OwningMember(_message.Message):
    __slots__ = ("id", "sidecar", "metadata")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    SIDECAR_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    id: int
    sidecar: str
    metadata: _containers.ScalarMap[str, str]
    def __init__(self, id: _Optional[int] = ..., sidecar: _Optional[str] = ..., metadata: _Optional[_Mapping[str, str]] = ...) -> None: ...

class WatchShardsRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ...) -> None: ...

class ShardsEvent(_message.Message):
    __slots__ = ("shards", "connection", "deleted", "owned_shards")
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    OWNED_SHARDS_FIELD_NUMBER: _ClassVar[int]
    shards: Shards
    connection: Connection
    deleted: Deleted
    owned_shards: OwnedShards
    def __init__(self, shards: _Optional[_Union[Shards, _Mapping]] = ..., connection: _Optional[_Union[Connection, _Mapping]] = ..., deleted: _Optional[_Union[Deleted, _Mapping]] = ..., owned_shards: _Optional[_Union[OwnedShards, _Mapping]] = ...) -> None: ...

class StatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ("member", "cluster", "cluster_id", "state", "reason", "version", "members", "partition_groups", "start_counter", "look_alike_names", "default_partition_group", "quotas", "slow_parts", "wrong_clocks")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUPS_FIELD_NUMBER: _ClassVar[int]
    START_COUNTER_FIELD_NUMBER: _ClassVar[int]
    LOOK_ALIKE_NAMES_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUOTAS_FIELD_NUMBER: _ClassVar[int]
    SLOW_PARTS_FIELD_NUMBER: _ClassVar[int]
    WRONG_CLOCKS_FIELD_NUMBER: _ClassVar[int]
    member: str
    cluster: str
    cluster_id: str
    state: str
    reason: str
    version: str
    members: _containers.RepeatedCompositeFieldContainer[ClusterMember]
    partition_groups: _containers.RepeatedCompositeFieldContainer[PartitionGroupStatus]
    start_counter: int
    look_alike_names: _containers.RepeatedCompositeFieldContainer[LookAlikeNames]
    default_partition_group: str
    quotas: _containers.RepeatedCompositeFieldContainer[QuotaUsage]
    slow_parts: _containers.RepeatedCompositeFieldContainer[SlowPart]
    wrong_clocks: _containers.RepeatedCompositeFieldContainer[WrongClock]
    def __init__(self, member: _Optional[str] = ..., cluster: _Optional[str] = ..., cluster_id: _Optional[str] = ..., state: _Optional[str] = ..., reason: _Optional[str] = ..., version: _Optional[str] = ..., members: _Optional[_Iterable[_Union[ClusterMember, _Mapping]]] = ..., partition_groups: _Optional[_Iterable[_Union[PartitionGroupStatus, _Mapping]]] = ..., start_counter: _Optional[int] = ..., look_alike_names: _Optional[_Iterable[_Union[LookAlikeNames, _Mapping]]] = ..., default_partition_group: _Optional[str] = ..., quotas: _Optional[_Iterable[_Union[QuotaUsage, _Mapping]]] = ..., slow_parts: _Optional[_Iterable[_Union[SlowPart, _Mapping]]] = ..., wrong_clocks: _Optional[_Iterable[_Union[WrongClock, _Mapping]]] = ...) -> None: ...

class WrongClock(_message.Message):
    __slots__ = ("member", "ahead_seconds")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    AHEAD_SECONDS_FIELD_NUMBER: _ClassVar[int]
    member: str
    ahead_seconds: int
    def __init__(self, member: _Optional[str] = ..., ahead_seconds: _Optional[int] = ...) -> None: ...

class SlowPart(_message.Message):
    __slots__ = ("member", "part", "delay_ms")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    member: str
    part: str
    delay_ms: int
    def __init__(self, member: _Optional[str] = ..., part: _Optional[str] = ..., delay_ms: _Optional[int] = ...) -> None: ...

class QuotaUsage(_message.Message):
    __slots__ = ("partition_group", "resource", "used", "limit")
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    partition_group: str
    resource: str
    used: int
    limit: int
    def __init__(self, partition_group: _Optional[str] = ..., resource: _Optional[str] = ..., used: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class LookAlikeNames(_message.Message):
    __slots__ = ("kind", "partition_group", "group", "names", "escaped")
    KIND_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    ESCAPED_FIELD_NUMBER: _ClassVar[int]
    kind: str
    partition_group: str
    group: str
    names: _containers.RepeatedScalarFieldContainer[str]
    escaped: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, kind: _Optional[str] = ..., partition_group: _Optional[str] = ..., group: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., escaped: _Optional[_Iterable[str]] = ...) -> None: ...

class ClusterMember(_message.Message):
    __slots__ = ("name", "type", "address", "zone", "voter", "reachable", "version", "refused", "retired")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    VOTER_FIELD_NUMBER: _ClassVar[int]
    REACHABLE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    RETIRED_FIELD_NUMBER: _ClassVar[int]
    name: str
    type: str
    address: str
    zone: str
    voter: bool
    reachable: bool
    version: str
    refused: str
    retired: bool
    def __init__(self, name: _Optional[str] = ..., type: _Optional[str] = ..., address: _Optional[str] = ..., zone: _Optional[str] = ..., voter: _Optional[bool] = ..., reachable: _Optional[bool] = ..., version: _Optional[str] = ..., refused: _Optional[str] = ..., retired: _Optional[bool] = ...) -> None: ...

class PartitionGroupStatus(_message.Message):
    __slots__ = ("name", "type", "partitions", "state")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    name: str
    type: str
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionStatus]
    state: str
    def __init__(self, name: _Optional[str] = ..., type: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[PartitionStatus, _Mapping]]] = ..., state: _Optional[str] = ...) -> None: ...

class PartitionStatus(_message.Message):
    __slots__ = ("partition", "leader", "term", "replicas", "applied", "local", "has_quorum", "read_only", "in_sync", "data_losses", "leaving")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    HAS_QUORUM_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    IN_SYNC_FIELD_NUMBER: _ClassVar[int]
    DATA_LOSSES_FIELD_NUMBER: _ClassVar[int]
    LEAVING_FIELD_NUMBER: _ClassVar[int]
    partition: int
    leader: str
    term: int
    replicas: _containers.RepeatedScalarFieldContainer[str]
    applied: int
    local: bool
    has_quorum: bool
    read_only: str
    in_sync: _containers.RepeatedScalarFieldContainer[str]
    data_losses: int
    leaving: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, partition: _Optional[int] = ..., leader: _Optional[str] = ..., term: _Optional[int] = ..., replicas: _Optional[_Iterable[str]] = ..., applied: _Optional[int] = ..., local: _Optional[bool] = ..., has_quorum: _Optional[bool] = ..., read_only: _Optional[str] = ..., in_sync: _Optional[_Iterable[str]] = ..., data_losses: _Optional[int] = ..., leaving: _Optional[_Iterable[str]] = ...) -> None: ...

class Entry(_message.Message):
    __slots__ = ("key", "value", "revision")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: bytes
    revision: int
    def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ..., revision: _Optional[int] = ...) -> None: ...

class Fence(_message.Message):
    __slots__ = ("group", "lock", "partition_group", "token", "task", "shard", "queue", "sequence")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    LOCK_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    group: str
    lock: str
    partition_group: str
    token: int
    task: int
    shard: int
    queue: str
    sequence: str
    def __init__(self, group: _Optional[str] = ..., lock: _Optional[str] = ..., partition_group: _Optional[str] = ..., token: _Optional[int] = ..., task: _Optional[int] = ..., shard: _Optional[int] = ..., queue: _Optional[str] = ..., sequence: _Optional[str] = ...) -> None: ...

class Replication(_message.Message):
    __slots__ = ("backups", "mode")
    BACKUPS_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    backups: int
    mode: ReplicationMode
    def __init__(self, backups: _Optional[int] = ..., mode: _Optional[_Union[ReplicationMode, str]] = ...) -> None: ...

class CreateMapRequest(_message.Message):
    __slots__ = ("map", "partition_group", "replication")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    replication: Replication
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., replication: _Optional[_Union[Replication, _Mapping]] = ...) -> None: ...

class CreateMapResponse(_message.Message):
    __slots__ = ("partition_group", "replication")
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    partition_group: str
    replication: Replication
    def __init__(self, partition_group: _Optional[str] = ..., replication: _Optional[_Union[Replication, _Mapping]] = ...) -> None: ...

class PutRequest(_message.Message):
    __slots__ = ("map", "partition_group", "key", "value", "if_revision", "if_absent", "fence", "ttl_ms", "ephemeral")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    EPHEMERAL_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    key: str
    value: bytes
    if_revision: int
    if_absent: bool
    fence: Fence
    ttl_ms: int
    ephemeral: bool
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., value: _Optional[bytes] = ..., if_revision: _Optional[int] = ..., if_absent: _Optional[bool] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ..., ttl_ms: _Optional[int] = ..., ephemeral: _Optional[bool] = ...) -> None: ...

class PutResponse(_message.Message):
    __slots__ = ("revision", "previous_revision")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    previous_revision: int
    def __init__(self, revision: _Optional[int] = ..., previous_revision: _Optional[int] = ...) -> None: ...

class GetEntryRequest(_message.Message):
    __slots__ = ("map", "partition_group", "key", "consistency", "fence")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    key: str
    consistency: Consistency
    fence: Fence
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ...) -> None: ...

class GetFencedRequest(_message.Message):
    __slots__ = ("map", "partition_group", "key", "fence")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    key: str
    fence: Fence
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ...) -> None: ...

class GetEntryResponse(_message.Message):
    __slots__ = ("entry", "revision", "stale_ms", "expires_ms", "ephemeral")
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    STALE_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    EPHEMERAL_FIELD_NUMBER: _ClassVar[int]
    entry: Entry
    revision: int
    stale_ms: int
    expires_ms: int
    ephemeral: bool
    def __init__(self, entry: _Optional[_Union[Entry, _Mapping]] = ..., revision: _Optional[int] = ..., stale_ms: _Optional[int] = ..., expires_ms: _Optional[int] = ..., ephemeral: _Optional[bool] = ...) -> None: ...

class DeleteEntryRequest(_message.Message):
    __slots__ = ("map", "partition_group", "key", "if_revision", "fence", "if_absent")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    key: str
    if_revision: int
    fence: Fence
    if_absent: bool
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., if_revision: _Optional[int] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ..., if_absent: _Optional[bool] = ...) -> None: ...

class DeleteEntryResponse(_message.Message):
    __slots__ = ("revision", "previous_revision")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    previous_revision: int
    def __init__(self, revision: _Optional[int] = ..., previous_revision: _Optional[int] = ...) -> None: ...

class TouchRequest(_message.Message):
    __slots__ = ("map", "partition_group", "key", "ttl_ms", "if_revision", "fence")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    key: str
    ttl_ms: int
    if_revision: int
    fence: Fence
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., if_revision: _Optional[int] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ...) -> None: ...

class TouchResponse(_message.Message):
    __slots__ = ("revision", "ttl_ms")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    revision: int
    ttl_ms: int
    def __init__(self, revision: _Optional[int] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class AddRequest(_message.Message):
    __slots__ = ("map", "partition_group", "key", "by", "min", "max", "ttl_ms", "fence")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    key: str
    by: int
    min: int
    max: int
    ttl_ms: int
    fence: Fence
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., by: _Optional[int] = ..., min: _Optional[int] = ..., max: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ...) -> None: ...

class AddResponse(_message.Message):
    __slots__ = ("value", "revision", "ttl_ms")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    value: int
    revision: int
    ttl_ms: int
    def __init__(self, value: _Optional[int] = ..., revision: _Optional[int] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class TakePermitsRequest(_message.Message):
    __slots__ = ("map", "partition_group", "key", "permits", "limit", "period_ms", "wait_ms", "fence")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    PERMITS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    key: str
    permits: int
    limit: int
    period_ms: int
    wait_ms: int
    fence: Fence
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., permits: _Optional[int] = ..., limit: _Optional[int] = ..., period_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ...) -> None: ...

class TakePermitsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class WaitForNumberRequest(_message.Message):
    __slots__ = ("map", "partition_group", "key", "min", "max", "wait_ms")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    key: str
    min: int
    max: int
    wait_ms: int
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., min: _Optional[int] = ..., max: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class WaitForNumberResponse(_message.Message):
    __slots__ = ("value",)
    VALUE_FIELD_NUMBER: _ClassVar[int]
    value: int
    def __init__(self, value: _Optional[int] = ...) -> None: ...

class TransactRequest(_message.Message):
    __slots__ = ("map", "partition_group", "conditions", "changes", "fence", "owner")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    conditions: _containers.RepeatedCompositeFieldContainer[EntryCondition]
    changes: _containers.RepeatedCompositeFieldContainer[EntryChange]
    fence: Fence
    owner: str
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., conditions: _Optional[_Iterable[_Union[EntryCondition, _Mapping]]] = ..., changes: _Optional[_Iterable[_Union[EntryChange, _Mapping]]] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ..., owner: _Optional[str] = ...) -> None: ...

class EphemeralOwner(_message.Message):
    __slots__ = ("owner",)
    OWNER_FIELD_NUMBER: _ClassVar[int]
    owner: str
    def __init__(self, owner: _Optional[str] = ...) -> None: ...

class KeepEphemeralResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class EndEphemeralResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class EntryCondition(_message.Message):
    __slots__ = ("key", "if_revision", "if_absent", "if_present", "if_value", "if_text")
    KEY_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    IF_PRESENT_FIELD_NUMBER: _ClassVar[int]
    IF_VALUE_FIELD_NUMBER: _ClassVar[int]
    IF_TEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    if_revision: int
    if_absent: bool
    if_present: bool
    if_value: bytes
    if_text: str
    def __init__(self, key: _Optional[str] = ..., if_revision: _Optional[int] = ..., if_absent: _Optional[bool] = ..., if_present: _Optional[bool] = ..., if_value: _Optional[bytes] = ..., if_text: _Optional[str] = ...) -> None: ...

class EntryChange(_message.Message):
    __slots__ = ("key", "value", "text", "add", "delete", "min", "max", "ttl_ms", "ephemeral", "touch_ttl_ms")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    EPHEMERAL_FIELD_NUMBER: _ClassVar[int]
    TOUCH_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: bytes
    text: str
    add: int
    delete: bool
    min: int
    max: int
    ttl_ms: int
    ephemeral: bool
    touch_ttl_ms: int
    def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ..., text: _Optional[str] = ..., add: _Optional[int] = ..., delete: _Optional[bool] = ..., min: _Optional[int] = ..., max: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., ephemeral: _Optional[bool] = ..., touch_ttl_ms: _Optional[int] = ...) -> None: ...

class TransactResponse(_message.Message):
    __slots__ = ("revision", "results")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    revision: int
    results: _containers.RepeatedCompositeFieldContainer[ChangeResult]
    def __init__(self, revision: _Optional[int] = ..., results: _Optional[_Iterable[_Union[ChangeResult, _Mapping]]] = ...) -> None: ...

class ChangeResult(_message.Message):
    __slots__ = ("previous_revision", "sum")
    PREVIOUS_REVISION_FIELD_NUMBER: _ClassVar[int]
    SUM_FIELD_NUMBER: _ClassVar[int]
    previous_revision: int
    sum: int
    def __init__(self, previous_revision: _Optional[int] = ..., sum: _Optional[int] = ...) -> None: ...

class ListEntriesRequest(_message.Message):
    __slots__ = ("map", "partition_group", "prefix", "after", "limit", "consistency", "fence", "view", "expiries")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    EXPIRIES_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    prefix: str
    after: str
    limit: int
    consistency: Consistency
    fence: Fence
    view: str
    expiries: bool
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., prefix: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ..., view: _Optional[str] = ..., expiries: _Optional[bool] = ...) -> None: ...

class ListEntriesResponse(_message.Message):
    __slots__ = ("entries", "more", "revision", "stale_ms", "view", "expiries")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    STALE_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    EXPIRIES_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[Entry]
    more: bool
    revision: int
    stale_ms: int
    view: str
    expiries: _containers.RepeatedCompositeFieldContainer[EntryExpiry]
    def __init__(self, entries: _Optional[_Iterable[_Union[Entry, _Mapping]]] = ..., more: _Optional[bool] = ..., revision: _Optional[int] = ..., stale_ms: _Optional[int] = ..., view: _Optional[str] = ..., expiries: _Optional[_Iterable[_Union[EntryExpiry, _Mapping]]] = ...) -> None: ...

class EntryExpiry(_message.Message):
    __slots__ = ("key", "expires_ms", "ephemeral", "ttl_ms")
    KEY_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    EPHEMERAL_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    key: str
    expires_ms: int
    ephemeral: bool
    ttl_ms: int
    def __init__(self, key: _Optional[str] = ..., expires_ms: _Optional[int] = ..., ephemeral: _Optional[bool] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class WatchMapRequest(_message.Message):
    __slots__ = ("map", "partition_group", "prefix", "after", "fence")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    prefix: str
    after: str
    fence: Fence
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., prefix: _Optional[str] = ..., after: _Optional[str] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ...) -> None: ...

class MapEvent(_message.Message):
    __slots__ = ("id", "revision", "snapshot", "resync", "put", "deleted", "dropped", "connection", "more", "expired")
    ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    RESYNC_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    id: str
    revision: int
    snapshot: Entries
    resync: Entries
    put: Entry
    deleted: str
    dropped: Deleted
    connection: Connection
    more: bool
    expired: bool
    def __init__(self, id: _Optional[str] = ..., revision: _Optional[int] = ..., snapshot: _Optional[_Union[Entries, _Mapping]] = ..., resync: _Optional[_Union[Entries, _Mapping]] = ..., put: _Optional[_Union[Entry, _Mapping]] = ..., deleted: _Optional[str] = ..., dropped: _Optional[_Union[Deleted, _Mapping]] = ..., connection: _Optional[_Union[Connection, _Mapping]] = ..., more: _Optional[bool] = ..., expired: _Optional[bool] = ...) -> None: ...

class Entries(_message.Message):
    __slots__ = ("entries", "last")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[Entry]
    last: bool
    def __init__(self, entries: _Optional[_Iterable[_Union[Entry, _Mapping]]] = ..., last: _Optional[bool] = ...) -> None: ...

class DropMapRequest(_message.Message):
    __slots__ = ("map", "partition_group", "fence")
    MAP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    map: str
    partition_group: str
    fence: Fence
    def __init__(self, map: _Optional[str] = ..., partition_group: _Optional[str] = ..., fence: _Optional[_Union[Fence, _Mapping]] = ...) -> None: ...

class DropMapResponse(_message.Message):
    __slots__ = ("revision",)
    REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    def __init__(self, revision: _Optional[int] = ...) -> None: ...

class ListMapsRequest(_message.Message):
    __slots__ = ("partition_group", "prefix", "after", "limit")
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    partition_group: str
    prefix: str
    after: str
    limit: int
    def __init__(self, partition_group: _Optional[str] = ..., prefix: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ...) -> None: ...

class ListMapsResponse(_message.Message):
    __slots__ = ("maps", "more", "next_after")
    MAPS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    maps: _containers.RepeatedCompositeFieldContainer[MapSummary]
    more: bool
    next_after: str
    def __init__(self, maps: _Optional[_Iterable[_Union[MapSummary, _Mapping]]] = ..., more: _Optional[bool] = ..., next_after: _Optional[str] = ...) -> None: ...

class MapSummary(_message.Message):
    __slots__ = ("name", "partition_group", "entries")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    name: str
    partition_group: str
    entries: int
    def __init__(self, name: _Optional[str] = ..., partition_group: _Optional[str] = ..., entries: _Optional[int] = ...) -> None: ...

class CreateLockRequest(_message.Message):
    __slots__ = ("lock", "partition_group", "replication")
    LOCK_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    lock: str
    partition_group: str
    replication: Replication
    def __init__(self, lock: _Optional[str] = ..., partition_group: _Optional[str] = ..., replication: _Optional[_Union[Replication, _Mapping]] = ...) -> None: ...

class CreateLockResponse(_message.Message):
    __slots__ = ("partition_group", "replication")
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    partition_group: str
    replication: Replication
    def __init__(self, partition_group: _Optional[str] = ..., replication: _Optional[_Union[Replication, _Mapping]] = ...) -> None: ...

class AcquireRequest(_message.Message):
    __slots__ = ("lock", "partition_group", "wait_ms", "ttl_ms", "permits", "of", "ends_with_stream")
    LOCK_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    PERMITS_FIELD_NUMBER: _ClassVar[int]
    OF_FIELD_NUMBER: _ClassVar[int]
    ENDS_WITH_STREAM_FIELD_NUMBER: _ClassVar[int]
    lock: str
    partition_group: str
    wait_ms: int
    ttl_ms: int
    permits: int
    of: int
    ends_with_stream: bool
    def __init__(self, lock: _Optional[str] = ..., partition_group: _Optional[str] = ..., wait_ms: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., permits: _Optional[int] = ..., of: _Optional[int] = ..., ends_with_stream: _Optional[bool] = ...) -> None: ...

class AcquireResponse(_message.Message):
    __slots__ = ("token", "ttl_ms", "revision", "share")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    token: int
    ttl_ms: int
    revision: int
    share: int
    def __init__(self, token: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., revision: _Optional[int] = ..., share: _Optional[int] = ...) -> None: ...

class RenewLockRequest(_message.Message):
    __slots__ = ("lock", "partition_group", "token", "share")
    LOCK_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    lock: str
    partition_group: str
    token: int
    share: int
    def __init__(self, lock: _Optional[str] = ..., partition_group: _Optional[str] = ..., token: _Optional[int] = ..., share: _Optional[int] = ...) -> None: ...

class RenewLockResponse(_message.Message):
    __slots__ = ("ttl_ms",)
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    ttl_ms: int
    def __init__(self, ttl_ms: _Optional[int] = ...) -> None: ...

class ReleaseLockRequest(_message.Message):
    __slots__ = ("lock", "partition_group", "token", "share")
    LOCK_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    lock: str
    partition_group: str
    token: int
    share: int
    def __init__(self, lock: _Optional[str] = ..., partition_group: _Optional[str] = ..., token: _Optional[int] = ..., share: _Optional[int] = ...) -> None: ...

class ReleaseLockResponse(_message.Message):
    __slots__ = ("revision",)
    REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    def __init__(self, revision: _Optional[int] = ...) -> None: ...

class GetLockRequest(_message.Message):
    __slots__ = ("lock", "partition_group", "consistency")
    LOCK_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    lock: str
    partition_group: str
    consistency: Consistency
    def __init__(self, lock: _Optional[str] = ..., partition_group: _Optional[str] = ..., consistency: _Optional[_Union[Consistency, str]] = ...) -> None: ...

class ListLocksRequest(_message.Message):
    __slots__ = ("partition_group", "prefix", "after", "limit")
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    partition_group: str
    prefix: str
    after: str
    limit: int
    def __init__(self, partition_group: _Optional[str] = ..., prefix: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ...) -> None: ...

class ListLocksResponse(_message.Message):
    __slots__ = ("locks", "more", "next_after")
    LOCKS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    locks: _containers.RepeatedCompositeFieldContainer[Lock]
    more: bool
    next_after: str
    def __init__(self, locks: _Optional[_Iterable[_Union[Lock, _Mapping]]] = ..., more: _Optional[bool] = ..., next_after: _Optional[str] = ...) -> None: ...

class Lock(_message.Message):
    __slots__ = ("name", "partition_group", "token", "sidecar", "waiting", "revision", "stale_ms", "shares", "permits")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    SIDECAR_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    STALE_MS_FIELD_NUMBER: _ClassVar[int]
    SHARES_FIELD_NUMBER: _ClassVar[int]
    PERMITS_FIELD_NUMBER: _ClassVar[int]
    name: str
    partition_group: str
    token: int
    sidecar: str
    waiting: int
    revision: int
    stale_ms: int
    shares: int
    permits: int
    def __init__(self, name: _Optional[str] = ..., partition_group: _Optional[str] = ..., token: _Optional[int] = ..., sidecar: _Optional[str] = ..., waiting: _Optional[int] = ..., revision: _Optional[int] = ..., stale_ms: _Optional[int] = ..., shares: _Optional[int] = ..., permits: _Optional[int] = ...) -> None: ...

class SubmitRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "value", "complete_when", "max_attempts", "priority", "detached", "delay_ms", "retention_ms", "hold_ms", "key", "member", "everyone", "sequence")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_WHEN_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    DETACHED_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    EVERYONE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    value: bytes
    complete_when: CompleteWhen
    max_attempts: int
    priority: int
    detached: bool
    delay_ms: int
    retention_ms: int
    hold_ms: int
    key: str
    member: int
    everyone: bool
    sequence: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., value: _Optional[bytes] = ..., complete_when: _Optional[_Union[CompleteWhen, str]] = ..., max_attempts: _Optional[int] = ..., priority: _Optional[int] = ..., detached: _Optional[bool] = ..., delay_ms: _Optional[int] = ..., retention_ms: _Optional[int] = ..., hold_ms: _Optional[int] = ..., key: _Optional[str] = ..., member: _Optional[int] = ..., everyone: _Optional[bool] = ..., sequence: _Optional[str] = ...) -> None: ...

class TaskState(_message.Message):
    __slots__ = ("task", "status", "reply", "reason", "members")
    TASK_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    task: int
    status: TaskStatus
    reply: bytes
    reason: str
    members: _containers.RepeatedCompositeFieldContainer[MemberState]
    def __init__(self, task: _Optional[int] = ..., status: _Optional[_Union[TaskStatus, str]] = ..., reply: _Optional[bytes] = ..., reason: _Optional[str] = ..., members: _Optional[_Iterable[_Union[MemberState, _Mapping]]] = ...) -> None: ...

class MemberState(_message.Message):
    __slots__ = ("member", "status", "reply", "reason")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    member: int
    status: TaskStatus
    reply: bytes
    reason: str
    def __init__(self, member: _Optional[int] = ..., status: _Optional[_Union[TaskStatus, str]] = ..., reply: _Optional[bytes] = ..., reason: _Optional[str] = ...) -> None: ...

class WaitTaskRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "task")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    task: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ...) -> None: ...

class ConsumeRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "credit", "member", "tag", "confirm_timeout_ms")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    credit: int
    member: int
    tag: str
    confirm_timeout_ms: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., credit: _Optional[int] = ..., member: _Optional[int] = ..., tag: _Optional[str] = ..., confirm_timeout_ms: _Optional[int] = ...) -> None: ...

class DrainRequest(_message.Message):
    __slots__ = ("tag",)
    TAG_FIELD_NUMBER: _ClassVar[int]
    tag: str
    def __init__(self, tag: _Optional[str] = ...) -> None: ...

class DrainResponse(_message.Message):
    __slots__ = ("consumers",)
    CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    consumers: int
    def __init__(self, consumers: _Optional[int] = ...) -> None: ...

class ConsumeResponse(_message.Message):
    __slots__ = ("task", "session")
    TASK_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    task: Task
    session: SessionState
    def __init__(self, task: _Optional[_Union[Task, _Mapping]] = ..., session: _Optional[_Union[SessionState, str]] = ...) -> None: ...

class Task(_message.Message):
    __slots__ = ("task", "attempt", "value", "schedule", "due_ms", "attempts_used", "max_attempts", "hold_ms", "heartbeat_timeout_ms", "sequence", "sequence_token")
    TASK_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    DUE_MS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_USED_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    task: int
    attempt: int
    value: bytes
    schedule: str
    due_ms: int
    attempts_used: int
    max_attempts: int
    hold_ms: int
    heartbeat_timeout_ms: int
    sequence: str
    sequence_token: int
    def __init__(self, task: _Optional[int] = ..., attempt: _Optional[int] = ..., value: _Optional[bytes] = ..., schedule: _Optional[str] = ..., due_ms: _Optional[int] = ..., attempts_used: _Optional[int] = ..., max_attempts: _Optional[int] = ..., hold_ms: _Optional[int] = ..., heartbeat_timeout_ms: _Optional[int] = ..., sequence: _Optional[str] = ..., sequence_token: _Optional[int] = ...) -> None: ...

class StartRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "task", "attempt")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    task: int
    attempt: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ..., attempt: _Optional[int] = ...) -> None: ...

class StartResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ("tag",)
    TAG_FIELD_NUMBER: _ClassVar[int]
    tag: str
    def __init__(self, tag: _Optional[str] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ("lost", "consumers")
    LOST_FIELD_NUMBER: _ClassVar[int]
    CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    lost: _containers.RepeatedCompositeFieldContainer[LostTask]
    consumers: int
    def __init__(self, lost: _Optional[_Iterable[_Union[LostTask, _Mapping]]] = ..., consumers: _Optional[int] = ...) -> None: ...

class LostTask(_message.Message):
    __slots__ = ("group", "queue", "task", "attempt")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    group: str
    queue: str
    task: int
    attempt: int
    def __init__(self, group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ..., attempt: _Optional[int] = ...) -> None: ...

class AckRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "task", "attempt", "reply")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    task: int
    attempt: int
    reply: bytes
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ..., attempt: _Optional[int] = ..., reply: _Optional[bytes] = ...) -> None: ...

class FailRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "task", "attempt", "reason")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    task: int
    attempt: int
    reason: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ..., attempt: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class RequeueRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "task", "attempt", "delay_ms", "reason", "retry")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    RETRY_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    task: int
    attempt: int
    delay_ms: int
    reason: str
    retry: RetryPolicy
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ..., attempt: _Optional[int] = ..., delay_ms: _Optional[int] = ..., reason: _Optional[str] = ..., retry: _Optional[_Union[RetryPolicy, _Mapping]] = ...) -> None: ...

class RetryPolicy(_message.Message):
    __slots__ = ("first_pause_ms", "factor_percent", "longest_pause_ms", "jitter_percent", "max_attempts")
    FIRST_PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    FACTOR_PERCENT_FIELD_NUMBER: _ClassVar[int]
    LONGEST_PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    JITTER_PERCENT_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    first_pause_ms: int
    factor_percent: int
    longest_pause_ms: int
    jitter_percent: int
    max_attempts: int
    def __init__(self, first_pause_ms: _Optional[int] = ..., factor_percent: _Optional[int] = ..., longest_pause_ms: _Optional[int] = ..., jitter_percent: _Optional[int] = ..., max_attempts: _Optional[int] = ...) -> None: ...

class ExtendRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "task", "attempt", "hold_ms")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    task: int
    attempt: int
    hold_ms: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ..., attempt: _Optional[int] = ..., hold_ms: _Optional[int] = ...) -> None: ...

class SettleResponse(_message.Message):
    __slots__ = ("revision", "valid_ms")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    VALID_MS_FIELD_NUMBER: _ClassVar[int]
    revision: int
    valid_ms: int
    def __init__(self, revision: _Optional[int] = ..., valid_ms: _Optional[int] = ...) -> None: ...

class GetQueueRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "consistency")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    consistency: Consistency
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., consistency: _Optional[_Union[Consistency, str]] = ...) -> None: ...

class ConfigureQueueRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "halt_on_dead_letter")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    HALT_ON_DEAD_LETTER_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    halt_on_dead_letter: bool
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., halt_on_dead_letter: _Optional[bool] = ...) -> None: ...

class ListQueuesRequest(_message.Message):
    __slots__ = ("partition_group", "prefix", "after", "limit", "group")
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    partition_group: str
    prefix: str
    after: str
    limit: int
    group: str
    def __init__(self, partition_group: _Optional[str] = ..., prefix: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ..., group: _Optional[str] = ...) -> None: ...

class ListQueuesResponse(_message.Message):
    __slots__ = ("queues", "more", "next_after")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedCompositeFieldContainer[Queue]
    more: bool
    next_after: str
    def __init__(self, queues: _Optional[_Iterable[_Union[Queue, _Mapping]]] = ..., more: _Optional[bool] = ..., next_after: _Optional[str] = ...) -> None: ...

class Queue(_message.Message):
    __slots__ = ("name", "group", "partition_group", "ready", "held", "dead", "consumers", "oldest_ms", "revision", "stale_ms", "delayed", "blocked", "halt_on_dead_letter", "halted_sequences")
    NAME_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    OLDEST_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    STALE_MS_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    HALT_ON_DEAD_LETTER_FIELD_NUMBER: _ClassVar[int]
    HALTED_SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    name: str
    group: str
    partition_group: str
    ready: int
    held: int
    dead: int
    consumers: int
    oldest_ms: int
    revision: int
    stale_ms: int
    delayed: int
    blocked: int
    halt_on_dead_letter: bool
    halted_sequences: int
    def __init__(self, name: _Optional[str] = ..., group: _Optional[str] = ..., partition_group: _Optional[str] = ..., ready: _Optional[int] = ..., held: _Optional[int] = ..., dead: _Optional[int] = ..., consumers: _Optional[int] = ..., oldest_ms: _Optional[int] = ..., revision: _Optional[int] = ..., stale_ms: _Optional[int] = ..., delayed: _Optional[int] = ..., blocked: _Optional[int] = ..., halt_on_dead_letter: _Optional[bool] = ..., halted_sequences: _Optional[int] = ...) -> None: ...

class ListDeadRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "after", "limit")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    after: int
    limit: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., after: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class ListDeadResponse(_message.Message):
    __slots__ = ("letters", "more")
    LETTERS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    letters: _containers.RepeatedCompositeFieldContainer[DeadLetter]
    more: bool
    def __init__(self, letters: _Optional[_Iterable[_Union[DeadLetter, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class DeadLetter(_message.Message):
    __slots__ = ("task", "value", "attempts", "reason", "member", "sequence", "halts_sequence")
    TASK_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    HALTS_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    task: int
    value: bytes
    attempts: int
    reason: str
    member: int
    sequence: str
    halts_sequence: bool
    def __init__(self, task: _Optional[int] = ..., value: _Optional[bytes] = ..., attempts: _Optional[int] = ..., reason: _Optional[str] = ..., member: _Optional[int] = ..., sequence: _Optional[str] = ..., halts_sequence: _Optional[bool] = ...) -> None: ...

class DeadRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "task", "all")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    task: int
    all: bool
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ..., all: _Optional[bool] = ...) -> None: ...

class DeadResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...

class ListWaitingRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "after", "limit")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    after: int
    limit: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., after: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class ListWaitingResponse(_message.Message):
    __slots__ = ("tasks", "more")
    TASKS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedCompositeFieldContainer[WaitingTask]
    more: bool
    def __init__(self, tasks: _Optional[_Iterable[_Union[WaitingTask, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class WaitingTask(_message.Message):
    __slots__ = ("task", "value", "status", "priority", "attempts", "member", "submitted_ms", "sequence", "blocked")
    TASK_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SUBMITTED_MS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    task: int
    value: bytes
    status: TaskStatus
    priority: int
    attempts: int
    member: int
    submitted_ms: int
    sequence: str
    blocked: bool
    def __init__(self, task: _Optional[int] = ..., value: _Optional[bytes] = ..., status: _Optional[_Union[TaskStatus, str]] = ..., priority: _Optional[int] = ..., attempts: _Optional[int] = ..., member: _Optional[int] = ..., submitted_ms: _Optional[int] = ..., sequence: _Optional[str] = ..., blocked: _Optional[bool] = ...) -> None: ...

class CancelTaskRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "task")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    task: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., task: _Optional[int] = ...) -> None: ...

class PurgeWaitingRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ...) -> None: ...

class CancelTasksResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...

class SetScheduleRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "schedule", "cron", "time_zone", "interval_ms", "missed", "grace_ms", "value", "max_attempts", "priority", "retention_ms", "hold_ms", "forbid_overlap")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    FORBID_OVERLAP_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    schedule: str
    cron: str
    time_zone: str
    interval_ms: int
    missed: Missed
    grace_ms: int
    value: bytes
    max_attempts: int
    priority: int
    retention_ms: int
    hold_ms: int
    forbid_overlap: bool
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., schedule: _Optional[str] = ..., cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., interval_ms: _Optional[int] = ..., missed: _Optional[_Union[Missed, str]] = ..., grace_ms: _Optional[int] = ..., value: _Optional[bytes] = ..., max_attempts: _Optional[int] = ..., priority: _Optional[int] = ..., retention_ms: _Optional[int] = ..., hold_ms: _Optional[int] = ..., forbid_overlap: _Optional[bool] = ...) -> None: ...

class Schedule(_message.Message):
    __slots__ = ("name", "cron", "time_zone", "interval_ms", "missed", "grace_ms", "value", "max_attempts", "priority", "retention_ms", "hold_ms", "next_due_ms", "last_due_ms", "last_task", "forbid_overlap")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_DUE_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_DUE_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_TASK_FIELD_NUMBER: _ClassVar[int]
    FORBID_OVERLAP_FIELD_NUMBER: _ClassVar[int]
    name: str
    cron: str
    time_zone: str
    interval_ms: int
    missed: Missed
    grace_ms: int
    value: bytes
    max_attempts: int
    priority: int
    retention_ms: int
    hold_ms: int
    next_due_ms: int
    last_due_ms: int
    last_task: int
    forbid_overlap: bool
    def __init__(self, name: _Optional[str] = ..., cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., interval_ms: _Optional[int] = ..., missed: _Optional[_Union[Missed, str]] = ..., grace_ms: _Optional[int] = ..., value: _Optional[bytes] = ..., max_attempts: _Optional[int] = ..., priority: _Optional[int] = ..., retention_ms: _Optional[int] = ..., hold_ms: _Optional[int] = ..., next_due_ms: _Optional[int] = ..., last_due_ms: _Optional[int] = ..., last_task: _Optional[int] = ..., forbid_overlap: _Optional[bool] = ...) -> None: ...

class DeleteScheduleRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "schedule")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    schedule: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., schedule: _Optional[str] = ...) -> None: ...

class DeleteScheduleResponse(_message.Message):
    __slots__ = ("deleted",)
    DELETED_FIELD_NUMBER: _ClassVar[int]
    deleted: bool
    def __init__(self, deleted: _Optional[bool] = ...) -> None: ...

class ListSchedulesRequest(_message.Message):
    __slots__ = ("group", "partition_group", "queue", "after", "limit")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    queue: str
    after: str
    limit: int
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., queue: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ...) -> None: ...

class ListSchedulesResponse(_message.Message):
    __slots__ = ("schedules", "more")
    SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    schedules: _containers.RepeatedCompositeFieldContainer[Schedule]
    more: bool
    def __init__(self, schedules: _Optional[_Iterable[_Union[Schedule, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class OperationBatch(_message.Message):
    __slots__ = ("operations",)
    OPERATIONS_FIELD_NUMBER: _ClassVar[int]
    operations: _containers.RepeatedCompositeFieldContainer[Operation]
    def __init__(self, operations: _Optional[_Iterable[_Union[Operation, _Mapping]]] = ...) -> None: ...

class Operation(_message.Message):
    __slots__ = ("id", "timeout_ms", "client_id", "request_id", "traceparent", "put", "get", "delete", "list", "watch", "acquire", "renew_lock", "release_lock", "get_lock", "get_group", "cancel", "drop_map", "submit", "wait_task", "consume", "ack", "fail", "requeue", "extend", "get_queue", "list_dead", "redrive", "purge", "send", "receive", "reply", "create_group", "list_groups", "configure_group", "delete_group", "join_lease", "join", "renew", "leave", "set_metadata", "step_down", "release", "promote", "evict", "set_candidate", "watch_group", "self_state", "list_waiting", "cancel_task", "purge_waiting", "list_maps", "list_locks", "list_queues", "touch", "add", "transact", "set_schedule", "delete_schedule", "list_schedules", "drain", "start", "heartbeat", "take_permits", "wait_for_number", "wait_for_members", "list_terms", "take_shards", "self_shards", "release_shards", "get_shards", "watch_shards", "send_to_owner", "submit_in_sequence", "fail_shard", "get_fenced", "configure_queue", "set_exclusive_schedule")
    ID_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    WATCH_FIELD_NUMBER: _ClassVar[int]
    ACQUIRE_FIELD_NUMBER: _ClassVar[int]
    RENEW_LOCK_FIELD_NUMBER: _ClassVar[int]
    RELEASE_LOCK_FIELD_NUMBER: _ClassVar[int]
    GET_LOCK_FIELD_NUMBER: _ClassVar[int]
    GET_GROUP_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    DROP_MAP_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_FIELD_NUMBER: _ClassVar[int]
    WAIT_TASK_FIELD_NUMBER: _ClassVar[int]
    CONSUME_FIELD_NUMBER: _ClassVar[int]
    ACK_FIELD_NUMBER: _ClassVar[int]
    FAIL_FIELD_NUMBER: _ClassVar[int]
    REQUEUE_FIELD_NUMBER: _ClassVar[int]
    EXTEND_FIELD_NUMBER: _ClassVar[int]
    GET_QUEUE_FIELD_NUMBER: _ClassVar[int]
    LIST_DEAD_FIELD_NUMBER: _ClassVar[int]
    REDRIVE_FIELD_NUMBER: _ClassVar[int]
    PURGE_FIELD_NUMBER: _ClassVar[int]
    SEND_FIELD_NUMBER: _ClassVar[int]
    RECEIVE_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    CREATE_GROUP_FIELD_NUMBER: _ClassVar[int]
    LIST_GROUPS_FIELD_NUMBER: _ClassVar[int]
    CONFIGURE_GROUP_FIELD_NUMBER: _ClassVar[int]
    DELETE_GROUP_FIELD_NUMBER: _ClassVar[int]
    JOIN_LEASE_FIELD_NUMBER: _ClassVar[int]
    JOIN_FIELD_NUMBER: _ClassVar[int]
    RENEW_FIELD_NUMBER: _ClassVar[int]
    LEAVE_FIELD_NUMBER: _ClassVar[int]
    SET_METADATA_FIELD_NUMBER: _ClassVar[int]
    STEP_DOWN_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    PROMOTE_FIELD_NUMBER: _ClassVar[int]
    EVICT_FIELD_NUMBER: _ClassVar[int]
    SET_CANDIDATE_FIELD_NUMBER: _ClassVar[int]
    WATCH_GROUP_FIELD_NUMBER: _ClassVar[int]
    SELF_STATE_FIELD_NUMBER: _ClassVar[int]
    LIST_WAITING_FIELD_NUMBER: _ClassVar[int]
    CANCEL_TASK_FIELD_NUMBER: _ClassVar[int]
    PURGE_WAITING_FIELD_NUMBER: _ClassVar[int]
    LIST_MAPS_FIELD_NUMBER: _ClassVar[int]
    LIST_LOCKS_FIELD_NUMBER: _ClassVar[int]
    LIST_QUEUES_FIELD_NUMBER: _ClassVar[int]
    TOUCH_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    TRANSACT_FIELD_NUMBER: _ClassVar[int]
    SET_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    DELETE_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    LIST_SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    DRAIN_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    TAKE_PERMITS_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_NUMBER_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    LIST_TERMS_FIELD_NUMBER: _ClassVar[int]
    TAKE_SHARDS_FIELD_NUMBER: _ClassVar[int]
    SELF_SHARDS_FIELD_NUMBER: _ClassVar[int]
    RELEASE_SHARDS_FIELD_NUMBER: _ClassVar[int]
    GET_SHARDS_FIELD_NUMBER: _ClassVar[int]
    WATCH_SHARDS_FIELD_NUMBER: _ClassVar[int]
    SEND_TO_OWNER_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_IN_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    FAIL_SHARD_FIELD_NUMBER: _ClassVar[int]
    GET_FENCED_FIELD_NUMBER: _ClassVar[int]
    CONFIGURE_QUEUE_FIELD_NUMBER: _ClassVar[int]
    SET_EXCLUSIVE_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    id: int
    timeout_ms: int
    client_id: bytes
    request_id: bytes
    traceparent: str
    put: PutRequest
    get: GetEntryRequest
    delete: DeleteEntryRequest
    list: ListEntriesRequest
    watch: WatchMapRequest
    acquire: AcquireRequest
    renew_lock: RenewLockRequest
    release_lock: ReleaseLockRequest
    get_lock: GetLockRequest
    get_group: GetGroupRequest
    cancel: Cancel
    drop_map: DropMapRequest
    submit: SubmitRequest
    wait_task: WaitTaskRequest
    consume: ConsumeRequest
    ack: AckRequest
    fail: FailRequest
    requeue: RequeueRequest
    extend: ExtendRequest
    get_queue: GetQueueRequest
    list_dead: ListDeadRequest
    redrive: DeadRequest
    purge: DeadRequest
    send: SendRequest
    receive: ReceiveRequest
    reply: ReplyRequest
    create_group: CreateGroupRequest
    list_groups: ListGroupsRequest
    configure_group: ConfigureGroupRequest
    delete_group: DeleteGroupRequest
    join_lease: JoinRequest
    join: JoinRequest
    renew: RenewRequest
    leave: LeaveRequest
    set_metadata: SetMetadataRequest
    step_down: StepDownRequest
    release: ReleaseRequest
    promote: PromoteRequest
    evict: EvictRequest
    set_candidate: SetCandidateRequest
    watch_group: WatchRequest
    self_state: SelfRequest
    list_waiting: ListWaitingRequest
    cancel_task: CancelTaskRequest
    purge_waiting: PurgeWaitingRequest
    list_maps: ListMapsRequest
    list_locks: ListLocksRequest
    list_queues: ListQueuesRequest
    touch: TouchRequest
    add: AddRequest
    transact: TransactRequest
    set_schedule: SetScheduleRequest
    delete_schedule: DeleteScheduleRequest
    list_schedules: ListSchedulesRequest
    drain: DrainRequest
    start: StartRequest
    heartbeat: HeartbeatRequest
    take_permits: TakePermitsRequest
    wait_for_number: WaitForNumberRequest
    wait_for_members: WaitForMembersRequest
    list_terms: ListTermsRequest
    take_shards: TakeShardsRequest
    self_shards: SelfShardsRequest
    release_shards: ReleaseShardsRequest
    get_shards: GetShardsRequest
    watch_shards: WatchShardsRequest
    send_to_owner: SendToOwnerRequest
    submit_in_sequence: SubmitRequest
    fail_shard: FailShardRequest
    get_fenced: GetFencedRequest
    configure_queue: ConfigureQueueRequest
    set_exclusive_schedule: SetScheduleRequest
    def __init__(self, id: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., client_id: _Optional[bytes] = ..., request_id: _Optional[bytes] = ..., traceparent: _Optional[str] = ..., put: _Optional[_Union[PutRequest, _Mapping]] = ..., get: _Optional[_Union[GetEntryRequest, _Mapping]] = ..., delete: _Optional[_Union[DeleteEntryRequest, _Mapping]] = ..., list: _Optional[_Union[ListEntriesRequest, _Mapping]] = ..., watch: _Optional[_Union[WatchMapRequest, _Mapping]] = ..., acquire: _Optional[_Union[AcquireRequest, _Mapping]] = ..., renew_lock: _Optional[_Union[RenewLockRequest, _Mapping]] = ..., release_lock: _Optional[_Union[ReleaseLockRequest, _Mapping]] = ..., get_lock: _Optional[_Union[GetLockRequest, _Mapping]] = ..., get_group: _Optional[_Union[GetGroupRequest, _Mapping]] = ..., cancel: _Optional[_Union[Cancel, _Mapping]] = ..., drop_map: _Optional[_Union[DropMapRequest, _Mapping]] = ..., submit: _Optional[_Union[SubmitRequest, _Mapping]] = ..., wait_task: _Optional[_Union[WaitTaskRequest, _Mapping]] = ..., consume: _Optional[_Union[ConsumeRequest, _Mapping]] = ..., ack: _Optional[_Union[AckRequest, _Mapping]] = ..., fail: _Optional[_Union[FailRequest, _Mapping]] = ..., requeue: _Optional[_Union[RequeueRequest, _Mapping]] = ..., extend: _Optional[_Union[ExtendRequest, _Mapping]] = ..., get_queue: _Optional[_Union[GetQueueRequest, _Mapping]] = ..., list_dead: _Optional[_Union[ListDeadRequest, _Mapping]] = ..., redrive: _Optional[_Union[DeadRequest, _Mapping]] = ..., purge: _Optional[_Union[DeadRequest, _Mapping]] = ..., send: _Optional[_Union[SendRequest, _Mapping]] = ..., receive: _Optional[_Union[ReceiveRequest, _Mapping]] = ..., reply: _Optional[_Union[ReplyRequest, _Mapping]] = ..., create_group: _Optional[_Union[CreateGroupRequest, _Mapping]] = ..., list_groups: _Optional[_Union[ListGroupsRequest, _Mapping]] = ..., configure_group: _Optional[_Union[ConfigureGroupRequest, _Mapping]] = ..., delete_group: _Optional[_Union[DeleteGroupRequest, _Mapping]] = ..., join_lease: _Optional[_Union[JoinRequest, _Mapping]] = ..., join: _Optional[_Union[JoinRequest, _Mapping]] = ..., renew: _Optional[_Union[RenewRequest, _Mapping]] = ..., leave: _Optional[_Union[LeaveRequest, _Mapping]] = ..., set_metadata: _Optional[_Union[SetMetadataRequest, _Mapping]] = ..., step_down: _Optional[_Union[StepDownRequest, _Mapping]] = ..., release: _Optional[_Union[ReleaseRequest, _Mapping]] = ..., promote: _Optional[_Union[PromoteRequest, _Mapping]] = ..., evict: _Optional[_Union[EvictRequest, _Mapping]] = ..., set_candidate: _Optional[_Union[SetCandidateRequest, _Mapping]] = ..., watch_group: _Optional[_Union[WatchRequest, _Mapping]] = ..., self_state: _Optional[_Union[SelfRequest, _Mapping]] = ..., list_waiting: _Optional[_Union[ListWaitingRequest, _Mapping]] = ..., cancel_task: _Optional[_Union[CancelTaskRequest, _Mapping]] = ..., purge_waiting: _Optional[_Union[PurgeWaitingRequest, _Mapping]] = ..., list_maps: _Optional[_Union[ListMapsRequest, _Mapping]] = ..., list_locks: _Optional[_Union[ListLocksRequest, _Mapping]] = ..., list_queues: _Optional[_Union[ListQueuesRequest, _Mapping]] = ..., touch: _Optional[_Union[TouchRequest, _Mapping]] = ..., add: _Optional[_Union[AddRequest, _Mapping]] = ..., transact: _Optional[_Union[TransactRequest, _Mapping]] = ..., set_schedule: _Optional[_Union[SetScheduleRequest, _Mapping]] = ..., delete_schedule: _Optional[_Union[DeleteScheduleRequest, _Mapping]] = ..., list_schedules: _Optional[_Union[ListSchedulesRequest, _Mapping]] = ..., drain: _Optional[_Union[DrainRequest, _Mapping]] = ..., start: _Optional[_Union[StartRequest, _Mapping]] = ..., heartbeat: _Optional[_Union[HeartbeatRequest, _Mapping]] = ..., take_permits: _Optional[_Union[TakePermitsRequest, _Mapping]] = ..., wait_for_number: _Optional[_Union[WaitForNumberRequest, _Mapping]] = ..., wait_for_members: _Optional[_Union[WaitForMembersRequest, _Mapping]] = ..., list_terms: _Optional[_Union[ListTermsRequest, _Mapping]] = ..., take_shards: _Optional[_Union[TakeShardsRequest, _Mapping]] = ..., self_shards: _Optional[_Union[SelfShardsRequest, _Mapping]] = ..., release_shards: _Optional[_Union[ReleaseShardsRequest, _Mapping]] = ..., get_shards: _Optional[_Union[GetShardsRequest, _Mapping]] = ..., watch_shards: _Optional[_Union[WatchShardsRequest, _Mapping]] = ..., send_to_owner: _Optional[_Union[SendToOwnerRequest, _Mapping]] = ..., submit_in_sequence: _Optional[_Union[SubmitRequest, _Mapping]] = ..., fail_shard: _Optional[_Union[FailShardRequest, _Mapping]] = ..., get_fenced: _Optional[_Union[GetFencedRequest, _Mapping]] = ..., configure_queue: _Optional[_Union[ConfigureQueueRequest, _Mapping]] = ..., set_exclusive_schedule: _Optional[_Union[SetScheduleRequest, _Mapping]] = ...) -> None: ...

class Cancel(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ResultBatch(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[Result]
    def __init__(self, results: _Optional[_Iterable[_Union[Result, _Mapping]]] = ...) -> None: ...

class Result(_message.Message):
    __slots__ = ("id", "failure", "put", "get", "delete", "list", "event", "acquire", "renew_lock", "release_lock", "get_lock", "get_group", "ended", "drop_map", "submit", "wait_task", "consume", "ack", "fail", "requeue", "extend", "get_queue", "list_dead", "redrive", "purge", "send", "receive", "reply", "create_group", "list_groups", "configure_group", "delete_group", "join_lease", "join", "renew", "leave", "set_metadata", "step_down", "release", "promote", "evict", "set_candidate", "watch_group", "self_state", "begun", "list_waiting", "cancel_task", "purge_waiting", "list_maps", "list_locks", "list_queues", "touch", "add", "transact", "set_schedule", "delete_schedule", "list_schedules", "drain", "start", "heartbeat", "take_permits", "wait_for_number", "wait_for_members", "list_terms", "take_shards", "self_shards", "release_shards", "get_shards", "watch_shards", "fail_shard")
    ID_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    ACQUIRE_FIELD_NUMBER: _ClassVar[int]
    RENEW_LOCK_FIELD_NUMBER: _ClassVar[int]
    RELEASE_LOCK_FIELD_NUMBER: _ClassVar[int]
    GET_LOCK_FIELD_NUMBER: _ClassVar[int]
    GET_GROUP_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    DROP_MAP_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_FIELD_NUMBER: _ClassVar[int]
    WAIT_TASK_FIELD_NUMBER: _ClassVar[int]
    CONSUME_FIELD_NUMBER: _ClassVar[int]
    ACK_FIELD_NUMBER: _ClassVar[int]
    FAIL_FIELD_NUMBER: _ClassVar[int]
    REQUEUE_FIELD_NUMBER: _ClassVar[int]
    EXTEND_FIELD_NUMBER: _ClassVar[int]
    GET_QUEUE_FIELD_NUMBER: _ClassVar[int]
    LIST_DEAD_FIELD_NUMBER: _ClassVar[int]
    REDRIVE_FIELD_NUMBER: _ClassVar[int]
    PURGE_FIELD_NUMBER: _ClassVar[int]
    SEND_FIELD_NUMBER: _ClassVar[int]
    RECEIVE_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    CREATE_GROUP_FIELD_NUMBER: _ClassVar[int]
    LIST_GROUPS_FIELD_NUMBER: _ClassVar[int]
    CONFIGURE_GROUP_FIELD_NUMBER: _ClassVar[int]
    DELETE_GROUP_FIELD_NUMBER: _ClassVar[int]
    JOIN_LEASE_FIELD_NUMBER: _ClassVar[int]
    JOIN_FIELD_NUMBER: _ClassVar[int]
    RENEW_FIELD_NUMBER: _ClassVar[int]
    LEAVE_FIELD_NUMBER: _ClassVar[int]
    SET_METADATA_FIELD_NUMBER: _ClassVar[int]
    STEP_DOWN_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    PROMOTE_FIELD_NUMBER: _ClassVar[int]
    EVICT_FIELD_NUMBER: _ClassVar[int]
    SET_CANDIDATE_FIELD_NUMBER: _ClassVar[int]
    WATCH_GROUP_FIELD_NUMBER: _ClassVar[int]
    SELF_STATE_FIELD_NUMBER: _ClassVar[int]
    BEGUN_FIELD_NUMBER: _ClassVar[int]
    LIST_WAITING_FIELD_NUMBER: _ClassVar[int]
    CANCEL_TASK_FIELD_NUMBER: _ClassVar[int]
    PURGE_WAITING_FIELD_NUMBER: _ClassVar[int]
    LIST_MAPS_FIELD_NUMBER: _ClassVar[int]
    LIST_LOCKS_FIELD_NUMBER: _ClassVar[int]
    LIST_QUEUES_FIELD_NUMBER: _ClassVar[int]
    TOUCH_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    TRANSACT_FIELD_NUMBER: _ClassVar[int]
    SET_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    DELETE_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    LIST_SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    DRAIN_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    TAKE_PERMITS_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_NUMBER_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    LIST_TERMS_FIELD_NUMBER: _ClassVar[int]
    TAKE_SHARDS_FIELD_NUMBER: _ClassVar[int]
    SELF_SHARDS_FIELD_NUMBER: _ClassVar[int]
    RELEASE_SHARDS_FIELD_NUMBER: _ClassVar[int]
    GET_SHARDS_FIELD_NUMBER: _ClassVar[int]
    WATCH_SHARDS_FIELD_NUMBER: _ClassVar[int]
    FAIL_SHARD_FIELD_NUMBER: _ClassVar[int]
    id: int
    failure: Failure
    put: PutResponse
    get: GetEntryResponse
    delete: DeleteEntryResponse
    list: ListEntriesResponse
    event: MapEvent
    acquire: AcquireResponse
    renew_lock: RenewLockResponse
    release_lock: ReleaseLockResponse
    get_lock: Lock
    get_group: Group
    ended: Ended
    drop_map: DropMapResponse
    submit: TaskState
    wait_task: TaskState
    consume: ConsumeResponse
    ack: SettleResponse
    fail: SettleResponse
    requeue: SettleResponse
    extend: SettleResponse
    get_queue: Queue
    list_dead: ListDeadResponse
    redrive: DeadResponse
    purge: DeadResponse
    send: SendResponse
    receive: ReceiveResponse
    reply: ReplyResponse
    create_group: Group
    list_groups: ListGroupsResponse
    configure_group: Group
    delete_group: DeleteGroupResponse
    join_lease: JoinResponse
    join: JoinStreamResponse
    renew: RenewResponse
    leave: LeaveResponse
    set_metadata: Member
    step_down: Group
    release: Group
    promote: Group
    evict: Group
    set_candidate: Member
    watch_group: GroupEvent
    self_state: SelfResponse
    begun: Begun
    list_waiting: ListWaitingResponse
    cancel_task: CancelTasksResponse
    purge_waiting: CancelTasksResponse
    list_maps: ListMapsResponse
    list_locks: ListLocksResponse
    list_queues: ListQueuesResponse
    touch: TouchResponse
    add: AddResponse
    transact: TransactResponse
    set_schedule: Schedule
    delete_schedule: DeleteScheduleResponse
    list_schedules: ListSchedulesResponse
    drain: DrainResponse
    start: StartResponse
    heartbeat: HeartbeatResponse
    take_permits: TakePermitsResponse
    wait_for_number: WaitForNumberResponse
    wait_for_members: WaitForMembersResponse
    list_terms: ListTermsResponse
    take_shards: TakeShardsResponse
    self_shards: OwnedShards
    release_shards: ReleaseShardsResponse
    get_shards: Shards
    watch_shards: ShardsEvent
    fail_shard: FailShardResponse
    def __init__(self, id: _Optional[int] = ..., failure: _Optional[_Union[Failure, _Mapping]] = ..., put: _Optional[_Union[PutResponse, _Mapping]] = ..., get: _Optional[_Union[GetEntryResponse, _Mapping]] = ..., delete: _Optional[_Union[DeleteEntryResponse, _Mapping]] = ..., list: _Optional[_Union[ListEntriesResponse, _Mapping]] = ..., event: _Optional[_Union[MapEvent, _Mapping]] = ..., acquire: _Optional[_Union[AcquireResponse, _Mapping]] = ..., renew_lock: _Optional[_Union[RenewLockResponse, _Mapping]] = ..., release_lock: _Optional[_Union[ReleaseLockResponse, _Mapping]] = ..., get_lock: _Optional[_Union[Lock, _Mapping]] = ..., get_group: _Optional[_Union[Group, _Mapping]] = ..., ended: _Optional[_Union[Ended, _Mapping]] = ..., drop_map: _Optional[_Union[DropMapResponse, _Mapping]] = ..., submit: _Optional[_Union[TaskState, _Mapping]] = ..., wait_task: _Optional[_Union[TaskState, _Mapping]] = ..., consume: _Optional[_Union[ConsumeResponse, _Mapping]] = ..., ack: _Optional[_Union[SettleResponse, _Mapping]] = ..., fail: _Optional[_Union[SettleResponse, _Mapping]] = ..., requeue: _Optional[_Union[SettleResponse, _Mapping]] = ..., extend: _Optional[_Union[SettleResponse, _Mapping]] = ..., get_queue: _Optional[_Union[Queue, _Mapping]] = ..., list_dead: _Optional[_Union[ListDeadResponse, _Mapping]] = ..., redrive: _Optional[_Union[DeadResponse, _Mapping]] = ..., purge: _Optional[_Union[DeadResponse, _Mapping]] = ..., send: _Optional[_Union[SendResponse, _Mapping]] = ..., receive: _Optional[_Union[ReceiveResponse, _Mapping]] = ..., reply: _Optional[_Union[ReplyResponse, _Mapping]] = ..., create_group: _Optional[_Union[Group, _Mapping]] = ..., list_groups: _Optional[_Union[ListGroupsResponse, _Mapping]] = ..., configure_group: _Optional[_Union[Group, _Mapping]] = ..., delete_group: _Optional[_Union[DeleteGroupResponse, _Mapping]] = ..., join_lease: _Optional[_Union[JoinResponse, _Mapping]] = ..., join: _Optional[_Union[JoinStreamResponse, _Mapping]] = ..., renew: _Optional[_Union[RenewResponse, _Mapping]] = ..., leave: _Optional[_Union[LeaveResponse, _Mapping]] = ..., set_metadata: _Optional[_Union[Member, _Mapping]] = ..., step_down: _Optional[_Union[Group, _Mapping]] = ..., release: _Optional[_Union[Group, _Mapping]] = ..., promote: _Optional[_Union[Group, _Mapping]] = ..., evict: _Optional[_Union[Group, _Mapping]] = ..., set_candidate: _Optional[_Union[Member, _Mapping]] = ..., watch_group: _Optional[_Union[GroupEvent, _Mapping]] = ..., self_state: _Optional[_Union[SelfResponse, _Mapping]] = ..., begun: _Optional[_Union[Begun, _Mapping]] = ..., list_waiting: _Optional[_Union[ListWaitingResponse, _Mapping]] = ..., cancel_task: _Optional[_Union[CancelTasksResponse, _Mapping]] = ..., purge_waiting: _Optional[_Union[CancelTasksResponse, _Mapping]] = ..., list_maps: _Optional[_Union[ListMapsResponse, _Mapping]] = ..., list_locks: _Optional[_Union[ListLocksResponse, _Mapping]] = ..., list_queues: _Optional[_Union[ListQueuesResponse, _Mapping]] = ..., touch: _Optional[_Union[TouchResponse, _Mapping]] = ..., add: _Optional[_Union[AddResponse, _Mapping]] = ..., transact: _Optional[_Union[TransactResponse, _Mapping]] = ..., set_schedule: _Optional[_Union[Schedule, _Mapping]] = ..., delete_schedule: _Optional[_Union[DeleteScheduleResponse, _Mapping]] = ..., list_schedules: _Optional[_Union[ListSchedulesResponse, _Mapping]] = ..., drain: _Optional[_Union[DrainResponse, _Mapping]] = ..., start: _Optional[_Union[StartResponse, _Mapping]] = ..., heartbeat: _Optional[_Union[HeartbeatResponse, _Mapping]] = ..., take_permits: _Optional[_Union[TakePermitsResponse, _Mapping]] = ..., wait_for_number: _Optional[_Union[WaitForNumberResponse, _Mapping]] = ..., wait_for_members: _Optional[_Union[WaitForMembersResponse, _Mapping]] = ..., list_terms: _Optional[_Union[ListTermsResponse, _Mapping]] = ..., take_shards: _Optional[_Union[TakeShardsResponse, _Mapping]] = ..., self_shards: _Optional[_Union[OwnedShards, _Mapping]] = ..., release_shards: _Optional[_Union[ReleaseShardsResponse, _Mapping]] = ..., get_shards: _Optional[_Union[Shards, _Mapping]] = ..., watch_shards: _Optional[_Union[ShardsEvent, _Mapping]] = ..., fail_shard: _Optional[_Union[FailShardResponse, _Mapping]] = ...) -> None: ...

class Begun(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Ended(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Failure(_message.Message):
    __slots__ = ("code", "message", "retry", "next_number")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    RETRY_FIELD_NUMBER: _ClassVar[int]
    NEXT_NUMBER_FIELD_NUMBER: _ClassVar[int]
    code: str
    message: str
    retry: str
    next_number: int
    def __init__(self, code: _Optional[str] = ..., message: _Optional[str] = ..., retry: _Optional[str] = ..., next_number: _Optional[int] = ...) -> None: ...

class SendRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "connection", "value")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    connection: str
    value: bytes
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., connection: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...

class SendToOwnerRequest(_message.Message):
    __slots__ = ("group", "partition_group", "key", "connection", "value")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    key: str
    connection: str
    value: bytes
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., key: _Optional[str] = ..., connection: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...

class SendResponse(_message.Message):
    __slots__ = ("member", "reply")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    member: int
    reply: bytes
    def __init__(self, member: _Optional[int] = ..., reply: _Optional[bytes] = ...) -> None: ...

class ReceiveRequest(_message.Message):
    __slots__ = ("group", "partition_group", "member", "connection")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITION_GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    group: str
    partition_group: str
    member: int
    connection: str
    def __init__(self, group: _Optional[str] = ..., partition_group: _Optional[str] = ..., member: _Optional[int] = ..., connection: _Optional[str] = ...) -> None: ...

class ReceiveResponse(_message.Message):
    __slots__ = ("message", "session")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    message: DirectMessage
    session: SessionState
    def __init__(self, message: _Optional[_Union[DirectMessage, _Mapping]] = ..., session: _Optional[_Union[SessionState, str]] = ...) -> None: ...

class DirectMessage(_message.Message):
    __slots__ = ("message", "value", "key", "shard", "token")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    message: int
    value: bytes
    key: str
    shard: int
    token: int
    def __init__(self, message: _Optional[int] = ..., value: _Optional[bytes] = ..., key: _Optional[str] = ..., shard: _Optional[int] = ..., token: _Optional[int] = ...) -> None: ...

class ReplyRequest(_message.Message):
    __slots__ = ("message", "value", "not_owner")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    NOT_OWNER_FIELD_NUMBER: _ClassVar[int]
    message: int
    value: bytes
    not_owner: bool
    def __init__(self, message: _Optional[int] = ..., value: _Optional[bytes] = ..., not_owner: _Optional[bool] = ...) -> None: ...

class ReplyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
