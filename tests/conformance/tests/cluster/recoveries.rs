//! Recovery from the survivors after the permanent loss of a quorum (D4, D14).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coterie_cli::local::{LocalCluster, Plan, sharded_groups};
use coterie_conformance::harness::{add_members, grpc, start, start_cluster, start_spreading_cluster};
use coterie_conformance::wire::JoinParams;
use coterie_conformance::{Wire, eventually, run};
use coterie_core::routing::partition_of;
use coterie_proto::admin::{
    HeldReplica, RecoverRequest, RecoveredPartition, StatusRequest, SurveyRequest, SurveyResponse,
};
use coterie_proto::v1::PartitionStatus;

use crate::data_directories::{copy, wait_until_accepted, wait_until_refused, wipe};

/// Surveys the survivors, and recovers each partition that has no quorum from its most advanced replica. Returns an
/// error until every partition has recovered.
async fn recover_from_best_replicas(cluster: &LocalCluster, survivors: &[usize]) -> Result<(), String> {
    let names: BTreeSet<String> = survivors.iter().map(|index| cluster.member(*index).name.clone()).collect();
    let mut surveyed: BTreeMap<(String, u32), Vec<(usize, HeldReplica)>> = BTreeMap::new();
    for index in survivors {
        let mut admin = cluster.access(*index).connect().await.map_err(|error| error.to_string())?;
        let survey = admin.survey(SurveyRequest {}).await.map_err(|status| status.to_string())?.into_inner();
        for replica in survey.replicas {
            let id = (replica.partition_group.clone(), replica.partition);
            surveyed.entry(id).or_default().push((*index, replica));
        }
    }
    // A restarted member opens the three data partitions only after the management group has recovered.
    let has_seen_all = surveyed.len() == 4;
    let (mut lost, mut chosen) = (BTreeSet::new(), BTreeMap::<usize, Vec<RecoveredPartition>>::new());
    for ((partition_group, partition), replicas) in surveyed {
        let (index, best) =
            replicas.into_iter().max_by_key(|(_, it)| (it.last_term, it.last_index)).expect("a survivor has a replica");
        let is_gone = |voter: &&coterie_proto::admin::Voter| !names.contains(&voter.member);
        let without_majority =
            best.voters.iter().filter(|set| set.voters.iter().filter(is_gone).count() * 2 >= set.voters.len());
        let gone: Vec<u64> =
            without_majority.flat_map(|set| set.voters.iter().filter(is_gone)).map(|voter| voter.node_id).collect();
        if !gone.is_empty() && best.recoveries != Some(1) {
            lost.extend(gone);
            chosen.entry(index).or_default().push(RecoveredPartition { partition_group, partition, recovery: 1 });
        }
    }
    let is_done = chosen.is_empty();
    for index in survivors.iter().filter(|_| !is_done) {
        let mut admin = cluster.access(*index).connect().await.map_err(|error| error.to_string())?;
        let partitions = chosen.remove(index).unwrap_or_default();
        let request = RecoverRequest { lost: lost.iter().copied().collect(), partitions };
        admin.recover(request).await.map_err(|status| status.to_string())?;
    }
    if is_done && has_seen_all { Ok(()) } else { Err("some partitions have not recovered".to_owned()) }
}

#[test]
fn d4_d14_a_recovery_finds_partitions_that_moved_while_the_survivor_was_down() {
    run(async {
        let cluster = start_spreading_cluster(&[("raft", "raft", 3)]).await;
        let groups: Vec<String> = (0..12).map(|number| format!("g-{number}")).collect();
        for group in &groups {
            grpc(&cluster, 0).create(group, None).await.expect("create");
        }
        // The third member learns nothing after this point.
        cluster.kill(2).expect("kill");
        let mut survivors = vec![2];
        survivors.extend(add_members(&cluster, &["member-4", "member-5"]).await);
        let moved = eventually("partitions are on the new members", || async {
            let groups = grpc(&cluster, 0).status().await.map_err(|failure| failure.to_string())?.partition_groups;
            let raft = groups.iter().find(|group| group.name == "raft").ok_or("no group")?;
            let on = |name: &str| -> BTreeSet<u32> {
                let has = |it: &&PartitionStatus| it.replicas.iter().any(|on| on == name);
                raft.partitions.iter().filter(has).map(|it| it.partition).collect()
            };
            let (fourth, fifth) = (on("member-4"), on("member-5"));
            let is_settled = raft.partitions.iter().all(|it| it.leaving.is_empty() && it.has_quorum);
            let has_moved = is_settled && !fourth.is_empty() && !fifth.is_empty();
            if has_moved { Ok(&fourth | &fifth) } else { Err(format!("{raft:?}")) }
        })
        .await;
        for group in &groups {
            grpc(&cluster, 0).create(&format!("{group}-later"), None).await.expect("create");
        }

        for index in [0, 1] {
            cluster.kill(index).expect("kill");
            std::fs::remove_dir_all(cluster.data_dir(index)).expect("remove the data directory");
        }
        cluster.spawn(2).expect("start");
        eventually("every partition has recovered", || recover_from_best_replicas(&cluster, &survivors)).await;
        // A partition that did not move falls back to the third member's state.
        let later = groups.iter().map(|group| format!("{group}-later"));
        let later = later.filter(|group| moved.contains(&partition_of("group", group, 3)));
        let expected: Vec<String> = groups.iter().cloned().chain(later).collect();
        assert!(expected.len() > groups.len(), "{moved:?}");
        for group in expected {
            eventually(&format!("{group} exists"), || async {
                grpc(&cluster, survivors[1]).get(&group).await.map_err(|failure| failure.to_string())
            })
            .await;
        }
        for index in [0, 1] {
            cluster.spawn(index).expect("start");
        }
        for index in [0, 1, 2] {
            cluster.wait_member(index, Duration::from_secs(60)).await.unwrap_or_else(|error| panic!("{error}"));
        }
        cluster.kill(2).expect("kill");
        for group in &groups {
            eventually(&format!("{group} exists without the member that was recovered from"), || async {
                grpc(&cluster, 0).get(group).await.map_err(|failure| failure.to_string())
            })
            .await;
        }
    });
}

#[test]
fn d4_d14_a_requested_recovery_restores_service_after_a_quorum_is_lost() {
    lose_quorum_and_recover(|cluster| async {
        let rejected = grpc(&cluster, 2).with_deadline(Duration::from_secs(1)).create("without", None).await;
        let failure = rejected.expect_err("there is no quorum");
        assert!(["no_quorum", "unknown", "deadline_exceeded"].contains(&failure.code.as_str()), "{failure}");
        cluster
    });
}

#[test]
fn d4_d14_a_survivor_that_has_restarted_can_be_recovered() {
    lose_quorum_and_recover(|cluster| async {
        cluster.kill(2).expect("kill");
        cluster.spawn(2).expect("start");
        cluster
    });
}

#[test]
fn d4_d14_a_recovery_resumes_after_the_survivor_is_killed() {
    lose_quorum_and_recover(|cluster| async {
        let requested = recover_from(&cluster, 2, &[2]).await;
        cluster.kill(2).expect("kill");
        assert_eq!(
            requested,
            Err("some partitions have not recovered".to_owned()),
            "the recovery was requested and is incomplete"
        );
        cluster.spawn(2).expect("start");
        cluster
    });
}

/// Loses two of three data directories, runs `meanwhile`, and then recovers from the third.
fn lose_quorum_and_recover<F: Future<Output = LocalCluster>>(meanwhile: impl FnOnce(LocalCluster) -> F) {
    run(async {
        let cluster = start_cluster().await;
        let joined = grpc(&cluster, 2).join_stream("kept", JoinParams::default()).await.expect("join");
        let term = grpc(&cluster, 2).get("kept").await.expect("get").term;
        let lost_data = [cluster.data_dir(0), cluster.data_dir(1)];
        let returned = cluster.home().join("returned");
        for (index, data) in lost_data.iter().enumerate() {
            cluster.kill(index).expect("kill");
            if index == 0 {
                copy(data, &returned);
            }
            wipe(data);
        }
        let cluster = meanwhile(cluster).await;

        // The request is repeated: its response may be lost, and other partitions appear only after the management
        // group has recovered.
        eventually("every partition has recovered", || recover_from(&cluster, 2, &[2])).await;
        let survivor = grpc(&cluster, 2).with_deadline(Duration::from_secs(1));
        eventually("the survivor accepts writes", || async {
            survivor.create("after", None).await.map_err(|failure| failure.to_string())
        })
        .await;
        survivor.get("kept").await.expect("the survivor's data is kept");
        drop(joined);
        let again = survivor.join_stream("kept", JoinParams::default()).await.expect("join again");
        let now = eventually("the next leader", || async {
            let now = survivor.get("kept").await.map_err(|failure| failure.to_string())?;
            if now.leader == again.id() { Ok(now) } else { Err(format!("{now:?}")) }
        })
        .await;
        assert!(now.term >= 1 << 32 && now.term > term, "the term exceeds all possible earlier terms: {now:?}");

        // A data directory that was declared lost is refused if it comes back.
        copy(&returned, &lost_data[0]);
        cluster.spawn(0).expect("start");
        wait_until_refused(&cluster, 0).await;
        let _ = cluster.kill(0);
        wipe(&lost_data[0]);
        for index in [0, 1] {
            cluster.spawn(index).expect("start");
        }
        for index in [0, 1] {
            wait_until_accepted(&cluster, index).await;
        }
        cluster.kill(2).expect("kill");
        let third = grpc(&cluster, 0);
        eventually("the replacements are a quorum", || async {
            third.create("later", None).await.map_err(|failure| failure.to_string())
        })
        .await;
        third.get("after").await.expect("the replacement has caught up");
    });
}

#[test]
fn d4_d14_a_surviving_old_leader_does_not_block_a_recovery() {
    run(async {
        let names: Vec<String> = (1..=5).map(|number| format!("member-{number}")).collect();
        let cluster = LocalCluster::prepare(&Plan::new(5).configure(move |_, builder| sharded_groups(&names, builder)));
        let cluster = cluster.expect("prepare a cluster");
        start(&cluster, 0..5).await;
        grpc(&cluster, 0).create("kept", None).await.expect("create");
        let mut admin = cluster.access(0).connect().await.expect("connect as the operator does");
        let status = admin.status(StatusRequest::default()).await.expect("status").into_inner();
        let management = status
            .partition_groups
            .iter()
            .find(|group| group.name == "system")
            .expect("the status lists the management group");
        let leader = &management.partition_states[0].leader;
        let leader = (0..5).find(|index| cluster.member(*index).name == *leader).expect("a member leads");
        let chosen = (leader + 1) % 5;
        for index in (0..5).filter(|index| ![leader, chosen].contains(index)) {
            cluster.kill(index).expect("kill");
        }
        let survivors = [leader, chosen];
        eventually("every partition has recovered", || recover_from(&cluster, chosen, &survivors)).await;
        for index in [chosen, leader] {
            let wire = grpc(&cluster, index).with_deadline(Duration::from_secs(1));
            wire.get("kept").await.expect("the survivors' data is kept");
            eventually("the member accepts writes", || async {
                wire.create(&format!("after-{index}"), None).await.map_err(|failure| failure.to_string())
            })
            .await;
        }
    });
}

/// Requests a recovery from the member at `index`, as the operator does, with `survivors` as the only survivors. Returns an
/// error until every partition has recovered.
async fn recover_from(cluster: &LocalCluster, index: usize, survivors: &[usize]) -> Result<(), String> {
    let mut admin = cluster.access(index).connect().await.map_err(|error| error.to_string())?;
    let survey = admin.survey(SurveyRequest {}).await.map_err(|status| status.to_string())?.into_inner();
    let SurveyResponse { node_id: _, replicas } = survey;
    let survivors: Vec<String> = survivors.iter().map(|index| cluster.member(*index).name.clone()).collect();
    let voters = replicas.iter().flat_map(|replica| &replica.voters).flat_map(|set| &set.voters);
    let lost: BTreeSet<u64> = voters.filter(|it| !survivors.contains(&it.member)).map(|voter| voter.node_id).collect();
    assert!(lost.len() > survivors.len(), "{replicas:?}");
    // A restarted member opens the three data partitions only after the management group has recovered.
    let is_done = replicas.len() == 4 && replicas.iter().all(|replica| replica.recoveries == Some(1));
    let open = replicas.into_iter().filter(|replica| replica.recoveries.is_some());
    let partitions = open.map(|replica| RecoveredPartition {
        partition_group: replica.partition_group,
        partition: replica.partition,
        recovery: 1,
    });
    let request = RecoverRequest { lost: lost.into_iter().collect(), partitions: partitions.collect() };
    admin.recover(request).await.map_err(|status| status.to_string())?;
    if is_done { Ok(()) } else { Err("some partitions have not recovered".to_owned()) }
}
