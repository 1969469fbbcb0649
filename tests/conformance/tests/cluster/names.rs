//! The registry's records of groups and maps: clients do without most.

use coterie_cli::local::{LocalCluster, PARTITION_GROUP};
use coterie_client::{Client, ListOptions};
use coterie_conformance::harness::{member_names, prepare_cluster, start};
use coterie_conformance::wire::primitives::{Primitives, acquire, put, replication};
use coterie_conformance::{Grpc, Wire, eventually, run};
use coterie_core::config::builder::{Group, Profile};
use coterie_proto::admin::{DeletePartitionGroupRequest, StatusRequest};
use coterie_proto::v1::Replication;
use coterie_proto::v1::ReplicationMode::{Asynchronous, Unspecified};

/// Starts a cluster with one voter and this partition group. Returns wires to the voter and to a client.
async fn member_and_client(group: fn(String) -> Group) -> (LocalCluster, Grpc, Grpc) {
    let cluster = prepare_cluster(move |_, builder| {
        let member = member_names()[0].clone();
        builder.management_group(Group::raft([member.clone()])).partition_group(PARTITION_GROUP, group(member))
    });
    start(&cluster, [0, 1, 2]).await;
    let index = cluster.add("client", "client", |_, builder| builder.profile(Profile::Client)).expect("add");
    start(&cluster, [index]).await;

    let [member, client] = [0, index].map(|index| <Grpc>::connect(&cluster.endpoint(index)));
    (cluster, member, client)
}

fn on_disk(member: String) -> Group {
    Group::raft([member]).partitions(2)
}

fn in_memory(_: String) -> Group {
    Group::primary_backup().partitions(2)
}

async fn recorded(cluster: &LocalCluster, is_expected: impl Fn(usize) -> bool) {
    eventually("the number of records is as expected", async || {
        let status = cluster.access(0).connect().await.expect("connect").status(StatusRequest::default()).await;
        let groups = status.expect("status").into_inner().partition_groups;
        let count = groups.iter().map(|group| group.primitives as usize).sum();
        if is_expected(count) { Ok(()) } else { Err(format!("{count} records")) }
    })
    .await;
}

#[test]
fn a_name_that_a_client_uses_again_after_its_deletion_elsewhere_is_listed_counted_and_protected() {
    run(async {
        let (cluster, member, client) = member_and_client(on_disk).await;
        for name in ["created", "written", "other"] {
            client.put(put(name, "k", "v")).await.expect("put");
        }
        member.drop_map("created").await.expect("drop");
        member.drop_map("written").await.expect("drop");

        client.create_map("created", Replication::default()).await.expect("create");
        client.put(put("written", "k", "v")).await.expect("put");
        let sdk = Client::connect(&cluster.endpoint(0)).expect("connect");
        assert_eq!(sdk.list_maps(&ListOptions::default()).await.expect("list").len(), 3);

        member.drop_map("created").await.expect("drop");
        member.drop_map("other").await.expect("drop");
        let request = DeletePartitionGroupRequest { name: PARTITION_GROUP.into(), force: false };
        let deleted = cluster.access(0).connect().await.expect("connect").delete_partition_group(request).await;
        assert!(deleted.expect_err("`written` has an entry").message().contains("holds"));
        recorded(&cluster, |count| count == 1).await;
    });
}

#[test]
fn a_client_finds_primitives_with_and_without_a_replication_of_their_own() {
    run(async {
        let (_cluster, member, client) = member_and_client(in_memory).await;
        let alone = replication(Some(0), Unspecified);
        assert_eq!(client.text("own", "k").await.expect("get"), None);
        member.create_map("own", alone).await.expect("create");
        client.create_map("fast", replication(None, Asynchronous)).await.expect("create");

        for name in ["plain", "own", "fast"] {
            member.put(put(name, "k", "first")).await.expect("put");
            assert_eq!(client.text(name, "k").await.expect("get").as_deref(), Some("first"));
            member.drop_map(name).await.expect("drop");
            client.put(put(name, "k", "second")).await.expect("put");
            assert_eq!(member.text(name, "k").await.expect("get").as_deref(), Some("second"));
        }
        assert_eq!(client.create_map("plain", alone).await.expect_err("it exists").code, "exists_differently");

        for (name, options) in [("plain", Replication::default()), ("own", alone)] {
            client.create_lock(name, options).await.expect("create");
            member.acquire(acquire(name, 0, 0)).await.expect("acquire");
            assert_eq!(client.acquire(acquire(name, 0, 0)).await.expect_err("it is held").code, "lock_held");
        }
    });
}

#[test]
fn a_client_that_is_not_sent_a_tombstone_returns_the_name_to_its_partition() {
    run(async {
        let (_cluster, member, client) = member_and_client(in_memory).await;
        let alone = replication(Some(0), Unspecified);
        // Clients are sent only the last of these.
        for name in ["read", "written", "last"] {
            member.create_map(name, alone).await.expect("create");
            member.put(put(name, "k", "first")).await.expect("put");
            member.drop_map(name).await.expect("drop");
        }

        assert_eq!(client.text("read", "k").await.expect("get"), None);
        member.put(put("read", "k", "second")).await.expect("put");
        assert_eq!(client.text("read", "k").await.expect("get").as_deref(), Some("second"));

        client.put(put("written", "k", "second")).await.expect("put");
        for wire in [&client, &member] {
            assert_eq!(wire.text("written", "k").await.expect("get").as_deref(), Some("second"));
        }
    });
}
