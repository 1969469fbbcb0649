//! The state of one consumer.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::available::ConsumerRank;
use super::deliveries::Deliveries;
use crate::ids::{ConsumerId, MemberId, Revision, SessionId, TaskId};
use crate::limits::HELD_BYTES_MAX;

/// A consumer of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct Consumer {
    pub(in crate::machine) session: SessionId,
    /// The group member whose addressed tasks it also receives.
    pub(super) member: Option<MemberId>,
    pub(super) credit: u32,
    /// The revision of its last delivery. Among equally loaded consumers, the one that has waited longest is next.
    pub(super) last_delivery: Revision,
    /// The attempts whose hold time it has exceeded, with the sizes of their values. They use its credit until it
    /// settles them, because it may still be working on them or not have begun.
    pub(super) overdue: BTreeMap<(TaskId, u32), usize>,
    /// Derived from the tasks, like `bytes`.
    #[serde(skip)]
    pub(super) held: BTreeSet<TaskId>,
    #[serde(skip)]
    pub(super) bytes: usize,
    /// A snapshot stores this as a separate part.
    #[serde(skip)]
    pub(super) deliveries: Deliveries,
    /// A snapshot stores this as a separate part.
    #[serde(skip)]
    pub(super) mode: ConsumerMode,
}

/// What a consumer and its sidecar understand.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct ConsumerMode {
    /// Whether its deliveries have [`crate::command::DeliveryDetails`].
    pub(in crate::machine) reads_details: bool,
    /// Whether it says which tasks it has begun.
    pub(super) reports_starts: bool,
}

impl Consumer {
    /// Returns its sort key among the available consumers: the least loaded comes first (D8).
    pub(super) fn rank(&self, id: ConsumerId) -> ConsumerRank {
        (self.load(), self.last_delivery, id)
    }

    pub(super) fn load(&self) -> usize {
        self.held.len() + self.overdue.len()
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.load() < usize::try_from(self.credit).unwrap_or(usize::MAX)
            && self.bytes < HELD_BYTES_MAX
            && self.deliveries.isolated_until_ms.is_none()
    }
}
