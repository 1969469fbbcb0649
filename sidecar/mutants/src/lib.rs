//! Seeded bugs: each breaks one promise, and the simulator shows that its checkers find it (`make sim-mutants`).
//!
//! Only a build with `--cfg coterie_mutants`, which `tests/sim` makes, can switch one on. In every other build
//! [`is_on`] is the constant `false` and nothing of them is left. The same holds of rare branches ([`points`]).

pub mod points;

pub use points::{Point, rarely};

/// A bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Mutant {
    /// The log says that it has flushed, and has not.
    AcknowledgeBeforeFlush = 1,
    /// A release frees its lock, whoever's token it has.
    SkipFence,
    /// A write is done whatever its condition says.
    SkipCondition,
    /// A group's next member gets the id of the last one again once that has left.
    ReuseMemberIdentity,
    /// The next leader of a group leads in the term of the last.
    ReuseTerm,
    /// The last in the queue of candidates leads next.
    ElectOutOfTurn,
    /// A request that comes again is applied again.
    ForgetDeduplication,
    /// A leader answers linearizable reads without asking whether it still leads.
    ReadWithoutLease,
    /// A leader that is about to give its lead away goes on using its lease.
    KeepLeaseOnTransfer,
    /// A follower waits for the leader that it knew, however long that is silent.
    TrustSilentLeader,
    /// A session expires after an eighth of its time.
    ExpireEarly,
    /// Some events never get to those who watch.
    LoseEvent,
    /// A watch that is resumed begins with the event that was seen last.
    ReplayEvent,
    /// The commands of a round are applied in the opposite order.
    ApplyOutOfOrder,
    /// A vote is not kept on disk.
    ForgetVote,
    /// A snapshot leaves out the last entry of each map.
    CutSnapshotShort,
    /// A member whose volume is empty forms the cluster once more, and the others agree.
    FormTwice,
    /// A sign of life of a process counts as one of all leaders that were there.
    HideDeadPartition,
    /// A cluster acts by a version as soon as its leader knows it.
    RaiseEarly,
    /// A replica acts by the newest version that its program knows.
    ActByNewest,
    /// Some tasks that are done are given to another consumer.
    RepeatTask,
    /// A map takes what a former leader writes.
    IgnoreFence,
    /// Of a message that somebody may have got its sender is told that nobody did.
    DenyMessage,
    /// A sidecar grants and renews locks although its session's deadline has passed.
    VouchPastDeadline,
    /// A backup listens to a primary that another one has followed.
    ListenToDeposed,
    /// A primary acknowledges what no backup has.
    AcknowledgeAlone,
    /// A backup takes what lies behind a gap.
    SkipGap,
    /// A backup that is silent counts no more before that is recorded.
    DropUnrecorded,
    /// Whoever takes over forgets what it had not applied.
    ForgetTail,
    /// Whoever takes over does not wait for what it promised.
    ServeAtOnce,
    /// A primary reads alone whatever the others have promised.
    ReadUnleased,
    /// A newcomer counts only once it is recorded as in sync.
    CountLate,
    /// Any replica may take over.
    TakeOverOutOfSync,
    /// A partition comes back to a process in the same epoch.
    KeepEpoch,
    /// A replica ends by what was recorded before it came back.
    EndUnaware,
    /// A primary that was ahead of all others keeps its state when another one leads.
    KeepAhead,
    /// A primary gives the lead away while it is ahead.
    HandOverAhead,
}

impl Mutant {
    /// Those of primary-backup: the model finds them.
    pub const PRIMARY_BACKUP: [Self; 9] = [
        Self::ListenToDeposed,
        Self::AcknowledgeAlone,
        Self::SkipGap,
        Self::DropUnrecorded,
        Self::ForgetTail,
        Self::ServeAtOnce,
        Self::ReadUnleased,
        Self::CountLate,
        Self::TakeOverOutOfSync,
    ];

    /// Those of moving a partition in memory: the same model finds them.
    pub const MOVES: [Self; 2] = [Self::KeepEpoch, Self::EndUnaware];

    /// Those of a primary that acknowledges before its backups have it: the same model finds them.
    pub const AHEAD: [Self; 2] = [Self::KeepAhead, Self::HandOverAhead];

    /// Those that the simulator finds.
    pub const ALL: [Self; 24] = [
        Self::AcknowledgeBeforeFlush,
        Self::SkipFence,
        Self::SkipCondition,
        Self::ReuseMemberIdentity,
        Self::ReuseTerm,
        Self::ElectOutOfTurn,
        Self::ForgetDeduplication,
        Self::ReadWithoutLease,
        Self::KeepLeaseOnTransfer,
        Self::TrustSilentLeader,
        Self::ExpireEarly,
        Self::LoseEvent,
        Self::ReplayEvent,
        Self::ApplyOutOfOrder,
        Self::ForgetVote,
        Self::CutSnapshotShort,
        Self::FormTwice,
        Self::HideDeadPartition,
        Self::RaiseEarly,
        Self::ActByNewest,
        Self::RepeatTask,
        Self::IgnoreFence,
        Self::DenyMessage,
        Self::VouchPastDeadline,
    ];
}

/// Whether this bug is there.
#[cfg(not(coterie_mutants))]
#[must_use]
#[inline(always)]
pub const fn is_on(_: Mutant) -> bool {
    false
}

#[cfg(coterie_mutants)]
pub use switch::{is_on, switch_on};

#[cfg(coterie_mutants)]
mod switch {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::Mutant;

    static ON: AtomicU8 = AtomicU8::new(0);

    /// Has this bug, and no other, in all that this process runs.
    pub fn switch_on(mutant: Mutant) {
        ON.store(mutant as u8, Ordering::Relaxed);
    }

    /// Whether this bug is there.
    #[must_use]
    pub fn is_on(mutant: Mutant) -> bool {
        ON.load(Ordering::Relaxed) == mutant as u8
    }
}
