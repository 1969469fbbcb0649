//! Requests that were routed before their cluster or their partition group was created again.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{Command, Condition, MapOp, Query, RegistryOp, WatchScope};
use coterie_core::routing::{partition_of, re_created};
use coterie_core::{ErrorCode, MapName, PartitionId, Rejection, Revision};
use coterie_env::{Env, Listener, Network, Stream};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_replication::ReadKind;
use coterie_sidecar::routing::cluster_view::RegistryView;
use coterie_sidecar::{Deadline, Node};
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::broken_link::until;
use crate::client_sidecars::ready_member;
use crate::common::{Sidecar, begin_client, groups_at};

const LIMIT: Duration = Duration::from_secs(60);
/// A map whose partition is the second of three, and the fourth of five.
const MAP: &str = "stock";

/// A network in which every address leads to one member. Its connections end when another member takes over.
struct OneMemberNetwork(watch::Sender<String>);

#[async_trait::async_trait]
impl Network for OneMemberNetwork {
    async fn connect(&self, _: &str) -> io::Result<Box<dyn Stream>> {
        let mut member = self.0.subscribe();
        let address = member.borrow_and_update().clone();
        let mut socket = coterie_env::real().network.connect(&address).await?;
        let (near, mut far) = tokio::io::duplex(64 << 10);
        tokio::spawn(async move {
            tokio::select! {
                _ = member.changed() => {}
                _ = tokio::io::copy_bidirectional(&mut socket, &mut far) => {}
            }
        });
        Ok(Box::new(near))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        coterie_env::real().network.listen(address).await
    }
}

fn address(member: &Sidecar) -> String {
    member.node.sidecar().config.local.address.as_ref().unwrap().to_string()
}

async fn maps(port: u16) -> MapsClient<Channel> {
    MapsClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap()
}

fn partition(index: u32) -> PartitionId {
    PartitionId { group: "raft".into(), index }
}

fn put() -> Command {
    Command::Map {
        name: MAP.into(),
        op: MapOp::Put { key: "k".into(), value: "v".into(), condition: Condition::Always },
    }
}

fn get() -> Query {
    Query::Entry { map: MAP.into(), key: "k".into() }
}

async fn write(node: &Node, partition: &PartitionId, command: Command, timeout_ms: u64) -> Result<(), Rejection> {
    let (router, deadline) = (node.router(), Deadline::after_ms(&node.sidecar().env, timeout_ms));
    router.write(router.mint(), partition, command, deadline).await.map(drop)
}

/// Creates the partition group again with this number of partitions, and waits until the map's partition is open.
async fn re_create(member: &Node, partitions: u32) {
    let mut group =
        member.router().cluster_view().view().unwrap().registry.partition_groups[&partition(1).group].clone();
    group.partitions = vec![group.partitions[0].clone(); partitions as usize];
    let generation = group.generation;
    let delete = RegistryOp::DeletePartitionGroup { name: group.name.clone(), force: true };
    for op in [delete, RegistryOp::CreatePartitionGroup(group)] {
        write(member, &PartitionId::system(), Command::Registry(op), 20_000).await.unwrap();
    }

    let home = partition(partition_of("map", MAP, partitions));
    until(|| member.host().partitions.get(&home).is_some_and(|local| local.generation() > generation)).await;
}

#[tokio::test]
async fn a_client_sidecar_of_a_former_cluster_is_not_served_by_the_new_one() {
    let scenario = async {
        let (former, new) = (ready_member().await, ready_member().await);
        let network = Arc::new(OneMemberNetwork(watch::Sender::new(address(&former))));
        let env = Env { network: network.clone(), ..coterie_env::real() };
        let (client, port) = begin_client(env, "pod", &former.node, 5_000).await;
        let home = partition(partition_of("map", MAP, 3));
        write(&client, &home, put(), 20_000).await.unwrap();

        // Nothing restarts this client, so it stays in the moment before its restart.
        network.0.send_replace(address(&new));
        let exit = client.wait().await.unwrap_err().to_string();
        assert!(exit.contains("re-created"), "{exit}");

        let (router, map) = (client.router(), (&MapName::from(MAP)).into());
        let mut client_maps = maps(port).await;
        let take = v1::TakePermitsRequest {
            map: MAP.into(),
            key: "limit".into(),
            limit: 1,
            period_ms: 3_600_000,
            wait_ms: 3_000,
            ..Default::default()
        };
        let (written, watch, taken) = tokio::join!(
            write(&client, &home, put(), 3_000),
            router.watch(&home, &map, WatchScope::Whole, None),
            client_maps.take_permits(take),
        );
        assert!(written.is_err() && watch.is_err() && taken.is_err());

        let list = v1::ListEntriesRequest { map: MAP.into(), ..Default::default() };
        assert_eq!(maps(new.port).await.list(list).await.unwrap().into_inner().entries, []);
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}

#[tokio::test]
async fn d4_a_client_sidecar_that_outlives_its_cluster_makes_the_new_one_continue_above_its_terms() {
    let scenario = async {
        let (former, new) = (ready_member().await, ready_member().await);
        let network = Arc::new(OneMemberNetwork(watch::Sender::new(address(&former))));
        let env = Env { network: network.clone(), ..coterie_env::real() };
        let (client, port) = begin_client(env, "pod", &former.node, 5_000).await;
        let term = async |port| {
            let join = v1::JoinRequest { group: "crew".into(), ttl_ms: 600_000, ..Default::default() };
            groups_at(port).await.join(join).await.unwrap().into_inner().group.unwrap().term
        };
        assert_eq!(term(port).await, 1);

        network.0.send_replace(address(&new));
        client.wait().await.unwrap_err();
        assert!((1 << 40..1 << 53).contains(&term(new.port).await));
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}

#[tokio::test]
async fn a_sidecar_that_has_not_learned_of_a_re_creation_is_not_served() {
    let scenario = async {
        let member = ready_member().await;
        let (client, port) = begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
        let home = partition(partition_of("map", MAP, 3));
        let mut client_maps = maps(port).await;
        client_maps.put(v1::PutRequest { map: MAP.into(), key: "old".into(), ..Default::default() }).await.unwrap();

        // No later view replaces one with the highest revision.
        let views = client.router().cluster_view();
        views.update(RegistryView { revision: Revision(u64::MAX), ..(*views.view().unwrap()).clone() });
        re_create(&member.node, 3).await;
        let (mut member_maps, list) =
            (maps(member.port).await, v1::ListEntriesRequest { map: MAP.into(), ..Default::default() });
        member_maps.list(list.clone()).await.unwrap();

        let deadline = Deadline::after_ms(&client.sidecar().env, 3_000);
        let take = v1::TakePermitsRequest {
            map: MAP.into(),
            key: "limit".into(),
            limit: 1,
            period_ms: 3_600_000,
            ..Default::default()
        };
        let (written, read, taken) = tokio::join!(
            write(&client, &home, put(), 3_000),
            client.router().read(&home, get(), ReadKind::Linearizable, deadline),
            client_maps.take_permits(take),
        );
        assert_eq!([written.unwrap_err().code, read.unwrap_err().code], [ErrorCode::NoQuorum; 2]);
        assert_eq!(taken.unwrap_err().code(), tonic::Code::Unavailable);
        assert_eq!(member_maps.list(list).await.unwrap().into_inner().entries, []);
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}

#[tokio::test]
async fn a_request_that_was_located_in_a_former_number_of_partitions_is_rejected() {
    let scenario = async {
        let member = ready_member().await;
        let former = partition(partition_of("map", MAP, 3));
        for partitions in [5, 1] {
            re_create(&member.node, partitions).await;

            write(&member.node, &partition(partition_of("map", MAP, partitions)), put(), 20_000).await.unwrap();
            assert_eq!(write(&member.node, &former, put(), 20_000).await, Err(re_created(&former.group)));
            let deadline = Deadline::for_request(&member.node.sidecar().env);
            let read = member.node.router().read(&former, get(), ReadKind::Linearizable, deadline).await;
            assert_eq!(read.unwrap_err(), re_created(&former.group));
        }
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}

/// The new partition would take the session's ID for that of another sidecar.
#[tokio::test]
async fn a_session_is_not_used_in_a_re_created_partition_group() {
    let member = ready_member().await;
    let (sessions, home) = (member.node.api_backend().sessions, partition(partition_of("map", MAP, 3)));
    let deadline = Deadline::after_ms(&member.node.sidecar().env, 40_000);
    let former = sessions.get_or_open(&home, deadline).await.unwrap();

    re_create(&member.node, 3).await;
    let present = sessions.get_or_open(&home, deadline).await.unwrap();
    assert!(former.is_lost() && !present.is_lost());
}

#[tokio::test]
async fn a_re_created_partition_group_can_be_reserved_for_deletion() {
    let member = ready_member().await;
    re_create(&member.node, 5).await;

    let deadline = Deadline::after_ms(&member.node.sidecar().env, 20_000);
    member.node.router().reserve_all_locks(&partition(1).group, deadline).await.unwrap();
}

#[tokio::test]
async fn watches_end_when_the_number_of_partitions_changes() {
    let scenario = async {
        let member = ready_member().await;
        let (_client, client_port) = begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
        for partitions in [5, 1] {
            let create = v1::CreateGroupRequest { group: "crew".into(), ..Default::default() };
            member.groups().await.create(create).await.unwrap();
            let mut watches = Vec::new();
            for port in [member.port, client_port] {
                let map = v1::WatchMapRequest { map: MAP.into(), ..Default::default() };
                let group = v1::WatchRequest { group: "crew".into(), ..Default::default() };
                let map_events = maps(port).await.watch(map).await.unwrap().into_inner();
                watches.push((map_events, groups_at(port).await.watch(group).await.unwrap().into_inner()));
            }

            re_create(&member.node, partitions).await;
            for (mut map_events, mut group_events) in watches {
                while map_events.message().await.unwrap().is_some() {}
                while group_events.message().await.unwrap().is_some() {}
            }
        }
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}
