//! Recovers a partition that has permanently lost its quorum and continues from one surviving replica.
//!
//! The last acknowledged writes may be lost, together with the terms, tokens, revisions and sessions that they issued.
//! So that none is issued twice, every counter jumps to a value that cannot have been reached (D4):
//!
//! ```text
//!   term     | generation: 24 bits | recoveries: 8 | elections: 32 |
//!   revision                       | recoveries: 8 | commands: 32, and more |
//!   task attempt                   | recoveries: 8 | attempts: 20 |
//! ```
//!
//! All sessions end, because the surviving state may name outdated leaders, lock holders and task holders.
//! Applications are notified of the loss and join again.

use super::context::ApplyContext;
use super::{Machine, Role};
use crate::code::limit_reached;
use crate::command::{LeaveReason, Outcome, Reply};
use crate::ids::{GENERATIONS_MAX, Revision, SessionId, TERM_BITS, Term};
use crate::registry::ClusterRegistry;
use crate::validate;

/// The bits of a term that count elections between two recoveries. Revisions jump by the same power of two.
const JUMP_BITS: u32 = 32;
/// The most recoveries of one partition: they take the rest of [`TERM_BITS`].
const RECOVERIES_MAX: u64 = (1 << (TERM_BITS - JUMP_BITS)) - 1;
/// The jump of generations: more than the lost registry can have been ahead.
const GENERATIONS_JUMP: u64 = 1 << 10;
/// The jump of task attempts. An attempt has no bits for a larger one.
pub(super) const ATTEMPTS_JUMP: u32 = 1 << 20;

impl Machine {
    /// Returns the number of this partition's last recovery; 0 if it had none. Each recovery may have lost acknowledged
    /// writes.
    pub fn recoveries(&self) -> u64 {
        (self.term_floor.0 >> JUMP_BITS) & RECOVERIES_MAX
    }

    /// Applies the recovery with this number, at most once. Numbers may be skipped, because another replica may have
    /// applied an earlier one.
    pub(super) fn recover(&mut self, context: &mut ApplyContext, recovery: u64) -> Outcome {
        let Some(jumps @ 1..) = recovery.checked_sub(self.recoveries()) else { return Ok(Reply::Done) };
        if recovery > RECOVERIES_MAX {
            let message =
                format!("a partition is recovered {RECOVERIES_MAX} times at most: make another partition group");
            return Err(limit_reached(message));
        }
        let floor = Term((self.term_floor.0 >> TERM_BITS << TERM_BITS) | (recovery << JUMP_BITS));
        self.fence_lost_history(context, floor, jumps as u32);
        self.revision = Revision(self.revision.0 + (jumps << JUMP_BITS));
        if self.role == Role::Management {
            self.registry.recover(jumps);
        }
        Ok(Reply::Done)
    }

    /// Continues terms and tokens in a later generation, for applications that come from another partition group.
    pub(super) fn raise_terms(&mut self, generation: u64) -> Outcome {
        self.check_holds_primitives()?;
        validate::in_range("generation", generation, 0..=GENERATIONS_MAX - 1, "")?;
        // A lock that has moved here may have brought the generation already, but not to the groups.
        if generation > 0 && generation >= self.term_floor.0 >> TERM_BITS {
            self.set_term_floor(Term((generation << TERM_BITS) | (self.term_floor.0 % (1 << TERM_BITS))));
        }
        Ok(Reply::Done)
    }

    fn set_term_floor(&mut self, floor: Term) {
        self.term_floor = floor;
        for group in self.groups.values_mut() {
            std::sync::Arc::make_mut(group).terms_from = floor;
        }
    }

    /// Ends all sessions, continues terms above `floor`, and jumps the attempts of tasks.
    pub(super) fn fence_lost_history(&mut self, context: &mut ApplyContext, floor: Term, attempt_jumps: u32) {
        self.set_term_floor(floor);
        let sessions: Vec<SessionId> = self.sessions.live().keys().copied().collect();
        self.end_sessions(context, &sessions, &LeaveReason::SessionExpired);
        self.queues.recover(attempt_jumps);
    }
}

impl ClusterRegistry {
    /// Marks the records as uncertain, because members may have acted on later records that are lost.
    pub(super) fn recover(&mut self, jumps: u64) {
        self.ended_generations += jumps * GENERATIONS_JUMP;
        self.unknown_generations = self.ended_generations;
        for partition in self.partition_groups.values_mut().flat_map(|group| &mut group.partitions) {
            let Some(configuration) = partition.configuration.as_mut() else {
                // The partition may have moved since. No member drops its replica until the partition's leader confirms
                // the voters.
                partition.previous_voters.get_or_insert_with(|| partition.replicas.clone());
                partition.is_unconfirmed = true;
                continue;
            };
            // The in-sync set cannot be trusted, so it becomes empty and the partition starts a new generation.
            configuration.version += jumps << JUMP_BITS;
            configuration.epoch += jumps << JUMP_BITS;
            configuration.losses += u64::from(!configuration.in_sync.is_empty());
            configuration.in_sync.clear();
        }
    }
}
