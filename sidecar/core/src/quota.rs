//! Decides what a partition group may store under its [`Quota`].
//!
//! | quota | checked by | against |
//! |---|---|---|
//! | memory | each partition's leader, before it proposes | the estimates of all partitions of the group |
//! | names, client sidecars | the management group's state machine | the registry |
//!
//! Applications cannot delete what a partition keeps of its own accord. [`Retention`] bounds the part that can be dropped.
//! The rest is bookkeeping, which counts only beyond an [`Allowance`].

use derive_more::{Add, Sub, Sum};

use crate::code::{ErrorCode, Rejection};
use crate::command::Envelope;
use crate::ids::PartitionGroupName;
use crate::limits::{
    QUOTA_ALLOWANCE_BYTES_MAX, QUOTA_ALLOWANCE_PER_SIDECAR_BYTES, QUOTA_RESULTS_BYTES_MIN, QUOTA_UNUSED_NAMES_MIN,
};
use crate::machine::{Breakdown, Footprint, Growth, Machine};
use crate::registry::ClusterRegistry;
use crate::tenancy::{Access, Quota};

/// The memory of an empty map, or of an empty group with its last term.
const UNUSED_NAME_BYTES: u64 = 1_000;

/// How many times its quota a full group may take of a member's budget: the quota, the three quarters of
/// [`Admission::admit`], and the quarter of [`Retention`].
pub const PEAK_PER_QUOTA: u64 = 2;

/// The memory that counts against a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Add, Sub, Sum)]
pub struct ChargedMemory {
    /// All of it.
    pub bytes: u64,
    /// The part that groups, locks and schedules take.
    pub coordination_bytes: u64,
}

/// The bookkeeping that each partition of a group keeps beside the quota, in addition to half the size of its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Allowance {
    /// Its size.
    pub bytes: u64,
}

impl Allowance {
    /// That of a partition group without a memory quota.
    pub const UNLIMITED: Self = Self { bytes: u64::MAX };

    /// Returns the allowance for the sidecars that can write to a partition group.
    pub fn of(registry: &ClusterRegistry, group: &PartitionGroupName) -> Self {
        let can_use = |identity| registry.access(group, identity) >= Access::Use;
        let identities = || registry.client_identities.counts();
        let identified: usize = identities().map(|(_, count)| count).sum();
        let anonymous = if can_use(None) { registry.clients.len().saturating_sub(identified) } else { 0 };
        let admitted: usize = identities().filter(|(it, _)| can_use(Some(*it))).map(|(_, count)| count).sum();

        let members = registry.members.values().filter(|member| !member.is_retired).count();
        let sidecars = (members + anonymous + admitted) as u64;
        Self { bytes: QUOTA_ALLOWANCE_BYTES_MAX.min(sidecars * QUOTA_ALLOWANCE_PER_SIDECAR_BYTES) }
    }

    /// Adds as much of an earlier allowance as a partition still uses, because outcomes outlast their sidecars.
    #[must_use]
    pub fn after(self, earlier: Self, footprint: Footprint) -> Self {
        let needed_bytes = self.bytes.saturating_add(Self { bytes: 0 }.excess_bytes(footprint));
        self.max(Self { bytes: needed_bytes.min(earlier.bytes).min(QUOTA_ALLOWANCE_BYTES_MAX) })
    }

    /// Returns the bookkeeping of a partition that counts against the quota.
    pub fn excess_bytes(self, footprint: Footprint) -> u64 {
        footprint.bookkeeping_bytes.saturating_sub(self.bytes).saturating_sub(footprint.data_bytes() / 2)
    }

    /// Returns what a partition counts against the quota.
    pub fn charge(self, footprint: Footprint) -> ChargedMemory {
        let bytes = footprint.data_bytes() + self.excess_bytes(footprint);
        ChargedMemory { bytes, coordination_bytes: footprint.coordination_bytes }
    }

    /// Returns the size of the outcomes that a partition remembers at most. Data is refused a whole allowance earlier, so
    /// only commands that a full group still admits reach it.
    pub fn outcomes_bytes_max(self, quota_bytes: u64) -> u64 {
        self.bytes.saturating_mul(2).saturating_add(quota_bytes)
    }
}

/// Why a quota does not admit a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaRefusal {
    /// The usage has reached the quota.
    Full,
    /// The usage is below the quota, and the command would add so many bytes.
    TooLarge(u64),
    /// The command fits only if those in flight add less than predicted.
    InFlight,
}

/// A partition group's memory, as the leader of one of its partitions sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admission {
    /// The quota.
    pub quota_bytes: u64,
    /// The last measurement.
    pub used: ChargedMemory,
    /// What the commands that are admitted and not yet applied will add.
    pub in_flight: ChargedMemory,
}

impl Admission {
    /// Admits an encoded put by its length, if that is far from mattering. Returns the most that it adds.
    pub fn admit_undecoded(self, encoded: &[u8]) -> Option<ChargedMemory> {
        let bytes = (encoded.len() + Growth::PUT_BYTES) as u64;
        // An overwrite adds nothing, so such guesses must leave most of the room to others.
        let is_far = self.in_flight.bytes + bytes <= self.quota_bytes.saturating_sub(self.used.bytes) / 4;
        (is_far && Envelope::is_put(encoded)).then_some(ChargedMemory { bytes, coordination_bytes: 0 })
    }

    /// Decides on a command, and returns what it adds.
    ///
    /// Data stops at the quota, and the last write may end a quarter above it. Coordination can always take a quarter, and
    /// consumers and fences an eighth each. So a full map stops no election, even if it is far above a quota that was lowered.
    ///
    /// # Errors
    /// The command must not be proposed.
    pub fn admit(self, envelope: &Envelope, machine: &Machine) -> Result<ChargedMemory, QuotaRefusal> {
        let growth = machine.growth(&envelope.command);
        let added = match growth {
            Growth::None => ChargedMemory::default(),
            Growth::Coordination(bytes) => ChargedMemory { bytes: bytes as u64, coordination_bytes: bytes as u64 },
            Growth::Data(bytes) | Growth::Consumer(bytes) | Growth::Fence(bytes) | Growth::Incidental(bytes) => {
                ChargedMemory { bytes: bytes as u64, coordination_bytes: 0 }
            }
        };

        let (is_full, quarter) = (self.used.bytes >= self.quota_bytes, self.quota_bytes / 4);
        let fits = |after: ChargedMemory| {
            let is_within_margin = after.bytes.saturating_sub(self.quota_bytes) <= quarter;
            let fits_eighth = |held_bytes: u64| held_bytes + after.bytes - self.used.bytes <= quarter / 2;
            match growth {
                Growth::None => true,
                Growth::Data(_) => !is_full && is_within_margin,
                Growth::Coordination(_) => (!is_full && is_within_margin) || after.coordination_bytes <= quarter,
                Growth::Consumer(_) => is_within_margin || fits_eighth(machine.consumers_bytes()),
                Growth::Fence(_) => is_within_margin || fits_eighth(machine.fences_bytes()),
                Growth::Incidental(_) => is_within_margin,
            }
        };

        if fits(self.used + self.in_flight + added) {
            Ok(added)
        } else if envelope.request.is_some_and(|request| machine.is_retry(request)) {
            // A refusal would say that nothing was applied.
            Ok(ChargedMemory::default())
        } else if fits(self.used + added) {
            Err(QuotaRefusal::InFlight)
        } else if is_full {
            Err(QuotaRefusal::Full)
        } else {
            Err(QuotaRefusal::TooLarge(added.bytes))
        }
    }

    /// Puts a refusal into words. `holdings` is the result of [`ChargedMemory::describe`].
    pub fn rejection(self, refusal: QuotaRefusal, group: &PartitionGroupName, holdings: &str) -> Rejection {
        const FIX: &str = "delete data, or raise its `quota.memory`";
        let (code, problem, fix) = match refusal {
            QuotaRefusal::Full => (ErrorCode::StorageFull, "has reached".to_owned(), FIX),
            QuotaRefusal::TooLarge(bytes) => {
                (ErrorCode::StorageFull, format!("has no room for {} more in", format_bytes(bytes)), FIX)
            }
            QuotaRefusal::InFlight => {
                (ErrorCode::Overloaded, "has writes in flight that may fill".to_owned(), "retry later")
            }
        };
        let quota = format_bytes(self.quota_bytes);
        Rejection::new(
            code,
            format!("partition group `{group}` {problem} its memory quota of {quota}: it holds {holdings}; {fix}"),
        )
    }
}

impl ChargedMemory {
    /// Says what takes this memory. `local` covers neither the bookkeeping beyond the allowance nor remote partitions.
    pub fn describe(self, local: &Breakdown, excess_bytes: u64, remote_bytes: u64) -> String {
        let mut parts = Vec::new();
        for (kind, usage) in local.kinds() {
            let (total, name) = (format_bytes(usage.bytes), &usage.largest);
            let text = match usage.count {
                1 => format!("{total} in the {kind} `{name}`"),
                count => format!("{total} in {count} {kind}s (`{name}` has {})", format_bytes(usage.largest_bytes)),
            };
            parts.push((usage.bytes, text));
        }
        let (fences, maps, name) = (format_bytes(local.fences.bytes), local.fences.count, &local.fences.largest);
        let fences =
            format!("{fences} in the fences of {maps} empty maps such as `{name}` (a drop without a fence frees them)");
        let excess =
            format!("{} in indexes and in outcomes that are remembered for retries", format_bytes(excess_bytes));
        parts.extend([(local.fences.bytes, fences), (excess_bytes, excess)]);
        parts.push((local.session_bytes, format!("{} in sessions", format_bytes(local.session_bytes))));
        parts.push((remote_bytes, format!("{} in partitions on other members", format_bytes(remote_bytes))));

        parts.retain(|(bytes, _)| *bytes > self.bytes / 100);
        parts.sort();
        let parts: String = parts.iter().rev().flat_map(|(_, text)| [", ", text]).collect();
        format_bytes(self.bytes) + &parts
    }
}

/// What one partition of a group with a memory quota keeps although no application has asked for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The empty groups, and the empty maps.
    pub unused_names: usize,
    /// The task results that were read, and the small ones that no producer has requested.
    pub result_bytes: u64,
}

impl Retention {
    /// Divides a quarter of the memory quota among the partitions and these four kinds.
    pub fn under(quota: &Quota, partitions: usize) -> Option<Self> {
        let share_bytes = quota.memory_bytes? / 16 / partitions.max(1) as u64;
        let unused_names = usize::try_from(share_bytes / UNUSED_NAME_BYTES).unwrap_or(usize::MAX);
        Some(Self {
            unused_names: unused_names.max(QUOTA_UNUSED_NAMES_MIN),
            result_bytes: share_bytes.max(QUOTA_RESULTS_BYTES_MIN),
        })
    }
}

/// Formats a size for people, such as `1.5 MiB`.
pub fn format_bytes(bytes: u64) -> String {
    let units = [("GiB", 1_u64 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let (unit, size) = units.into_iter().find(|(_, size)| bytes >= *size).unwrap_or(("B", 1));
    match (bytes / size, bytes % size * 10 / size) {
        (whole, 0) => format!("{whole} {unit}"),
        (whole, tenths) => format!("{whole}.{tenths} {unit}"),
    }
}
