//! Which leaderships a member that leads too many partitions transfers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_core::MemberName;
use coterie_core::command::{Command, Reply};
use coterie_env::{Clock, Env};
use coterie_replication::Partition;
use coterie_sidecar::applications::sessions::tracker::{KeepAlive, KeepAliveResult};
use coterie_sidecar::base::limits::LEADER_BALANCE_INTERVAL_MS;
use coterie_sidecar::{Deadline, Node};

use crate::broken_link::until;
use crate::client_sidecars::SkippingClock;
use crate::common::begin_three_in;

const PARTITIONS: usize = 3;
const LIMIT: Duration = Duration::from_secs(60);
/// After the clock has skipped, the members take each other for silent until their next hellos.
const RECOVERY_MS: u64 = 5_000;

fn data_partitions(node: &Node) -> Vec<Partition> {
    let all = node.context().partitions().all().into_iter();
    all.filter(|(id, _)| !id.group.is_system()).map(|(_, partition)| partition).collect()
}

async fn gather_leaderships(nodes: &[(Node, u16)], on: &Node) {
    until(|| nodes.iter().all(|(node, _)| data_partitions(node).len() == PARTITIONS)).await;
    while !data_partitions(on).iter().all(Partition::is_leading) {
        let others = nodes.iter().filter(|(node, _)| node.context().name() != on.context().name());
        for led in others.flat_map(|(node, _)| data_partitions(node)).filter(Partition::is_leading) {
            led.transfer_leadership_to(on.context().name()).await;
        }
        tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
    }
}

/// Opens a session that is renewed once, and is too long to expire during the test.
async fn open_silent_session(leader: &Node, partition: &Partition) {
    let (context, member, incarnation) = (leader.context(), MemberName::from("pod"), 1);
    let open = Command::OpenSession { member: member.clone(), incarnation, ttl_ms: LEADER_BALANCE_INTERVAL_MS };
    let (router, deadline) = (context.router(), Deadline::for_request(context.env()));
    let (_, reply) = router.write(router.mint(), partition.id(), open, deadline).await.unwrap();
    let Reply::Session(session) = reply else { panic!("{reply:?} is not a session") };

    let keep_alive = KeepAlive { session, member, incarnation, release_acks: Vec::new() };
    let tracker = context.session_trackers().get(partition.id()).unwrap();
    assert_eq!(tracker.keep_alive(partition, &keep_alive, LIMIT).await, KeepAliveResult::Alive(Vec::new()));
}

#[tokio::test]
async fn a_partition_with_a_silent_session_keeps_its_leader() {
    let scenario = async {
        let clock = Arc::new(SkippingClock { real: coterie_env::real().clock, skipped_ms: AtomicU64::new(0) });
        let earliest_balance_ms = clock.monotonic_ms() + LEADER_BALANCE_INTERVAL_MS;
        let folder = tempfile::tempdir().unwrap();
        let envs = std::array::from_fn(|_| Env { clock: clock.clone(), ..coterie_env::real() });
        let nodes = begin_three_in(folder.path(), envs).await;
        let busy = &nodes[0].0;
        gather_leaderships(&nodes, busy).await;

        // Of equal partitions, the last one is transferred first.
        let last = data_partitions(busy).pop().unwrap();
        open_silent_session(busy, &last).await;
        clock.skipped_ms.store(earliest_balance_ms - RECOVERY_MS - clock.monotonic_ms(), Ordering::Relaxed);

        until(|| !data_partitions(busy).iter().all(Partition::is_leading)).await;
        assert!(last.is_leading());
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}
