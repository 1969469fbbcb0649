//! Replicas of one primary-backup partition, and the management group that records them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coterie_core::command::{Answer, Command, Condition, MapOp, Outcome, Query};
use coterie_core::primary_backup::{Asked, Configuration};
use coterie_core::{ErrorCode, NodeId, PartitionId, Revision, Run};
use coterie_env::Env;
use coterie_replication::{InMemory, Leadership, Partition, ProposeError, ReadKind, Registry, Target, Ticker, Timing};
use tokio::sync::watch;

use super::{Client, DEADLINE, Links, SharedNet, member, show_logs, target, within};

/// What the management group records.
#[derive(Clone, Debug)]
pub struct Recorded {
    pub configuration: Configuration,
    pub runs: BTreeMap<u64, Run>,
}

/// The management group, and who cannot reach it.
#[derive(Clone)]
pub struct Management {
    env: Env,
    recorded: watch::Sender<Recorded>,
    cut: watch::Sender<BTreeSet<u64>>,
}

struct Way {
    own: u64,
    management: Management,
}

#[async_trait::async_trait]
impl Registry for Way {
    async fn change(&self, _partition: &PartitionId, asked: Asked) -> Option<Configuration> {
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

    fn vouched_ms(&self) -> Option<u64> {
        let Management { recorded: _, cut, env } = &self.management;
        (!cut.borrow().contains(&self.own)).then(|| env.clock.monotonic_ms())
    }

    async fn vouches(&self) -> bool {
        self.vouched_ms().is_some()
    }
}

/// Replicas on machines 1 to n.
pub struct Grid {
    id: PartitionId,
    net: SharedNet,
    management: Management,
    running: BTreeMap<u64, Partition>,
    next_run: u64,
    client: Client,
    is_asynchronous: bool,
    /// Of the processes that start from here on.
    pub memory_limit_bytes: Option<u64>,
}

impl Grid {
    /// All of them are in sync, and the first one is the primary.
    pub async fn new(replicas: u64) -> Self {
        Self::replicating(replicas, false).await
    }

    /// The same; whether the primary acknowledges what its backups do not have yet.
    pub async fn replicating(replicas: u64, is_asynchronous: bool) -> Self {
        show_logs();
        let runs: BTreeMap<u64, Run> = (1..=replicas).map(|node| (node, Run(node))).collect();
        let configuration = Configuration::first(0, Run(1), runs.values().copied());
        let management = Management {
            env: coterie_env::real::real(),
            recorded: watch::Sender::new(Recorded { configuration, runs }),
            cut: watch::Sender::default(),
        };
        let id = PartitionId { group: "data".into(), index: 1 };
        let (net, running) = (SharedNet::default(), BTreeMap::new());
        let mut grid = Self {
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
            grid.open(node, Run(node));
        }
        grid
    }

    fn open(&mut self, node: u64, run: Run) {
        let memory = Arc::new(coterie_env::FixedMemory(self.memory_limit_bytes));
        let env = Env { memory, ..self.management.env.clone() };
        let partition = Partition::in_memory(InMemory {
            id: self.id.clone(),
            node: NodeId(node),
            member: member(node),
            run,
            generation: 0,
            beginning: coterie_replication::Beginning::Nothing,
            min_in_sync: 1,
            is_asynchronous: self.is_asynchronous,
            transport: Arc::new(Links { own: node, net: self.net.clone() }),
            registry: Arc::new(Way { own: node, management: self.management.clone() }),
            capacity: coterie_replication::Capacity::start(&env, None),
            ticker: Ticker::start(&env, Timing::NORMAL),
            machine_version: coterie_core::machine::MACHINE_VERSION,
            env,
        });
        self.net.lock().unwrap().replicas.insert(node, partition.clone());
        self.running.insert(node, partition.clone());
        let (mut recorded, mut cut) = (self.management.recorded.subscribe(), self.management.cut.subscribe());
        // As a sidecar follows the directory.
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

    /// Ends a process, and with it what it had in memory. Nobody is told.
    pub async fn kill(&mut self, node: u64) {
        self.net.lock().unwrap().replicas.remove(&node);
        self.running.remove(&node).expect("it runs").shutdown().await;
    }

    /// Starts a process with nothing, in the place of the one that was there, or as a further member.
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

    /// Cuts a replica off, from the others and from the management group.
    pub fn cut(&self, node: u64) {
        let others = self.management.recorded.borrow().runs.keys().map(|other| (node, *other)).collect::<Vec<_>>();
        self.net.lock().unwrap().cut.extend(others);
        self.management.cut.send_modify(|cut| _ = cut.insert(node));
    }

    /// The management group answers nobody, and nothing is heard of it.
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

    /// Waits until this is recorded.
    pub async fn until(&self, is_so: impl Fn(&Recorded) -> bool) {
        let mut recorded = self.management.recorded.subscribe();
        within(recorded.wait_for(|recorded| is_so(recorded))).await.unwrap();
    }

    /// Waits until these replicas are in sync, and no others.
    pub async fn until_in_sync(&self, nodes: &[u64]) {
        self.until(|Recorded { configuration, runs }| {
            let wanted: BTreeSet<Run> = nodes.iter().map(|node| runs[node]).collect();
            configuration.in_sync == wanted
        })
        .await;
    }

    /// The primary, once there is one that serves.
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

    /// Writes one entry of the map `m`, as a router does: on whoever leads, with one request id.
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

    /// Writes on one replica, whoever leads.
    pub async fn try_put(&self, node: u64, key: &str) -> Result<(Revision, Outcome), ProposeError> {
        self.replica(node).propose(self.client.body(put(key, "v")), std::time::Duration::from_secs(1)).await
    }
}

pub fn put(key: &str, value: impl Into<Bytes>) -> Command {
    let op = MapOp::Put { key: key.into(), value: value.into(), only: Condition::Always };
    Command::Map { name: "m".into(), op }
}

/// What a replica answers for an entry of the map `m`, if it may.
pub async fn get(replica: &Partition, key: &str, kind: ReadKind) -> Result<Option<Bytes>, ProposeError> {
    let query = Query::Entry { map: "m".into(), key: key.into() };
    match replica.read(&query, kind, std::time::Duration::from_secs(1)).await?.answer {
        Answer::Entry(entry) => Ok(entry.map(|entry| entry.value)),
        other => panic!("asked for an entry, got {other:?}"),
    }
}
