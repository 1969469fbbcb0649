//! Holds the replicas of a partition group to its memory quota. [`coterie_core::quota`] decides which commands to reject.

use std::sync::{Arc, MutexGuard, OnceLock, Weak};

use bytes::Bytes;
use coterie_core::Rejection;
use coterie_core::command::{self, Envelope};
use coterie_core::machine::Breakdown;
use coterie_core::quota::{Admission, Allowance, ChargedMemory, QuotaRefusal};

use super::Partition;
use crate::quota_ledger::{QuotaLedger, QuotaReservation};
use crate::replica::Replica;

/// The replicas are measured whenever commands have added this fraction of the quota. Their own pace follows the size of
/// the commands, and a small command can add much.
const MEASUREMENTS_PER_QUOTA: u64 = 16;

/// The quota is set once a second. For so many times after the replicas have caught up, or until this process admits a
/// command, all bookkeeping counts as loaded: it comes from a snapshot or the log, and its sidecars may be gone.
const LOADING_ROUNDS: u32 = 30;

/// The memory quota that the replicas of one partition group share in this process.
pub struct MemoryQuota {
    /// The quota.
    pub bytes: u64,
    /// The last reported usage of the partitions without a local replica.
    pub remote: ChargedMemory,
    /// The allowance of the current sidecars, and what is still in use of an earlier one.
    pub allowance: Allowance,
    round: u32,
    ledger: QuotaLedger,
    replicas: Vec<Weak<Replica>>,
    /// Finding what takes the space visits every primitive, so rejections share one text until the quota is set again.
    /// The second is for a full group, so that it never shows the usage of a moment when there was room.
    holdings: [OnceLock<String>; 2],
}

impl MemoryQuota {
    /// Sets or removes the quota of all local replicas of a partition group.
    pub fn set(partitions: &[Partition], bytes: Option<u64>, allowance: Allowance, remote: ChargedMemory) {
        let before = partitions.iter().find_map(Partition::memory_quota);
        let ledger = before.as_ref().map(|before| before.ledger.clone()).unwrap_or_default();
        let has_caught_up = partitions.iter().all(Partition::has_caught_up);
        let round = before.as_ref().map_or(0, |before| before.round.saturating_add(has_caught_up.into()));

        let is_loading = round < LOADING_ROUNDS && !ledger.has_reserved();
        let earlier = before.filter(|_| !is_loading).map_or(Allowance::UNLIMITED, |before| before.allowance);
        let needed = partitions.iter().map(|partition| allowance.after(earlier, partition.inner.replica.meter.last()));
        let allowance = needed.max().unwrap_or(allowance);

        let replicas = partitions.iter().map(|partition| Arc::downgrade(&partition.inner.replica)).collect();
        let quota = bytes.map(|bytes| {
            Arc::new(Self { bytes, remote, allowance, round, ledger, replicas, holdings: Default::default() })
        });
        partitions.iter().for_each(|partition| partition.quota_slot().clone_from(&quota));
    }

    /// Returns the usage of the whole partition group.
    pub fn used(&self) -> ChargedMemory {
        self.replicas().map(|replica| self.allowance.charge(replica.meter.last())).chain([self.remote]).sum()
    }

    fn holdings(&self, used: ChargedMemory) -> &str {
        self.holdings[usize::from(used.bytes >= self.bytes)].get_or_init(|| {
            let mut local = Breakdown::default();
            self.replicas().for_each(|replica| local.add(&replica.state().machine));
            let excess_bytes = self.replicas().map(|replica| self.allowance.excess_bytes(replica.meter.last())).sum();
            used.describe(&local, excess_bytes, self.remote.bytes)
        })
    }

    fn replicas(&self) -> impl Iterator<Item = Arc<Replica>> {
        self.replicas.iter().filter_map(Weak::upgrade)
    }
}

impl Partition {
    /// Returns the quota of this replica's partition group.
    pub fn memory_quota(&self) -> Option<Arc<MemoryQuota>> {
        self.quota_slot().clone()
    }

    /// Returns what this replica counts against a quota.
    pub fn charged_memory(&self) -> ChargedMemory {
        let allowance = self.memory_quota().map_or(Allowance::UNLIMITED, |quota| quota.allowance);
        allowance.charge(self.inner.replica.meter.last())
    }

    /// Reserves the memory that commands add, or rejects them all.
    pub(super) fn check_quota(&self, bodies: &[Bytes]) -> Result<Option<QuotaReservation>, Rejection> {
        let Some(quota) = self.memory_quota() else { return Ok(None) };
        // This comes first, so that a command that is applied meanwhile is not missed.
        let earlier = quota.ledger.in_flight();
        if quota.ledger.has_grown_by(quota.bytes / MEASUREMENTS_PER_QUOTA + 1) {
            quota.replicas().for_each(|replica| _ = replica.footprint());
        }

        let mut admission = Admission { quota_bytes: quota.bytes, used: quota.used(), in_flight: earlier };
        for body in bodies {
            let added = self.admit(admission, body).map_err(|refusal| {
                // A batch that is overloaded fails as a whole. One that is full is tried again command by command.
                let refusal = if bodies.len() > 1 { QuotaRefusal::Full } else { refusal };
                admission.rejection(refusal, &self.inner.id.group, quota.holdings(admission.used))
            })?;
            admission.in_flight = admission.in_flight + added;
        }
        Ok(Some(quota.ledger.reserve(admission.in_flight - earlier)))
    }

    fn admit(&self, admission: Admission, body: &[u8]) -> Result<ChargedMemory, QuotaRefusal> {
        if let Some(added) = admission.admit_undecoded(body) {
            return Ok(added);
        }
        // Every replica skips a command that it cannot decode.
        let Ok(envelope) = command::decode::<Envelope>("command", body) else { return Ok(ChargedMemory::default()) };
        self.with_machine(|machine| admission.admit(&envelope, machine))
    }

    fn quota_slot(&self) -> MutexGuard<'_, Option<Arc<MemoryQuota>>> {
        self.inner.quota.lock().expect("the lock is not poisoned")
    }
}
