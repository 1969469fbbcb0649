//! One replica: its log, and its behavior as a backup and as the primary.

use std::collections::BTreeSet;

use bytes::Bytes;
use coterie_mutants::{Mutant, is_on};

use super::configuration::{Change, ChangeRequest, Configuration, PreviousPrimary};
use super::log::{Entry, Log, LogPosition};
use super::message::{Append, AppendResponse, OutgoingMessage};
use super::primary::PrimaryState;
use super::timing::Timing;
use crate::ids::Run;

/// The most entries that a primary acknowledges before all in-sync backups have them.
pub const AHEAD_ENTRIES_MAX: u64 = 64;
/// The most entries in one append. A backup that catches up applies them at once, and serves nothing meanwhile.
pub const APPEND_ENTRIES_MAX: usize = 32;

/// Why a proposal is rejected. It entered no log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposalRejection {
    /// This replica is not the primary, or is transferring that role.
    #[error("this replica is not the primary")]
    NotPrimary,
    /// The in-sync set is smaller than `min_in_sync`.
    #[error("{in_sync} replicas are in sync, and writes need {needed}")]
    TooFewInSync {
        /// Its size, including the primary.
        in_sync: usize,
        /// The required size.
        needed: usize,
    },
}

/// The outcome of offering a snapshot to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstallOutcome {
    /// The replica adopts the snapshot.
    Installed,
    /// The replica has already committed as much.
    AlreadyCurrent,
    /// The snapshot comes from an earlier epoch.
    StaleEpoch,
}

/// One replica of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    own: Run,
    timing: Timing,
    /// The size of the in-sync set that a write needs, including this replica.
    min_in_sync: usize,
    /// The newest known configuration.
    configuration: Option<Configuration>,
    /// All other placed replicas, in sync or not.
    others: BTreeSet<Run>,
    /// Messages from earlier epochs are rejected.
    epoch: u64,
    log: Log,
    /// The commit index. Entries up to it are never replaced.
    committed: u64,
    /// The last index that this replica acknowledged as an asynchronous primary; 0 if none.
    ahead: u64,
    /// When the last lease that this replica granted to a primary has certainly expired.
    granted_until_ms: u64,
    /// The time of the last message from a primary.
    heard_ms: u64,
    /// The time of the last tick.
    ticked_ms: u64,
    /// When the lease from the management group expires.
    registry_lease_until_ms: u64,
    /// The last entry that was proposed before the management group confirmed this run.
    confirmed: LogPosition,
    /// See [`Replica::set_delay`].
    delay_ms: u64,
    /// Whether the process is stopping.
    is_leaving: bool,
    /// Whether the partition has moved away.
    is_moved: bool,
    primary_state: Option<PrimaryState>,
}

impl Replica {
    /// Returns an empty replica without a configuration.
    pub fn new(own: Run, timing: Timing, min_in_sync: usize) -> Self {
        Self {
            own,
            timing,
            min_in_sync,
            configuration: None,
            others: BTreeSet::new(),
            epoch: 0,
            log: Log::after(LogPosition::default()),
            committed: 0,
            ahead: 0,
            granted_until_ms: 0,
            heard_ms: 0,
            ticked_ms: 0,
            registry_lease_until_ms: 0,
            confirmed: LogPosition::default(),
            delay_ms: 0,
            is_leaving: false,
            is_moved: false,
            primary_state: None,
        }
    }

    /// Sets the recorded configuration and the other replicas, in sync or not. A configuration that is not newer than
    /// the known one is ignored.
    pub fn configure(&mut self, new: &Configuration, others: BTreeSet<Run>, now_ms: u64) {
        self.others = others;
        self.others.remove(&self.own);
        if self.configuration.as_ref().is_none_or(|known| known.version < new.version) {
            self.update_role(new, now_ms);
            self.configuration = Some(new.clone());
            self.is_moved &= new.moved_away.contains(&self.own);
        }
        let in_sync = self.configuration.iter().flat_map(|configuration| &configuration.in_sync);
        let others = in_sync.copied().chain(self.others.iter().copied()).filter(|run| *run != self.own).collect();
        if let Some(primary_state) = &mut self.primary_state {
            primary_state.set_backups(&others);
        }
        self.commit(now_ms);
    }

    /// Commits the whole log and stops being the primary. The state continues in another partition, so the last entries
    /// will never be decided here, and each may have been acknowledged.
    pub fn commit_all_and_stop(&mut self) {
        self.primary_state = None;
        self.committed = self.log.last().index;
    }

    /// Becomes, remains or stops being the primary, as a new configuration requires.
    fn update_role(&mut self, new: &Configuration, now_ms: u64) {
        if self.configuration.as_ref().is_none_or(|known| known.epoch < new.epoch) {
            // Give a new primary time to send its first message.
            self.heard_ms = now_ms;
        }
        if let (Some(primary_state), Some(known)) = (&mut self.primary_state, &self.configuration) {
            primary_state.record_departures(known, new);
        }
        match &mut self.primary_state {
            Some(primary_state) if primary_state.epoch == new.epoch => primary_state.clear_pending_change(),
            _ if new.primary == self.own && new.in_sync.contains(&self.own) && new.epoch >= self.epoch => {
                if is_on(Mutant::ForgetTail) {
                    self.log.truncate(self.committed + 1);
                }
                self.log.push(Entry { epoch: new.epoch, body: Bytes::new() });
                let exclusive_from_ms = match new.previous_primary {
                    PreviousPrimary::Stopped => now_ms,
                    PreviousPrimary::LeasedByBackups => self.granted_until_ms,
                    PreviousPrimary::LeasedByRegistry => now_ms + self.timing.grace_ms,
                };
                self.primary_state =
                    Some(PrimaryState::new(new.epoch, self.log.last().index, exclusive_from_ms, now_ms));
            }
            _ => self.primary_state = None,
        }
        self.epoch = self.epoch.max(new.epoch);
    }

    /// Renews the lease of a primary that is the only in-sync replica. The management group has confirmed this run, in
    /// response to a request sent at the given time.
    pub fn renew_registry_lease(&mut self, requested_ms: u64) {
        self.registry_lease_until_ms =
            self.registry_lease_until_ms.max(requested_ms.saturating_add(self.timing.lease_ms));
    }

    /// Lets a primary that is the only in-sync replica commit up to `last` without a lease. The management group has
    /// confirmed this run, in response to a request that was sent after that entry was proposed.
    pub fn confirm_entries(&mut self, last: LogPosition) {
        self.confirmed = last;
    }

    /// Sets how much longer than on a fast network another replica may stay silent. No lease depends on it.
    pub fn set_delay(&mut self, delay_ms: u64) {
        self.delay_ms = delay_ms;
    }

    /// Returns whether this replica is the primary and the only in-sync replica. It then needs a lease from the
    /// management group.
    pub fn is_alone(&self) -> bool {
        let in_sync = self.configuration.iter().flat_map(|configuration| &configuration.in_sync);
        self.primary_state.is_some() && !in_sync.into_iter().any(|run| *run != self.own)
    }

    /// Appends a write as the primary. The write succeeds once [`Replica::ready_after`] returns an entry at the
    /// returned position.
    ///
    /// # Errors
    /// This replica is not the primary, or too few replicas are in sync.
    pub fn propose(&mut self, body: Bytes, now_ms: u64) -> Result<LogPosition, ProposalRejection> {
        let (Some(primary_state), Some(configuration)) = (&self.primary_state, &self.configuration) else {
            return Err(ProposalRejection::NotPrimary);
        };
        if let Some(Change::TransferPrimary(_)) = primary_state.pending_change {
            return Err(ProposalRejection::NotPrimary);
        }
        let (in_sync, needed) = (configuration.in_sync.len(), self.min_in_sync);
        if in_sync < needed {
            return Err(ProposalRejection::TooFewInSync { in_sync, needed });
        }
        let epoch = primary_state.epoch;
        // Update the lag first, so that the new entry is not dated earlier than `now_ms`.
        self.acknowledge_ahead(now_ms);
        self.log.push(Entry { epoch, body });
        self.commit(now_ms);
        Ok(self.log.last())
    }

    /// Returns the next message from the primary to `to`, if one is due. Only its last entry may exceed `bytes_max`.
    pub fn next_message(&mut self, to: Run, bytes_max: usize, now_ms: u64) -> Option<OutgoingMessage> {
        let committed = self.committed;
        let primary_state = self.primary_state.as_mut()?;
        let backup = primary_state.backups.get_mut(&to)?;
        let before = backup.next_index - 1;
        let Some(epoch) = self.log.epoch_at(before) else {
            backup.awaited_since_ms.get_or_insert(now_ms);
            return Some(OutgoingMessage::Snapshot);
        };
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let fits = bytes < bytes_max;
            bytes += entry.body.len();
            fits
        };
        let unsent = self.log.iter_from(backup.next_index);
        let entries: Vec<Entry> = unsent.take(APPEND_ENTRIES_MAX).take_while(fits).cloned().collect();
        let is_due = backup.sent_ms.is_none_or(|sent_ms| now_ms >= sent_ms + self.timing.heartbeat_ms);
        if entries.is_empty() && backup.sent_commit >= committed && !is_due {
            return None;
        }
        backup.next_index += entries.len() as u64;
        backup.sent_commit = committed.min(backup.next_index - 1);
        backup.sent_ms = Some(now_ms);
        backup.awaited_since_ms.get_or_insert(now_ms);
        backup.sequence += 1;
        let sequence = backup.sequence;
        let previous = LogPosition { epoch, index: before };
        Some(OutgoingMessage::Append(Append {
            epoch: primary_state.epoch,
            previous,
            entries,
            committed,
            sent_ms: now_ms,
            sequence,
        }))
    }

    /// Returns a heartbeat that may overtake the other messages to a backup. Every log continues the position that it names,
    /// and its response acknowledges no entry.
    pub fn unordered_heartbeat(&self, now_ms: u64) -> Option<Append> {
        let (epoch, previous) = (self.primary_state.as_ref()?.epoch, LogPosition::default());
        Some(Append { epoch, previous, entries: Vec::new(), committed: self.committed, sent_ms: now_ms, sequence: 0 })
    }

    /// Resends the unacknowledged entries to `to`, because messages may have been lost.
    pub fn resend_unacknowledged(&mut self, to: Run) {
        let Some(primary_state) = &mut self.primary_state else { return };
        if let Some(backup) = primary_state.backups.get_mut(&to) {
            // A replica that was in sync has the entries before this epoch, and rejects the append if not.
            backup.next_index = backup.match_index.max(primary_state.barrier - 1) + 1;
            backup.sent_commit = 0;
        }
    }

    /// Records that `to` was sent a snapshot up to `index`. If it did not arrive, the next response says so.
    pub fn record_snapshot_sent(&mut self, to: Run, index: u64) {
        if let Some(backup) = self.primary_state.as_mut().and_then(|primary_state| primary_state.backups.get_mut(&to)) {
            backup.next_index = index + 1;
        }
    }

    /// Handles an append from a primary.
    pub fn append(&mut self, message: Append, now_ms: u64) -> AppendResponse {
        let Append { epoch, previous, entries, committed, sent_ms, sequence } = message;
        let response =
            |epoch, match_index, is_behind| AppendResponse { epoch, sent_ms, sequence, match_index, is_behind };
        let is_past = epoch < self.epoch && !is_on(Mutant::AcceptStaleEpoch);
        if is_past {
            return response(self.epoch, 0, true);
        }
        if epoch > self.epoch {
            self.primary_state = None;
        }
        self.epoch = epoch;
        self.heard_ms = now_ms;
        self.granted_until_ms = now_ms + self.timing.grace_ms;
        if self.is_ahead() && !is_on(Mutant::KeepDivergedState) {
            // This replica has diverged and must reset first.
            return response(epoch, 0, true);
        }
        let last = self.log.last();
        if previous.index > last.index && !is_on(Mutant::SkipGap) {
            return response(epoch, last.index, true);
        }
        // Committed entries are the same everywhere, and may be compacted here.
        if previous.index > self.committed
            && self.log.epoch_at(previous.index) != Some(previous.epoch)
            && !is_on(Mutant::SkipGap)
        {
            return response(epoch, self.committed, true);
        }
        let mut index = previous.index;
        for entry in entries {
            index += 1;
            match self.log.epoch_at(index) {
                _ if index <= self.committed => continue,
                Some(epoch) if epoch == entry.epoch => continue,
                Some(_) => self.log.truncate(index),
                None => {}
            }
            self.log.push(entry);
        }
        self.committed = self.committed.max(committed.min(index));
        response(epoch, index, false)
    }

    /// Handles the response of `from` to an append of this primary.
    pub fn handle_response(&mut self, from: Run, response: &AppendResponse, now_ms: u64) {
        let Some(primary_state) = &mut self.primary_state else { return };
        if response.epoch > primary_state.epoch {
            self.epoch = self.epoch.max(response.epoch);
            self.primary_state = None;
            return;
        }
        if response.epoch == primary_state.epoch {
            primary_state.record_response(from, response, &self.timing, now_ms);
            self.commit(now_ms);
        }
    }

    /// Handles a snapshot up to `last` from the primary of `epoch`.
    pub fn install(&mut self, epoch: u64, last: LogPosition, now_ms: u64) -> InstallOutcome {
        if epoch < self.epoch {
            return InstallOutcome::StaleEpoch;
        }
        (self.epoch, self.heard_ms, self.primary_state) = (epoch, now_ms, None);
        self.reset_if_diverged();
        if last.index <= self.committed {
            return InstallOutcome::AlreadyCurrent;
        }
        self.committed = last.index;
        match self.log.epoch_at(last.index) == Some(last.epoch) {
            // Keep the later entries: the primary may have acknowledged them because this replica has them.
            true => self.log.compact(last.index, 0),
            false => self.log = Log::after(last),
        }
        InstallOutcome::Installed
    }

    /// Returns whether this replica has acknowledged uncommitted entries as the primary.
    fn is_ahead(&self) -> bool {
        self.ahead > self.committed
    }

    /// Drops the log of a deposed primary that acknowledged entries which its successor may lack. The successor then
    /// sends it the state. Returns true if the caller must drop the applied state too.
    pub fn reset_if_diverged(&mut self) -> bool {
        let must = self.primary_state.is_none() && self.is_ahead();
        if must {
            (self.log, self.committed, self.ahead) = (Log::after(LogPosition::default()), 0, 0);
        }
        must
    }

    /// Advances the time. The caller must call this at least once per heartbeat.
    pub fn tick(&mut self, now_ms: u64) {
        if now_ms > self.ticked_ms + 2 * self.timing.heartbeat_ms {
            // This process was paused, so messages from the others are about to arrive.
            self.heard_ms = now_ms;
            let backups = self.primary_state.iter_mut().flat_map(|primary_state| primary_state.backups.values_mut());
            backups.filter_map(|backup| backup.awaited_since_ms.as_mut()).for_each(|since_ms| *since_ms = now_ms);
        }
        self.ticked_ms = now_ms;
        self.commit(now_ms);
    }

    fn commit(&mut self, now_ms: u64) {
        self.commit_replicated(now_ms);
        self.acknowledge_ahead(now_ms);
    }

    /// Lets an asynchronous primary with a valid lease acknowledge recent entries before they are committed.
    fn acknowledge_ahead(&mut self, now_ms: u64) {
        let in_sync = self.configuration.as_ref().map_or(0, |known| known.in_sync.len());
        if self.timing.ahead_ms == 0 || in_sync < self.min_in_sync || self.leased_until_ms(now_ms).is_none() {
            return;
        }
        let last = self.log.last().index;
        let Some(primary_state) = &mut self.primary_state else { return };
        if primary_state.lags_since_ms(self.committed, last, now_ms) + self.timing.ahead_ms > now_ms {
            self.ahead = self.ahead.max(last.min(self.committed + AHEAD_ENTRIES_MAX));
        }
    }

    /// Commits, as the primary, the entries that all counted backups have.
    fn commit_replicated(&mut self, now_ms: u64) {
        let (Some(primary_state), Some(configuration)) = (&self.primary_state, &self.configuration) else { return };
        let lacks_lease = self.is_alone() && now_ms >= self.registry_lease_until_ms;
        if !primary_state.is_exclusive(now_ms) || (lacks_lease && self.confirmed.epoch != primary_state.epoch) {
            return;
        }
        let last = if lacks_lease { self.confirmed } else { self.log.last() };
        let match_index = primary_state.min_match_index(configuration).unwrap_or(u64::MAX).min(last.index);
        // The state from before this epoch stays readable while too few replicas are in sync.
        let allowed = if configuration.in_sync.len() < self.min_in_sync { primary_state.barrier } else { u64::MAX };
        // Commit the entries of earlier epochs all at once, because each may have been acknowledged.
        if match_index >= primary_state.barrier {
            self.committed = self.committed.max(match_index.min(allowed));
        }
    }

    /// Returns the change to request from the management group. The caller repeats the request until it has a reply,
    /// and then calls [`Replica::configure`] or [`Replica::handle_rejection`].
    pub fn change_request(&mut self, now_ms: u64) -> Option<ChangeRequest> {
        let is_leaving = self.is_leaving || self.is_moved;
        if let Some(to) = self.successor().filter(|_| is_leaving) {
            self.transfer_primary(to);
        }
        let configuration = self.configuration.as_ref()?;
        let change = match &mut self.primary_state {
            Some(primary_state) => primary_state.next_change(
                configuration,
                self.committed,
                self.ahead,
                &self.timing,
                self.delay_ms,
                now_ms,
            ),
            None if is_leaving => {
                let counts = configuration.in_sync.contains(&self.own) && configuration.primary != self.own;
                counts.then_some(Change::RemoveFromInSync(self.own))
            }
            None if configuration.in_sync.is_empty() => Some(Change::StartEmpty(self.own)),
            None => {
                let is_silent = now_ms >= self.heard_ms + self.timing.primary_silence_ms + self.delay_ms;
                let is_gone = !configuration.in_sync.contains(&configuration.primary);
                let is_in_sync = configuration.in_sync.contains(&self.own) || is_on(Mutant::TakeOverOutOfSync);
                let may = is_in_sync && configuration.primary != self.own;
                (may && (is_silent || is_gone)).then_some(Change::TakeOver(self.own))
            }
        };
        change.map(|change| ChangeRequest { version: configuration.version, change })
    }

    /// Handles the rejection of a request that left the configuration unchanged.
    pub fn handle_rejection(&mut self, request: ChangeRequest) {
        let is_of_now = self.configuration.as_ref().is_some_and(|known| known.version == request.version);
        if let Some(primary_state) = self
            .primary_state
            .as_mut()
            .filter(|primary_state| is_of_now && primary_state.pending_change == Some(request.change))
        {
            primary_state.clear_pending_change();
        }
    }

    /// Starts a graceful stop. The replica transfers the primary role and leaves the in-sync set, so that no write
    /// waits for it.
    pub fn leave(&mut self) {
        self.is_leaving = true;
    }

    /// Leaves like [`Replica::leave`], because the partition has moved away and its new replicas are in sync. A move
    /// back cancels this.
    pub fn withdraw(&mut self) {
        self.is_moved = self.configuration.as_ref().is_some_and(|known| known.moved_away.contains(&self.own));
    }

    /// Returns whether the replica may close, given that the partition has moved away according to `recorded`. It may
    /// not if it knows a later epoch: the partition may have moved back, and the primary relies on its responses.
    pub fn may_close(&self, recorded: &Configuration) -> bool {
        let is_elsewhere = !recorded.in_sync.contains(&self.own);
        is_elsewhere && (self.epoch <= recorded.epoch || is_on(Mutant::CloseOnStaleConfiguration))
    }

    /// Starts to transfer the primary role to an in-sync backup. From then on this replica serves no writes or reads.
    /// Returns false if the transfer cannot start.
    pub fn transfer_primary(&mut self, to: Run) -> bool {
        let is_in_sync = self.configuration.as_ref().is_some_and(|known| known.in_sync.contains(&to)) && to != self.own;
        match &mut self.primary_state {
            // A primary that has not served yet may still have to wait for its predecessor.
            Some(primary_state)
                if primary_state.pending_change.is_none() && self.committed >= primary_state.barrier && is_in_sync =>
            {
                primary_state.pending_change = Some(Change::TransferPrimary(to));
                true
            }
            _ => false,
        }
    }

    /// Returns until when this replica may serve reads from its current state; `None` if it may not. A later read must
    /// check again.
    pub fn leased_until_ms(&self, now_ms: u64) -> Option<u64> {
        let (primary_state, configuration) = (self.primary_state.as_ref()?, self.configuration.as_ref()?);
        let is_transferring = matches!(primary_state.pending_change, Some(Change::TransferPrimary(_)));
        if self.committed < primary_state.barrier || is_transferring {
            return None;
        }
        let registry_lease_until_ms = self.is_alone().then_some(self.registry_lease_until_ms);
        let until_ms =
            [primary_state.leased_until_ms(configuration), registry_lease_until_ms].into_iter().flatten().min()?;
        (now_ms < until_ms || is_on(Mutant::ReadUnleased)).then_some(until_ms)
    }

    /// Returns the latest time such that all in-sync backups, or else the management group, have answered a request that
    /// this primary sent then or later. A read that arrived before that time needs no lease.
    pub fn confirmed_ms(&self) -> Option<u64> {
        self.leased_until_ms(0)?.checked_sub(self.timing.lease_ms)
    }

    /// Returns whether this primary holds its lease, or lacks it only because confirmations take long.
    pub fn is_in_contact(&self, now_ms: u64) -> bool {
        // A confirmation by the management group is a linearizable read, and the next starts when it has ended.
        let delay_ms = if self.is_alone() { 3 * self.delay_ms } else { self.delay_ms };
        self.leased_until_ms(now_ms.saturating_sub(delay_ms)).is_some()
    }

    /// Iterates over the entries to apply after `applied`, with their positions: the committed ones, and on an
    /// asynchronous primary also the acknowledged ones.
    pub fn ready_after(&self, applied: u64) -> impl Iterator<Item = (LogPosition, &Entry)> {
        let entries = (applied + 1..).zip(self.log.iter_from(applied + 1));
        let ready = entries.take_while(|(index, _)| *index <= self.committed.max(self.ahead));
        ready.map(|(index, entry)| (LogPosition { epoch: entry.epoch, index }, entry))
    }

    /// Removes the oldest applied entries until the log takes no more than `bytes_max`. A replica that lacks one of
    /// them needs a snapshot.
    pub fn compact(&mut self, applied: u64, bytes_max: usize) {
        self.log.compact(applied.min(self.committed), bytes_max);
    }

    /// Returns the commit index.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// Returns the position of the last entry.
    pub fn last(&self) -> LogPosition {
        self.log.last()
    }

    /// Returns the newest epoch that this replica has seen.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns whether this replica considers itself the primary and has committed all entries of earlier epochs.
    pub fn is_established_primary(&self) -> bool {
        self.primary_state.as_ref().is_some_and(|primary_state| self.committed >= primary_state.barrier)
    }

    /// Returns, on the primary, the first entry of its epoch. It must be applied before the primary serves.
    pub fn epoch_barrier(&self) -> Option<LogPosition> {
        self.primary_state
            .as_ref()
            .map(|primary_state| LogPosition { epoch: primary_state.epoch, index: primary_state.barrier })
    }

    /// Returns the best target for a transfer: the in-sync backup with the longest log.
    pub fn successor(&self) -> Option<Run> {
        let (primary_state, configuration) = (self.primary_state.as_ref()?, self.configuration.as_ref()?);
        let in_sync = primary_state.backups.iter().filter(|(run, _)| configuration.in_sync.contains(run));
        in_sync.max_by_key(|(_, backup)| backup.match_index).map(|(run, _)| *run)
    }

    /// Returns, on the primary, the match index of another replica.
    pub fn match_index(&self, run: Run) -> Option<u64> {
        self.primary_state.as_ref()?.backups.get(&run).map(|backup| backup.match_index)
    }

    /// Returns the approximate memory that the log takes.
    pub fn log_bytes(&self) -> usize {
        self.log.bytes()
    }

    /// Returns the newest known configuration.
    pub fn configuration(&self) -> Option<&Configuration> {
        self.configuration.as_ref()
    }
}
