//! Which leaderships a member that leads too many partitions transfers.

use std::time::Duration;

use coterie_env::{Clock, Env};
use coterie_replication::Partition;
use coterie_sidecar::Node;
use coterie_sidecar::base::limits::LEADER_BALANCE_INTERVAL_MS;

use crate::broken_link::until;
use crate::common::begin_three_in;
use crate::common::clock::SkippingClock;
use crate::common::crowd::Crowd;

const PARTITIONS: usize = 3;
const LIMIT: Duration = Duration::from_secs(60);
/// After the clock has skipped, the members take each other for silent until their next hellos.
const RECOVERY_MS: u64 = 5_000;

fn data_partitions(node: &Node) -> Vec<Partition> {
    let all = node.host().partitions.all().into_iter();
    all.filter(|(id, _)| !id.group.is_system()).map(|(_, partition)| partition).collect()
}

async fn gather_leaderships(nodes: &[(Node, u16)], on: &Node) {
    until(|| nodes.iter().all(|(node, _)| data_partitions(node).len() == PARTITIONS)).await;
    while !data_partitions(on).iter().all(Partition::is_leading) {
        let others = nodes.iter().filter(|(node, _)| node.sidecar().name() != on.sidecar().name());
        for led in others.flat_map(|(node, _)| data_partitions(node)).filter(Partition::is_leading) {
            led.transfer_leadership_to(on.sidecar().name()).await;
        }
        tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
    }
}

#[tokio::test]
async fn a_partition_with_a_silent_session_keeps_its_leader() {
    let scenario = async {
        let clock = SkippingClock::new();
        let earliest_balance_ms = clock.monotonic_ms() + LEADER_BALANCE_INTERVAL_MS;
        let folder = tempfile::tempdir().unwrap();
        let envs = std::array::from_fn(|_| Env { clock: clock.clone(), ..coterie_env::real() });
        let nodes = begin_three_in(folder.path(), envs).await;
        let busy = &nodes[0].0;
        gather_leaderships(&nodes, busy).await;

        // Of equal partitions, the last one is transferred first.
        let last = data_partitions(busy).pop().unwrap();
        // The session is renewed once. It does not expire, because the tracker clock does not follow a skip.
        Crowd::open_at(busy.clone(), last.id().clone(), 1, LEADER_BALANCE_INTERVAL_MS).await;
        clock.skip(earliest_balance_ms - RECOVERY_MS - clock.monotonic_ms());

        until(|| !data_partitions(busy).iter().all(Partition::is_leading)).await;
        assert!(last.is_leading());
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}
