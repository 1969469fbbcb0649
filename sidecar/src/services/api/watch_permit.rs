//! What a call holds while it stays open.

use coterie_env::Charge;
use tokio::sync::OwnedSemaphorePermit;

/// The place of a watch, or of another call that stays open, among those of its sidecar, and its memory.
pub struct WatchPermit {
    pub(super) _permit: OwnedSemaphorePermit,
    pub(super) _open: Charge,
}
