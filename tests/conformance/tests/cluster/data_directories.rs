//! A rolled-back or copied data directory is refused, is named in the status, and never votes. An empty data directory
//! replaces a lost one (D14).

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use coterie_cli::local::{HomeDir, LocalCluster, LocalMember, Plan, sharded_groups};
use coterie_conformance::harness::{grpc, member_names, prepare_cluster, start, start_cluster};
use coterie_conformance::wire::JoinParams;
use coterie_conformance::{Wire, eventually, run};
use coterie_core::config::builder::{Builder, Group, Member};
use coterie_core::registry::STARTS_PER_DATA_DIR;

pub(crate) fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").arg(from).arg(to).status().expect("run cp");
    assert!(status.success(), "copy {} to {}", from.display(), to.display());
}

pub(crate) fn wipe(path: &Path) {
    std::fs::remove_dir_all(path).expect("remove the data directory");
}

/// Waits until a member reports that it is refused, or exits for that reason. Returns the reason.
pub(crate) async fn wait_until_refused(cluster: &LocalCluster, index: usize) -> String {
    let wire = grpc(cluster, index).with_deadline(Duration::from_secs(1));
    eventually("the member is refused", || async {
        if let Some(status) = cluster.exit_status(index) {
            assert!(!status.success(), "a refused member exits with a failure");
            return Ok(cluster.logs(index));
        }
        match wire.status().await {
            Ok(status) if status.state == "refused" => Ok(status.reason),
            Ok(status) => Err(format!("{}: {}", status.state, status.reason)),
            Err(failure) => Err(failure.to_string()),
        }
    })
    .await
}

/// Waits until the status of the member at `index` lists `member` as refused. Returns the reason.
async fn wait_until_reported(cluster: &LocalCluster, index: usize, member: &str) -> String {
    let wire = grpc(cluster, index);
    eventually("the others name the refused member", || async {
        let status = wire.status().await.map_err(|failure| failure.to_string())?;
        let found = status.members.iter().find(|it| it.name == member && !it.refused.is_empty());
        found.map(|it| it.refused.clone()).ok_or(format!("{:?}", status.members))
    })
    .await
}

/// Asserts that the refused member 3 does not vote: members 1 and 2 are a quorum, and member 1 alone is not.
async fn assert_never_votes(cluster: &LocalCluster) {
    let wire = grpc(cluster, 0);
    eventually("two accepted members are a quorum", || async {
        wire.create("before", None).await.map_err(|failure| failure.to_string())
    })
    .await;
    cluster.kill(1).expect("kill");
    let failure = eventually("one accepted member is not a quorum", || async {
        match wire.with_deadline(Duration::from_secs(1)).create("after", None).await {
            Err(failure) if failure.code == "no_quorum" => Ok(failure),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(failure.retry, "later");
    start(cluster, [1]).await;
    eventually("two accepted members are a quorum again", || async {
        wire.create("after", None).await.map_err(|failure| failure.to_string())
    })
    .await;
}

fn assert_contains(reason: &str, words: &[&str]) {
    for word in words {
        assert!(reason.contains(word), "{word:?} is not in {reason:?}");
    }
}

/// Waits until a member with a new data directory votes in every partition.
pub(crate) async fn wait_until_accepted(cluster: &LocalCluster, index: usize) {
    cluster.wait_member(index, Duration::from_secs(60)).await.unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn members_that_all_restart_at_new_addresses_find_each_other() {
    run(async {
        let directory = tempfile::tempdir().expect("a directory");
        let plan = Plan { home: HomeDir::At(directory.path().to_owned()), ..Plan::new(3) };
        let before = LocalCluster::prepare(&plan).expect("prepare");
        start(&before, [0, 1, 2]).await;
        grpc(&before, 0).create("kept", None).await.expect("create");
        before.stop_all().await.expect("stop");

        // Members 1 and 2 have read the former address of member 3 from the registry when it starts.
        let after = LocalCluster::prepare(&plan).expect("prepare");
        assert_ne!(after.member(2).peer_address(), before.member(2).peer_address());
        start(&after, [0, 1]).await;
        after.kill(1).expect("kill");
        start(&after, [2]).await;

        grpc(&after, 2).get("kept").await.expect("the group survived");
    });
}

#[test]
fn d14_an_empty_data_directory_replaces_a_lost_one_which_is_then_refused() {
    run(async {
        let cluster = start_cluster().await;
        let (data, lost) = (cluster.data_dir(2), cluster.home().join("lost"));
        grpc(&cluster, 0).create("kept", None).await.expect("create");
        cluster.kill(2).expect("kill");
        copy(&data, &lost);
        wipe(&data);
        cluster.spawn(2).expect("start");
        assert_contains(&wait_until_reported(&cluster, 0, "member-3").await, &["member-3", "emptied"]);
        wait_until_accepted(&cluster, 2).await;

        cluster.kill(1).expect("kill");
        let third = grpc(&cluster, 2);
        eventually("the replacement is part of a quorum", || async {
            third.create("after", None).await.map_err(|failure| failure.to_string())
        })
        .await;
        third.get("kept").await.expect("the replacement has caught up");
        start(&cluster, [1]).await;

        cluster.kill(2).expect("kill");
        wipe(&data);
        copy(&lost, &data);
        cluster.spawn(2).expect("start");
        assert_contains(&wait_until_refused(&cluster, 2).await, &["member-3", "replaced"]);
        assert_never_votes(&cluster).await;
    });
}

#[test]
fn d14_a_replacement_resumes_after_the_member_is_killed() {
    run(async {
        let cluster = start_cluster().await;
        grpc(&cluster, 0).create("kept", None).await.expect("create");
        cluster.kill(2).expect("kill");
        wipe(&cluster.data_dir(2));
        cluster.spawn(2).expect("start");
        eventually("the member logs that it is accepted", || async {
            let log = cluster.logs(2);
            if log.contains("accepted in place of a lost one") { Ok(()) } else { Err(log) }
        })
        .await;
        cluster.kill(2).expect("kill");
        cluster.spawn(2).expect("start");
        wait_until_accepted(&cluster, 2).await;
        grpc(&cluster, 2).get("kept").await.expect("the replacement has caught up");
    });
}

#[test]
fn d14_a_lost_data_directory_of_a_non_voter_is_replaced() {
    run(async {
        let cluster = start_cluster().await;
        let persistent = |local: &LocalMember, builder: Builder| {
            builder.member(Member::persistent("member-4", local.peer_address()))
        };
        let fourth = cluster.add("fourth", "member-4", persistent).expect("add a member that discovers the groups");
        start(&cluster, [fourth]).await;
        cluster.kill(fourth).expect("kill");
        wipe(&cluster.data_dir(fourth));
        cluster.spawn(fourth).expect("start");
        wait_until_accepted(&cluster, fourth).await;
        let status = grpc(&cluster, fourth).status().await.expect("status");
        assert!(
            status.start_counter > STARTS_PER_DATA_DIR,
            "the start counter {} marks a replacement",
            status.start_counter
        );
    });
}

#[test]
fn d14_a_rolled_back_data_directory_is_refused_and_never_votes() {
    run(async {
        let cluster = start_cluster().await;
        let (data, earlier) = (cluster.data_dir(2), cluster.home().join("earlier"));
        cluster.stop(2).await.expect("stop");
        copy(&data, &earlier);
        start(&cluster, [2]).await;
        grpc(&cluster, 2).create("later", None).await.expect("create");
        cluster.stop(2).await.expect("stop");
        wipe(&data);
        copy(&earlier, &data);
        cluster.spawn(2).expect("start");
        assert_contains(&wait_until_refused(&cluster, 2).await, &["member-3", "rolled back"]);
        assert_contains(&wait_until_reported(&cluster, 0, "member-3").await, &["member-3", "rolled back"]);
        assert_never_votes(&cluster).await;
    });
}

/// By its start counter, this data directory looks like one after a crash. A leader notices that it lacks entries that
/// it had acknowledged.
#[test]
fn d14_a_data_directory_rolled_back_within_one_run_is_refused_and_never_votes() {
    run(async {
        let cluster = start_cluster().await;
        let (data, earlier) = (cluster.data_dir(2), cluster.home().join("earlier"));
        cluster.pause(2).expect("pause");
        copy(&data, &earlier);
        cluster.resume(2).expect("resume");
        let wire = grpc(&cluster, 2);
        for number in 0..20 {
            let name = format!("later-{number}");
            eventually("a write", || async { wire.create(&name, None).await.map_err(|failure| failure.to_string()) })
                .await;
        }
        cluster.kill(2).expect("kill");
        wipe(&data);
        copy(&earlier, &data);
        cluster.spawn(2).expect("start");
        assert_contains(&wait_until_refused(&cluster, 2).await, &["member-3", "rolled back"]);
        assert_never_votes(&cluster).await;
    });
}

#[test]
fn d14_a_copy_of_a_running_members_data_directory_is_refused_and_the_original_continues() {
    run(async {
        let cluster = start_cluster().await;
        let copied = cluster
            .add("copy", "member-3", |local, builder| {
                let bind = local.peer_address().parse().expect("an address");
                sharded_groups(&member_names(), builder).peer_bind(bind)
            })
            .expect("a second process of the same name");
        cluster.stop(2).await.expect("stop");
        copy(&cluster.data_dir(2), &cluster.data_dir(copied));
        start(&cluster, [2]).await;
        cluster.spawn(copied).expect("start the copy");
        assert_contains(&wait_until_refused(&cluster, copied).await, &["member-3", "cop"]);
        let status = grpc(&cluster, 2).status().await.expect("the original keeps running");
        assert_eq!(status.state, "running", "{}", status.reason);
        grpc(&cluster, 2).join("g", JoinParams::default()).await.expect("the original serves");
    });
}

/// Asserts that a process on a copy of member 3's data directory does not replace the running original, whose replicas
/// are in sync.
async fn assert_copy_is_refused(configure: fn(Builder) -> Builder) {
    let cluster = prepare_cluster(move |_, builder| configure(builder));
    start(&cluster, [0, 1, 2]).await;
    let copied = cluster
        .add("copy", "member-3", |local, builder| {
            configure(builder).peer_bind(local.peer_address().parse().expect("an address"))
        })
        .expect("a second process of the same name");
    let all_in_sync = || async {
        let groups = grpc(&cluster, 0).status().await.map_err(|failure| failure.to_string())?.partition_groups;
        let data = groups.into_iter().find(|group| group.name == "data").ok_or("no data")?;
        match data.partitions.iter().all(|partition| partition.in_sync.len() == 3) {
            true => Ok(()),
            false => Err(format!("{data:?}")),
        }
    };
    eventually("all are in sync", all_in_sync).await;
    // The copy is current, so a start on it has the higher start counter.
    copy(&cluster.data_dir(2), &cluster.data_dir(copied));
    cluster.spawn(copied).expect("start the copy");
    assert_contains(&wait_until_refused(&cluster, copied).await, &["member-3", "cop"]);
    all_in_sync().await.expect("the original is still in sync");
    assert_eq!(grpc(&cluster, 2).status().await.expect("the original keeps running").state, "running");
}

#[test]
fn d14_s125_a_copy_does_not_replace_a_member_of_an_in_memory_management_group() {
    run(assert_copy_is_refused(|builder| {
        let group = Group::primary_backup();
        builder.management_group(group.clone()).partition_group("data", group.backups(2))
    }));
}

#[test]
fn d14_a_copy_does_not_replace_a_non_voter() {
    run(assert_copy_is_refused(|builder| {
        let group = Group::primary_backup().backups(2);
        builder.management_group(Group::raft(["member-1"])).partition_group("data", group)
    }));
}

#[test]
fn d14_another_members_data_directory_is_refused_by_name() {
    run(async {
        let cluster = start_cluster().await;
        cluster.stop(1).await.expect("stop");
        wipe(&cluster.data_dir(1));
        cluster.stop(0).await.expect("stop");
        copy(&cluster.data_dir(0), &cluster.data_dir(1));
        start(&cluster, [0]).await;
        cluster.spawn(1).expect("start");
        assert_contains(&wait_until_refused(&cluster, 1).await, &["member-1", "member-2"]);
        grpc(&cluster, 0).create("g", None).await.expect("the other members keep serving");
    });
}

#[test]
fn d14_a_data_directory_is_locked_against_a_second_process() {
    run(async {
        let cluster = start_cluster().await;
        let second = cluster
            .add("second", "member-3", |_, builder| {
                let data = cluster.data_dir(2).to_string_lossy().into_owned();
                sharded_groups(&member_names(), builder).data_directory(data)
            })
            .expect("a second process");
        cluster.spawn(second).expect("start");
        let reason = wait_until_refused(&cluster, second).await;
        assert_contains(&reason, &["in use by another process"]);
        assert!(cluster.exit_status(second).is_some(), "the second process exits");
        assert_eq!(grpc(&cluster, 2).status().await.expect("the first process keeps running").state, "running");
    });
}

/// Creates a group, runs `change`, which stops all members and alters a data directory, and restarts them all. No
/// running quorum can judge the data directory.
async fn restart_all_after(change: impl AsyncFnOnce(&LocalCluster)) -> LocalCluster {
    let cluster = start_cluster().await;
    grpc(&cluster, 0).create("kept", None).await.expect("create");
    change(&cluster).await;
    for index in 0..3 {
        cluster.spawn(index).expect("start");
    }
    cluster
}

#[test]
fn s106_d14_a_wiped_first_member_rejoins_instead_of_forming_a_new_cluster() {
    run(async {
        let cluster = restart_all_after(async |cluster: &LocalCluster| {
            cluster.stop_all().await.expect("stop");
            wipe(&cluster.data_dir(0));
        })
        .await;
        for index in [1, 2, 0] {
            wait_until_accepted(&cluster, index).await;
        }
        grpc(&cluster, 0).get("kept").await.expect("the existing cluster keeps its data");
    });
}

#[test]
fn d14_a_rolled_back_data_directory_is_refused_at_bootstrap() {
    run(async {
        let cluster = restart_all_after(async |cluster: &LocalCluster| {
            let (data, earlier) = (cluster.data_dir(2), cluster.home().join("earlier"));
            cluster.stop(2).await.expect("stop");
            copy(&data, &earlier);
            start(cluster, [2]).await;
            cluster.stop_all().await.expect("stop");
            wipe(&data);
            copy(&earlier, &data);
        })
        .await;
        assert_contains(&wait_until_refused(&cluster, 2).await, &["member-3", "rolled back"]);
        for index in [0, 1] {
            cluster.wait_member(index, Duration::from_secs(60)).await.unwrap_or_else(|error| panic!("{error}"));
        }
        grpc(&cluster, 0).get("kept").await.expect("the other members keep serving");
    });
}

#[test]
fn d14_a_copied_data_directory_is_refused_at_bootstrap() {
    run(async {
        let cluster = restart_all_after(async |cluster: &LocalCluster| {
            cluster.stop_all().await.expect("stop");
            wipe(&cluster.data_dir(1));
            copy(&cluster.data_dir(0), &cluster.data_dir(1));
        })
        .await;
        assert_contains(&wait_until_refused(&cluster, 1).await, &["member-1", "member-2"]);
        for index in [0, 2] {
            cluster.wait_member(index, Duration::from_secs(60)).await.unwrap_or_else(|error| panic!("{error}"));
        }
        grpc(&cluster, 0).get("kept").await.expect("the other members keep serving");
    });
}

#[test]
fn d4_d14_a_data_directory_of_another_cluster_is_refused_by_name() {
    run(async {
        let (one, two) = (start_cluster().await, start_cluster().await);
        one.stop_all().await.expect("stop");
        two.stop_all().await.expect("stop");
        wipe(&one.data_dir(2));
        copy(&two.data_dir(2), &one.data_dir(2));
        for index in 0..3 {
            one.spawn(index).expect("start");
        }
        assert_contains(&wait_until_refused(&one, 2).await, &["member-3"]);
        for index in [0, 1] {
            one.wait_member(index, Duration::from_secs(60)).await.unwrap_or_else(|error| panic!("{error}"));
        }
    });
}

#[test]
fn a_restarted_member_does_not_keep_its_log_segment_in_memory() {
    /// Half a segment.
    const GROWTH_KIB_MAX: u64 = 8 * 1024;
    run(async {
        let cluster = LocalCluster::start(1).await.expect("a cluster");
        let resident_kib = || {
            let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.pid(0).expect("a process")));
            let status = status.expect("its status");
            let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
            kib.expect("RssAnon").parse::<u64>().expect("a number")
        };
        let before = resident_kib();
        cluster.restart(0).await.expect("a restart");
        let after = resident_kib();
        assert!(after < before + GROWTH_KIB_MAX, "{before} KiB before the restart, and {after} KiB after it");
    });
}
