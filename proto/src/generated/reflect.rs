/// The words of [`v1::Consistency`].
pub const CONSISTENCY: &[&str] = &["unspecified", "linearizable", "stale", "leased"];
/// The words of [`v1::Presence`].
pub const PRESENCE: &[&str] = &["unspecified", "stream", "lease", "probe"];
/// The words of [`v1::SessionState`].
pub const SESSION_STATE: &[&str] = &["unspecified", "live", "suspended", "lost"];
/// The words of [`v1::ReplicationMode`].
pub const REPLICATION_MODE: &[&str] = &["unspecified", "synchronous", "asynchronous"];
/// The words of [`v1::CompleteWhen`].
pub const COMPLETE_WHEN: &[&str] = &["unspecified", "accepted", "acknowledged", "replied"];
/// The words of [`v1::TaskStatus`].
pub const TASK_STATUS: &[&str] = &["unspecified", "ready", "held", "done", "failed", "delayed", "left"];
/// The words of [`v1::Missed`].
pub const MISSED: &[&str] = &["unspecified", "one", "none"];
impl Reflect for v1::Group {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["name", "partition_group", "term", "leader", "members", "config", "config_revision", "revision", "releasing", "consistency", "stale_ms", "next_page", "continues"], alphabetical: &[5, 6, 9, 12, 3, 4, 0, 11, 1, 8, 7, 10, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#name)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#term)),
3 => Some(ToValue::to_value(&self.r#leader)),
4 => Some(ToValue::to_value(&self.r#members)),
5 => Some(ToValue::to_value(&self.r#config)),
6 => Some(ToValue::to_value(&self.r#config_revision)),
7 => Some(ToValue::to_value(&self.r#revision)),
8 => Some(ToValue::to_value(&self.r#releasing)),
9 => Some(enum_value(&self.r#consistency, CONSISTENCY)),
10 => Some(ToValue::to_value(&self.r#stale_ms)),
11 => Some(ToValue::to_value(&self.r#next_page)),
12 => Some(ToValue::to_value(&self.r#continues)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Group", index) } }
            
        }
impl Reflect for v1::GroupConfig {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["release_timeout_ms", "max_members"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#release_timeout_ms)),
1 => Some(ToValue::to_value(&self.r#max_members)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#release_timeout_ms),
1 => ToSlot::to_slot(&mut self.r#max_members),
 _ => no_slot("GroupConfig", index) } }
            
        }
impl Reflect for v1::Member {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["id", "metadata", "zone", "presence", "sidecar", "joined_revision", "joined_ms", "leader", "candidate", "suspension"], alphabetical: &[8, 0, 6, 5, 7, 1, 3, 4, 9, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#id)),
1 => Some(ToValue::to_value(&self.r#metadata)),
2 => Some(ToValue::to_value(&self.r#zone)),
3 => Some(enum_value(&self.r#presence, PRESENCE)),
4 => Some(ToValue::to_value(&self.r#sidecar)),
5 => Some(ToValue::to_value(&self.r#joined_revision)),
6 => Some(ToValue::to_value(&self.r#joined_ms)),
7 => Some(ToValue::to_value(&self.r#leader)),
8 => Some(ToValue::to_value(&self.r#candidate)),
9 => Some(ToValue::to_value(&self.r#suspension)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Member", index) } }
            
        }
impl Reflect for v1::CreateGroupRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "config", "replication"], alphabetical: &[2, 0, 1, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#config)),
3 => Some(ToValue::to_value(&self.r#replication)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#config),
3 => ToSlot::to_slot(&mut self.r#replication),
 _ => no_slot("CreateGroupRequest", index) } }
            
        }
impl Reflect for v1::GetGroupRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "consistency", "page"], alphabetical: &[2, 0, 3, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(enum_value(&self.r#consistency, CONSISTENCY)),
3 => Some(ToValue::to_value(&self.r#page)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => Slot::Enum(&mut self.r#consistency, CONSISTENCY),
3 => ToSlot::to_slot(&mut self.r#page),
 _ => no_slot("GetGroupRequest", index) } }
            
        }
impl Reflect for v1::ListGroupsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["partition_group", "prefix", "after", "limit", "paged"], alphabetical: &[2, 3, 4, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#partition_group)),
1 => Some(ToValue::to_value(&self.r#prefix)),
2 => Some(ToValue::to_value(&self.r#after)),
3 => Some(ToValue::to_value(&self.r#limit)),
4 => Some(ToValue::to_value(&self.r#paged)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#partition_group),
1 => ToSlot::to_slot(&mut self.r#prefix),
2 => ToSlot::to_slot(&mut self.r#after),
3 => ToSlot::to_slot(&mut self.r#limit),
4 => ToSlot::to_slot(&mut self.r#paged),
 _ => no_slot("ListGroupsRequest", index) } }
            
        }
impl Reflect for v1::ListGroupsResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["groups", "more", "next_after"], alphabetical: &[0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#groups)),
1 => Some(ToValue::to_value(&self.r#more)),
2 => Some(ToValue::to_value(&self.r#next_after)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListGroupsResponse", index) } }
            
        }
impl Reflect for v1::ConfigureGroupRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "config", "if_config_revision", "if_term"], alphabetical: &[2, 0, 3, 4, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#config)),
3 => Some(ToValue::to_value(&self.r#if_config_revision)),
4 => Some(ToValue::to_value(&self.r#if_term)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#config),
3 => ToSlot::to_slot(&mut self.r#if_config_revision),
4 => ToSlot::to_slot(&mut self.r#if_term),
 _ => no_slot("ConfigureGroupRequest", index) } }
            
        }
impl Reflect for v1::DeleteGroupRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
 _ => no_slot("DeleteGroupRequest", index) } }
            
        }
impl Reflect for v1::DeleteGroupResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("DeleteGroupResponse", index) } }
            
        }
impl Reflect for v1::JoinRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "metadata", "zone", "ttl_ms", "candidate", "brief", "shards", "max_shards", "rebalance_delay_ms", "confirm_timeout_ms", "outlasts_drain"], alphabetical: &[6, 5, 10, 0, 8, 2, 11, 1, 9, 7, 4, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#metadata)),
3 => Some(ToValue::to_value(&self.r#zone)),
4 => Some(ToValue::to_value(&self.r#ttl_ms)),
5 => Some(ToValue::to_value(&self.r#candidate)),
6 => Some(ToValue::to_value(&self.r#brief)),
7 => Some(ToValue::to_value(&self.r#shards)),
8 => Some(ToValue::to_value(&self.r#max_shards)),
9 => Some(ToValue::to_value(&self.r#rebalance_delay_ms)),
10 => Some(ToValue::to_value(&self.r#confirm_timeout_ms)),
11 => Some(ToValue::to_value(&self.r#outlasts_drain)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#metadata),
3 => ToSlot::to_slot(&mut self.r#zone),
4 => ToSlot::to_slot(&mut self.r#ttl_ms),
5 => ToSlot::to_slot(&mut self.r#candidate),
6 => ToSlot::to_slot(&mut self.r#brief),
7 => ToSlot::to_slot(&mut self.r#shards),
8 => ToSlot::to_slot(&mut self.r#max_shards),
9 => ToSlot::to_slot(&mut self.r#rebalance_delay_ms),
10 => ToSlot::to_slot(&mut self.r#confirm_timeout_ms),
11 => ToSlot::to_slot(&mut self.r#outlasts_drain),
 _ => no_slot("JoinRequest", index) } }
            
        }
impl Reflect for v1::JoinResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "group", "ttl_ms"], alphabetical: &[1, 0, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(ToValue::to_value(&self.r#group)),
2 => Some(ToValue::to_value(&self.r#ttl_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("JoinResponse", index) } }
            
        }
impl Reflect for v1::JoinStreamResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["joined", "event", "session", "self", "owned_shards"], alphabetical: &[1, 0, 4, 3, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("JoinStreamResponse", index) } }
            fn oneof(&self) -> Option<(&'static str, Value<'_>)> { Some(match self.kind.as_ref()? { v1::join_stream_response::Kind::Joined(value) => ("joined", ToValue::to_value(value)),
v1::join_stream_response::Kind::Event(value) => ("event", ToValue::to_value(value)),
v1::join_stream_response::Kind::Session(value) => ("session", enum_value(value, SESSION_STATE)),
v1::join_stream_response::Kind::Self_(value) => ("self", ToValue::to_value(value)),
v1::join_stream_response::Kind::OwnedShards(value) => ("owned_shards", ToValue::to_value(value)),
 }) }
        }
impl Reflect for v1::RenewRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member"], alphabetical: &[0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
 _ => no_slot("RenewRequest", index) } }
            
        }
impl Reflect for v1::RenewResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["ttl_ms", "session"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#ttl_ms)),
1 => Some(enum_value(&self.r#session, SESSION_STATE)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("RenewResponse", index) } }
            
        }
impl Reflect for v1::LeaveRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member"], alphabetical: &[0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
 _ => no_slot("LeaveRequest", index) } }
            
        }
impl Reflect for v1::LeaveResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("LeaveResponse", index) } }
            
        }
impl Reflect for v1::SetMetadataRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "metadata", "if_term"], alphabetical: &[0, 4, 2, 3, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#metadata)),
4 => Some(ToValue::to_value(&self.r#if_term)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#metadata),
4 => ToSlot::to_slot(&mut self.r#if_term),
 _ => no_slot("SetMetadataRequest", index) } }
            
        }
impl Reflect for v1::StepDownRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "if_term", "reason"], alphabetical: &[0, 2, 1, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#if_term)),
3 => Some(ToValue::to_value(&self.r#reason)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#if_term),
3 => ToSlot::to_slot(&mut self.r#reason),
 _ => no_slot("StepDownRequest", index) } }
            
        }
impl Reflect for v1::ReleaseRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "term"], alphabetical: &[0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#term)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#term),
 _ => no_slot("ReleaseRequest", index) } }
            
        }
impl Reflect for v1::PromoteRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "reason"], alphabetical: &[0, 2, 1, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#reason)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#reason),
 _ => no_slot("PromoteRequest", index) } }
            
        }
impl Reflect for v1::EvictRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "reason"], alphabetical: &[0, 2, 1, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#reason)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#reason),
 _ => no_slot("EvictRequest", index) } }
            
        }
impl Reflect for v1::SetCandidateRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "candidate"], alphabetical: &[3, 0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#candidate)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#candidate),
 _ => no_slot("SetCandidateRequest", index) } }
            
        }
impl Reflect for v1::WatchRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "after", "member", "brief", "paged"], alphabetical: &[2, 4, 0, 3, 5, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#after)),
3 => Some(ToValue::to_value(&self.r#member)),
4 => Some(ToValue::to_value(&self.r#brief)),
5 => Some(ToValue::to_value(&self.r#paged)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#after),
3 => ToSlot::to_slot(&mut self.r#member),
4 => ToSlot::to_slot(&mut self.r#brief),
5 => ToSlot::to_slot(&mut self.r#paged),
 _ => no_slot("WatchRequest", index) } }
            
        }
impl Reflect for v1::GroupEvent {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["id", "revision", "snapshot", "resync", "joined", "left", "term", "elected", "vacated", "releasing", "config", "updated", "deleted", "connection", "promoted", "self_state"], alphabetical: &[10, 13, 12, 7, 0, 4, 5, 14, 9, 3, 1, 15, 2, 6, 11, 8] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#id)),
1 => Some(ToValue::to_value(&self.r#revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("GroupEvent", index) } }
            fn oneof(&self) -> Option<(&'static str, Value<'_>)> { Some(match self.kind.as_ref()? { v1::group_event::Kind::Snapshot(value) => ("snapshot", ToValue::to_value(value)),
v1::group_event::Kind::Resync(value) => ("resync", ToValue::to_value(value)),
v1::group_event::Kind::Joined(value) => ("joined", ToValue::to_value(value)),
v1::group_event::Kind::Left(value) => ("left", ToValue::to_value(value)),
v1::group_event::Kind::Term(value) => ("term", ToValue::to_value(value)),
v1::group_event::Kind::Elected(value) => ("elected", ToValue::to_value(value)),
v1::group_event::Kind::Vacated(value) => ("vacated", ToValue::to_value(value)),
v1::group_event::Kind::Releasing(value) => ("releasing", ToValue::to_value(value)),
v1::group_event::Kind::Config(value) => ("config", ToValue::to_value(value)),
v1::group_event::Kind::Updated(value) => ("updated", ToValue::to_value(value)),
v1::group_event::Kind::Deleted(value) => ("deleted", ToValue::to_value(value)),
v1::group_event::Kind::Connection(value) => ("connection", ToValue::to_value(value)),
v1::group_event::Kind::Promoted(value) => ("promoted", ToValue::to_value(value)),
v1::group_event::Kind::SelfState(value) => ("self_state", ToValue::to_value(value)),
 }) }
        }
impl Reflect for v1::MemberLeft {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "reason", "note"], alphabetical: &[0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(ToValue::to_value(&self.r#reason)),
2 => Some(ToValue::to_value(&self.r#note)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("MemberLeft", index) } }
            
        }
impl Reflect for v1::Promoted {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "reason"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(ToValue::to_value(&self.r#reason)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Promoted", index) } }
            
        }
impl Reflect for v1::Elected {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["term", "leader"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#term)),
1 => Some(ToValue::to_value(&self.r#leader)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Elected", index) } }
            
        }
impl Reflect for v1::Vacated {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["term", "leader"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#term)),
1 => Some(ToValue::to_value(&self.r#leader)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Vacated", index) } }
            
        }
impl Reflect for v1::Releasing {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["term", "leader", "timeout_ms", "reason"], alphabetical: &[1, 3, 0, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#term)),
1 => Some(ToValue::to_value(&self.r#leader)),
2 => Some(ToValue::to_value(&self.r#timeout_ms)),
3 => Some(ToValue::to_value(&self.r#reason)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Releasing", index) } }
            
        }
impl Reflect for v1::ConfigChanged {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["config", "config_revision"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#config)),
1 => Some(ToValue::to_value(&self.r#config_revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ConfigChanged", index) } }
            
        }
impl Reflect for v1::Deleted {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Deleted", index) } }
            
        }
impl Reflect for v1::Connection {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["state"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(enum_value(&self.r#state, SESSION_STATE)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Connection", index) } }
            
        }
impl Reflect for v1::SelfRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "confirms", "unfinished_term"], alphabetical: &[3, 0, 2, 1, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#confirms)),
4 => Some(ToValue::to_value(&self.r#unfinished_term)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#confirms),
4 => ToSlot::to_slot(&mut self.r#unfinished_term),
 _ => no_slot("SelfRequest", index) } }
            
        }
impl Reflect for v1::SelfResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["members", "leads", "term"], alphabetical: &[1, 0, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#members)),
1 => Some(ToValue::to_value(&self.r#leads)),
2 => Some(ToValue::to_value(&self.r#term)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("SelfResponse", index) } }
            
        }
impl Reflect for v1::SelfState {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "leads", "term", "valid_ms", "session", "releasing", "suspension"], alphabetical: &[1, 0, 5, 4, 6, 2, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(ToValue::to_value(&self.r#leads)),
2 => Some(ToValue::to_value(&self.r#term)),
3 => Some(ToValue::to_value(&self.r#valid_ms)),
4 => Some(enum_value(&self.r#session, SESSION_STATE)),
5 => Some(ToValue::to_value(&self.r#releasing)),
6 => Some(ToValue::to_value(&self.r#suspension)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("SelfState", index) } }
            
        }
impl Reflect for v1::WaitForMembersRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "members", "member", "wait_ms"], alphabetical: &[0, 3, 2, 1, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#members)),
3 => Some(ToValue::to_value(&self.r#member)),
4 => Some(ToValue::to_value(&self.r#wait_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#members),
3 => ToSlot::to_slot(&mut self.r#member),
4 => ToSlot::to_slot(&mut self.r#wait_ms),
 _ => no_slot("WaitForMembersRequest", index) } }
            
        }
impl Reflect for v1::WaitForMembersResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("WaitForMembersResponse", index) } }
            
        }
impl Reflect for v1::ListTermsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
 _ => no_slot("ListTermsRequest", index) } }
            
        }
impl Reflect for v1::ListTermsResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["terms"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#terms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListTermsResponse", index) } }
            
        }
impl Reflect for v1::TermRecord {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["term", "leader", "sidecar", "elected_ms", "ended_ms", "cause", "reason"], alphabetical: &[5, 3, 4, 1, 6, 2, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#term)),
1 => Some(ToValue::to_value(&self.r#leader)),
2 => Some(ToValue::to_value(&self.r#sidecar)),
3 => Some(ToValue::to_value(&self.r#elected_ms)),
4 => Some(ToValue::to_value(&self.r#ended_ms)),
5 => Some(ToValue::to_value(&self.r#cause)),
6 => Some(ToValue::to_value(&self.r#reason)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("TermRecord", index) } }
            
        }
impl Reflect for v1::TakeShardsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "shards", "max_shards", "rebalance_delay_ms"], alphabetical: &[0, 4, 2, 1, 5, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#shards)),
4 => Some(ToValue::to_value(&self.r#max_shards)),
5 => Some(ToValue::to_value(&self.r#rebalance_delay_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#shards),
4 => ToSlot::to_slot(&mut self.r#max_shards),
5 => ToSlot::to_slot(&mut self.r#rebalance_delay_ms),
 _ => no_slot("TakeShardsRequest", index) } }
            
        }
impl Reflect for v1::TakeShardsResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("TakeShardsResponse", index) } }
            
        }
impl Reflect for v1::SelfShardsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "after", "started"], alphabetical: &[3, 0, 2, 1, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#after)),
4 => Some(ToValue::to_value(&self.r#started)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#after),
4 => ToSlot::to_slot(&mut self.r#started),
 _ => no_slot("SelfShardsRequest", index) } }
            
        }
impl Reflect for v1::OwnedShards {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["cursor", "whole", "shards", "lost", "valid_ms", "session", "starts"], alphabetical: &[0, 3, 5, 2, 6, 4, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#cursor)),
1 => Some(ToValue::to_value(&self.r#whole)),
2 => Some(ToValue::to_value(&self.r#shards)),
3 => Some(ToValue::to_value(&self.r#lost)),
4 => Some(ToValue::to_value(&self.r#valid_ms)),
5 => Some(enum_value(&self.r#session, SESSION_STATE)),
6 => Some(ToValue::to_value(&self.r#starts)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("OwnedShards", index) } }
            
        }
impl Reflect for v1::OwnedShard {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["shard", "token", "releasing", "release_ms"], alphabetical: &[3, 2, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#shard)),
1 => Some(ToValue::to_value(&self.r#token)),
2 => Some(ToValue::to_value(&self.r#releasing)),
3 => Some(ToValue::to_value(&self.r#release_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("OwnedShard", index) } }
            
        }
impl Reflect for v1::ReleaseShardsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "shards"], alphabetical: &[0, 2, 1, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#shards)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#shards),
 _ => no_slot("ReleaseShardsRequest", index) } }
            
        }
impl Reflect for v1::ShardToken {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["shard", "token"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#shard)),
1 => Some(ToValue::to_value(&self.r#token)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#shard),
1 => ToSlot::to_slot(&mut self.r#token),
 _ => no_slot("ShardToken", index) } }
            
        }
impl Reflect for v1::ReleaseShardsResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ReleaseShardsResponse", index) } }
            
        }
impl Reflect for v1::FailShardRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "shard", "token", "error"], alphabetical: &[5, 0, 2, 1, 3, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#shard)),
4 => Some(ToValue::to_value(&self.r#token)),
5 => Some(ToValue::to_value(&self.r#error)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#shard),
4 => ToSlot::to_slot(&mut self.r#token),
5 => ToSlot::to_slot(&mut self.r#error),
 _ => no_slot("FailShardRequest", index) } }
            
        }
impl Reflect for v1::FailShardResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["retry_ms"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#retry_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("FailShardResponse", index) } }
            
        }
impl Reflect for v1::ShardFailure {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["shard", "member", "sidecar", "error", "count", "failed_ms"], alphabetical: &[4, 3, 5, 1, 0, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#shard)),
1 => Some(ToValue::to_value(&self.r#member)),
2 => Some(ToValue::to_value(&self.r#sidecar)),
3 => Some(ToValue::to_value(&self.r#error)),
4 => Some(ToValue::to_value(&self.r#count)),
5 => Some(ToValue::to_value(&self.r#failed_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ShardFailure", index) } }
            
        }
impl Reflect for v1::GetShardsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "key", "consistency"], alphabetical: &[3, 0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(enum_value(&self.r#consistency, CONSISTENCY)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => Slot::Enum(&mut self.r#consistency, CONSISTENCY),
 _ => no_slot("GetShardsRequest", index) } }
            
        }
impl Reflect for v1::Shards {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["count", "rebalance_delay_ms", "whole", "owners", "members", "revision", "stale_ms", "failures"], alphabetical: &[0, 7, 4, 3, 1, 5, 6, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#count)),
1 => Some(ToValue::to_value(&self.r#rebalance_delay_ms)),
2 => Some(ToValue::to_value(&self.r#whole)),
3 => Some(ToValue::to_value(&self.r#owners)),
4 => Some(ToValue::to_value(&self.r#members)),
5 => Some(ToValue::to_value(&self.r#revision)),
6 => Some(ToValue::to_value(&self.r#stale_ms)),
7 => Some(ToValue::to_value(&self.r#failures)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Shards", index) } }
            
        }
impl Reflect for v1::ShardOwner {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["shard", "member", "token", "releasing"], alphabetical: &[1, 3, 0, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#shard)),
1 => Some(ToValue::to_value(&self.r#member)),
2 => Some(ToValue::to_value(&self.r#token)),
3 => Some(ToValue::to_value(&self.r#releasing)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ShardOwner", index) } }
            
        }
impl Reflect for v1::OwningMember {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["id", "sidecar", "metadata"], alphabetical: &[0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#id)),
1 => Some(ToValue::to_value(&self.r#sidecar)),
2 => Some(ToValue::to_value(&self.r#metadata)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("OwningMember", index) } }
            
        }
impl Reflect for v1::WatchShardsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member"], alphabetical: &[0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
 _ => no_slot("WatchShardsRequest", index) } }
            
        }
impl Reflect for v1::ShardsEvent {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["shards", "connection", "deleted", "owned_shards"], alphabetical: &[1, 2, 3, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ShardsEvent", index) } }
            fn oneof(&self) -> Option<(&'static str, Value<'_>)> { Some(match self.kind.as_ref()? { v1::shards_event::Kind::Shards(value) => ("shards", ToValue::to_value(value)),
v1::shards_event::Kind::Connection(value) => ("connection", ToValue::to_value(value)),
v1::shards_event::Kind::Deleted(value) => ("deleted", ToValue::to_value(value)),
v1::shards_event::Kind::OwnedShards(value) => ("owned_shards", ToValue::to_value(value)),
 }) }
        }
impl Reflect for v1::StatusRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("StatusRequest", index) } }
            
        }
impl Reflect for v1::StatusResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "cluster", "cluster_id", "state", "reason", "version", "members", "partition_groups", "start_counter", "look_alike_names", "default_partition_group", "quotas", "slow_parts", "wrong_clocks"], alphabetical: &[1, 2, 10, 9, 0, 6, 7, 11, 4, 12, 8, 3, 5, 13] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(ToValue::to_value(&self.r#cluster)),
2 => Some(ToValue::to_value(&self.r#cluster_id)),
3 => Some(ToValue::to_value(&self.r#state)),
4 => Some(ToValue::to_value(&self.r#reason)),
5 => Some(ToValue::to_value(&self.r#version)),
6 => Some(ToValue::to_value(&self.r#members)),
7 => Some(ToValue::to_value(&self.r#partition_groups)),
8 => Some(ToValue::to_value(&self.r#start_counter)),
9 => Some(ToValue::to_value(&self.r#look_alike_names)),
10 => Some(ToValue::to_value(&self.r#default_partition_group)),
11 => Some(ToValue::to_value(&self.r#quotas)),
12 => Some(ToValue::to_value(&self.r#slow_parts)),
13 => Some(ToValue::to_value(&self.r#wrong_clocks)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("StatusResponse", index) } }
            
        }
impl Reflect for v1::WrongClock {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "ahead_seconds"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(ToValue::to_value(&self.r#ahead_seconds)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("WrongClock", index) } }
            
        }
impl Reflect for v1::SlowPart {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "part", "delay_ms"], alphabetical: &[2, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(ToValue::to_value(&self.r#part)),
2 => Some(ToValue::to_value(&self.r#delay_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("SlowPart", index) } }
            
        }
impl Reflect for v1::QuotaUsage {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["partition_group", "resource", "used", "limit"], alphabetical: &[3, 0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#partition_group)),
1 => Some(ToValue::to_value(&self.r#resource)),
2 => Some(ToValue::to_value(&self.r#used)),
3 => Some(ToValue::to_value(&self.r#limit)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("QuotaUsage", index) } }
            
        }
impl Reflect for v1::LookAlikeNames {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["kind", "partition_group", "group", "names", "escaped"], alphabetical: &[4, 2, 0, 3, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#kind)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#group)),
3 => Some(ToValue::to_value(&self.r#names)),
4 => Some(ToValue::to_value(&self.r#escaped)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("LookAlikeNames", index) } }
            
        }
impl Reflect for v1::ClusterMember {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["name", "type", "address", "zone", "voter", "reachable", "version", "refused", "retired"], alphabetical: &[2, 0, 5, 7, 8, 1, 6, 4, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#name)),
1 => Some(ToValue::to_value(&self.r#type)),
2 => Some(ToValue::to_value(&self.r#address)),
3 => Some(ToValue::to_value(&self.r#zone)),
4 => Some(ToValue::to_value(&self.r#voter)),
5 => Some(ToValue::to_value(&self.r#reachable)),
6 => Some(ToValue::to_value(&self.r#version)),
7 => Some(ToValue::to_value(&self.r#refused)),
8 => Some(ToValue::to_value(&self.r#retired)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ClusterMember", index) } }
            
        }
impl Reflect for v1::PartitionGroupStatus {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["name", "type", "partitions", "state"], alphabetical: &[0, 2, 3, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#name)),
1 => Some(ToValue::to_value(&self.r#type)),
2 => Some(ToValue::to_value(&self.r#partitions)),
3 => Some(ToValue::to_value(&self.r#state)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("PartitionGroupStatus", index) } }
            
        }
impl Reflect for v1::PartitionStatus {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["partition", "leader", "term", "replicas", "applied", "local", "has_quorum", "read_only", "in_sync", "data_losses", "leaving"], alphabetical: &[4, 9, 6, 8, 1, 10, 5, 0, 7, 3, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#partition)),
1 => Some(ToValue::to_value(&self.r#leader)),
2 => Some(ToValue::to_value(&self.r#term)),
3 => Some(ToValue::to_value(&self.r#replicas)),
4 => Some(ToValue::to_value(&self.r#applied)),
5 => Some(ToValue::to_value(&self.r#local)),
6 => Some(ToValue::to_value(&self.r#has_quorum)),
7 => Some(ToValue::to_value(&self.r#read_only)),
8 => Some(ToValue::to_value(&self.r#in_sync)),
9 => Some(ToValue::to_value(&self.r#data_losses)),
10 => Some(ToValue::to_value(&self.r#leaving)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("PartitionStatus", index) } }
            
        }
impl Reflect for v1::Entry {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["key", "value", "revision"], alphabetical: &[0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#key)),
1 => Some(ToValue::to_value(&self.r#value)),
2 => Some(ToValue::to_value(&self.r#revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Entry", index) } }
            
        }
impl Reflect for v1::Fence {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "lock", "partition_group", "token", "task", "shard", "queue", "sequence"], alphabetical: &[0, 1, 2, 6, 7, 5, 4, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#lock)),
2 => Some(ToValue::to_value(&self.r#partition_group)),
3 => Some(ToValue::to_value(&self.r#token)),
4 => Some(ToValue::to_value(&self.r#task)),
5 => Some(ToValue::to_value(&self.r#shard)),
6 => Some(ToValue::to_value(&self.r#queue)),
7 => Some(ToValue::to_value(&self.r#sequence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#lock),
2 => ToSlot::to_slot(&mut self.r#partition_group),
3 => ToSlot::to_slot(&mut self.r#token),
4 => ToSlot::to_slot(&mut self.r#task),
5 => ToSlot::to_slot(&mut self.r#shard),
6 => ToSlot::to_slot(&mut self.r#queue),
7 => ToSlot::to_slot(&mut self.r#sequence),
 _ => no_slot("Fence", index) } }
            
        }
impl Reflect for v1::Replication {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["backups", "mode"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#backups)),
1 => Some(enum_value(&self.r#mode, REPLICATION_MODE)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#backups),
1 => Slot::Enum(&mut self.r#mode, REPLICATION_MODE),
 _ => no_slot("Replication", index) } }
            
        }
impl Reflect for v1::CreateMapRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "replication"], alphabetical: &[0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#replication)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#replication),
 _ => no_slot("CreateMapRequest", index) } }
            
        }
impl Reflect for v1::CreateMapResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["partition_group", "replication"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#partition_group)),
1 => Some(ToValue::to_value(&self.r#replication)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("CreateMapResponse", index) } }
            
        }
impl Reflect for v1::PutRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "key", "value", "if_revision", "if_absent", "fence", "ttl_ms", "ephemeral"], alphabetical: &[8, 6, 5, 4, 2, 0, 1, 7, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#value)),
4 => Some(ToValue::to_value(&self.r#if_revision)),
5 => Some(ToValue::to_value(&self.r#if_absent)),
6 => Some(ToValue::to_value(&self.r#fence)),
7 => Some(ToValue::to_value(&self.r#ttl_ms)),
8 => Some(ToValue::to_value(&self.r#ephemeral)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => ToSlot::to_slot(&mut self.r#value),
4 => ToSlot::to_slot(&mut self.r#if_revision),
5 => ToSlot::to_slot(&mut self.r#if_absent),
6 => ToSlot::to_slot(&mut self.r#fence),
7 => ToSlot::to_slot(&mut self.r#ttl_ms),
8 => ToSlot::to_slot(&mut self.r#ephemeral),
 _ => no_slot("PutRequest", index) } }
            
        }
impl Reflect for v1::PutResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision", "previous_revision"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
1 => Some(ToValue::to_value(&self.r#previous_revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("PutResponse", index) } }
            
        }
impl Reflect for v1::GetEntryRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "key", "consistency", "fence"], alphabetical: &[3, 4, 2, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(enum_value(&self.r#consistency, CONSISTENCY)),
4 => Some(ToValue::to_value(&self.r#fence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => Slot::Enum(&mut self.r#consistency, CONSISTENCY),
4 => ToSlot::to_slot(&mut self.r#fence),
 _ => no_slot("GetEntryRequest", index) } }
            
        }
impl Reflect for v1::GetFencedRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "key", "fence"], alphabetical: &[3, 2, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#fence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => ToSlot::to_slot(&mut self.r#fence),
 _ => no_slot("GetFencedRequest", index) } }
            
        }
impl Reflect for v1::GetEntryResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["entry", "revision", "stale_ms", "expires_ms", "ephemeral"], alphabetical: &[0, 4, 3, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#entry)),
1 => Some(ToValue::to_value(&self.r#revision)),
2 => Some(ToValue::to_value(&self.r#stale_ms)),
3 => Some(ToValue::to_value(&self.r#expires_ms)),
4 => Some(ToValue::to_value(&self.r#ephemeral)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("GetEntryResponse", index) } }
            
        }
impl Reflect for v1::DeleteEntryRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "key", "if_revision", "fence", "if_absent"], alphabetical: &[4, 5, 3, 2, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#if_revision)),
4 => Some(ToValue::to_value(&self.r#fence)),
5 => Some(ToValue::to_value(&self.r#if_absent)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => ToSlot::to_slot(&mut self.r#if_revision),
4 => ToSlot::to_slot(&mut self.r#fence),
5 => ToSlot::to_slot(&mut self.r#if_absent),
 _ => no_slot("DeleteEntryRequest", index) } }
            
        }
impl Reflect for v1::DeleteEntryResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision", "previous_revision"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
1 => Some(ToValue::to_value(&self.r#previous_revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("DeleteEntryResponse", index) } }
            
        }
impl Reflect for v1::TouchRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "key", "ttl_ms", "if_revision", "fence"], alphabetical: &[5, 4, 2, 0, 1, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#ttl_ms)),
4 => Some(ToValue::to_value(&self.r#if_revision)),
5 => Some(ToValue::to_value(&self.r#fence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => ToSlot::to_slot(&mut self.r#ttl_ms),
4 => ToSlot::to_slot(&mut self.r#if_revision),
5 => ToSlot::to_slot(&mut self.r#fence),
 _ => no_slot("TouchRequest", index) } }
            
        }
impl Reflect for v1::TouchResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision", "ttl_ms"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
1 => Some(ToValue::to_value(&self.r#ttl_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("TouchResponse", index) } }
            
        }
impl Reflect for v1::AddRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "key", "by", "min", "max", "ttl_ms", "fence"], alphabetical: &[3, 7, 2, 0, 5, 4, 1, 6] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#by)),
4 => Some(ToValue::to_value(&self.r#min)),
5 => Some(ToValue::to_value(&self.r#max)),
6 => Some(ToValue::to_value(&self.r#ttl_ms)),
7 => Some(ToValue::to_value(&self.r#fence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => ToSlot::to_slot(&mut self.r#by),
4 => ToSlot::to_slot(&mut self.r#min),
5 => ToSlot::to_slot(&mut self.r#max),
6 => ToSlot::to_slot(&mut self.r#ttl_ms),
7 => ToSlot::to_slot(&mut self.r#fence),
 _ => no_slot("AddRequest", index) } }
            
        }
impl Reflect for v1::AddResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["value", "revision", "ttl_ms"], alphabetical: &[1, 2, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#value)),
1 => Some(ToValue::to_value(&self.r#revision)),
2 => Some(ToValue::to_value(&self.r#ttl_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("AddResponse", index) } }
            
        }
impl Reflect for v1::TakePermitsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "key", "permits", "limit", "period_ms", "wait_ms", "fence"], alphabetical: &[7, 2, 4, 0, 1, 5, 3, 6] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#permits)),
4 => Some(ToValue::to_value(&self.r#limit)),
5 => Some(ToValue::to_value(&self.r#period_ms)),
6 => Some(ToValue::to_value(&self.r#wait_ms)),
7 => Some(ToValue::to_value(&self.r#fence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => ToSlot::to_slot(&mut self.r#permits),
4 => ToSlot::to_slot(&mut self.r#limit),
5 => ToSlot::to_slot(&mut self.r#period_ms),
6 => ToSlot::to_slot(&mut self.r#wait_ms),
7 => ToSlot::to_slot(&mut self.r#fence),
 _ => no_slot("TakePermitsRequest", index) } }
            
        }
impl Reflect for v1::TakePermitsResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("TakePermitsResponse", index) } }
            
        }
impl Reflect for v1::WaitForNumberRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "key", "min", "max", "wait_ms"], alphabetical: &[2, 0, 4, 3, 1, 5] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#min)),
4 => Some(ToValue::to_value(&self.r#max)),
5 => Some(ToValue::to_value(&self.r#wait_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => ToSlot::to_slot(&mut self.r#min),
4 => ToSlot::to_slot(&mut self.r#max),
5 => ToSlot::to_slot(&mut self.r#wait_ms),
 _ => no_slot("WaitForNumberRequest", index) } }
            
        }
impl Reflect for v1::WaitForNumberResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["value"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#value)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("WaitForNumberResponse", index) } }
            
        }
impl Reflect for v1::TransactRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "conditions", "changes", "fence", "owner"], alphabetical: &[3, 2, 4, 0, 5, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#conditions)),
3 => Some(ToValue::to_value(&self.r#changes)),
4 => Some(ToValue::to_value(&self.r#fence)),
5 => Some(ToValue::to_value(&self.r#owner)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#conditions),
3 => ToSlot::to_slot(&mut self.r#changes),
4 => ToSlot::to_slot(&mut self.r#fence),
5 => ToSlot::to_slot(&mut self.r#owner),
 _ => no_slot("TransactRequest", index) } }
            
        }
impl Reflect for v1::EphemeralOwner {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["owner"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#owner)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#owner),
 _ => no_slot("EphemeralOwner", index) } }
            
        }
impl Reflect for v1::KeepEphemeralResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("KeepEphemeralResponse", index) } }
            
        }
impl Reflect for v1::EndEphemeralResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("EndEphemeralResponse", index) } }
            
        }
impl Reflect for v1::EntryCondition {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["key", "if_revision", "if_absent", "if_present", "if_value", "if_text"], alphabetical: &[2, 3, 1, 5, 4, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#key)),
1 => Some(ToValue::to_value(&self.r#if_revision)),
2 => Some(ToValue::to_value(&self.r#if_absent)),
3 => Some(ToValue::to_value(&self.r#if_present)),
4 => Some(ToValue::to_value(&self.r#if_value)),
5 => Some(ToValue::to_value(&self.r#if_text)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#key),
1 => ToSlot::to_slot(&mut self.r#if_revision),
2 => ToSlot::to_slot(&mut self.r#if_absent),
3 => ToSlot::to_slot(&mut self.r#if_present),
4 => ToSlot::to_slot(&mut self.r#if_value),
5 => ToSlot::to_slot(&mut self.r#if_text),
 _ => no_slot("EntryCondition", index) } }
            
        }
impl Reflect for v1::EntryChange {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["key", "value", "text", "add", "delete", "min", "max", "ttl_ms", "ephemeral", "touch_ttl_ms"], alphabetical: &[3, 4, 8, 0, 6, 5, 2, 9, 7, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#key)),
1 => Some(ToValue::to_value(&self.r#value)),
2 => Some(ToValue::to_value(&self.r#text)),
3 => Some(ToValue::to_value(&self.r#add)),
4 => Some(ToValue::to_value(&self.r#delete)),
5 => Some(ToValue::to_value(&self.r#min)),
6 => Some(ToValue::to_value(&self.r#max)),
7 => Some(ToValue::to_value(&self.r#ttl_ms)),
8 => Some(ToValue::to_value(&self.r#ephemeral)),
9 => Some(ToValue::to_value(&self.r#touch_ttl_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#key),
1 => ToSlot::to_slot(&mut self.r#value),
2 => ToSlot::to_slot(&mut self.r#text),
3 => ToSlot::to_slot(&mut self.r#add),
4 => ToSlot::to_slot(&mut self.r#delete),
5 => ToSlot::to_slot(&mut self.r#min),
6 => ToSlot::to_slot(&mut self.r#max),
7 => ToSlot::to_slot(&mut self.r#ttl_ms),
8 => ToSlot::to_slot(&mut self.r#ephemeral),
9 => ToSlot::to_slot(&mut self.r#touch_ttl_ms),
 _ => no_slot("EntryChange", index) } }
            
        }
impl Reflect for v1::TransactResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision", "results"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
1 => Some(ToValue::to_value(&self.r#results)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("TransactResponse", index) } }
            
        }
impl Reflect for v1::ChangeResult {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["previous_revision", "sum"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#previous_revision)),
1 => Some(ToValue::to_value(&self.r#sum)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ChangeResult", index) } }
            
        }
impl Reflect for v1::ListEntriesRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "prefix", "after", "limit", "consistency", "fence", "view", "expiries"], alphabetical: &[3, 5, 8, 6, 4, 0, 1, 2, 7] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#prefix)),
3 => Some(ToValue::to_value(&self.r#after)),
4 => Some(ToValue::to_value(&self.r#limit)),
5 => Some(enum_value(&self.r#consistency, CONSISTENCY)),
6 => Some(ToValue::to_value(&self.r#fence)),
7 => Some(ToValue::to_value(&self.r#view)),
8 => Some(ToValue::to_value(&self.r#expiries)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#prefix),
3 => ToSlot::to_slot(&mut self.r#after),
4 => ToSlot::to_slot(&mut self.r#limit),
5 => Slot::Enum(&mut self.r#consistency, CONSISTENCY),
6 => ToSlot::to_slot(&mut self.r#fence),
7 => ToSlot::to_slot(&mut self.r#view),
8 => ToSlot::to_slot(&mut self.r#expiries),
 _ => no_slot("ListEntriesRequest", index) } }
            
        }
impl Reflect for v1::ListEntriesResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["entries", "more", "revision", "stale_ms", "view", "expiries"], alphabetical: &[0, 5, 1, 2, 3, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#entries)),
1 => Some(ToValue::to_value(&self.r#more)),
2 => Some(ToValue::to_value(&self.r#revision)),
3 => Some(ToValue::to_value(&self.r#stale_ms)),
4 => Some(ToValue::to_value(&self.r#view)),
5 => Some(ToValue::to_value(&self.r#expiries)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListEntriesResponse", index) } }
            
        }
impl Reflect for v1::EntryExpiry {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["key", "expires_ms", "ephemeral", "ttl_ms"], alphabetical: &[2, 1, 0, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#key)),
1 => Some(ToValue::to_value(&self.r#expires_ms)),
2 => Some(ToValue::to_value(&self.r#ephemeral)),
3 => Some(ToValue::to_value(&self.r#ttl_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("EntryExpiry", index) } }
            
        }
impl Reflect for v1::WatchMapRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "prefix", "after", "fence"], alphabetical: &[3, 4, 0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#prefix)),
3 => Some(ToValue::to_value(&self.r#after)),
4 => Some(ToValue::to_value(&self.r#fence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#prefix),
3 => ToSlot::to_slot(&mut self.r#after),
4 => ToSlot::to_slot(&mut self.r#fence),
 _ => no_slot("WatchMapRequest", index) } }
            
        }
impl Reflect for v1::MapEvent {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["id", "revision", "snapshot", "resync", "put", "deleted", "dropped", "connection", "more", "expired"], alphabetical: &[7, 5, 6, 9, 0, 8, 4, 3, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#id)),
1 => Some(ToValue::to_value(&self.r#revision)),
8 => Some(ToValue::to_value(&self.r#more)),
9 => Some(ToValue::to_value(&self.r#expired)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("MapEvent", index) } }
            fn oneof(&self) -> Option<(&'static str, Value<'_>)> { Some(match self.kind.as_ref()? { v1::map_event::Kind::Snapshot(value) => ("snapshot", ToValue::to_value(value)),
v1::map_event::Kind::Resync(value) => ("resync", ToValue::to_value(value)),
v1::map_event::Kind::Put(value) => ("put", ToValue::to_value(value)),
v1::map_event::Kind::Deleted(value) => ("deleted", ToValue::to_value(value)),
v1::map_event::Kind::Dropped(value) => ("dropped", ToValue::to_value(value)),
v1::map_event::Kind::Connection(value) => ("connection", ToValue::to_value(value)),
 }) }
        }
impl Reflect for v1::Entries {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["entries", "last"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#entries)),
1 => Some(ToValue::to_value(&self.r#last)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Entries", index) } }
            
        }
impl Reflect for v1::DropMapRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["map", "partition_group", "fence"], alphabetical: &[2, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#map)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#fence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#map),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#fence),
 _ => no_slot("DropMapRequest", index) } }
            
        }
impl Reflect for v1::DropMapResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("DropMapResponse", index) } }
            
        }
impl Reflect for v1::ListMapsRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["partition_group", "prefix", "after", "limit"], alphabetical: &[2, 3, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#partition_group)),
1 => Some(ToValue::to_value(&self.r#prefix)),
2 => Some(ToValue::to_value(&self.r#after)),
3 => Some(ToValue::to_value(&self.r#limit)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#partition_group),
1 => ToSlot::to_slot(&mut self.r#prefix),
2 => ToSlot::to_slot(&mut self.r#after),
3 => ToSlot::to_slot(&mut self.r#limit),
 _ => no_slot("ListMapsRequest", index) } }
            
        }
impl Reflect for v1::ListMapsResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["maps", "more", "next_after"], alphabetical: &[0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#maps)),
1 => Some(ToValue::to_value(&self.r#more)),
2 => Some(ToValue::to_value(&self.r#next_after)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListMapsResponse", index) } }
            
        }
impl Reflect for v1::MapSummary {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["name", "partition_group", "entries"], alphabetical: &[2, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#name)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#entries)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("MapSummary", index) } }
            
        }
impl Reflect for v1::CreateLockRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["lock", "partition_group", "replication"], alphabetical: &[0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#lock)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#replication)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#lock),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#replication),
 _ => no_slot("CreateLockRequest", index) } }
            
        }
impl Reflect for v1::CreateLockResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["partition_group", "replication"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#partition_group)),
1 => Some(ToValue::to_value(&self.r#replication)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("CreateLockResponse", index) } }
            
        }
impl Reflect for v1::AcquireRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["lock", "partition_group", "wait_ms", "ttl_ms", "permits", "of", "ends_with_stream"], alphabetical: &[6, 0, 5, 1, 4, 3, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#lock)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#wait_ms)),
3 => Some(ToValue::to_value(&self.r#ttl_ms)),
4 => Some(ToValue::to_value(&self.r#permits)),
5 => Some(ToValue::to_value(&self.r#of)),
6 => Some(ToValue::to_value(&self.r#ends_with_stream)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#lock),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#wait_ms),
3 => ToSlot::to_slot(&mut self.r#ttl_ms),
4 => ToSlot::to_slot(&mut self.r#permits),
5 => ToSlot::to_slot(&mut self.r#of),
6 => ToSlot::to_slot(&mut self.r#ends_with_stream),
 _ => no_slot("AcquireRequest", index) } }
            
        }
impl Reflect for v1::AcquireResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["token", "ttl_ms", "revision", "share"], alphabetical: &[2, 3, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#token)),
1 => Some(ToValue::to_value(&self.r#ttl_ms)),
2 => Some(ToValue::to_value(&self.r#revision)),
3 => Some(ToValue::to_value(&self.r#share)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("AcquireResponse", index) } }
            
        }
impl Reflect for v1::RenewLockRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["lock", "partition_group", "token", "share"], alphabetical: &[0, 1, 3, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#lock)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#token)),
3 => Some(ToValue::to_value(&self.r#share)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#lock),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#token),
3 => ToSlot::to_slot(&mut self.r#share),
 _ => no_slot("RenewLockRequest", index) } }
            
        }
impl Reflect for v1::RenewLockResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["ttl_ms"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#ttl_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("RenewLockResponse", index) } }
            
        }
impl Reflect for v1::ReleaseLockRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["lock", "partition_group", "token", "share"], alphabetical: &[0, 1, 3, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#lock)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#token)),
3 => Some(ToValue::to_value(&self.r#share)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#lock),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#token),
3 => ToSlot::to_slot(&mut self.r#share),
 _ => no_slot("ReleaseLockRequest", index) } }
            
        }
impl Reflect for v1::ReleaseLockResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ReleaseLockResponse", index) } }
            
        }
impl Reflect for v1::GetLockRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["lock", "partition_group", "consistency"], alphabetical: &[2, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#lock)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(enum_value(&self.r#consistency, CONSISTENCY)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#lock),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => Slot::Enum(&mut self.r#consistency, CONSISTENCY),
 _ => no_slot("GetLockRequest", index) } }
            
        }
impl Reflect for v1::ListLocksRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["partition_group", "prefix", "after", "limit"], alphabetical: &[2, 3, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#partition_group)),
1 => Some(ToValue::to_value(&self.r#prefix)),
2 => Some(ToValue::to_value(&self.r#after)),
3 => Some(ToValue::to_value(&self.r#limit)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#partition_group),
1 => ToSlot::to_slot(&mut self.r#prefix),
2 => ToSlot::to_slot(&mut self.r#after),
3 => ToSlot::to_slot(&mut self.r#limit),
 _ => no_slot("ListLocksRequest", index) } }
            
        }
impl Reflect for v1::ListLocksResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["locks", "more", "next_after"], alphabetical: &[0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#locks)),
1 => Some(ToValue::to_value(&self.r#more)),
2 => Some(ToValue::to_value(&self.r#next_after)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListLocksResponse", index) } }
            
        }
impl Reflect for v1::Lock {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["name", "partition_group", "token", "sidecar", "waiting", "revision", "stale_ms", "shares", "permits"], alphabetical: &[0, 1, 8, 5, 7, 3, 6, 2, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#name)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#token)),
3 => Some(ToValue::to_value(&self.r#sidecar)),
4 => Some(ToValue::to_value(&self.r#waiting)),
5 => Some(ToValue::to_value(&self.r#revision)),
6 => Some(ToValue::to_value(&self.r#stale_ms)),
7 => Some(ToValue::to_value(&self.r#shares)),
8 => Some(ToValue::to_value(&self.r#permits)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Lock", index) } }
            
        }
impl Reflect for v1::SubmitRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "value", "complete_when", "max_attempts", "priority", "detached", "delay_ms", "retention_ms", "hold_ms", "key", "member", "everyone", "sequence"], alphabetical: &[4, 8, 7, 13, 0, 10, 11, 5, 12, 1, 6, 2, 9, 14, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#value)),
4 => Some(enum_value(&self.r#complete_when, COMPLETE_WHEN)),
5 => Some(ToValue::to_value(&self.r#max_attempts)),
6 => Some(ToValue::to_value(&self.r#priority)),
7 => Some(ToValue::to_value(&self.r#detached)),
8 => Some(ToValue::to_value(&self.r#delay_ms)),
9 => Some(ToValue::to_value(&self.r#retention_ms)),
10 => Some(ToValue::to_value(&self.r#hold_ms)),
11 => Some(ToValue::to_value(&self.r#key)),
12 => Some(ToValue::to_value(&self.r#member)),
13 => Some(ToValue::to_value(&self.r#everyone)),
14 => Some(ToValue::to_value(&self.r#sequence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#value),
4 => Slot::Enum(&mut self.r#complete_when, COMPLETE_WHEN),
5 => ToSlot::to_slot(&mut self.r#max_attempts),
6 => ToSlot::to_slot(&mut self.r#priority),
7 => ToSlot::to_slot(&mut self.r#detached),
8 => ToSlot::to_slot(&mut self.r#delay_ms),
9 => ToSlot::to_slot(&mut self.r#retention_ms),
10 => ToSlot::to_slot(&mut self.r#hold_ms),
11 => ToSlot::to_slot(&mut self.r#key),
12 => ToSlot::to_slot(&mut self.r#member),
13 => ToSlot::to_slot(&mut self.r#everyone),
14 => ToSlot::to_slot(&mut self.r#sequence),
 _ => no_slot("SubmitRequest", index) } }
            
        }
impl Reflect for v1::TaskState {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["task", "status", "reply", "reason", "members"], alphabetical: &[4, 3, 2, 1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#task)),
1 => Some(enum_value(&self.r#status, TASK_STATUS)),
2 => Some(ToValue::to_value(&self.r#reply)),
3 => Some(ToValue::to_value(&self.r#reason)),
4 => Some(ToValue::to_value(&self.r#members)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("TaskState", index) } }
            
        }
impl Reflect for v1::MemberState {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "status", "reply", "reason"], alphabetical: &[0, 3, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(enum_value(&self.r#status, TASK_STATUS)),
2 => Some(ToValue::to_value(&self.r#reply)),
3 => Some(ToValue::to_value(&self.r#reason)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("MemberState", index) } }
            
        }
impl Reflect for v1::WaitTaskRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "task"], alphabetical: &[0, 1, 2, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#task)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#task),
 _ => no_slot("WaitTaskRequest", index) } }
            
        }
impl Reflect for v1::ConsumeRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "credit", "member", "tag", "confirm_timeout_ms"], alphabetical: &[6, 3, 0, 4, 1, 2, 5] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#credit)),
4 => Some(ToValue::to_value(&self.r#member)),
5 => Some(ToValue::to_value(&self.r#tag)),
6 => Some(ToValue::to_value(&self.r#confirm_timeout_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#credit),
4 => ToSlot::to_slot(&mut self.r#member),
5 => ToSlot::to_slot(&mut self.r#tag),
6 => ToSlot::to_slot(&mut self.r#confirm_timeout_ms),
 _ => no_slot("ConsumeRequest", index) } }
            
        }
impl Reflect for v1::DrainRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["tag"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#tag)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#tag),
 _ => no_slot("DrainRequest", index) } }
            
        }
impl Reflect for v1::DrainResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["consumers"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#consumers)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("DrainResponse", index) } }
            
        }
impl Reflect for v1::ConsumeResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["task", "session"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ConsumeResponse", index) } }
            fn oneof(&self) -> Option<(&'static str, Value<'_>)> { Some(match self.kind.as_ref()? { v1::consume_response::Kind::Task(value) => ("task", ToValue::to_value(value)),
v1::consume_response::Kind::Session(value) => ("session", enum_value(value, SESSION_STATE)),
 }) }
        }
impl Reflect for v1::Task {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["task", "attempt", "value", "schedule", "due_ms", "attempts_used", "max_attempts", "hold_ms", "heartbeat_timeout_ms", "sequence", "sequence_token"], alphabetical: &[1, 5, 4, 8, 7, 6, 3, 9, 10, 0, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#task)),
1 => Some(ToValue::to_value(&self.r#attempt)),
2 => Some(ToValue::to_value(&self.r#value)),
3 => Some(ToValue::to_value(&self.r#schedule)),
4 => Some(ToValue::to_value(&self.r#due_ms)),
5 => Some(ToValue::to_value(&self.r#attempts_used)),
6 => Some(ToValue::to_value(&self.r#max_attempts)),
7 => Some(ToValue::to_value(&self.r#hold_ms)),
8 => Some(ToValue::to_value(&self.r#heartbeat_timeout_ms)),
9 => Some(ToValue::to_value(&self.r#sequence)),
10 => Some(ToValue::to_value(&self.r#sequence_token)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Task", index) } }
            
        }
impl Reflect for v1::StartRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "task", "attempt"], alphabetical: &[4, 0, 1, 2, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#task)),
4 => Some(ToValue::to_value(&self.r#attempt)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#task),
4 => ToSlot::to_slot(&mut self.r#attempt),
 _ => no_slot("StartRequest", index) } }
            
        }
impl Reflect for v1::StartResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("StartResponse", index) } }
            
        }
impl Reflect for v1::HeartbeatRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["tag"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#tag)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#tag),
 _ => no_slot("HeartbeatRequest", index) } }
            
        }
impl Reflect for v1::HeartbeatResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["lost", "consumers"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#lost)),
1 => Some(ToValue::to_value(&self.r#consumers)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("HeartbeatResponse", index) } }
            
        }
impl Reflect for v1::LostTask {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "queue", "task", "attempt"], alphabetical: &[3, 0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#queue)),
2 => Some(ToValue::to_value(&self.r#task)),
3 => Some(ToValue::to_value(&self.r#attempt)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("LostTask", index) } }
            
        }
impl Reflect for v1::AckRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "task", "attempt", "reply"], alphabetical: &[4, 0, 1, 2, 5, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#task)),
4 => Some(ToValue::to_value(&self.r#attempt)),
5 => Some(ToValue::to_value(&self.r#reply)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#task),
4 => ToSlot::to_slot(&mut self.r#attempt),
5 => ToSlot::to_slot(&mut self.r#reply),
 _ => no_slot("AckRequest", index) } }
            
        }
impl Reflect for v1::FailRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "task", "attempt", "reason"], alphabetical: &[4, 0, 1, 2, 5, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#task)),
4 => Some(ToValue::to_value(&self.r#attempt)),
5 => Some(ToValue::to_value(&self.r#reason)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#task),
4 => ToSlot::to_slot(&mut self.r#attempt),
5 => ToSlot::to_slot(&mut self.r#reason),
 _ => no_slot("FailRequest", index) } }
            
        }
impl Reflect for v1::RequeueRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "task", "attempt", "delay_ms", "reason", "retry"], alphabetical: &[4, 5, 0, 1, 2, 6, 7, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#task)),
4 => Some(ToValue::to_value(&self.r#attempt)),
5 => Some(ToValue::to_value(&self.r#delay_ms)),
6 => Some(ToValue::to_value(&self.r#reason)),
7 => Some(ToValue::to_value(&self.r#retry)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#task),
4 => ToSlot::to_slot(&mut self.r#attempt),
5 => ToSlot::to_slot(&mut self.r#delay_ms),
6 => ToSlot::to_slot(&mut self.r#reason),
7 => ToSlot::to_slot(&mut self.r#retry),
 _ => no_slot("RequeueRequest", index) } }
            
        }
impl Reflect for v1::RetryPolicy {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["first_pause_ms", "factor_percent", "longest_pause_ms", "jitter_percent", "max_attempts"], alphabetical: &[1, 0, 3, 2, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#first_pause_ms)),
1 => Some(ToValue::to_value(&self.r#factor_percent)),
2 => Some(ToValue::to_value(&self.r#longest_pause_ms)),
3 => Some(ToValue::to_value(&self.r#jitter_percent)),
4 => Some(ToValue::to_value(&self.r#max_attempts)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#first_pause_ms),
1 => ToSlot::to_slot(&mut self.r#factor_percent),
2 => ToSlot::to_slot(&mut self.r#longest_pause_ms),
3 => ToSlot::to_slot(&mut self.r#jitter_percent),
4 => ToSlot::to_slot(&mut self.r#max_attempts),
 _ => no_slot("RetryPolicy", index) } }
            
        }
impl Reflect for v1::ExtendRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "task", "attempt", "hold_ms"], alphabetical: &[4, 0, 5, 1, 2, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#task)),
4 => Some(ToValue::to_value(&self.r#attempt)),
5 => Some(ToValue::to_value(&self.r#hold_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#task),
4 => ToSlot::to_slot(&mut self.r#attempt),
5 => ToSlot::to_slot(&mut self.r#hold_ms),
 _ => no_slot("ExtendRequest", index) } }
            
        }
impl Reflect for v1::SettleResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["revision", "valid_ms"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#revision)),
1 => Some(ToValue::to_value(&self.r#valid_ms)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("SettleResponse", index) } }
            
        }
impl Reflect for v1::GetQueueRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "consistency"], alphabetical: &[3, 0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(enum_value(&self.r#consistency, CONSISTENCY)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => Slot::Enum(&mut self.r#consistency, CONSISTENCY),
 _ => no_slot("GetQueueRequest", index) } }
            
        }
impl Reflect for v1::ConfigureQueueRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "halt_on_dead_letter"], alphabetical: &[0, 3, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#halt_on_dead_letter)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#halt_on_dead_letter),
 _ => no_slot("ConfigureQueueRequest", index) } }
            
        }
impl Reflect for v1::ListQueuesRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["partition_group", "prefix", "after", "limit", "group"], alphabetical: &[2, 4, 3, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#partition_group)),
1 => Some(ToValue::to_value(&self.r#prefix)),
2 => Some(ToValue::to_value(&self.r#after)),
3 => Some(ToValue::to_value(&self.r#limit)),
4 => Some(ToValue::to_value(&self.r#group)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#partition_group),
1 => ToSlot::to_slot(&mut self.r#prefix),
2 => ToSlot::to_slot(&mut self.r#after),
3 => ToSlot::to_slot(&mut self.r#limit),
4 => ToSlot::to_slot(&mut self.r#group),
 _ => no_slot("ListQueuesRequest", index) } }
            
        }
impl Reflect for v1::ListQueuesResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["queues", "more", "next_after"], alphabetical: &[1, 2, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#queues)),
1 => Some(ToValue::to_value(&self.r#more)),
2 => Some(ToValue::to_value(&self.r#next_after)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListQueuesResponse", index) } }
            
        }
impl Reflect for v1::Queue {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["name", "group", "partition_group", "ready", "held", "dead", "consumers", "oldest_ms", "revision", "stale_ms", "delayed", "blocked", "halt_on_dead_letter", "halted_sequences"], alphabetical: &[11, 6, 5, 10, 1, 12, 13, 4, 0, 7, 2, 3, 8, 9] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#name)),
1 => Some(ToValue::to_value(&self.r#group)),
2 => Some(ToValue::to_value(&self.r#partition_group)),
3 => Some(ToValue::to_value(&self.r#ready)),
4 => Some(ToValue::to_value(&self.r#held)),
5 => Some(ToValue::to_value(&self.r#dead)),
6 => Some(ToValue::to_value(&self.r#consumers)),
7 => Some(ToValue::to_value(&self.r#oldest_ms)),
8 => Some(ToValue::to_value(&self.r#revision)),
9 => Some(ToValue::to_value(&self.r#stale_ms)),
10 => Some(ToValue::to_value(&self.r#delayed)),
11 => Some(ToValue::to_value(&self.r#blocked)),
12 => Some(ToValue::to_value(&self.r#halt_on_dead_letter)),
13 => Some(ToValue::to_value(&self.r#halted_sequences)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Queue", index) } }
            
        }
impl Reflect for v1::ListDeadRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "after", "limit"], alphabetical: &[3, 0, 4, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#after)),
4 => Some(ToValue::to_value(&self.r#limit)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#after),
4 => ToSlot::to_slot(&mut self.r#limit),
 _ => no_slot("ListDeadRequest", index) } }
            
        }
impl Reflect for v1::ListDeadResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["letters", "more"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#letters)),
1 => Some(ToValue::to_value(&self.r#more)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListDeadResponse", index) } }
            
        }
impl Reflect for v1::DeadLetter {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["task", "value", "attempts", "reason", "member", "sequence", "halts_sequence"], alphabetical: &[2, 6, 4, 3, 5, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#task)),
1 => Some(ToValue::to_value(&self.r#value)),
2 => Some(ToValue::to_value(&self.r#attempts)),
3 => Some(ToValue::to_value(&self.r#reason)),
4 => Some(ToValue::to_value(&self.r#member)),
5 => Some(ToValue::to_value(&self.r#sequence)),
6 => Some(ToValue::to_value(&self.r#halts_sequence)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("DeadLetter", index) } }
            
        }
impl Reflect for v1::DeadRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "task", "all"], alphabetical: &[4, 0, 1, 2, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#task)),
4 => Some(ToValue::to_value(&self.r#all)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#task),
4 => ToSlot::to_slot(&mut self.r#all),
 _ => no_slot("DeadRequest", index) } }
            
        }
impl Reflect for v1::DeadResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["count"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#count)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("DeadResponse", index) } }
            
        }
impl Reflect for v1::ListWaitingRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "after", "limit"], alphabetical: &[3, 0, 4, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#after)),
4 => Some(ToValue::to_value(&self.r#limit)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#after),
4 => ToSlot::to_slot(&mut self.r#limit),
 _ => no_slot("ListWaitingRequest", index) } }
            
        }
impl Reflect for v1::ListWaitingResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["tasks", "more"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#tasks)),
1 => Some(ToValue::to_value(&self.r#more)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListWaitingResponse", index) } }
            
        }
impl Reflect for v1::WaitingTask {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["task", "value", "status", "priority", "attempts", "member", "submitted_ms", "sequence", "blocked"], alphabetical: &[4, 8, 5, 3, 7, 2, 6, 0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#task)),
1 => Some(ToValue::to_value(&self.r#value)),
2 => Some(enum_value(&self.r#status, TASK_STATUS)),
3 => Some(ToValue::to_value(&self.r#priority)),
4 => Some(ToValue::to_value(&self.r#attempts)),
5 => Some(ToValue::to_value(&self.r#member)),
6 => Some(ToValue::to_value(&self.r#submitted_ms)),
7 => Some(ToValue::to_value(&self.r#sequence)),
8 => Some(ToValue::to_value(&self.r#blocked)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("WaitingTask", index) } }
            
        }
impl Reflect for v1::CancelTaskRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "task"], alphabetical: &[0, 1, 2, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#task)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#task),
 _ => no_slot("CancelTaskRequest", index) } }
            
        }
impl Reflect for v1::PurgeWaitingRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue"], alphabetical: &[0, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
 _ => no_slot("PurgeWaitingRequest", index) } }
            
        }
impl Reflect for v1::CancelTasksResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["count"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#count)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("CancelTasksResponse", index) } }
            
        }
impl Reflect for v1::SetScheduleRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "schedule", "cron", "time_zone", "interval_ms", "missed", "grace_ms", "value", "max_attempts", "priority", "retention_ms", "hold_ms", "forbid_overlap"], alphabetical: &[4, 14, 8, 0, 13, 6, 10, 7, 1, 11, 2, 12, 3, 5, 9] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#schedule)),
4 => Some(ToValue::to_value(&self.r#cron)),
5 => Some(ToValue::to_value(&self.r#time_zone)),
6 => Some(ToValue::to_value(&self.r#interval_ms)),
7 => Some(enum_value(&self.r#missed, MISSED)),
8 => Some(ToValue::to_value(&self.r#grace_ms)),
9 => Some(ToValue::to_value(&self.r#value)),
10 => Some(ToValue::to_value(&self.r#max_attempts)),
11 => Some(ToValue::to_value(&self.r#priority)),
12 => Some(ToValue::to_value(&self.r#retention_ms)),
13 => Some(ToValue::to_value(&self.r#hold_ms)),
14 => Some(ToValue::to_value(&self.r#forbid_overlap)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#schedule),
4 => ToSlot::to_slot(&mut self.r#cron),
5 => ToSlot::to_slot(&mut self.r#time_zone),
6 => ToSlot::to_slot(&mut self.r#interval_ms),
7 => Slot::Enum(&mut self.r#missed, MISSED),
8 => ToSlot::to_slot(&mut self.r#grace_ms),
9 => ToSlot::to_slot(&mut self.r#value),
10 => ToSlot::to_slot(&mut self.r#max_attempts),
11 => ToSlot::to_slot(&mut self.r#priority),
12 => ToSlot::to_slot(&mut self.r#retention_ms),
13 => ToSlot::to_slot(&mut self.r#hold_ms),
14 => ToSlot::to_slot(&mut self.r#forbid_overlap),
 _ => no_slot("SetScheduleRequest", index) } }
            
        }
impl Reflect for v1::Schedule {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["name", "cron", "time_zone", "interval_ms", "missed", "grace_ms", "value", "max_attempts", "priority", "retention_ms", "hold_ms", "next_due_ms", "last_due_ms", "last_task", "forbid_overlap"], alphabetical: &[1, 14, 5, 10, 3, 12, 13, 7, 4, 0, 11, 8, 9, 2, 6] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#name)),
1 => Some(ToValue::to_value(&self.r#cron)),
2 => Some(ToValue::to_value(&self.r#time_zone)),
3 => Some(ToValue::to_value(&self.r#interval_ms)),
4 => Some(enum_value(&self.r#missed, MISSED)),
5 => Some(ToValue::to_value(&self.r#grace_ms)),
6 => Some(ToValue::to_value(&self.r#value)),
7 => Some(ToValue::to_value(&self.r#max_attempts)),
8 => Some(ToValue::to_value(&self.r#priority)),
9 => Some(ToValue::to_value(&self.r#retention_ms)),
10 => Some(ToValue::to_value(&self.r#hold_ms)),
11 => Some(ToValue::to_value(&self.r#next_due_ms)),
12 => Some(ToValue::to_value(&self.r#last_due_ms)),
13 => Some(ToValue::to_value(&self.r#last_task)),
14 => Some(ToValue::to_value(&self.r#forbid_overlap)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("Schedule", index) } }
            
        }
impl Reflect for v1::DeleteScheduleRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "schedule"], alphabetical: &[0, 1, 2, 3] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#schedule)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#schedule),
 _ => no_slot("DeleteScheduleRequest", index) } }
            
        }
impl Reflect for v1::DeleteScheduleResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["deleted"], alphabetical: &[0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#deleted)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("DeleteScheduleResponse", index) } }
            
        }
impl Reflect for v1::ListSchedulesRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "queue", "after", "limit"], alphabetical: &[3, 0, 4, 1, 2] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#queue)),
3 => Some(ToValue::to_value(&self.r#after)),
4 => Some(ToValue::to_value(&self.r#limit)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#queue),
3 => ToSlot::to_slot(&mut self.r#after),
4 => ToSlot::to_slot(&mut self.r#limit),
 _ => no_slot("ListSchedulesRequest", index) } }
            
        }
impl Reflect for v1::ListSchedulesResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["schedules", "more"], alphabetical: &[1, 0] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#schedules)),
1 => Some(ToValue::to_value(&self.r#more)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ListSchedulesResponse", index) } }
            
        }
impl Reflect for v1::SendRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "connection", "value"], alphabetical: &[3, 0, 2, 1, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#connection)),
4 => Some(ToValue::to_value(&self.r#value)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#connection),
4 => ToSlot::to_slot(&mut self.r#value),
 _ => no_slot("SendRequest", index) } }
            
        }
impl Reflect for v1::SendToOwnerRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "key", "connection", "value"], alphabetical: &[3, 0, 2, 1, 4] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#connection)),
4 => Some(ToValue::to_value(&self.r#value)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#key),
3 => ToSlot::to_slot(&mut self.r#connection),
4 => ToSlot::to_slot(&mut self.r#value),
 _ => no_slot("SendToOwnerRequest", index) } }
            
        }
impl Reflect for v1::SendResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["member", "reply"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#member)),
1 => Some(ToValue::to_value(&self.r#reply)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("SendResponse", index) } }
            
        }
impl Reflect for v1::ReceiveRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["group", "partition_group", "member", "connection"], alphabetical: &[3, 0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#group)),
1 => Some(ToValue::to_value(&self.r#partition_group)),
2 => Some(ToValue::to_value(&self.r#member)),
3 => Some(ToValue::to_value(&self.r#connection)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#group),
1 => ToSlot::to_slot(&mut self.r#partition_group),
2 => ToSlot::to_slot(&mut self.r#member),
3 => ToSlot::to_slot(&mut self.r#connection),
 _ => no_slot("ReceiveRequest", index) } }
            
        }
impl Reflect for v1::ReceiveResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["message", "session"], alphabetical: &[0, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ReceiveResponse", index) } }
            fn oneof(&self) -> Option<(&'static str, Value<'_>)> { Some(match self.kind.as_ref()? { v1::receive_response::Kind::Message(value) => ("message", ToValue::to_value(value)),
v1::receive_response::Kind::Session(value) => ("session", enum_value(value, SESSION_STATE)),
 }) }
        }
impl Reflect for v1::DirectMessage {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["message", "value", "key", "shard", "token"], alphabetical: &[2, 0, 3, 4, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#message)),
1 => Some(ToValue::to_value(&self.r#value)),
2 => Some(ToValue::to_value(&self.r#key)),
3 => Some(ToValue::to_value(&self.r#shard)),
4 => Some(ToValue::to_value(&self.r#token)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("DirectMessage", index) } }
            
        }
impl Reflect for v1::ReplyRequest {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &["message", "value", "not_owner"], alphabetical: &[0, 2, 1] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index { 0 => Some(ToValue::to_value(&self.r#message)),
1 => Some(ToValue::to_value(&self.r#value)),
2 => Some(ToValue::to_value(&self.r#not_owner)),
 _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index { 0 => ToSlot::to_slot(&mut self.r#message),
1 => ToSlot::to_slot(&mut self.r#value),
2 => ToSlot::to_slot(&mut self.r#not_owner),
 _ => no_slot("ReplyRequest", index) } }
            
        }
impl Reflect for v1::ReplyResponse {
            fn descriptor(&self) -> &'static Descriptor {
                &Descriptor { fields: &[], alphabetical: &[] }
            }
            fn value(&self, index: usize) -> Option<Value<'_>> { match index {  _ => None } }
            fn slot(&mut self, index: usize) -> Slot<'_> { match index {  _ => no_slot("ReplyResponse", index) } }
            
        }
