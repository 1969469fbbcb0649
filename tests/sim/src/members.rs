//! Membership changes: one host's replicas leave all partitions, including the management group, and return later. The
//! simulator only declares the change, by retiring the member and lowering the replica count. The sidecars do the rest,
//! and a new leader resumes the change at whichever step it was interrupted.

use std::time::Duration;

use coterie_core::PartitionId;
use coterie_core::command::Command;
use coterie_replication::Partition;
use coterie_sidecar::base::deadline::Deadline;

use crate::cluster::HostRun;
use crate::history::History;

/// The timeout of one attempt.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Declares the desired placement. Runs on the leader of the management group.
pub fn declare(host_run: &HostRun, management: &Partition) {
    let ops =
        management.with_machine(|machine| host_run.history.observations().members.pending_ops(machine.registry()));
    if ops.is_empty() {
        return;
    }
    let (history, host, router) = (host_run.history.clone(), host_run.host, host_run.node.router().clone());
    let env = host_run.node.sidecar().env.clone();
    let declaring = Declaring(host_run.history.clone());
    tokio::spawn(async move {
        let _declaring = declaring;
        for op in ops {
            let deadline = Deadline::after_ms(&env, TIMEOUT.as_millis() as u64);
            let (id, command) = (PartitionId::system(), Command::Registry(op.clone()));
            match router.write(router.mint(), &id, command, deadline).await {
                Ok(_) => history.note(host, &format!("DECLARED {op:?}")),
                Err(why) => history.note(host, &format!("not declared: {why}")),
            }
        }
    });
}

/// Clears the in-flight flag on drop, because the host may crash during a declaration.
struct Declaring(History);

impl Drop for Declaring {
    fn drop(&mut self) {
        self.0.observations().members.is_declaring = false;
    }
}
