//! Applications that own shards through client sidecars. They share this process, and so one clock.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use coterie_bench::load::MEMBERS;
use coterie_bench::machine;
use coterie_cli::local::{LocalCluster, Plan, READY_TIMEOUT, standard_groups};
use coterie_client::{Client, Group, Shard};
use coterie_core::tenancy::ClientIdentity;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

/// The pods that share the shards. One more sidecar serves the extra pod of a rollout.
pub(crate) const PODS: usize = 10;
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Three members with mTLS, and the client sidecars.
pub(crate) struct Sidecars {
    cluster: LocalCluster,
    clients: Vec<Client>,
}

impl Sidecars {
    pub(crate) async fn start(program: &Path) -> Result<Self> {
        let plan = Plan { sidecar: Some(program.to_owned()), ..Plan::new(MEMBERS) };
        let voters = plan.members.clone();
        let cluster = LocalCluster::prepare(&plan.configure(move |_, builder| standard_groups(&voters, builder)))?;
        (0..MEMBERS).try_for_each(|index| cluster.spawn(index))?;
        cluster.wait_ready(READY_TIMEOUT).await?;

        let (identity, mut clients) = (ClientIdentity::new("bench", "default"), Vec::new());
        for pod in 0..=PODS {
            let index = cluster.add_client(&format!("pod-{pod}"), &identity, |builder| builder)?;
            cluster.spawn(index)?;
            cluster.wait_member(index, READY_TIMEOUT).await?;
            clients.push(Client::connect(&cluster.endpoint(index))?);
        }
        Ok(Self { cluster, clients })
    }

    /// Returns the CPU time of the members and the client sidecars together.
    pub(crate) fn cpu(&self) -> Result<Duration> {
        (0..=MEMBERS + PODS).map(|index| machine::cpu(self.cluster.pid(index).context("a sidecar has exited")?)).sum()
    }

    pub(crate) fn kill(&self, pod: usize) -> Result<()> {
        self.cluster.kill(MEMBERS + pod)
    }
}

/// Where work runs.
#[derive(Default)]
pub(crate) struct Ledger {
    /// The number of shards that each pod works on.
    pub(crate) loads: [u32; PODS + 1],
    /// When the work on each shard ended; `None` while it runs.
    ended: BTreeMap<u32, Option<Instant>>,
    /// For each move, the time from the end of one owner's work to the start of the next one's.
    gaps: Vec<Duration>,
    overlaps: usize,
}

/// Records work on a shard until it is dropped.
struct RunningWork {
    ledger: watch::Sender<Ledger>,
    pod: usize,
    shard: u32,
}

impl RunningWork {
    fn begin(ledger: watch::Sender<Ledger>, pod: usize, shard: u32) -> Self {
        ledger.send_modify(|ledger| {
            ledger.loads[pod] += 1;
            match ledger.ended.insert(shard, None) {
                Some(Some(ended)) => ledger.gaps.push(ended.elapsed()),
                Some(None) => ledger.overlaps += 1,
                None => {}
            }
        });
        Self { ledger, pod, shard }
    }
}

impl Drop for RunningWork {
    fn drop(&mut self) {
        self.ledger.send_modify(|ledger| {
            ledger.loads[self.pod] -= 1;
            ledger.ended.insert(self.shard, Some(Instant::now()));
        });
    }
}

struct Application {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), coterie_client::Error>>,
}

/// The applications of one group.
pub(crate) struct Deployment {
    /// The group, through each pod's sidecar.
    pub(crate) groups: Vec<Group>,
    /// The delay that applications set when they start.
    pub(crate) rebalance_delay: Duration,
    count: u32,
    ledger: watch::Sender<Ledger>,
    running: BTreeMap<usize, Application>,
}

impl Deployment {
    /// Starts [`PODS`] applications, and returns once each has its share.
    pub(crate) async fn balanced(sidecars: &Sidecars, group: &str, count: u32) -> Result<Self> {
        let groups = sidecars.clients.iter().map(|client| client.group(group)).collect();
        let (ledger, running) = (watch::Sender::new(Ledger::default()), BTreeMap::new());
        let mut deployment = Self { groups, rebalance_delay: Duration::ZERO, count, ledger, running };
        (0..PODS).for_each(|pod| deployment.start(pod, count));

        deployment.until_balanced().await?;
        deployment.take_gaps();
        Ok(deployment)
    }

    pub(crate) fn start(&mut self, pod: usize, max_shards: u32) {
        let ledger = self.ledger.clone();
        let worker = self.groups[pod].own_shards(self.count, move |shard: Shard| {
            let ledger = ledger.clone();
            async move {
                let _running = RunningWork::begin(ledger, pod, shard.index());
                shard.cancelled().await;
                Ok(())
            }
        });

        let worker = worker.max_shards(max_shards).rebalance_delay(self.rebalance_delay);
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(async move { worker.run_until(async { _ = stopped.await }).await });
        self.running.insert(pod, Application { stop, task });
    }

    /// Stops an application gracefully, and waits until others work on its shards.
    pub(crate) async fn stop(&mut self, pod: usize) -> Result<()> {
        let Application { stop, task } = self.running.remove(&pod).context("the pod does not run")?;
        drop(stop);
        task.await??;
        if self.running.is_empty() { Ok(()) } else { self.until(|_| true).await }
    }

    pub(crate) async fn stop_all(mut self) -> Result<()> {
        while let Some(&pod) = self.running.keys().next() {
            self.stop(pod).await?;
        }
        Ok(())
    }

    /// Waits until work runs on every shard and a condition holds.
    pub(crate) async fn until(&self, holds: impl Fn(&Ledger) -> bool) -> Result<()> {
        let mut ledger = self.ledger.subscribe();
        let reached = ledger.wait_for(|ledger| ledger.loads.iter().sum::<u32>() == self.count && holds(ledger));
        let stuck = || format!("the pods stay at {:?} of {} shards", self.ledger.borrow().loads, self.count);
        let overlaps = tokio::time::timeout(TIMEOUT, reached).await.with_context(stuck)??.overlaps;
        ensure!(overlaps == 0, "two pods worked on one shard {overlaps} times");
        Ok(())
    }

    pub(crate) async fn until_balanced(&self) -> Result<()> {
        let share = self.count / PODS as u32..=self.count.div_ceil(PODS as u32);
        self.until(|ledger| self.running.keys().all(|pod| share.contains(&ledger.loads[*pod]))).await
    }

    /// Returns how long no work ran in each move since the last call.
    pub(crate) fn take_gaps(&self) -> Vec<Duration> {
        let mut gaps = Vec::new();
        self.ledger.send_modify(|ledger| gaps = std::mem::take(&mut ledger.gaps));
        gaps
    }
}
