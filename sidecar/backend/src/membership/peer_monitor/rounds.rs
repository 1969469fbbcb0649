//! Schedules the hellos. Each peer has at most one in flight, so a slow or dead peer delays no other.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_core::MemberName;
use coterie_replication::Ticker;
use futures_util::future::join_all;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::PeerMonitor;
use crate::base::limits;
use crate::transport::client::Peers;

impl PeerMonitor {
    /// Sends hellos to all peers that have an address, until the process stops.
    pub async fn run(self, peers: Peers, ticker: Ticker, stop: CancellationToken) {
        let repeat = async {
            loop {
                tokio::select! {
                    biased;
                    () = self.0.next_round.notified() => {
                        self.in_flight().values_mut().for_each(|is_outdated| *is_outdated = true);
                    }
                    () = ticker.next_multiple(Duration::from_millis(limits::HELLO_INTERVAL_MS)) => {}
                }
                self.start_hellos(&peers);
                self.forget_silent_clients();
            }
        };
        stop.run_until_cancelled(futures_util::future::join(self.send_hellos(&peers), repeat)).await;
    }

    /// Sends one round of hellos, and waits until each is checked or its peer has proved silent.
    pub(crate) async fn send_hellos(&self, peers: &Peers) {
        join_all(self.start_hellos(peers)).await;

        self.0.rounds.fetch_add(1, Ordering::AcqRel);
        self.forget_silent_clients();
    }

    /// Sends a hello to each peer that has none in flight. Each receiver wakes when its hello has ended.
    fn start_hellos(&self, peers: &Peers) -> Vec<oneshot::Receiver<()>> {
        let (mut members, mut in_flight) = (peers.members(), self.in_flight());
        members.retain(|member| !in_flight.contains_key(member));
        in_flight.extend(members.iter().map(|member| (member.clone(), false)));
        drop(in_flight);

        let start = |member| {
            let (ended, receiver) = oneshot::channel();
            peers.spawn_until_stop("hello", Box::pin(self.clone().exchange(peers.clone(), member, ended)));
            receiver
        };
        members.into_iter().map(start).collect()
    }

    /// Sends a hello, and another at once if there has been news meanwhile.
    async fn exchange(self, peers: Peers, member: MemberName, ended: oneshot::Sender<()>) {
        let mut ended = Some(ended);
        loop {
            self.send_hello(peers.clone(), member.clone()).await;
            drop(ended.take());

            let mut in_flight = self.in_flight();
            if !in_flight.get_mut(&member).is_some_and(std::mem::take) {
                in_flight.remove(&member);
                return;
            }
        }
    }

    fn forget_silent_clients(&self) {
        let now_ms = self.0.env.clock.monotonic_ms();
        self.lock().retain(|_, state| state.identity.voter || state.is_recent(now_ms));
        self.notify_changed();
    }

    fn in_flight(&self) -> MutexGuard<'_, BTreeMap<MemberName, bool>> {
        self.0.in_flight.lock().expect("no panic while the lock is held")
    }
}
