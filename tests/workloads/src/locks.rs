//! Lock clients. They acquire, renew and release a lock, abandon it, or release it after it has expired. One more
//! client for each sidecar keeps a lock as long as it can, so that a hold outlasts the sidecar's session. Others hold
//! shares: of a semaphore, and of a lock with readers and writers.

use std::sync::Arc;
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::locks_client::LocksClient;
use tonic::transport::Channel;

use crate::call::{TIMEOUT, pace, request};
use crate::checkers::locks::{Hold, Share};
use crate::context::{Actor, ClientContext};
use crate::rng::SeededRng;

const CLIENTS: usize = 2;
const LOCKS: u64 = 3;
const SHARING_CLIENTS: usize = 2;
/// The lease of the kept lock. It is longer than any fault, so the session expires first.
const KEPT_TTL_MS: u64 = 20_000;

/// Starts the lock clients for one sidecar.
pub fn start(context: &ClientContext) {
    for number in 1..=CLIENTS {
        let actor = context.client(&format!("lock-{number}"));
        let locks = LocksClient::new(context.channel());
        tokio::spawn(Client { actor, locks }.run(|rng| (format!("lock-{}", rng.below(LOCKS)), None)));
    }
    for number in 1..=SHARING_CLIENTS {
        let actor = context.client(&format!("share-{number}"));
        tokio::spawn(Client { actor, locks: LocksClient::new(context.channel()) }.run(random_share));
    }
    start_keeper(context, "lock-keeper", "kept");
}

/// Starts a client that keeps a lock as long as it can.
pub fn start_keeper(context: &ClientContext, client: &str, lock: &'static str) {
    tokio::spawn(Client { actor: context.client(client), locks: LocksClient::new(context.channel()) }.keep(lock));
}

fn random_share(rng: &SeededRng) -> (String, Option<Share>) {
    let (lock, share) = match rng.below(12) {
        0 => ("read-write", None),
        1..4 => ("read-write", Some(Share { permits: 1, of: None })),
        _ => ("semaphore", Some(Share { permits: rng.choose(&[1, 1, 2]), of: Some(rng.choose(&[2, 3, 3])) })),
    };
    (lock.to_owned(), share)
}

/// Returns the fields `token` and `share` that name a hold in a request.
fn token_and_share(hold: &Hold) -> (u64, u64) {
    if hold.share.is_some() { (0, hold.token) } else { (hold.token, 0) }
}

struct Client {
    actor: Arc<Actor>,
    locks: LocksClient<Channel>,
}

impl Client {
    async fn run(mut self, choose: fn(&SeededRng) -> (String, Option<Share>)) {
        while !self.actor.observations().is_stopping {
            self.actor.rest(5, 300).await;
            let (lock, share) = choose(&self.actor.rng);
            let ttl_ms = 1_000 + self.actor.rng.below(1_500);
            if let Some(hold) = self.acquire(lock, share, ttl_ms).await {
                self.hold_and_release(hold).await;
            }
        }
    }

    /// Keeps renewing the last hold, even after a failure, and competes for the lock whenever a renewal fails.
    async fn keep(mut self, lock: &str) {
        let mut last = None;
        while !self.actor.observations().is_stopping {
            self.actor.rest(100, 400).await;
            match last {
                Some(hold) if self.renew(hold).await => {}
                _ => last = self.acquire(lock.to_owned(), None, KEPT_TTL_MS).await.or(last),
            }
        }
    }

    /// Renews a recorded hold. Returns false if the renewal is rejected or times out.
    async fn renew(&mut self, number: usize) -> bool {
        let hold = self.actor.observations().holds[number].clone();
        let ((token, share), lock) = (token_and_share(&hold), hold.lock);
        let requested_ms = self.actor.now_ms();
        let message = v1::RenewLockRequest { lock: lock.clone(), token, share, ..Default::default() };
        let call = self.locks.renew(request(message, TIMEOUT));
        let Some(renewed) = self.actor.call(&format!("renew {lock}"), TIMEOUT, call).await else { return false };
        self.actor.note(&format!("renewed {lock} token={token} share={share} for {} ms", renewed.ttl_ms));
        let hold = &mut self.actor.observations().holds[number];
        hold.until_ms = hold.until_ms.max(requested_ms + renewed.ttl_ms);
        hold.had_zero_ttl |= renewed.ttl_ms == 0;
        true
    }

    /// Acquires a lock. Returns the index of the hold in the history.
    async fn acquire(&mut self, lock: String, share: Option<Share>, ttl_ms: u64) -> Option<usize> {
        let wait = Duration::from_millis(self.actor.rng.choose(&[0, 400, 1_500]));
        let timeout = TIMEOUT + wait;
        let wait_ms = u64::try_from(wait.as_millis()).expect("short");
        let (permits, of) = share.map_or((0, 0), |share| (share.permits, share.of.unwrap_or_default()));
        let message = v1::AcquireRequest { lock: lock.clone(), wait_ms, ttl_ms, permits, of, ..Default::default() };
        let requested_ms = self.actor.now_ms();
        let call = self.locks.acquire(request(message, timeout));
        let granted = self.actor.call(&format!("acquire {lock}"), timeout, call).await?;
        let v1::AcquireResponse { token, ttl_ms, share: id, .. } = granted;
        self.actor.note(&format!("holds {lock} token={token} share={id} for {ttl_ms} ms"));
        // A sidecar of an earlier release ignores the permits, and grants the whole lock with its token.
        let (token, share) = if token == 0 { (id, share) } else { (token, None) };
        let (client, granted_ms, until_ms) = (self.actor.name.clone(), self.actor.now_ms(), requested_ms + ttl_ms);
        let mut observations = self.actor.observations();
        observations.holds.push(Hold {
            lock,
            client,
            token,
            share,
            granted_ms,
            until_ms,
            released_ms: None,
            had_zero_ttl: ttl_ms == 0,
        });
        Some(observations.holds.len() - 1)
    }

    async fn hold_and_release(&mut self, number: usize) {
        let hold = self.actor.observations().holds[number].clone();
        let ((token, share), lock) = (token_and_share(&hold), hold.lock);
        // The guarantee counts from before the acquire, which may have waited long, so the client renews at once.
        for renewal in 0..=self.actor.rng.below(3) {
            if renewal > 0 {
                pace(self.actor.rng.millis(20, 600)).await;
            }
            if !self.renew(number).await {
                break;
            }
        }
        match self.actor.rng.below(4) {
            // The client abandons the lock.
            0 => return,
            // The client releases late, possibly after the lease has expired.
            1 => pace(self.actor.rng.millis(1_000, 4_000)).await,
            _ => pace(self.actor.rng.millis(5, 500)).await,
        }
        self.actor.observations().holds[number].released_ms = Some(self.actor.now_ms());
        let message = v1::ReleaseLockRequest { lock: lock.clone(), token, share, ..Default::default() };
        let call = self.locks.release(request(message, TIMEOUT));
        let what = format!("release {lock} token={token} share={share}");
        if self.actor.call(&what, TIMEOUT, call).await.is_some() {
            self.actor.note(&what);
        }
    }
}
