//! Members are added and retired while the cluster serves, and partitions move.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_cli::admin::hosted_partitions;
use coterie_cli::local::{LocalCluster, Plan};
use coterie_conformance::harness::{
    SESSION_TIMEOUT_MS, add_members, grpc, prepare_cluster, start, start_spreading_cluster,
};
use coterie_conformance::wire::{Conditions, JoinParams};
use coterie_conformance::{Wire, eventually, run};
use coterie_core::config::builder::{Group, Member, Profile};
use coterie_proto::admin::{PartitionGroupSpec, RetireMemberRequest, StatusRequest};

/// Returns the number of replicas on each member, or an error while a partition is moving.
async fn replica_counts(cluster: &LocalCluster, index: usize) -> Result<BTreeMap<String, usize>, String> {
    let groups = grpc(cluster, index).status().await.map_err(|failure| failure.to_string())?.partition_groups;
    let mut replica_counts = BTreeMap::new();
    for partition in groups.iter().filter(|group| group.name != "system").flat_map(|group| &group.partitions) {
        if !partition.leaving.is_empty() || partition.leader.is_empty() {
            return Err(format!("{groups:?}"));
        }
        partition.replicas.iter().for_each(|name| *replica_counts.entry(name.clone()).or_default() += 1);
    }
    Ok(replica_counts)
}

/// Retires a member, so that it hosts no replicas, or reverts that.
async fn retire(cluster: &LocalCluster, member: &str, retired: bool) -> Result<(), tonic::Status> {
    let mut client = cluster.access(0).connect().await.expect("the first member runs");
    client.retire_member(RetireMemberRequest { member: member.to_owned(), retired }).await.map(drop)
}

#[test]
fn s88_s116_a_new_member_gets_replicas_and_a_retired_one_loses_them_without_downtime() {
    run(async {
        let cluster = start_spreading_cluster(&[("raft", "raft", 3), ("data", "primary-backup", 2)]).await;
        let groups: Vec<(&str, String)> =
            ["raft", "data"].into_iter().flat_map(|at| (0..6).map(move |number| (at, format!("g-{number}")))).collect();
        let first = grpc(&cluster, 0);
        for (partition_group, name) in &groups {
            first.in_partition_group(partition_group).create(name, None).await.expect("create");
        }
        let (mut held, joined) = (first.join_stream("g-0", JoinParams::default()).await.expect("hold"), groups.len());
        let term = held.leads().await;

        let fourth = add_members(&cluster, &["member-4"]).await[0];
        let share = eventually("the new member has its share", || async {
            let replica_counts = replica_counts(&cluster, 0).await?;
            if replica_counts.len() == 4 && replica_counts.values().all(|count| (3..=4).contains(count)) {
                Ok(replica_counts)
            } else {
                Err(format!("{replica_counts:?}"))
            }
        })
        .await;
        assert_eq!(share.values().sum::<usize>(), 15, "three partitions on three members, and three on two");
        let rejected = retire(&cluster, "member-9", true).await.expect_err("the member does not exist");
        assert!(rejected.message().contains("member-9"), "{rejected}");

        // All groups still exist, also through the new member.
        let last = grpc(&cluster, fourth);
        for (partition_group, name) in &groups {
            let partition_client = last.in_partition_group(partition_group);
            partition_client
                .configure(name, Default::default(), Conditions::default())
                .await
                .expect("the group still exists");
        }
        retire(&cluster, "member-4", true).await.expect("retire");
        let mut client = cluster.access(1).connect().await.expect("connect");
        let mut left = usize::MAX;
        while left > 0 {
            let status = client.status(StatusRequest::default()).await.expect("status").into_inner();
            let now = hosted_partitions(&status, "member-4").len();
            assert!(now <= left.saturating_add(1), "a retired member gets no new replicas");
            left = now;
            tokio::time::sleep(Duration::from_millis(100)).await; // waits for a condition
        }
        cluster.kill(fourth).expect("kill");
        let mut found = 0;
        for (partition_group, name) in &groups {
            found += usize::from(first.in_partition_group(partition_group).get(name).await.is_ok());
        }
        assert_eq!(found, joined, "no group depends on the retired member");
        let now = first.get("g-0").await.expect("get");
        assert_eq!(now.term, term, "moving a partition does not change a group's term");
    });
}

/// Returns the voters of the management group according to one member, or an error while they change.
async fn voters(cluster: &LocalCluster, index: usize) -> Result<Vec<String>, String> {
    let groups = grpc(cluster, index).status().await.map_err(|failure| failure.to_string())?.partition_groups;
    let system = groups
        .into_iter()
        .find(|group| group.name == "system")
        .ok_or("the member has not found the management group")?;
    let partition = &system.partitions[0];
    let mut replicas = partition.replicas.clone();
    replicas.sort();
    if partition.leaving.is_empty() && partition.has_quorum { Ok(replicas) } else { Err(format!("{partition:?}")) }
}

async fn wait_for_voters(cluster: &LocalCluster, indexes: &[usize], expected: &[&str]) {
    for index in indexes {
        eventually(&format!("member {index} reports the voters {expected:?}"), || async {
            let now = voters(cluster, *index).await?;
            if now == expected { Ok(()) } else { Err(format!("{now:?}")) }
        })
        .await;
    }
}

#[test]
fn s79_s108_d14_the_voters_change_and_find_each_other_after_a_full_restart() {
    run(async {
        let cluster = prepare_cluster(|_, builder| builder.profile(Profile::Consensus).session_timeout_ms(2_000));
        start(&cluster, [0, 1, 2]).await;
        let mut indexes = vec![0, 1, 2];
        indexes.extend(add_members(&cluster, &["member-4", "member-5"]).await);
        let mut created = 0;
        let mut write = async |index: usize| {
            created += 1;
            grpc(&cluster, index).create(&format!("g-{created}"), None).await.expect("create");
            created
        };
        write(0).await;

        let client = cluster.access(0).connect().await.expect("connect");
        let system = |replicas| PartitionGroupSpec {
            name: "system".to_owned(),
            r#type: "raft".to_owned(),
            partitions: 1,
            replicas,
            ..PartitionGroupSpec::default()
        };
        let rejected = client.clone().apply_partition_group(system(4)).await.expect_err("an even number");
        assert!(rejected.message().contains("odd number"), "{rejected}");
        client.clone().apply_partition_group(system(5)).await.expect("five");
        wait_for_voters(&cluster, &indexes, &["member-1", "member-2", "member-3", "member-4", "member-5"]).await;
        client.clone().apply_partition_group(system(3)).await.expect("three");
        eventually("there are three voters", || async {
            let now = voters(&cluster, 0).await?;
            if now.len() == 3 { Ok(()) } else { Err(format!("{now:?}")) }
        })
        .await;

        // One voter is retired while it runs, and one while it is down.
        retire(&cluster, "member-1", true).await.expect("retire");
        eventually("the first member hosts no replica", || async {
            let status = client.clone().status(StatusRequest::default()).await.map_err(|status| status.to_string())?;
            let carried = hosted_partitions(&status.into_inner(), "member-1");
            if carried.is_empty() { Ok(()) } else { Err(format!("{carried:?}")) }
        })
        .await;
        cluster.kill(1).expect("kill");
        retire(&cluster, "member-2", true).await.expect("retire");
        wait_for_voters(&cluster, &[0, 2, 3, 4], &["member-3", "member-4", "member-5"]).await;
        write(0).await;
        [0, 2, 3, 4].iter().for_each(|index| cluster.kill(indexes[*index]).expect("kill"));
        start(&cluster, indexes[2..].to_vec()).await;
        write(2).await;

        // Both retired members restart and learn that they are not voters.
        start(&cluster, [0, 1]).await;
        wait_for_voters(&cluster, &indexes, &["member-3", "member-4", "member-5"]).await;
        let created = write(1).await;
        for group in 1..=created {
            grpc(&cluster, 0).get(&format!("g-{group}")).await.expect("the group still exists");
        }
    });
}

#[test]
fn d14_the_sole_founder_forms_no_second_cluster_on_an_empty_data_directory() {
    run(async {
        let alone = || Group::raft(["member-1"]);
        let plan = Plan::new(3).configure(move |_, builder| {
            builder.management_group(alone()).partition_group("raft", alone().partitions(3)).session_timeout_ms(2_000)
        });
        let cluster = LocalCluster::prepare(&plan).expect("prepare a cluster");
        start(&cluster, [0, 1, 2]).await;
        grpc(&cluster, 0).create("kept", None).await.expect("create");
        let client = cluster.access(0).connect().await.expect("connect");
        for (name, partitions) in [("system", 1), ("raft", 3)] {
            let (name, r#type, replicas) = (name.to_owned(), "raft".to_owned(), 3);
            let group = PartitionGroupSpec { name, r#type, partitions, replicas, ..PartitionGroupSpec::default() };
            client.clone().apply_partition_group(group).await.expect("three replicas");
        }
        let all = ["member-1", "member-2", "member-3"];
        wait_for_voters(&cluster, &[0, 1, 2], &all).await;
        eventually("every partition has three replicas", || async {
            let status = client
                .clone()
                .status(StatusRequest::default())
                .await
                .map_err(|status| status.to_string())?
                .into_inner();
            let partitions = || status.partition_groups.iter().flat_map(|group| &group.partition_states);
            let is_done =
                partitions().all(|it| it.replicas.len() == 3 && it.coming.is_empty() && it.leaving.is_empty());
            if is_done { Ok(()) } else { Err(format!("{:?}", partitions().collect::<Vec<_>>())) }
        })
        .await;
        cluster.kill(0).expect("kill");
        std::fs::remove_dir_all(cluster.data_dir(0)).expect("remove the data directory");
        cluster.spawn(0).expect("start");
        cluster.wait_member(0, Duration::from_secs(60)).await.unwrap_or_else(|error| panic!("{error}"));
        wait_for_voters(&cluster, &[0, 1, 2], &all).await;
        for index in 0..3 {
            grpc(&cluster, index).get("kept").await.expect("the group still exists");
        }
    });
}

#[test]
fn s108_a_voter_that_was_down_finds_the_current_voters() {
    run(async {
        let cluster = prepare_cluster(|_, builder| builder.profile(Profile::Consensus).session_timeout_ms(2_000));
        start(&cluster, [0, 1, 2]).await;
        let more = add_members(&cluster, &["member-4", "member-5"]).await;
        wait_for_voters(&cluster, &[more[0]], &["member-1", "member-2", "member-3"]).await;
        cluster.kill(0).expect("kill");
        let mut client = cluster.access(more[0]).connect().await.expect("connect");
        for (index, member) in [(1, "member-2"), (2, "member-3")] {
            let request = RetireMemberRequest { member: member.to_owned(), retired: true };
            client.retire_member(request).await.expect("retire");
            eventually("the member has left the management group", || async {
                let status =
                    client.clone().status(StatusRequest::default()).await.map_err(|status| status.to_string())?;
                let carried = hosted_partitions(&status.into_inner(), member);
                if carried.iter().any(|partition| partition == "system/1") {
                    Err(format!("{carried:?}"))
                } else {
                    Ok(())
                }
            })
            .await;
            if index == 1 {
                cluster.kill(1).expect("kill");
            }
        }
        cluster.kill(2).expect("kill");
        // Two of the three voters that this member remembers are gone for good.
        cluster.spawn(0).expect("start");
        wait_for_voters(&cluster, &[0, more[0], more[1]], &["member-1", "member-4", "member-5"]).await;
        cluster.kill(more[1]).expect("kill");
        eventually("the returned voter is part of a quorum", || async {
            let status = grpc(&cluster, 0).status().await.map_err(|failure| failure.to_string())?;
            let system = status.partition_groups.iter().find(|group| group.name == "system").ok_or("no group")?;
            let now = &system.partitions[0];
            if now.has_quorum && now.leader != "member-5" { Ok(()) } else { Err(format!("{now:?}")) }
        })
        .await;
    });
}

#[test]
fn s79_s88_a_dedicated_member_hosts_only_the_groups_that_name_it() {
    run(async {
        let cluster = prepare_cluster(|_, builder| builder.profile(Profile::Consensus));
        start(&cluster, [0, 1, 2]).await;
        let names = ["own-1", "own-2"];
        for name in names {
            let index = cluster.add(name, name, |local, builder| {
                builder.member(Member::persistent(&local.name, local.peer_address()).dedicated())
            });
            start(&cluster, [index.expect("add")]).await;
        }
        let group = PartitionGroupSpec {
            name: "fast".to_owned(),
            r#type: "primary-backup".to_owned(),
            partitions: 2,
            replicas: 2,
            members: names.map(str::to_owned).to_vec(),
            ..PartitionGroupSpec::default()
        };
        let client = cluster.access(0).connect().await.expect("connect");
        eventually("the group is created once its members are known", || async {
            client.clone().apply_partition_group(group.clone()).await.map_err(|status| status.message().to_owned())
        })
        .await;
        let three = ["member-1", "member-2", "member-3"].map(|name| (name.to_owned(), 1));
        let expected: BTreeMap<String, usize> =
            three.into_iter().chain(names.map(|name| (name.to_owned(), 2))).collect();
        eventually("each member hosts only its own groups", || async {
            let replica_counts = replica_counts(&cluster, 0).await?;
            if replica_counts == expected { Ok(()) } else { Err(format!("{replica_counts:?}")) }
        })
        .await;
        let created = grpc(&cluster, 0).in_partition_group("fast").create("g", None).await.expect("create");
        assert_eq!(created.partition_group, "fast");
    });
}

#[test]
fn status_names_only_voters_and_shows_the_lost_quorum_of_a_partition_on_other_members() {
    run(async {
        let cluster = prepare_cluster(|_, builder| {
            builder
                .management_group(Group::raft(["member-1"]))
                .partition_group("far", Group::raft(["member-3"]).partitions(1))
        });
        start(&cluster, [0, 1, 2]).await;
        let shows = async |quorums: [bool; 2]| {
            for index in [0, 1] {
                eventually(&format!("member {index} reports one voter and the quorums {quorums:?}"), || async {
                    let status = grpc(&cluster, index).status().await.map_err(|failure| failure.to_string())?;
                    let voters = status.members.iter().filter(|it| it.voter).map(|it| it.name.as_str());
                    let found = status.partition_groups.iter().map(|group| group.partitions[0].has_quorum);
                    if voters.eq(["member-1"]) && found.eq(quorums) { Ok(()) } else { Err(format!("{status:?}")) }
                })
                .await;
            }
        };
        shows([true, true]).await;
        cluster.kill(2).expect("kill");
        shows([true, false]).await;
        start(&cluster, [2]).await;
        shows([true, true]).await;
    });
}

#[test]
fn a_member_without_a_vote_follows_the_client_sidecars_and_lists_them_unless_asked_not_to() {
    run(async {
        let cluster = start_spreading_cluster(&[("raft", "raft", 3)]).await;
        let fourth = add_members(&cluster, &["member-4"]).await[0];
        let listed = async |without_clients| {
            let mut admin = cluster.access(fourth).connect().await.expect("connect");
            let members = admin.status(StatusRequest { without_clients }).await.expect("status").into_inner().members;
            Vec::from_iter(members.into_iter().map(|member| member.name))
        };

        for name in ["pod-1", "pod-2"] {
            let index = cluster.add(name, name, |_, builder| builder.profile(Profile::Client)).expect("add");
            start(&cluster, [index]).await;
            eventually("the member lists the client", async || {
                let names = listed(false).await;
                if names.iter().any(|listed| listed == name) { Ok(()) } else { Err(format!("{names:?}")) }
            })
            .await;
        }
        assert_eq!(listed(false).await.len(), 6);
        assert_eq!(listed(true).await, ["member-1", "member-2", "member-3", "member-4"]);
    });
}

#[test]
fn a_move_to_a_member_that_has_died_is_cancelled_and_the_partition_moves_elsewhere() {
    run(async {
        for protocol in ["raft", "primary-backup"] {
            let cluster = start_spreading_cluster(&[]).await;
            let admin = cluster.access(0).connect().await.expect("connect");
            let place_on = async |member: &str| {
                let (name, r#type, members) = ("data".to_owned(), protocol.to_owned(), vec![member.to_owned()]);
                let spec =
                    PartitionGroupSpec { name, r#type, partitions: 1, replicas: 1, members, ..Default::default() };
                eventually("the group is applied", || async {
                    admin.clone().apply_partition_group(spec.clone()).await.map_err(|status| status.to_string())
                })
                .await;
            };
            let settles_on = async |member: &str| {
                eventually(&format!("the partition is on {member}"), || async {
                    let counts = replica_counts(&cluster, 0).await?;
                    if counts.contains_key(member) { Ok(()) } else { Err(format!("{counts:?}")) }
                })
                .await;
            };
            let is_logged = |text: &str| (0..3).any(|index| cluster.logs(index).contains(text));
            place_on("member-1").await;
            settles_on("member-1").await;
            grpc(&cluster, 0).in_partition_group("data").create("kept", None).await.expect("create");

            // A paused member counts as reachable for a moment. If the move misses it, the partition goes there and back.
            let fourth = add_members(&cluster, &["member-4"]).await[0];
            let moves =
                || (0..3).map(|index| cluster.logs(index).matches("replica move recorded").count()).sum::<usize>();
            loop {
                let before = moves();
                cluster.pause(fourth).expect("pause");
                place_on("member-4").await;
                let begins =
                    eventually("the move begins", || async { (moves() > before).then_some(()).ok_or(String::new()) });
                if tokio::time::timeout(Duration::from_millis(2 * SESSION_TIMEOUT_MS), begins).await.is_ok() {
                    break;
                }

                cluster.resume(fourth).expect("resume");
                settles_on("member-4").await;
                place_on("member-1").await;
                settles_on("member-1").await;
            }

            place_on("member-2").await;
            while !is_logged("replica move cancelled") {
                tokio::time::sleep(Duration::from_millis(100)).await; // waits for a condition
            }
            settles_on("member-2").await;

            cluster.resume(fourth).expect("resume");
            place_on("member-4").await;
            settles_on("member-4").await;
            grpc(&cluster, 0).in_partition_group("data").get("kept").await.expect("the data has moved along");
        }
    });
}
