//! The causes of lost sessions and claims, and how a log line names what was held. docs/operations/losses.md explains
//! each cause to users.

use std::fmt::Write as _;

use coterie_core::Primitive;

/// The primitives that one log line names.
const NAMED_MAX: usize = 8;

/// Why a sidecar's session was suspended or lost, or one of its claims has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossCause {
    /// This process did not run when its keep-alives were due.
    Paused,
    /// The keep-alives did not reach the partition's leader.
    Unreachable,
    /// A replica has answered that the partition has no leader with a quorum.
    NoQuorum,
    /// The partition ended the session before its time: it was recovered, restored or deleted, or lost its memory.
    Reset,
    /// Another client has removed the claim.
    Removed,
    /// The partition group's rules do not allow this sidecar a session.
    Forbidden,
}

impl LossCause {
    /// The causes that can suspend a session.
    pub const OF_SUSPENSIONS: [Self; 4] = [Self::Paused, Self::Unreachable, Self::NoQuorum, Self::Forbidden];
    /// The causes that can end a session.
    pub const OF_LOSSES: [Self; 5] = [Self::Paused, Self::Unreachable, Self::Reset, Self::Removed, Self::Forbidden];

    /// Returns the word for this cause in logs and metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Paused => "paused",
            Self::Unreachable => "unreachable",
            Self::NoQuorum => "no_quorum",
            Self::Reset => "reset",
            Self::Removed => "removed",
            Self::Forbidden => "forbidden",
        }
    }
}

/// Why a partition's leader has expired a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiryCause {
    /// No keep-alive has arrived for the session's timeout.
    Silent,
    /// The same, and the sidecar has started again since.
    Restarted,
}

impl ExpiryCause {
    /// Every cause.
    pub const ALL: [Self; 2] = [Self::Silent, Self::Restarted];

    /// Returns the word for this cause in logs and metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Restarted => "restarted",
        }
    }
}

/// What a sidecar has noticed since a session was last confirmed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Symptoms {
    /// The time since the last confirmed keep-alive was sent.
    pub(super) silent_ms: u64,
    /// How much of that time this process did not run, at least.
    pub(super) paused_ms: u64,
    /// Whether a keep-alive has failed.
    pub(super) has_failed: bool,
    /// Whether the last replica that answered knew no leader with a quorum.
    pub(super) lacks_quorum: bool,
    /// Whether a member has denied a keep-alive.
    pub(super) is_denied: bool,
}

impl Symptoms {
    /// Returns why a session with this timeout was not confirmed in time.
    pub(super) fn cause(&self, ttl_ms: u64) -> LossCause {
        // A pause makes the keep-alive in flight fail too. One of a whole interval is the cause of that.
        match self {
            Self { is_denied: true, .. } => LossCause::Forbidden,
            Self { paused_ms, .. } if *paused_ms >= ttl_ms / 3 => LossCause::Paused,
            Self { lacks_quorum: true, .. } => LossCause::NoQuorum,
            Self { has_failed: true, .. } => LossCause::Unreachable,
            Self { .. } => LossCause::Paused,
        }
    }
}

/// Names the first primitives for a log line, such as `group workers, lock nightly`.
pub(super) fn describe_held(mut primitives: impl Iterator<Item = Primitive>) -> String {
    let named = primitives.by_ref().take(NAMED_MAX).map(|it| format!("{} {}", it.kind.label(), it.name));
    let mut text = named.collect::<Vec<_>>().join(", ");
    if let others @ 1.. = primitives.count() {
        let _ = write!(text, " and {others} more");
    }
    text
}

#[cfg(test)]
mod tests {
    use coterie_core::LockName;

    use super::*;

    #[test]
    fn a_long_pause_explains_the_failures_that_came_with_it() {
        let failed = Symptoms { has_failed: true, paused_ms: 999, ..Symptoms::default() };
        assert_eq!(failed.cause(3_000), LossCause::Unreachable);
        assert_eq!(Symptoms { lacks_quorum: true, ..failed }.cause(3_000), LossCause::NoQuorum);
        assert_eq!(Symptoms { lacks_quorum: true, paused_ms: 1_000, ..failed }.cause(3_000), LossCause::Paused);
    }

    #[test]
    fn a_line_names_a_bounded_number_of_primitives() {
        let locks = |count| describe_held((0..count).map(|n: u32| (&LockName::from(&*n.to_string())).into()));
        assert_eq!([locks(0), locks(2)], ["", "lock 0, lock 1"]);
        assert!(locks(100).ends_with("lock 7 and 92 more"));
    }
}
