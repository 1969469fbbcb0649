//! The ID that makes the retry of a write safe (D11).

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Identifies one write. The cluster applies a write once, however often it is retried with the same ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub Uuid);

impl RequestId {
    /// Returns a new ID that is greater than all IDs that this process has minted.
    pub fn mint() -> Self {
        Self(Uuid::now_v7())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d11_request_ids_increase() {
        let ids: Vec<_> = (0..1_000).map(|_| RequestId::mint()).collect();
        assert!(ids.windows(2).all(|pair| pair[0] < pair[1]));
    }
}
