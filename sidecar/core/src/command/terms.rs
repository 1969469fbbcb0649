//! The recent terms of a group, and why each has ended.

use serde::{Deserialize, Serialize};

use crate::ids::{MemberId, MemberName, Term};

/// One term of a group. Times are Unix milliseconds, by the clock of the partition's leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermRecord {
    /// The term.
    pub term: Term,
    /// Its leader.
    pub leader: MemberId,
    /// The leader's sidecar.
    pub sidecar: MemberName,
    /// When it began.
    pub elected_ms: u64,
    /// When and why it ended; `None` while it lasts.
    pub end: Option<(u64, TermEnd)>,
    /// The reason with which the leader was asked to step down, or was evicted; empty if there is none.
    pub reason: String,
}

/// Why a term has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TermEnd {
    /// The leader left the group at an application's request.
    Left,
    /// The leader's sidecar made it leave.
    Absent(Absence),
    /// The session of the leader's sidecar expired.
    SessionExpired,
    /// The leader's sidecar stopped, and closed its session.
    SessionClosed,
    /// The leader was evicted.
    Evicted,
    /// The leader released its leadership.
    SteppedDown,
    /// The leader was asked to release, and did not in time.
    ReleaseTimedOut,
    /// The partition was recovered or restored, which ends all sessions.
    Recovered,
}

/// Why a sidecar makes one of its members leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Absence {
    /// The application's stream closed.
    StreamClosed,
    /// The application did not renew its lease.
    LeaseExpired,
    /// The application failed its probe.
    ProbeFailed,
    /// The sidecar drains.
    Drained,
}

impl TermEnd {
    /// All causes.
    pub const ALL: [Self; 11] = [
        Self::Left,
        Self::Absent(Absence::StreamClosed),
        Self::Absent(Absence::LeaseExpired),
        Self::Absent(Absence::ProbeFailed),
        Self::Absent(Absence::Drained),
        Self::SessionExpired,
        Self::SessionClosed,
        Self::Evicted,
        Self::SteppedDown,
        Self::ReleaseTimedOut,
        Self::Recovered,
    ];

    /// Returns the stable label, for the API, logs and metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Left => "left",
            Self::Absent(Absence::StreamClosed) => "stream_closed",
            Self::Absent(Absence::LeaseExpired) => "lease_expired",
            Self::Absent(Absence::ProbeFailed) => "probe_failed",
            Self::Absent(Absence::Drained) => "drained",
            Self::SessionExpired => "session_expired",
            Self::SessionClosed => "session_closed",
            Self::Evicted => "evicted",
            Self::SteppedDown => "stepped_down",
            Self::ReleaseTimedOut => "release_timed_out",
            Self::Recovered => "recovered",
        }
    }
}
