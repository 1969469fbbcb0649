//! The primary's view of the other replicas.

use std::collections::{BTreeMap, BTreeSet};

use coterie_mutants::{Mutant, is_on};

use super::configuration::{Change, Configuration};
use super::message::AppendResponse;
use super::timing::Timing;
use crate::ids::Run;

/// The state that a replica keeps while it is the primary of one epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PrimaryState {
    pub(super) epoch: u64,
    /// The index of this epoch's first entry. An earlier primary may have acknowledged the entries before it.
    pub(super) barrier: u64,
    /// The previous primary may serve until this time.
    pub(super) exclusive_from_ms: u64,
    pub(super) backups: BTreeMap<Run, BackupProgress>,
    /// A change that was requested and may already be recorded.
    pub(super) pending_change: Option<Change>,
    /// The backup that is joining the in-sync set. Writes already wait for it, so that it soon has every acknowledged
    /// write.
    joining: Option<Run>,
    /// Backups that removed themselves from the in-sync set because they are stopping.
    left: BTreeSet<Run>,
    /// A time and the commit index at that time. A backup that has reached the index is keeping up.
    recent: (u64, u64),
    /// No uncommitted entry was proposed before this time.
    lags_since_ms: u64,
    /// An index, and the value of `lags_since_ms` once that index is committed.
    lag_mark: (u64, u64),
}

/// The replication progress of one backup or learner.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct BackupProgress {
    /// The last index that it has acknowledged.
    pub(super) match_index: u64,
    /// The next index to send.
    pub(super) next_index: u64,
    /// The commit index that it was last sent.
    pub(super) sent_commit: u64,
    /// The time of the last message to it.
    pub(super) sent_ms: Option<u64>,
    /// It does not take over before this time.
    pub(super) leased_until_ms: u64,
    /// Since when a response from it is outstanding.
    pub(super) awaited_since_ms: Option<u64>,
    /// The sequence number of the last message to it.
    pub(super) sequence: u64,
    /// Messages up to this sequence number are being resent, so their rejections are ignored.
    resent_up_to: u64,
}

impl PrimaryState {
    pub(super) fn new(epoch: u64, barrier: u64, exclusive_from_ms: u64, now_ms: u64) -> Self {
        Self { epoch, barrier, exclusive_from_ms, recent: (now_ms, barrier), ..Self::default() }
    }

    /// Returns a time before which no uncommitted entry was proposed.
    pub(super) fn lags_since_ms(&mut self, committed: u64, last: u64, now_ms: u64) -> u64 {
        let (mark, marked_ms) = self.lag_mark;
        if committed >= mark {
            self.lags_since_ms = if committed >= last { now_ms } else { marked_ms };
            self.lag_mark = (last, now_ms);
        }
        self.lags_since_ms
    }

    /// Records the backups that left the in-sync set without this primary's request.
    pub(super) fn record_departures(&mut self, known: &Configuration, new: &Configuration) {
        let gone = known
            .in_sync
            .difference(&new.in_sync)
            .filter(|run| self.pending_change != Some(Change::RemoveFromInSync(**run)));
        self.left.extend(gone.copied());
    }

    /// Sets the replicas that the primary sends to.
    pub(super) fn set_backups(&mut self, others: &BTreeSet<Run>) {
        self.backups.retain(|run, _| others.contains(run));
        self.left.retain(|run| others.contains(run));
        for run in others {
            let next = self.barrier;
            self.backups
                .entry(*run)
                .or_insert_with(|| BackupProgress { next_index: next, ..BackupProgress::default() });
        }
    }

    /// Clears the pending change, which is recorded or never will be.
    pub(super) fn clear_pending_change(&mut self) {
        (self.pending_change, self.joining) = (None, None);
    }

    /// Iterates over the backups that a commit must wait for: all that may be recorded as in sync. A backup that is
    /// being removed counts until the removal is recorded (R4). A joining backup counts from before the request (R7).
    fn counted<'a>(&'a self, configuration: &'a Configuration) -> impl Iterator<Item = &'a BackupProgress> {
        let dropped = match self.pending_change {
            Some(Change::RemoveFromInSync(run)) if is_on(Mutant::DropUnrecorded) => Some(run),
            _ => None,
        };
        let joining = self.joining.filter(|_| !is_on(Mutant::CountJoinerLate));
        let counts =
            move |run: &Run| (configuration.in_sync.contains(run) && dropped != Some(*run)) || joining == Some(*run);
        self.backups.iter().filter(move |(run, _)| counts(run)).map(|(_, backup)| backup)
    }

    /// Returns the highest index that all counted backups have; `None` if there are none.
    pub(super) fn min_match_index(&self, configuration: &Configuration) -> Option<u64> {
        if is_on(Mutant::AcknowledgeAlone) {
            return None;
        }
        self.counted(configuration).map(|backup| backup.match_index).min()
    }

    /// Returns when the first lease from a counted backup expires; `None` if there are no such backups.
    pub(super) fn leased_until_ms(&self, configuration: &Configuration) -> Option<u64> {
        self.counted(configuration).map(|backup| backup.leased_until_ms).min()
    }

    /// Returns whether every earlier primary has stopped serving.
    pub(super) fn is_exclusive(&self, now_ms: u64) -> bool {
        now_ms >= self.exclusive_from_ms || is_on(Mutant::ServeBeforeLeaseExpiry)
    }

    /// Records a response of this epoch.
    pub(super) fn record_response(&mut self, from: Run, response: &AppendResponse, timing: &Timing, now_ms: u64) {
        let Some(backup) = self.backups.get_mut(&from) else { return };
        let AppendResponse { epoch: _, sent_ms, sequence, match_index, is_behind } = *response;
        backup.leased_until_ms = backup.leased_until_ms.max(sent_ms + timing.lease_ms);
        backup.awaited_since_ms = backup.awaited_since_ms.filter(|_| backup.sequence != sequence).map(|_| now_ms);
        if !is_behind {
            backup.match_index = backup.match_index.max(match_index);
            backup.next_index = backup.next_index.max(match_index + 1);
        } else if sequence > backup.resent_up_to {
            backup.next_index = match_index.max(backup.match_index) + 1;
            backup.resent_up_to = backup.sequence;
        }
    }

    /// Returns the change to request. Removing a silent backup comes first, because writes wait for it.
    pub(super) fn next_change(
        &mut self,
        configuration: &Configuration,
        committed: u64,
        ahead: u64,
        timing: &Timing,
        delay_ms: u64,
        now_ms: u64,
    ) -> Option<Change> {
        // Before a transfer, the next primary and every other in-sync replica must have all acknowledged writes.
        let is_transferring = matches!(self.pending_change, Some(Change::TransferPrimary(_)));
        let backups_lag = is_transferring && ahead > committed && !is_on(Mutant::TransferWhileAhead);
        if self.pending_change.is_some() && !backups_lag {
            return self.pending_change;
        }
        let (since_ms, recent) = self.recent;
        if now_ms >= since_ms + timing.heartbeat_ms + delay_ms {
            self.recent = (now_ms, committed);
        }
        for backup in self.backups.values_mut() {
            // The caller sends nothing to a process that has stopped. Such a backup must time out too.
            if backup.sent_ms.is_none_or(|sent_ms| now_ms >= sent_ms + 2 * timing.heartbeat_ms) {
                backup.awaited_since_ms.get_or_insert(now_ms);
            }
        }
        let is_in_sync = |run: &Run| configuration.in_sync.contains(run);
        let is_silent = |backup: &BackupProgress| {
            backup.awaited_since_ms.is_some_and(|since_ms| now_ms >= since_ms + timing.backup_silence_ms + delay_ms)
        };
        let keeps_up = |run: &Run, backup: &BackupProgress| {
            // Commits wait for the joining backup, which gets a round trip for the ones that did not.
            let is_awaited = self.joining == Some(*run) && now_ms < since_ms + delay_ms;
            (is_awaited || backup.match_index >= recent.max(self.barrier))
                && now_ms < backup.leased_until_ms + delay_ms
                && !is_silent(backup)
        };
        let silent = self.backups.iter().find(|(run, backup)| is_in_sync(run) && is_silent(backup));
        if let Some((run, _)) = silent {
            self.pending_change = Some(Change::RemoveFromInSync(*run));
            return self.pending_change;
        }
        if backups_lag {
            return None;
        }
        let may_join = |(run, backup): &(&Run, &BackupProgress)| {
            !is_in_sync(run) && !self.left.contains(run) && keeps_up(run, backup)
        };
        let joining = self.joining.and_then(|run| self.backups.get_key_value(&run)).filter(may_join);
        let joining = joining.or_else(|| self.backups.iter().find(may_join));
        self.joining = joining.map(|(run, _)| *run);
        // Later acknowledgements wait for the joining backup, but earlier entries may still be in flight to it.
        self.pending_change =
            joining.filter(|(_, backup)| backup.match_index >= committed).map(|(run, _)| Change::AddToInSync(*run));
        self.pending_change
    }
}
