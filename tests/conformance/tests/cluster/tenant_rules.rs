//! How the rules of tenants take effect and stay in force, and the defaults of namespaces.

use std::time::{Duration, Instant};

use coterie_cli::local::{LocalCluster, READY_TIMEOUT};
use coterie_conformance::harness::{SESSION_TIMEOUT_MS, add_members, grpc, member_names, prepare_cluster, start};
use coterie_conformance::tenants::{
    default_rule, identity, set_tenancy, start_client, start_tenant_cluster, tenancy, to_wire,
};
use coterie_conformance::wait::WAIT_TIMEOUT;
use coterie_conformance::wire::JoinParams;
use coterie_conformance::wire::primitives::{acquire, put};
use coterie_conformance::{Grpc, Primitives as _, Wire as _, eventually, run};
use coterie_core::config::builder::{Builder, Group};
use coterie_core::limits::RULES_AGE_MS_MAX;
use coterie_core::tenancy::{Access, Tenancy};
use coterie_proto::admin;

fn owned_by(namespace: &str) -> Tenancy {
    tenancy([default_rule(namespace, Access::Use)])
}

/// Declares the open default `data`, and `shop` for the namespace `team`.
fn declare(builder: Builder, group: &Group) -> Builder {
    builder
        .management_group(group.clone())
        .partition_group("data", group.clone())
        .partition_group("shop", group.clone().tenancy(owned_by("team")))
        .default_partition_group("data")
        .session_timeout_ms(SESSION_TIMEOUT_MS)
}

/// Waits as long as a cluster may take to start.
async fn until_written(client: &Grpc) {
    let deadline = Instant::now() + READY_TIMEOUT + WAIT_TIMEOUT;
    while let Err(failure) = client.put(put("m", "k", "v")).await {
        assert!(Instant::now() < deadline, "no write succeeds: {failure}");
        tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
    }
}

async fn until_forbidden(client: &Grpc) {
    eventually("a read is forbidden", || async {
        match client.text("m", "k").await {
            Err(failure) if failure.code == "forbidden" => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

async fn until_default(client: &Grpc, expected: &str) {
    eventually("the sidecar has the expected default", || async {
        let default = client.status().await.map_err(|it| it.to_string())?.default_partition_group;
        if default == expected { Ok(()) } else { Err(default) }
    })
    .await;
}

/// Waits until the status of each initial member meets a condition.
async fn until_status(cluster: &LocalCluster, what: &str, holds: impl Fn(&admin::StatusResponse) -> bool) {
    for index in 0..3 {
        let member = cluster.access(index).connect().await.expect("connect");
        eventually(what, || async {
            let status = member.clone().status(admin::StatusRequest::default()).await.map_err(|it| it.to_string())?;
            if holds(status.get_ref()) { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await;
    }
}

/// Asks for a move of the namespace `team`.
async fn request_move(cluster: &LocalCluster, to: &str) -> Result<(), String> {
    let request = admin::MoveNamespaceRequest {
        namespace: "team".to_owned(),
        partition_group: to.to_owned(),
        leave_tasks: false,
    };
    let mut member = cluster.access(0).connect().await.expect("connect");
    member.move_namespace(request).await.map(drop).map_err(|status| status.message().to_owned())
}

/// Runs `work` while a client without rights keeps reading, and asserts that it never succeeds.
async fn never_open(stranger: &Grpc, work: impl Future<Output = ()>) {
    let reads = async {
        loop {
            stranger.text("m", "k").await.expect_err("the partition group is never open");
            tokio::time::sleep(Duration::from_millis(10)).await; // waits for a condition
        }
    };
    tokio::select! {
        () = work => {}
        () = reads => {}
    }
    until_forbidden(stranger).await;
}

#[test]
fn two_namespaces_elect_a_leader_each() {
    run(async {
        let cluster =
            start_tenant_cluster(&[("production", owned_by("production")), ("staging", owned_by("staging"))]).await;
        let mut leaders = Vec::new();
        for namespace in ["production", "staging"] {
            let client = grpc(&cluster, start_client(&cluster, namespace, namespace, "web").await);
            until_written(&client).await;
            let mut membership = client.join_stream("workers", JoinParams::default()).await.expect("join");
            membership.leads().await;
            leaders.push((namespace, client, membership));
        }

        for (namespace, client, _) in &leaders {
            let group = grpc(&cluster, 0).in_partition_group(namespace).get("workers").await.expect("get");
            assert_eq!(group.members.len(), 1, "{group:?}");

            let sidecars = client.status().await.expect("status").members.into_iter().map(|member| member.name);
            assert_eq!(Vec::from_iter(sidecars.filter(|name| !name.starts_with("member-"))), [*namespace]);
        }
    });
}

#[test]
fn rules_hold_through_a_crash_of_all_members_and_the_loss_of_a_volume() {
    run(async {
        let cluster = start_tenant_cluster(&[("shop", owned_by("team"))]).await;
        let owner = grpc(&cluster, start_client(&cluster, "owner", "team", "web").await);
        let stranger = grpc(&cluster, start_client(&cluster, "stranger", "other", "web").await);
        until_written(&owner).await;

        never_open(&stranger.in_partition_group("shop"), async {
            (0..3).try_for_each(|index| cluster.kill(index)).expect("kill");
            std::fs::remove_dir_all(cluster.data_dir(0)).expect("remove a volume");
            start(&cluster, [1, 2, 0]).await;
            until_written(&owner).await;
        })
        .await;
        until_status(&cluster, "the member has the rules", |status| status.tenancies.len() == 1).await;
    });
}

#[test]
fn the_rules_of_the_file_hold_from_the_first_moment_on_disks_and_in_memory() {
    run(async {
        for group in [Group::raft(member_names()), Group::primary_backup()] {
            let cluster = prepare_cluster(move |_, builder| declare(builder, &group));
            let add = |name| cluster.add_client(name, &identity(name, "web"), |builder| builder).expect("add a client");
            let (owner, stranger) = (add("team"), add("other"));

            never_open(&grpc(&cluster, stranger).in_partition_group("shop"), async {
                let client = grpc(&cluster, owner);
                tokio::join!(start(&cluster, [owner, stranger, 0, 1, 2]), until_written(&client));
            })
            .await;
            let written = grpc(&cluster, 0).in_partition_group("shop").text("m", "k").await.expect("get");
            assert_eq!(written.as_deref(), Some("v"), "the first write goes to the namespace's default");
        }
    });
}

#[test]
fn an_edited_file_changes_the_rules_when_its_member_starts() {
    run(async {
        let cluster = prepare_cluster(|_, builder| declare(builder, &Group::raft(member_names())));
        start(&cluster, [0, 1, 2]).await;
        let former = grpc(&cluster, start_client(&cluster, "former", "team", "web").await);
        until_written(&former).await;

        let file = cluster.member(1).config_file();
        let text = std::fs::read_to_string(&file).expect("read the file");
        std::fs::write(&file, text.replace("namespace: team", "namespace: heirs")).expect("write the file");
        cluster.stop(1).await.expect("stop");
        start(&cluster, [1]).await;
        until_forbidden(&former).await;

        let heir = grpc(&cluster, start_client(&cluster, "heir", "heirs", "web").await);
        assert_eq!(heir.text("m", "k").await.expect("get").as_deref(), Some("v"));
    });
}

#[test]
fn an_outdated_file_brings_no_withdrawn_right_back() {
    run(async {
        let cluster = prepare_cluster(|_, builder| declare(builder, &Group::raft(member_names())));
        start(&cluster, [0, 1, 2]).await;
        let former = grpc(&cluster, start_client(&cluster, "former", "team", "web").await);
        until_written(&former).await;
        set_tenancy(&cluster, "shop", &owned_by("heirs")).await;
        until_forbidden(&former).await;

        // A member is ready only once it has acted on its file.
        for (index, loses_volume) in [(1, false), (2, true)] {
            cluster.stop(index).await.expect("stop");
            if loses_volume {
                std::fs::remove_dir_all(cluster.data_dir(index)).expect("remove a volume");
            }
            start(&cluster, [index]).await;

            let expected = to_wire(&owned_by("heirs")).clients;
            let mut member = cluster.access(index).connect().await.expect("connect");
            let status = member.status(admin::StatusRequest::default()).await.expect("status").into_inner();
            assert_eq!(status.tenancies[0].tenancy.as_ref().expect("rules").clients, expected);
            assert!(cluster.logs(index).contains("rules or quota of the file are outdated"));
        }
    });
}

#[test]
fn removing_a_rule_keeps_the_data_and_restoring_it_needs_no_restart() {
    run(async {
        let cluster = start_tenant_cluster(&[("shop", owned_by("team"))]).await;
        let index = start_client(&cluster, "owner", "team", "web").await;
        let owner = grpc(&cluster, index);
        until_written(&owner).await;

        set_tenancy(&cluster, "shop", &tenancy([])).await;
        until_forbidden(&owner).await;
        cluster.wait_ready(READY_TIMEOUT).await.expect("every sidecar stays ready");

        set_tenancy(&cluster, "shop", &owned_by("team")).await;
        let kept = eventually("a read succeeds", || async { owner.text("m", "k").await.map_err(|it| it.to_string()) });
        assert_eq!(kept.await.as_deref(), Some("v"));
        assert!(!cluster.logs(index).contains("restarting"), "{}", cluster.logs(index));
    });
}

#[test]
fn a_refused_second_default_holds_up_no_withdrawal() {
    run(async {
        let cluster = start_tenant_cluster(&[("shop", owned_by("team")), ("blog", owned_by("authors"))]).await;
        let owner = grpc(&cluster, start_client(&cluster, "owner", "team", "web").await);
        until_written(&owner).await;

        let tenancy = Some(to_wire(&owned_by("authors")));
        let request = admin::SetTenancyRequest { partition_group: "shop".to_owned(), tenancy };
        let mut member = cluster.access(0).connect().await.expect("connect");
        let refused = member.set_tenancy(request).await.expect_err("`authors` has a default");
        assert!(refused.message().contains("`blog`"), "{refused}");
        until_forbidden(&owner).await;
    });
}

#[test]
fn old_and_new_pods_of_a_namespace_share_one_default() {
    run(async {
        let cluster = start_tenant_cluster(&[("shop", tenancy([]))]).await;
        let old = start_client(&cluster, "old", "team", "web").await;
        set_tenancy(&cluster, "shop", &owned_by("team")).await;
        let new = start_client(&cluster, "new", "team", "web").await;
        assert_eq!(grpc(&cluster, new).status().await.expect("status").default_partition_group, "data");
        until_status(&cluster, "the status names the held default", |status| {
            matches!(&status.held_defaults[..], [held] if held.next_partition_group == "shop" && held.client_sidecars == 2)
        })
        .await;

        let refusal = request_move(&cluster, "shop").await.expect_err("its sidecars run");
        assert!(refusal.contains("has client sidecars"), "{refusal}");

        for index in [old, new] {
            cluster.stop(index).await.expect("stop");
        }
        eventually("the namespace moves", || request_move(&cluster, "shop")).await;
        until_status(&cluster, "no default is held", |status| status.held_defaults.is_empty()).await;
        start(&cluster, [new]).await;
        until_default(&grpc(&cluster, new), "shop").await;
    });
}

#[test]
fn only_moves_change_a_namespaces_names_and_its_terms_and_tokens_always_rise() {
    run(async {
        let cluster = start_tenant_cluster(&[("shop", tenancy([]))]).await;
        let mut member = cluster.access(0).connect().await.expect("connect");
        let mut last = (0, 0);
        let mut run_pod = async |name: &str, default: &str| {
            let index = start_client(&cluster, name, "team", "web").await;
            let client = grpc(&cluster, index);
            until_default(&client, default).await;
            until_written(&client).await;

            let term = client.join_stream("workers", JoinParams::default()).await.expect("join").leads().await;
            let token = client.acquire(acquire("l", 0, 60_000)).await.expect("acquire").token;
            client.release_lock("l", token).await.expect("release");
            assert!(term > last.0 && token > last.1, "{name}: {term} and {token} follow {last:?}");
            last = (term, token);
            cluster.stop(index).await.expect("stop");
        };

        run_pod("first", "data").await;
        set_tenancy(&cluster, "shop", &owned_by("team")).await;
        run_pod("replaced", "data").await;
        for (pod, rules, to) in [
            ("moved", owned_by("team"), "shop"),
            ("back", tenancy([]), "data"),
            ("moved-again", owned_by("team"), "shop"),
        ] {
            set_tenancy(&cluster, "shop", &rules).await;
            eventually("the namespace moves", || request_move(&cluster, to)).await;
            until_status(&cluster, "no default is held", |status| status.held_defaults.is_empty()).await;
            run_pod(pod, to).await;
        }

        let deletion = admin::DeletePartitionGroupRequest { name: "shop".to_owned(), force: true };
        member.delete_partition_group(deletion).await.expect("delete");
        let removed = grpc(&cluster, start_client(&cluster, "removed", "team", "web").await);
        never_open(&removed, until_forbidden(&removed)).await;

        set_tenancy(&cluster, "shop", &owned_by("team")).await;
        let (name, r#type) = ("shop".to_owned(), "raft".to_owned());
        let group = admin::PartitionGroupSpec { name, r#type, partitions: 1, replicas: 3, ..Default::default() };
        member.apply_partition_group(group).await.expect("create");
        run_pod("added-again", "shop").await;
        until_written(&removed).await;
    });
}

#[test]
fn a_first_rule_on_an_existing_group_raises_its_terms_above_those_of_the_clusters_default() {
    run(async {
        let cluster = start_tenant_cluster(&[("shop", tenancy([]))]).await;
        let member = grpc(&cluster, 0);
        let former = member.join_stream("workers", JoinParams::default()).await.expect("join").leads().await;

        set_tenancy(&cluster, "shop", &owned_by("team")).await;
        let pod = grpc(&cluster, start_client(&cluster, "pod", "team", "web").await);
        until_default(&pod, "shop").await;
        until_written(&pod).await;
        let term = pod.join_stream("workers", JoinParams::default()).await.expect("join").leads().await;
        assert!(term > former, "{term} follows {former}");
    });
}

#[test]
fn a_pod_that_started_before_its_rule_and_could_use_nothing_follows_it() {
    run(async {
        let cluster = start_tenant_cluster(&[("shop", tenancy([]))]).await;
        set_tenancy(&cluster, "data", &tenancy([])).await;
        let early = grpc(&cluster, start_client(&cluster, "early", "team", "web").await);
        until_forbidden(&early).await;

        set_tenancy(&cluster, "shop", &owned_by("team")).await;
        until_default(&early, "shop").await;
        until_written(&early).await;
    });
}

#[test]
fn a_member_outside_the_management_group_follows_the_rules_and_stops_serving_when_they_are_too_old() {
    run(async {
        let cluster = start_tenant_cluster(&[]).await;
        let outside = add_members(&cluster, &["member-4"]).await[0];
        set_tenancy(&cluster, "shop", &owned_by("team")).await;
        let (name, r#type, members) = ("shop".to_owned(), "raft".to_owned(), vec!["member-4".to_owned()]);
        let group =
            admin::PartitionGroupSpec { name, r#type, partitions: 1, replicas: 1, members, ..Default::default() };
        cluster.access(outside).connect().await.expect("connect").apply_partition_group(group).await.expect("create");

        let owner = grpc(&cluster, start_client(&cluster, "owner", "team", "web").await);
        let stranger = grpc(&cluster, start_client(&cluster, "stranger", "other", "web").await);
        never_open(&stranger.in_partition_group("shop"), until_written(&owner)).await;

        // The remaining voter still answers polls, but has no news.
        (0..2).try_for_each(|index| cluster.kill(index)).expect("kill");
        let deadline = Instant::now() + Duration::from_millis(RULES_AGE_MS_MAX) + WAIT_TIMEOUT;
        let limit = format!("older than the limit of {RULES_AGE_MS_MAX} ms");
        while !owner.text("m", "k").await.is_err_and(|it| it.code == "no_quorum" && it.message.contains(&limit)) {
            assert!(Instant::now() < deadline, "the member still follows its old rules, or does not name their limit");
            tokio::time::sleep(Duration::from_millis(200)).await; // waits for a condition
        }
        grpc(&cluster, outside)
            .in_partition_group("shop")
            .text("m", "k")
            .await
            .expect("its own application is trusted");

        start(&cluster, [0, 1]).await;
        until_written(&owner).await;
    });
}

#[test]
fn a_restarted_member_soon_leads_idle_tenants_again() {
    const TENANTS: usize = 18;
    run(async {
        let cluster = prepare_cluster(|_, builder| {
            let group = Group::raft(member_names());
            let names = (0..TENANTS).map(|tenant| format!("idle-{tenant}"));
            names.fold(declare(builder, &group), |builder, name| {
                builder.partition_group(&name, group.clone().tenancy(owned_by(&name)))
            })
        });
        let led_by = async |members: &[&str]| {
            let groups = grpc(&cluster, 0).status().await.expect("status").partition_groups;
            let idle =
                groups.iter().filter(|group| group.name.starts_with("idle-")).flat_map(|group| &group.partitions);
            idle.filter(|partition| members.contains(&partition.leader.as_str())).count()
        };
        start(&cluster, [0, 1, 2]).await;

        cluster.stop(2).await.expect("stop");
        eventually("the others lead every tenant", async || match led_by(&["member-1", "member-2"]).await {
            TENANTS => Ok(()),
            led => Err(format!("they lead {led}")),
        })
        .await;

        start(&cluster, [2]).await;
        eventually("the restarted member leads a tenant", async || match led_by(&["member-3"]).await {
            0 => Err("it leads none".to_owned()),
            _ => Ok(()),
        })
        .await;
    });
}
