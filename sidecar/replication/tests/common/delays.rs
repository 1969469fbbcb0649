//! Answers that arrive late, and disks that stall.

use std::collections::BTreeSet;

use coterie_env::Spawn;
use coterie_env::spawn::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

/// Holds back the answers to appends. Answers to heartbeats and votes are lost meanwhile.
#[derive(Clone, Default)]
pub struct Answers(watch::Sender<Option<Holding>>);

struct Holding {
    /// Replicas whose next answer may pass.
    released: BTreeSet<u64>,
    last_answered: Instant,
}

impl Answers {
    pub fn hold(&self) {
        self.0.send_replace(Some(Holding { released: BTreeSet::new(), last_answered: Instant::now() }));
    }

    pub fn are_held(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub fn release_one(&self, node: u64) {
        self.0.send_modify(|holding| _ = holding.as_mut().unwrap().released.insert(node));
    }

    /// No message that was sent after this time has been answered.
    pub fn last_answered(&self) -> Instant {
        self.0.borrow().as_ref().unwrap().last_answered
    }

    /// Waits until the answer of `node` to a message of the time `sent` may pass.
    pub(super) async fn pass(&self, node: u64, sent: Option<Instant>) {
        let may_pass = |holding: &Option<Holding>| holding.as_ref().is_none_or(|it| it.released.contains(&node));
        self.0.subscribe().wait_for(may_pass).await.unwrap();
        self.0.send_modify(|holding| {
            if let (Some(holding), Some(sent)) = (holding, sent) {
                holding.released.remove(&node);
                holding.last_answered = holding.last_answered.max(sent);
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
        coterie_env::real().spawn.spawn(name, task);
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
        coterie_env::real().spawn.dedicated(name, Box::pin(stalling));
    }
}
