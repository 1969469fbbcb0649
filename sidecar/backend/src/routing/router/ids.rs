//! Generates the request IDs of the sidecar's own requests (D11).

use std::sync::Mutex;

use coterie_core::RequestId;
use coterie_env::Random;
use coterie_env::random::uuid_v7;

use crate::base::limits::{CLIENT_IDS, CLOCK_BACK_MS_MAX, REQUESTS_PER_CLIENT_ID};

/// Mints request IDs that rise with the wall clock.
///
/// After the clock is set far back, IDs that continue from the newest would be rejected as ahead of time, and lower
/// ones as expired. The generator then switches to new client IDs.
pub(super) struct RequestIdGenerator {
    clients: [u128; CLIENT_IDS],
    last: Mutex<MintProgress>,
}

/// The generator's progress.
struct MintProgress {
    minted: usize,
    newest_ms: u64,
    /// How often the client IDs were replaced.
    epoch: u128,
}

impl RequestIdGenerator {
    pub(super) fn new(random: &dyn Random, wall_ms: u64) -> Self {
        let clients = std::array::from_fn(|_| uuid_v7(random, wall_ms));
        Self { clients, last: Mutex::new(MintProgress { minted: 0, newest_ms: wall_ms, epoch: 0 }) }
    }

    pub(super) fn mint(&self, random: &dyn Random, wall_ms: u64) -> RequestId {
        let mut last = self.last.lock().expect("no panic while the lock is held");
        if wall_ms.saturating_add(CLOCK_BACK_MS_MAX) < last.newest_ms {
            last.newest_ms = wall_ms;
            last.epoch += 1;
        }
        last.newest_ms = last.newest_ms.max(wall_ms);
        // Use each client for a run of requests, so that its deduplication state is still cached in the partition.
        let client = self.clients[last.minted / REQUESTS_PER_CLIENT_ID % CLIENT_IDS].wrapping_add(last.epoch);
        last.minted = last.minted.wrapping_add(1);
        RequestId { client, request: uuid_v7(random, last.newest_ms) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::atomic::{AtomicU64, Ordering};

    use coterie_env::Random;

    use super::*;

    struct Counting(AtomicU64);

    impl Random for Counting {
        fn next_u64(&self) -> u64 {
            self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed)
        }
    }

    const NOW_MS: u64 = 1_700_000_000_000;

    fn minted(ids: &RequestIdGenerator, random: &Counting, wall_ms: u64) -> Vec<RequestId> {
        (0..CLIENT_IDS * REQUESTS_PER_CLIENT_ID).map(|_| ids.mint(random, wall_ms)).collect()
    }

    fn clients(ids: &[RequestId]) -> BTreeSet<u128> {
        ids.iter().map(|id| id.client).collect()
    }

    #[test]
    fn d11_ids_do_not_fall_when_the_clock_is_set_back_a_little() {
        let random = Counting(AtomicU64::new(1));
        let ids = RequestIdGenerator::new(&random, NOW_MS);
        let before = minted(&ids, &random, NOW_MS);
        let after = minted(&ids, &random, NOW_MS - CLOCK_BACK_MS_MAX);
        assert_eq!(clients(&before), clients(&after));
        assert!(after.iter().all(|id| id.issued_ms() == NOW_MS));
    }

    #[test]
    fn d11_client_ids_are_replaced_when_the_clock_is_set_back_far() {
        let random = Counting(AtomicU64::new(1));
        let ids = RequestIdGenerator::new(&random, NOW_MS);
        let before = minted(&ids, &random, NOW_MS);
        let right_ms = NOW_MS - CLOCK_BACK_MS_MAX - 1;
        let after = minted(&ids, &random, right_ms);
        assert!(after.iter().all(|id| id.issued_ms() == right_ms));
        assert_eq!(clients(&after).len(), CLIENT_IDS, "client IDs are replaced once, not per request");
        assert!(clients(&before).is_disjoint(&clients(&after)));
    }
}
