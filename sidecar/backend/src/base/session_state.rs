//! The state of a session, which watches report too.

/// The state of a session, as its client sees it (S38).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionState {
    /// The last keep-alive was confirmed in time.
    Live,
    /// No keep-alive was confirmed in time. Events may be stale, and the session may become live again or lost.
    Suspended,
    /// The session has ended, and everything that it held is released.
    Lost,
}
