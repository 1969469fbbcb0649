//! The replicas of one primary-backup partition, and a fake management group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coterie_core::command::{Command, Condition, MapOp, Outcome, Query, QueryResult};
use coterie_core::primary_backup::{ChangeRequest, Configuration};
use coterie_core::{ErrorCode, NodeId, PartitionId, Revision, Run};
use coterie_env::Env;
use coterie_replication::{
    ConfigurationManager, Leadership, MemoryOptions, Partition, ProposeError, ReadKind, Target, Ticker, Timing,
};
use tokio::sync::watch;

use super::{Client, DEADLINE, Links, SharedNet, member, show_logs, target, within};

/// The state that the management group records.
#[derive(Clone, Debug)]
pub struct Recorded {
    pub configuration: Configuration,
    pub runs: BTreeMap<u64, Run>,
}

/// The fake management group, and the replicas that cannot reach it.
#[derive(Clone)]
pub struct Management {
    env: Env,
    recorded: watch::Sender<Recorded>,
    cut: watch::Sender<BTreeSet<u64>>,
}

struct ManagementClient {
    own: u64,
    management: Management,
}

#[async_trait::async_trait]
impl ConfigurationManager for ManagementClient {
    async fn change(&self, _partition: &PartitionId, asked: ChangeRequest) -> Option<Configuration> {
        let Management { recorded, cut, env: _ } = &self.management;
        if cut.borrow().contains(&self.own) {
            return None;
        }
        recorded.send_if_modified(|recorded| {
            let generation = recorded.configuration.generation + 1;
            let changed = recorded.configuration.change(asked, generation);
            changed.map(|changed| recorded.configuration = changed).is_ok()
        });
        Some(recorded.borrow().configuration.clone())
    }

    fn run_confirmed_ms(&self) -> Option<u64> {
        let Management { recorded: _, cut, env } = &self.management;
        (!cut.borrow().contains(&self.own)).then(|| env.clock.monotonic_ms())
    }

    async fn confirm_run(&self) -> bool {
        self.run_confirmed_ms().is_some()
    }
}

/// In-memory replicas on machines 1 to n.
pub struct MemoryCluster {
    id: PartitionId,
    net: SharedNet,
    management: Management,
    running: BTreeMap<u64, Partition>,
    next_run: u64,
    client: Client,
    is_asynchronous: bool,
    /// The memory limit of processes that are started later.
    pub memory_limit_bytes: Option<u64>,
}

impl MemoryCluster {
    /// Starts synchronous replicas that are all in sync. The first is the primary.
    pub async fn new(replicas: u64) -> Self {
        Self::replicating(replicas, false).await
    }

    /// Like [`MemoryCluster::new`], with a choice of asynchronous replication.
    pub async fn replicating(replicas: u64, is_asynchronous: bool) -> Self {
        show_logs();
        let runs: BTreeMap<u64, Run> = (1..=replicas).map(|node| (node, Run(node))).collect();
        let configuration = Configuration::initial(0, Run(1), runs.values().copied());
        let management = Management {
            env: super::time::env(),
            recorded: watch::Sender::new(Recorded { configuration, runs }),
            cut: watch::Sender::default(),
        };
        let id = PartitionId { group: "data".into(), index: 1 };
        let (net, running) = (SharedNet::default(), BTreeMap::new());
        let mut cluster = Self {
            id,
            net,
            management,
            running,
            next_run: replicas + 1,
            client: Client::new(),
            is_asynchronous,
            memory_limit_bytes: None,
        };
        for node in 1..=replicas {
            cluster.open(node, Run(node));
        }
        cluster
    }

    fn open(&mut self, node: u64, run: Run) {
        let memory = Arc::new(coterie_env::FixedMemory(self.memory_limit_bytes));
        let env = Env { memory, ..self.management.env.clone() };
        let ticker = Ticker::start(&env, Timing::NORMAL);
        let partition = Partition::in_memory(MemoryOptions {
            id: self.id.clone(),
            node: NodeId(node),
            member: member(node),
            run,
            generation: 0,
            initial_state: coterie_replication::InitialState::Empty,
            min_in_sync: 1,
            is_asynchronous: self.is_asynchronous,
            transport: Arc::new(Links { own: node, net: self.net.clone() }),
            configuration_manager: Arc::new(ManagementClient { own: node, management: self.management.clone() }),
            capacity: coterie_replication::Capacity::start(&env, ticker.clone(), None),
            ticker,
            machine_version: coterie_core::version::MACHINE_VERSION,
            env,
        });
        self.net.lock().unwrap().replicas.insert(node, partition.clone());
        self.running.insert(node, partition.clone());
        let (mut recorded, mut cut) = (self.management.recorded.subscribe(), self.management.cut.subscribe());
        // Follow the recorded configuration, as a sidecar follows the registry.
        tokio::spawn(async move {
            loop {
                if !cut.borrow_and_update().contains(&node) {
                    let Recorded { configuration, runs } = recorded.borrow_and_update().clone();
                    let replicas: BTreeMap<Run, Target> =
                        runs.iter().map(|(node, run)| (*run, target(*node))).collect();
                    partition.configure(&configuration, &replicas);
                }
                tokio::select! {
                    changed = recorded.changed() => if changed.is_err() { return },
                    changed = cut.changed() => if changed.is_err() { return },
                }
            }
        });
    }

    pub fn replica(&self, node: u64) -> Partition {
        self.running[&node].clone()
    }

    /// Kills a process, which loses its state. The other replicas are not notified.
    pub async fn kill(&mut self, node: u64) {
        self.net.lock().unwrap().replicas.remove(&node);
        self.running.remove(&node).expect("it runs").shutdown().await;
    }

    /// Starts an empty process, as a restart or as a new member.
    pub fn start(&mut self, node: u64) {
        let run = Run(self.next_run);
        self.next_run += 1;
        self.management.recorded.send_modify(|recorded| {
            if let Some(gone) = recorded.runs.insert(node, run)
                && let Some(changed) = recorded.configuration.without(gone)
            {
                recorded.configuration = changed;
            }
        });
        self.open(node, run);
    }

    /// Disconnects a replica from the others and from the management group.
    pub fn cut(&self, node: u64) {
        let others = self.management.recorded.borrow().runs.keys().map(|other| (node, *other)).collect::<Vec<_>>();
        self.net.lock().unwrap().cut.extend(others);
        self.management.cut.send_modify(|cut| _ = cut.insert(node));
    }

    /// Disconnects the management group from all replicas.
    pub fn cut_management(&self) {
        let all = self.running.keys().copied();
        self.management.cut.send_modify(|cut| cut.extend(all));
    }

    pub fn heal(&self) {
        self.net.lock().unwrap().cut.clear();
        self.management.cut.send_modify(BTreeSet::clear);
    }

    pub fn recorded(&self) -> Recorded {
        self.management.recorded.borrow().clone()
    }

    /// Waits until the recorded state satisfies the condition.
    pub async fn until(&self, condition: impl Fn(&Recorded) -> bool) {
        let mut recorded = self.management.recorded.subscribe();
        within(recorded.wait_for(|recorded| condition(recorded))).await.unwrap();
    }

    /// Waits until exactly these replicas are in sync.
    pub async fn until_in_sync(&self, nodes: &[u64]) {
        self.until(|Recorded { configuration, runs }| {
            let wanted: BTreeSet<Run> = nodes.iter().map(|node| runs[node]).collect();
            configuration.in_sync == wanted
        })
        .await;
    }

    /// Waits until a primary serves, and returns its node.
    pub async fn primary(&self) -> u64 {
        let waits = self.running.iter().map(|(node, replica)| {
            let mut leadership = replica.leadership();
            Box::pin(async move {
                if leadership.wait_for(|now: &Leadership| now.leading && now.has_quorum).await.is_err() {
                    std::future::pending::<()>().await;
                }
                *node
            })
        });
        within(futures_util::future::select_all(waits)).await.0
    }

    /// Writes an entry of the map `m` like a router: on the current primary, with retries under one request ID.
    pub async fn put(&self, key: &str, value: impl Into<Bytes>) -> Revision {
        let body = self.client.body(put(key, value));
        within(async {
            loop {
                let primary = self.primary().await;
                match self.replica(primary).propose(body.clone(), DEADLINE).await {
                    Ok((revision, outcome)) => {
                        outcome.unwrap();
                        return revision;
                    }
                    Err(ProposeError::NotLeader(_)) => {}
                    Err(ProposeError::Rejected(rejection)) => {
                        let again = [ErrorCode::Unknown, ErrorCode::NoQuorum, ErrorCode::DeadlineExceeded];
                        assert!(again.contains(&rejection.code), "{rejection:?}");
                    }
                }
            }
        })
        .await
    }

    /// Writes on one replica, whether or not it is the primary.
    pub async fn try_put(&self, node: u64, key: &str) -> Result<(Revision, Outcome), ProposeError> {
        self.replica(node).propose(self.client.body(put(key, "v")), std::time::Duration::from_secs(1)).await
    }
}

pub fn put(key: &str, value: impl Into<Bytes>) -> Command {
    let op = MapOp::Put { key: key.into(), value: value.into(), condition: Condition::Always };
    Command::Map { name: "m".into(), op }
}

/// Reads an entry of the map `m` from one replica.
pub async fn get(replica: &Partition, key: &str, kind: ReadKind) -> Result<Option<Bytes>, ProposeError> {
    let query = Query::Entry { map: "m".into(), key: key.into() };
    match replica.read(&query, kind, std::time::Duration::from_secs(1)).await?.answer {
        QueryResult::Entry(entry) => Ok(entry.map(|entry| entry.value)),
        other => panic!("asked for an entry, got {other:?}"),
    }
}
