//! What a client sidecar is sent, and what follows when it receives nothing.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{Command, RegistryOp};
use coterie_core::{PartitionId, QueueId, version};
use coterie_env::{Env, Listener, Network, Stream};
use coterie_proto::v1::cluster_info_client::ClusterInfoClient;
use coterie_proto::{peer, v1};
use coterie_sidecar::applications::tasks::{Consumer, QueueAddress};
use coterie_sidecar::{Deadline, Node};
use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;

use crate::broken_link::until;
use crate::common::clock::SkippingClock;
use crate::common::operations::Operations;
use crate::common::{Sidecar, begin_client, groups_at};

const LIMIT: Duration = Duration::from_secs(30);

/// A network that, once it is deaf, still sends and never receives.
#[derive(Default)]
struct OneWayNetwork {
    deaf: CancellationToken,
}

#[async_trait::async_trait]
impl Network for OneWayNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let (mut incoming, outgoing) = tokio::io::split(coterie_env::real().network.connect(address).await?);
        let ((near, mut far), deaf) = (tokio::io::duplex(64 << 10), self.deaf.clone());
        tokio::spawn(async move {
            deaf.run_until_cancelled(tokio::io::copy(&mut incoming, &mut far)).await;
            tokio::io::copy(&mut incoming, &mut tokio::io::sink()).await
        });
        Ok(Box::new(tokio::io::join(near, outgoing)))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        coterie_env::real().network.listen(address).await
    }
}

pub(crate) async fn ready_member() -> Sidecar {
    let member = Sidecar::start().await;
    until(|| member.node.ready().is_ok()).await;
    member
}

async fn change_registry(member: &Node, op: RegistryOp) -> u64 {
    let deadline = Deadline::for_request(&member.sidecar().env);
    let router = member.router();
    router.write(router.mint(), &PartitionId::system(), Command::Registry(op), deadline).await.unwrap().0.0
}

#[tokio::test]
async fn a_sidecar_that_hears_no_confirmations_loses_its_lead_to_another() {
    let scenario = async {
        let (member, network) = (ready_member().await, Arc::<OneWayNetwork>::default());
        let env = Env { network: network.clone(), ..coterie_env::real() };
        let (_client, port) = begin_client(env, "pod", &member.node, 3_000).await;
        let (mut deaf, mut other) = (groups_at(port).await, member.groups().await);
        let join = v1::JoinRequest { group: "crew".into(), ttl_ms: 600_000, ..Default::default() };
        assert!(deaf.join(join.clone()).await.unwrap().into_inner().member.unwrap().leader);
        other.join(join).await.unwrap();

        network.deaf.cancel();
        let request = v1::SelfRequest { group: "crew".into(), ..Default::default() };
        while !other.self_(request.clone()).await.unwrap().into_inner().leads {
            tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
        }
        assert!(!deaf.self_(request).await.unwrap().into_inner().leads);
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}

async fn consumer_with_task(member: &Sidecar, client: &Node, confirm_timeout_ms: Option<u64>) -> Consumer {
    let create = v1::CreateGroupRequest { group: "crew".into(), ..Default::default() };
    member.groups().await.create(create).await.unwrap();

    let (backend, queue) = (client.api_backend(), QueueId { group: "crew".into(), queue: "mail".into() });
    let partition = backend.router.locate(None, &(&queue.group).into()).unwrap().partition;
    let address = QueueAddress { generation: backend.cluster_view.generation(&partition), partition, queue };
    let deadline = Deadline::for_request(&backend.env);
    let consumer = backend.tasks.consume(&address, None, 1, None, confirm_timeout_ms, deadline).await.unwrap();

    let submit =
        v1::SubmitRequest { group: "crew".into(), queue: "mail".into(), value: "hello".into(), ..Default::default() };
    let producer = Operations::open(member).await;
    producer.send([(1, v1::operation::Request::Submit(submit))]).await;
    until(|| !consumer.tasks.is_empty()).await;
    consumer
}

#[tokio::test]
async fn a_sidecar_past_its_deadline_delivers_a_task_only_after_a_keep_alive() {
    let scenario = async {
        let member = ready_member().await;
        let clock = SkippingClock::new();
        let env = Env { clock: clock.clone(), ..coterie_env::real() };
        let (client, _) = begin_client(env, "pod", &member.node, 5_000).await;
        let mut consumer = consumer_with_task(&member, &client, None).await;

        clock.skip(5_000);
        assert!(consumer.next().now_or_never().is_none());
        assert_eq!(consumer.next().await.unwrap().0.value, "hello");
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}

#[tokio::test]
async fn a_consumer_that_was_ended_for_silence_gets_no_unread_task() {
    let member = ready_member().await;
    let (client, _) = begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
    let mut consumer = consumer_with_task(&member, &client, Some(100)).await;

    until(|| consumer.tasks.is_closed()).await;
    assert!(consumer.next().await.is_none());
}

#[tokio::test]
async fn a_client_sidecar_is_sent_its_own_record_and_neither_names_nor_other_clients() {
    let scenario = async {
        let member = ready_member().await;
        let (client, port) = begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
        let view = client.router().cluster_view();
        until(|| view.view().unwrap().is_partial && view.leaders().len() == 4).await;
        let mut peer = client.network().peers.client(&"one".into()).unwrap();
        let mut topologies = peer
            .subscribe(peer::SubscribeRequest { member: "pod".into(), ..Default::default() })
            .await
            .unwrap()
            .into_inner();
        let first = topologies.message().await.unwrap().unwrap().view.unwrap();

        let _other = begin_client(coterie_env::real(), "other", &member.node, 5_000).await;
        let create = v1::CreateGroupRequest { group: "crew".into(), ..Default::default() };
        member.groups().await.create(create).await.unwrap();
        let revision =
            change_registry(&member.node, RegistryOp::SetZone { member: "pod".into(), zone: "z".into() }).await;
        let second = topologies.message().await.unwrap().unwrap().view.unwrap();
        assert_eq!((second.revision, second.registry.len()), (revision, first.registry.len() + "z".len()));

        let mut info = ClusterInfoClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap();
        let members = info.status(v1::StatusRequest {}).await.unwrap().into_inner().members;
        let listed = Vec::from_iter(members.iter().map(|member| (member.name.as_str(), member.reachable)));
        assert_eq!(listed, [("one", true), ("other", true), ("pod", true)]);
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}

#[tokio::test]
async fn a_client_sidecar_whose_record_is_removed_registers_again() {
    let member = ready_member().await;
    let _client = begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
    let removed = change_registry(&member.node, RegistryOp::ForgetMember("pod".into())).await;
    let view = member.node.router().cluster_view();
    let again = view.wait_for(|view| view.revision.0 > removed && view.registry.sidecar(&"pod".into()).is_some());
    tokio::time::timeout(LIMIT, again).await.unwrap();
}

#[tokio::test]
async fn a_peer_that_polls_is_sent_only_the_changes() {
    let scenario = async {
        let member = ready_member().await;
        let (client, _) = begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
        let _other = begin_client(coterie_env::real(), "bystander", &member.node, 5_000).await;
        let view = member.node.router().cluster_view();
        view.wait_for(|view| view.registry.clients.len() == 2).await;
        let mut peer = client.network().peers.client(&"one".into()).unwrap();
        let mut poll = async |known_revision| {
            let machine_version = version::MACHINE_VERSION;
            peer.directory(peer::RegistryRequest { machine_version, known_revision }).await.unwrap().into_inner()
        };
        let first = poll(0).await;

        let op = RegistryOp::SetZone { member: "pod".into(), zone: "moved".into() };
        let revision = change_registry(&member.node, op).await;
        view.wait_for(|view| view.revision.0 >= revision).await;
        let (changes, whole) = (poll(first.revision).await, poll(0).await);
        assert_eq!((changes.changes_since, whole.changes_since), (first.revision, 0));
        let [changes, whole] = [changes, whole].map(|it| String::from_utf8_lossy(&it.registry).into_owned());
        assert!(changes.contains("moved") && !changes.contains("bystander") && whole.contains("bystander"));
    };
    tokio::time::timeout(LIMIT, Box::pin(scenario)).await.unwrap();
}
