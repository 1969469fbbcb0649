//! The cap on the machine version.

use coterie_cli::local::{LocalCluster, Plan, READY_TIMEOUT};
use coterie_conformance::harness::grpc;
use coterie_conformance::wire::primitives::put;
use coterie_conformance::{Primitives as _, eventually, run};
use coterie_core::version::{MACHINE_VERSION, OLDEST_SERVED};
use coterie_proto::admin;

use crate::failover::{Protocol, both_protocols};

/// The variable of `--max-machine-version`. Empty: no cap.
pub(crate) const CAP: &str = "COTERIE_MAX_MACHINE_VERSION";

both_protocols!(d23_a_capped_member_keeps_the_previous_version_also_while_it_is_down);

async fn machine_version(cluster: &LocalCluster) -> u32 {
    let mut member = cluster.access(0).connect().await.expect("connect");
    member.status(admin::StatusRequest::default()).await.expect("the status").into_inner().machine_version
}

async fn d23_a_capped_member_keeps_the_previous_version_also_while_it_is_down(protocol: Protocol) {
    let mut cluster = protocol.prepare_cluster();
    cluster.set_variable(CAP, &OLDEST_SERVED.to_string());
    cluster.spawn(2).expect("start the capped member");
    cluster.set_variable(CAP, "");
    protocol.start(&cluster, &[0, 1]).await;
    cluster.wait_ready(READY_TIMEOUT).await.expect("the capped member becomes ready");

    cluster.stop(2).await.expect("stop");
    grpc(&cluster, 0).put(put("settings", "key", "value")).await.expect("the previous version serves");
    assert_eq!(machine_version(&cluster).await, OLDEST_SERVED);

    protocol.start(&cluster, &[2]).await;
    eventually("the machine version rises", || async {
        let version = machine_version(&cluster).await;
        if version == MACHINE_VERSION { Ok(()) } else { Err(version.to_string()) }
    })
    .await;
}

#[test]
fn a_cap_below_the_previous_release_is_refused() {
    run(async {
        let mut cluster = LocalCluster::prepare(&Plan::new(1)).expect("prepare");
        cluster.set_variable(CAP, &(OLDEST_SERVED - 1).to_string());
        let error = cluster.restart(0).await.expect_err("the member does not start").to_string();
        assert!(error.contains("a machine version of 13 or more"), "{error}");
    });
}
