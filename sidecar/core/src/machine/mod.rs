//! The replicated state machine of one partition.
//!
//! Every replica applies the same commands in the same order and so holds the same state, down to the bytes of its
//! snapshot. Nothing here reads a clock, uses randomness or does I/O. Time is the leader's timestamp on a command, and
//! IDs are revisions.
//!
//! ```text
//!   command ► apply ──► dedup ── a request that was applied before (D11) ──► its stored outcome, no events
//!                         │
//!                         ├─► sessions ── a session ends ──┐
//!                         ├─► group ◄──────────────────────┘ its group members leave
//!                         │     ├─► assignment ── the owners of shards
//!                         │     └─► election ── terms, leaders, releases
//!                         ├─► lock  ◄── its lock requests are released
//!                         ├─► queue ◄── the tasks of its consumers are redelivered
//!                         ├─► map   ◄── its ephemeral entries are deleted
//!                         ├─► schedules ── submit tasks to their queues
//!                         └─► registry   only in the management group
//! ```
//!
//! | value | derived from | guarantee |
//! |---|---|---|
//! | session ID, member ID | the revision that created it | it is never reused, and IDs follow the join order |
//! | lock token | the generation and the revision of the request | it rises in grant order, and a free lock needs no state |
//! | term | the group's last + 1; the first is above those of deleted groups and partitions | it only rises for a name (D4) |
//! | event ID | the revision and an index within it | a watch can resume, and all watchers see one order (S34) |
//! | logical time | the largest timestamp so far | a clock that steps back changes nothing |
//!
//! A command publishes the events of a group in this order: joins and departures, `Vacated`, `Term`, `Elected`. A term
//! is always published before its leader (S31), and never without one (S32). When several members leave at once, all
//! leave before the election, so no departing member is elected.
//!
//! A rejected command changes nothing but its deduplication record. A membership always belongs to a live session: the
//! command that ends the session removes it.
//!
//! **The text of a permanent rejection is replicated state**, because deduplication stores it. So is the reason of a
//! dead letter. Rewording either one needs a new machine version. A new rejection is therefore a
//! [`crate::command::Refusal`].
//!
//! The active machine version, which is part of the state, decides how the machine behaves ([`crate::version`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::chunks::ChunkedMap;
use crate::code::{ErrorCode, Rejection};
use crate::generation::{self, Moment};
use crate::ids::{GroupName, LockName, Revision, Term};
use crate::registry::ClusterRegistry;
use crate::version::{self, MACHINE_VERSION};

mod apply;
mod assignment;
mod before_13;
mod context;
mod dedup;
mod election;
mod footprint;
mod footprint_estimate;
mod group;
pub mod group_leadership;
mod growth;
mod inspect;
pub mod lock;
mod map;
mod ownership;
mod pinned_views;
mod query;
mod queue;
mod recovery;
mod registry;
mod request_fingerprint;
mod restored;
mod schedules;
mod scoped_view;
mod sessions;
mod shard_index;
pub mod snapshot;
mod term_history;
mod unused_names;
mod upgrade;

#[cfg(test)]
mod tests;

pub use apply::Applied;
pub use footprint::Footprint;
pub use footprint_estimate::Breakdown;
pub use group::PendingRelease;
pub(crate) use growth::Growth;
pub use ownership::{ClaimRef, Ownership};
pub use pinned_views::PinnedViews;
pub use queue::is_attempt_before;
pub use schedules::ScheduleId;
pub use sessions::SessionView;
pub use shard_index::ShardStatus;

use dedup::Dedup;
use group::Group;
use lock::Lock;
use map::Maps;
use queue::partition::Queues;
use schedules::Schedules;
use sessions::Sessions;
use shard_index::ShardIndex;
use term_history::TermHistories;

/// What a partition stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Role {
    /// The registry, and no primitives.
    Management,
    /// Primitives, and no registry.
    Primitives,
}

/// The state machine of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The active machine version.
    version: u32,
    /// The newest version that the binary supports. Not part of the replicated state.
    supported_version: u32,
    /// The number of commands applied above [`MACHINE_VERSION`]. This is the only behavior of the simulator's extra
    /// version.
    #[cfg(coterie_mutants)]
    counted: u64,
    role: Role,
    revision: Revision,
    now_ms: u64,
    time_ms: u64,
    sessions: Sessions,
    groups: ChunkedMap<GroupName, Arc<Group>>,
    /// An index of the pending releases; not in a snapshot.
    releasing: BTreeMap<GroupName, PendingRelease>,
    /// An index of the groups without members and settings, by their last event; not in a snapshot.
    empty_groups: BTreeSet<(Revision, GroupName)>,
    shard_index: ShardIndex,
    term_histories: TermHistories,
    maps: Maps,
    locks: ChunkedMap<LockName, Arc<Lock>>,
    /// Locks that the partition does not grant; `None` stands for all of them.
    reserved_locks: ChunkedMap<Option<LockName>, ()>,
    queues: Queues,
    schedules: Schedules,
    /// At least the last term of every deleted group, and of every earlier partition with this one's name.
    term_floor: Term,
    /// The number of the last recovery.
    recoveries: u64,
    dedup: Dedup,
    registry: ClusterRegistry,
}

impl Machine {
    /// Returns the state of an empty partition in a [generation](crate::generation).
    ///
    /// # Panics
    /// If the generation is not [valid](generation::is_valid). The registry issues no such generation.
    pub fn new(generation: u64) -> Self {
        assert!(generation::is_valid(generation), "generation {generation} leaves no room for terms");
        let (version, revision) = (first_version(generation), generation::first_revision(generation));
        Self { version, revision, ..Self::empty(Role::Primitives, generation::first_term(generation)) }
    }

    /// Returns the empty state of the management group's partition. It accepts sessions and registry commands, and
    /// rejects commands of primitives.
    pub fn management() -> Self {
        Self::empty(Role::Management, Term(0))
    }

    /// Like [`Machine::management`], for a cluster that is formed at `wall_ms`, and whose predecessors used the generations
    /// below this one.
    ///
    /// # Panics
    /// If the generation is not [valid](generation::is_valid).
    pub fn management_from(generation: u64, wall_ms: u64) -> Self {
        assert!(generation::is_valid(generation), "generation {generation} leaves no room for terms");
        let generation_issued = generation::is_dated(generation).then_some(Moment { wall_ms, time_ms: 0 });
        let registry = ClusterRegistry { ended_generations: generation, generation_issued, ..Default::default() };
        Self { version: first_version(generation), registry, ..Self::management() }
    }

    fn empty(role: Role, term_floor: Term) -> Self {
        Self {
            version: version::FIRST,
            supported_version: MACHINE_VERSION,
            #[cfg(coterie_mutants)]
            counted: 0,
            role,
            revision: Revision(0),
            now_ms: 0,
            time_ms: 0,
            sessions: Sessions::default(),
            groups: ChunkedMap::default(),
            releasing: BTreeMap::new(),
            empty_groups: BTreeSet::new(),
            shard_index: ShardIndex::default(),
            term_histories: TermHistories::default(),
            maps: Maps::default(),
            locks: ChunkedMap::default(),
            reserved_locks: ChunkedMap::default(),
            queues: Queues::default(),
            schedules: Schedules::default(),
            term_floor,
            recoveries: 0,
            dedup: Dedup::default(),
            registry: ClusterRegistry::default(),
        }
    }

    /// Advances the partition time to the value that the leader stamped on a log entry.
    ///
    /// Partition time counts milliseconds from an arbitrary origin. It follows monotonic clocks across leader changes
    /// and never goes back. Task timers use it instead of a wall clock.
    pub fn set_time(&mut self, time_ms: u64) {
        self.time_ms = self.time_ms.max(time_ms);
    }

    /// Returns the partition time.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    fn check_holds_primitives(&self) -> Result<(), Rejection> {
        match self.role {
            Role::Primitives => Ok(()),
            Role::Management => Err(Rejection::new(
                ErrorCode::InvalidArgument,
                "partition_group: the name `system` is reserved: the management group holds no primitives; name another \
                 partition group",
            )),
        }
    }

    fn check_is_management(&self) -> Result<(), Rejection> {
        match self.role {
            Role::Management => Ok(()),
            Role::Primitives => Err(Rejection::new(
                ErrorCode::InvalidArgument,
                "partition: the directory is in the management group only; send this to partition `system/1`",
            )),
        }
    }
}

/// Returns the machine version of an empty partition. Every member that meets a dated generation supports it.
fn first_version(generation: u64) -> u32 {
    if generation::is_dated(generation) { version::DATED_GENERATIONS } else { version::FIRST }
}
