//! What this sidecar holds for its applications: sessions, group memberships, locks, consumers, receivers and the
//! waiters of rate limiters.

mod liveness;
pub mod locks;
pub mod messages;
pub mod presence;
pub mod rate_limiters;
pub mod sessions;
pub mod tasks;
