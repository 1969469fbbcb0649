//! Three members, two of which lose the link between them.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie_core::PartitionId;
use coterie_core::command::{Command, Envelope};
use coterie_env::mem::MemDisk;
use coterie_env::{Env, Listener, Network, Stream};
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::{self, TunnelChunk};
use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::messages_client::MessagesClient;
use coterie_sidecar::node::Node;
use tokio::sync::watch;
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

/// One member's network. Traffic to a blocked port is dropped silently.
#[derive(Default)]
struct BreakableNetwork {
    blocked_ports: watch::Sender<Vec<u16>>,
    own_ports: Mutex<Vec<u16>>,
}

impl BreakableNetwork {
    fn block(&self, other: &Self) {
        self.blocked_ports.send_replace(other.own_ports.lock().unwrap().clone());
    }
}

#[async_trait::async_trait]
impl Network for BreakableNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let port: u16 = address.rsplit_once(':').unwrap().1.parse().unwrap();
        let mut blocked = self.blocked_ports.subscribe();
        blocked.wait_for(|ports| !ports.contains(&port)).await.unwrap();
        let mut socket = coterie_env::real().network.connect(address).await?;
        let (near, mut far) = tokio::io::duplex(64 << 10);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = blocked.wait_for(|ports| ports.contains(&port)) => {}
                _ = tokio::io::copy_bidirectional(&mut socket, &mut far) => return,
            }
            // Both ends stay open until the link is repaired.
            let _ = blocked.changed().await;
        });
        Ok(Box::new(near))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let listener = coterie_env::real().network.listen(address).await?;
        self.own_ports.lock().unwrap().push(listener.local_addr()?.port());
        Ok(listener)
    }
}

pub(crate) async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
    }
}

/// A member of a group that watches a map and receives messages.
struct Application {
    channel: Channel,
    member: u64,
    events: Streaming<v1::MapEvent>,
    inbox: Streaming<v1::ReceiveResponse>,
}

impl Application {
    async fn start(port: u16) -> Self {
        let channel = Channel::from_shared(format!("http://127.0.0.1:{port}")).unwrap().connect().await.unwrap();
        let join = v1::JoinRequest { group: "crew".into(), ttl_ms: 60_000, ..Default::default() };
        let member = GroupsClient::new(channel.clone()).join(join).await.unwrap().into_inner().member.unwrap().id;
        let watch = v1::WatchMapRequest { map: "crew".into(), ..Default::default() };
        let mut events = MapsClient::new(channel.clone()).watch(watch).await.unwrap().into_inner();
        events.message().await.unwrap();
        let receive =
            v1::ReceiveRequest { group: "crew".into(), member, connection: "chat".into(), ..Default::default() };
        let inbox = MessagesClient::new(channel.clone()).receive(receive).await.unwrap().into_inner();
        Self { channel, member, events, inbox }
    }

    async fn write_and_see_the_event(&mut self) {
        // The value spans several chunks of a tunnel.
        let put =
            v1::PutRequest { map: "crew".into(), key: "k".into(), value: vec![7; 60_000].into(), ..Default::default() };
        let revision = MapsClient::new(self.channel.clone()).put(put).await.unwrap().into_inner().revision;
        while self.events.message().await.unwrap().unwrap().revision < revision {}
    }

    /// Waits for an answered keep-alive: nothing else extends the time for which the group's leader may act.
    async fn see_a_keep_alive(&self) {
        let (mut groups, mut before_ms) = (GroupsClient::new(self.channel.clone()), u64::MAX);
        loop {
            let request = v1::SelfRequest { group: "crew".into(), ..Default::default() };
            let valid_ms = groups.self_(request).await.unwrap().into_inner().members[0].valid_ms;
            if valid_ms > std::mem::replace(&mut before_ms, valid_ms) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await; // waits for a condition
        }
    }

    async fn send_to(&self, receiver: &mut Self) {
        let send = v1::SendRequest {
            group: "crew".into(),
            member: Some(receiver.member),
            connection: "chat".into(),
            ..Default::default()
        };
        let sending = async { MessagesClient::new(self.channel.clone()).send(send).await.unwrap() };
        tokio::join!(sending, receiver.reply());
    }

    async fn reply(&mut self) {
        loop {
            if let Some(v1::receive_response::Kind::Message(received)) =
                self.inbox.message().await.unwrap().unwrap().kind
            {
                let reply = v1::ReplyRequest { message: received.message, value: None, not_owner: false };
                MessagesClient::new(self.channel.clone()).reply(reply).await.unwrap();
                return;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_watches_keep_alives_and_messages_pass_through_the_third_member() {
    let scenario = async {
        let networks: [Arc<BreakableNetwork>; 3] = Default::default();
        let envs =
            networks.clone().map(|network| Env { network, disk: Arc::new(MemDisk::new()), ..coterie_env::real() });
        let nodes = crate::common::begin_three_in("/data".as_ref(), envs).await;
        until(|| nodes.iter().all(|(node, _)| node.ready().is_ok())).await;
        let relayed = |index: usize| nodes[index].0.network().peers.relayed().len();
        let mut first = Application::start(nodes[0].1).await;
        let mut others = [Application::start(nodes[1].1).await, Application::start(nodes[2].1).await];
        // Wherever the partitions are led, one of the two rounds separates an application from the leader.
        for (index, other) in (1..).zip(&mut others) {
            networks[0].block(&networks[index]);
            networks[index].block(&networks[0]);
            tokio::join!(first.write_and_see_the_event(), other.write_and_see_the_event());
            until(|| relayed(0) == 1 && relayed(index) == 1).await;
            first.see_a_keep_alive().await;
            first.send_to(other).await;
            for network in &networks {
                network.blocked_ports.send_replace(Vec::new());
            }
            until(|| relayed(0) == 0 && relayed(index) == 0).await;
            other.send_to(&mut first).await;
        }
        assert_tunnels_lead_to_members_only(&nodes[0].0, nodes[1].1).await;
    };
    tokio::time::timeout(Duration::from_secs(60), Box::pin(scenario)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_sidecar_reaches_each_member_through_another() {
    let scenario = async {
        let networks: [Arc<BreakableNetwork>; 4] = Default::default();
        let [envs @ .., env] =
            networks.clone().map(|network| Env { network, disk: Arc::new(MemDisk::new()), ..coterie_env::real() });
        let nodes = crate::common::begin_three_in("/data".as_ref(), envs).await;
        until(|| nodes.iter().all(|(node, _)| node.ready().is_ok())).await;
        let (client, port) = crate::common::begin_client(env, "pod", &nodes[0].0, 5_000).await;
        let mut application = Application::start(port).await;
        for ((member, _), network) in nodes.iter().zip(&networks) {
            networks[3].block(network);
            until(|| client.network().peers.relayed() == [member.sidecar().config.local.name.clone()]).await;
            application.write_and_see_the_event().await;
            application.see_a_keep_alive().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), Box::pin(scenario)).await.unwrap();
}

async fn assert_tunnels_lead_to_members_only(node: &Node, api_port: u16) {
    let mut relay = node.network().peers.client(&node.network().peers.members()[0]).unwrap();
    for (target, code) in [(format!("127.0.0.1:{api_port}"), Code::Unavailable), (String::new(), Code::InvalidArgument)]
    {
        let first = tokio_stream::once(TunnelChunk { target, ..Default::default() });
        assert_eq!(relay.tunnel(first).await.unwrap_err().code(), code);
    }
}

#[tokio::test]
async fn a_write_that_arrives_late_on_a_replaced_route_is_not_applied() {
    let member = crate::common::Sidecar::start().await;
    let (client, _) = crate::common::begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
    let mut connection = client.network().peers.client(&"one".into()).unwrap();

    let system = PartitionId::system();
    let write = peer::ProposeRequest {
        partition: Some(peer::Partition { group: system.group.to_string(), index: system.index }),
        bodies: vec![Envelope { request: None, command: Command::ExpireSessions(Vec::new()) }.encode().into()],
        timeout_ms: 20_000,
        ..Default::default()
    };
    for (dialled, route, is_applied) in [(5, 1, true), (5, 2, true), (5, 1, false), (6, 3, true), (5, 2, true)] {
        let opening = peer::Opening { version: 1, newest: u32::MAX, from_run: 7, route, dialled, ..Default::default() };
        let frames = vec![peer::Frame { id: 1, body: Some(Body::Propose(write.clone())) }];
        let requests = tokio_stream::once(peer::Frames { opening: Some(opening), frames, fork_id: 0 });
        let mut responses = connection.link(requests.chain(tokio_stream::pending())).await.unwrap().into_inner();

        let response = responses.message().await.unwrap().unwrap().frames.remove(0).body;
        assert!(
            matches!(&response, Some(Body::Proposed(it)) if (it.answers[0].revision > 0) == is_applied),
            "{response:?}"
        );
    }
}
