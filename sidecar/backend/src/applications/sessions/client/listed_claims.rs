//! The claims that the partition's leader has listed with its last confirmation of a session.
//!
//! A watch reports at once that a claim was removed by force. But after an outage the session may be confirmed again
//! before that watch has resumed. The list keeps such a confirmation from extending the claim.

use std::sync::{Mutex, MutexGuard};

use coterie_core::Revision;
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer::SessionClaims;

/// The newest list of one session. Its IDs are sorted.
#[derive(Debug, Default)]
pub struct ListedClaims(Mutex<SessionClaims>);

impl ListedClaims {
    pub(super) fn update(&self, mut claims: SessionClaims) {
        claims.ids.sort_unstable();
        let mut newest = self.lock();
        if claims.revision >= newest.revision && !is_on(Mutant::MissForcedRelease) {
            *newest = claims;
        }
    }

    /// Returns whether a member ID or token that the session had at `revision` is known to have ended.
    pub fn has_ended(&self, id: u64, revision: Revision) -> bool {
        let newest = self.lock();
        newest.revision >= revision.0 && newest.ids.binary_search(&id).is_err()
    }

    /// Returns the IDs, unless the list is older than `revision`.
    pub(crate) fn ids_since(&self, revision: Revision) -> Option<Vec<u64>> {
        let newest = self.lock();
        (newest.revision >= revision.0).then(|| newest.ids.clone())
    }

    fn lock(&self) -> MutexGuard<'_, SessionClaims> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_has_ended_once_a_list_that_is_not_older_omits_it() {
        let listed = ListedClaims::default();
        listed.update(SessionClaims { revision: 20, ids: vec![12, 7] });
        listed.update(SessionClaims { revision: 10, ids: vec![7, 9] });
        assert_eq!([7, 9, 12, 21].map(|id| listed.has_ended(id, Revision(id))), [false, true, false, false]);
    }
}
