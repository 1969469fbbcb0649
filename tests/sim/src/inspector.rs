//! Inspects a host's replicas while it runs, and carries out the driver's requests.

use std::hash::{DefaultHasher, Hasher as _};
use std::time::Duration;

use coterie_replication::Partition;

use crate::cluster::{self, HostRun};
use crate::history::{DeadReplica, ReplicaShutdown};
use crate::invariants::states::StateDigest;
use crate::members;

/// The interval between two scans of a host.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// One scan in this many also hashes each replica's whole state and the tail of its log.
const DEEP_SCAN_EVERY: u64 = 10;
/// The length of that tail, in entries.
const LOG_TAIL_ENTRIES: u64 = 128;

/// Records the host's leaders, logs and states, and the final digests once the clients have stopped. Transfers
/// leadership, changes voters or shuts down a replica on the driver's request.
pub(crate) async fn inspect(host_run: HostRun) {
    let (host, history) = (host_run.host, &host_run.history);
    let registers =
        cluster::register_partition(host_run.seed, host_run.storage).expect("the configuration was read before");
    for number in 1..=u64::MAX {
        tokio::time::sleep(POLL_INTERVAL).await;
        let is_over = history.clients.observations().is_stopping;
        let is_transferring = history.observations().transfer_requests.remove(host);
        shut_down_leader_if_requested(&host_run).await;
        for (id, partition) in host_run.node.host().partitions.all() {
            let now = partition.leadership().borrow().clone();
            if id == registers {
                history.observations().registers.take_if(|leader| *leader == host);
            }
            // `leading` means that it has committed in its term. Two nodes may be elected in one term, but the first
            // never commits.
            if now.leading {
                history.record_partition_leader(host, &id.to_string(), now.term);
                if id == registers && now.has_quorum {
                    history.observations().registers = Some(host);
                }
                if id.group.is_system() {
                    members::declare(&host_run, &partition);
                }
            }
            if id.group.is_system() {
                let checked =
                    partition.with_machine(|machine| history.observations().in_sync.record(machine.registry()));
                checked.unwrap_or_else(|violation| history.clients.record_violation(host, violation));
            }
            partition.with_machine(|machine| {
                for ((_, name), schedule) in machine.schedules_due(u64::MAX) {
                    history.clients.observations().schedules.record_position(name, schedule);
                }
            });
            let checked = history.observations().versions.record(host, &id.to_string(), partition.machine_version());
            match checked {
                Ok(true) => history.note(host, &format!("{id} machine version {}", partition.machine_version())),
                Ok(false) => {}
                Err(violation) => history.clients.record_violation(host, violation),
            }
            if is_transferring && now.leading {
                let partition = partition.clone();
                tokio::spawn(async move { partition.transfer_leadership().await });
            }
            let is_deep = number % DEEP_SCAN_EVERY == 0;
            let revision = partition.with_machine(|machine| machine.revision().0);
            let known = history.observations().digests.get(&(host, id.to_string())).map(|digest| digest.revision);
            if is_deep || (is_over && known != Some(revision)) {
                let digest = digest(&partition);
                let checked = history.observations().states.record(host, &id.to_string(), digest);
                checked.unwrap_or_else(|violation| history.clients.record_violation(host, violation));
                if is_over {
                    history.observations().digests.insert((host, id.to_string()), digest);
                }
            }
            if is_deep {
                // An unreadable log has failed, and its process exits.
                let entries = partition.last_entries(LOG_TAIL_ENTRIES).unwrap_or_default();
                let entries: Vec<_> =
                    entries.iter().map(|it| ((it.index, it.leader), hash([&it.record[..]]))).collect();
                let checked = history.observations().logs.record(host, &id.to_string(), &entries);
                checked.unwrap_or_else(|violation| history.clients.record_violation(host, violation));
            }
        }
    }
}

fn digest(partition: &Partition) -> StateDigest {
    partition
        .with_machine(|machine| StateDigest { revision: machine.revision().0, state: hash(machine.image().chunks()) })
}

fn hash(chunks: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u64 {
    let mut hasher = DefaultHasher::new();
    chunks.into_iter().for_each(|chunk| hasher.write(chunk.as_ref()));
    hasher.finish()
}

/// Shuts down a leading replica on the driver's request, without its process noticing.
async fn shut_down_leader_if_requested(host_run: &HostRun) {
    let (host, history) = (host_run.host, &host_run.history);
    if history.observations().replica_shutdown != ReplicaShutdown::Requested {
        return;
    }
    let mut replicas = host_run.node.host().partitions.all().into_iter();
    if let Some((id, partition)) = replicas.find(|(_, partition)| partition.leadership().borrow().leading) {
        history.note(host, &format!("SHUT DOWN {id}"));
        let term = partition.leadership().borrow().term;
        history.observations().replica_shutdown =
            ReplicaShutdown::Done(DeadReplica { host, partition: id.to_string(), term });
        partition.shutdown().await;
    }
}
