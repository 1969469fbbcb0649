//! Delayed responses and stalled disks.

use std::collections::BTreeSet;

use coterie_env::Spawn;
use coterie_env::spawn::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

/// Holds back the responses to appends. Responses to heartbeats and votes are lost meanwhile.
#[derive(Clone, Default)]
pub struct ResponseGate(watch::Sender<Option<Holding>>);

struct Holding {
    /// The replicas whose next response may pass.
    released: BTreeSet<u64>,
    last_acked_send_time: Instant,
}

impl ResponseGate {
    pub fn hold(&self) {
        self.0.send_replace(Some(Holding { released: BTreeSet::new(), last_acked_send_time: Instant::now() }));
    }

    pub fn are_held(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub fn release_all(&self) {
        self.0.send_replace(None);
    }

    pub fn release_one(&self, node: u64) {
        self.0.send_modify(|holding| _ = holding.as_mut().unwrap().released.insert(node));
    }

    /// Returns the send time of the newest message whose response has passed.
    pub fn last_acked_send_time(&self) -> Instant {
        self.0.borrow().as_ref().unwrap().last_acked_send_time
    }

    /// Waits until the response of `node` to a message sent at `sent` may pass.
    pub(super) async fn pass(&self, node: u64, sent: Option<Instant>) {
        let may_pass = |holding: &Option<Holding>| holding.as_ref().is_none_or(|it| it.released.contains(&node));
        self.0.subscribe().wait_for(may_pass).await.unwrap();
        self.0.send_modify(|holding| {
            if let (Some(holding), Some(sent)) = (holding, sent) {
                holding.released.remove(&node);
                holding.last_acked_send_time = holding.last_acked_send_time.max(sent);
            }
        });
    }
}

/// Stops the threads that write to the disk.
#[derive(Clone, Default)]
pub struct DiskStall(watch::Sender<bool>);

impl DiskStall {
    pub fn set(&self, is_stalled: bool) {
        self.0.send_replace(is_stalled);
    }
}

impl Spawn for DiskStall {
    fn spawn(&self, name: &'static str, task: BoxFuture) {
        super::time::env().spawn.spawn(name, task);
    }

    fn dedicated(&self, name: &'static str, mut task: BoxFuture) {
        let stall = self.0.clone();
        let stalling = async move {
            let mut changes = stall.subscribe();
            loop {
                let is_stalled = *changes.borrow_and_update();
                tokio::select! {
                    biased;
                    _ = changes.changed() => {}
                    () = &mut task, if !is_stalled => return,
                }
            }
        };
        super::time::env().spawn.dedicated(name, Box::pin(stalling));
    }
}
