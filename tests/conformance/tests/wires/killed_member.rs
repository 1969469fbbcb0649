//! A member dies under client sidecars, in a cluster of its own. The test binary `cluster` has all other failures.

use coterie_cli::local::sharded_groups;
use coterie_conformance::harness::{grpc, member_names, partition_leader, prepare_cluster, start};
use coterie_conformance::wire::primitives::{Primitives as _, acquire, put};
use coterie_conformance::{eventually, run};
use coterie_core::config::builder::Profile;

const NO_WAIT_MS: u64 = 0;
const TTL_MS: u64 = 60_000;

#[test]
fn clients_keep_their_lock_and_their_data_when_the_raft_leader_is_killed() {
    run(async {
        let cluster = prepare_cluster(|_, builder| sharded_groups(&member_names(), builder));
        start(&cluster, [0, 1, 2]).await;
        let add = |name| cluster.add(name, name, |_, builder| builder.profile(Profile::Client)).expect("add a client");
        let clients = ["holder", "rival"].map(add);
        start(&cluster, clients).await;
        let [holder, rival] = clients.map(|index| grpc(&cluster, index));

        let request = || acquire("nightly", NO_WAIT_MS, TTL_MS);
        let token = holder.acquire(request()).await.expect("acquire").token;
        holder.put(put("plans", "today", "written")).await.expect("put");

        let leader = partition_leader(&cluster, "lock", "nightly", None).await;
        cluster.kill(leader).expect("kill");
        partition_leader(&cluster, "lock", "nightly", Some(leader)).await;

        assert_eq!(rival.acquire(request()).await.expect_err("the lock is held").code, "lock_held");
        holder.release_lock("nightly", token).await.expect("release");
        assert!(rival.acquire(request()).await.expect("acquire").token > token);

        let read = || async { rival.text("plans", "today").await.map_err(|failure| failure.to_string()) };
        assert_eq!(eventually("the map's partition serves", read).await.as_deref(), Some("written"));
    });
}
