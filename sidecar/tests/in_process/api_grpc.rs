//! The application API over gRPC, mostly on a cluster of one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::common::{Sidecar, begin_three_in, groups_at};
use coterie_core::{GroupName, Primitive};
use coterie_env::{Clock, Env};
use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::join_stream_response::Kind;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1alpha;

fn join(group: &str) -> v1::JoinRequest {
    v1::JoinRequest { group: group.to_owned(), ..v1::JoinRequest::default() }
}

type JoinStream = tonic::Streaming<v1::JoinStreamResponse>;

/// Joins and reads the first message. Retries while the partitions are still forming.
async fn open_join(client: &mut GroupsClient<Channel>, group: &str) -> (v1::JoinResponse, JoinStream) {
    loop {
        match client.join_stream(join(group)).await {
            Ok(stream) => {
                let mut stream = stream.into_inner();
                match stream.message().await.unwrap().unwrap().kind.unwrap() {
                    Kind::Joined(joined) => return (joined, stream),
                    other => panic!("the first message is {other:?}"),
                }
            }
            Err(status) => {
                let code = status.metadata().get("coterie-code").unwrap();
                assert!(code == "no_quorum" || code == "partition_group_unknown", "{status}");
            }
        }
    }
}

/// Reads messages until `find` returns a value.
async fn read_until<T>(stream: &mut JoinStream, mut find: impl FnMut(Kind) -> Option<T>) -> T {
    loop {
        let kind = stream.message().await.unwrap().expect("the stream stays open").kind.unwrap();
        if let Some(found) = find(kind) {
            return found;
        }
    }
}

fn leads(kind: Kind) -> Option<v1::SelfState> {
    match kind {
        Kind::Self_(state) if state.leads => Some(state),
        _ => None,
    }
}

fn elected(kind: &Kind) -> Option<(u64, u64)> {
    match kind {
        Kind::Event(v1::GroupEvent { kind: Some(v1::group_event::Kind::Elected(elected)), .. }) => {
            Some((elected.term, elected.leader))
        }
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d20_a_leader_whose_connection_is_closed_is_followed_by_the_next() {
    let sidecar = Sidecar::start().await;
    let (mut first, mut second) = (sidecar.groups().await, sidecar.groups().await);
    let (one, mut leader) = open_join(&mut first, "workers").await;
    assert!(one.member.as_ref().unwrap().leader);
    let state = read_until(&mut leader, leads).await;
    assert!(state.valid_ms > 0 && state.valid_ms <= 5_000);
    let (two, mut next) = open_join(&mut second, "workers").await;
    let (one, two) = (one.member.unwrap().id, two.member.unwrap().id);
    let closed = std::time::Instant::now();
    drop((leader, first));
    let mut seen = None;
    let state = read_until(&mut next, |kind| {
        seen = elected(&kind).or(seen);
        leads(kind)
    })
    .await;
    // S31: the member learns that it leads after the event that elected it.
    assert_eq!(seen, Some((state.term, two)));
    drop((next, second));
    assert!(
        one < two && closed.elapsed() < Duration::from_secs(2),
        "the election is far faster than the session timeout"
    );
    sidecar.node.stop().await;
}

/// A clock whose wall time can be set ahead.
struct SkewedClock {
    real: Arc<dyn Clock>,
    ahead_ms: AtomicU64,
}

impl Clock for SkewedClock {
    fn monotonic_ms(&self) -> u64 {
        self.real.monotonic_ms()
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms() + self.ahead_ms.load(Ordering::Relaxed)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s11_an_application_that_dies_while_the_clock_beside_it_is_an_hour_ahead_is_followed_by_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let clocks =
        [(); 3].map(|()| Arc::new(SkewedClock { real: coterie_env::real().clock, ahead_ms: AtomicU64::new(0) }));
    let envs = clocks.each_ref().map(|clock| Env { clock: clock.clone(), ..coterie_env::real() });
    let nodes = begin_three_in(folder.path(), envs).await;
    let mut second = groups_at(nodes[0].1).await;
    // Waits until the group's partition exists.
    drop(open_join(&mut second, "workers").await);
    let (node, primitive) = (&nodes[0].0, Primitive::from(&GroupName::from("workers")));
    let partition = node.router().locate(None, &primitive).unwrap().partition;
    let leading = node.router().cluster_view().leader(&partition).unwrap().member;
    // A partition uses its leader's clock, so the test skews the clock of another member.
    let skewed = nodes.iter().position(|(node, _)| node.sidecar().config.local.name != leading).unwrap();
    let mut first = groups_at(nodes[skewed].1).await;
    let (_, mut leader) = open_join(&mut first, "workers").await;
    read_until(&mut leader, leads).await;
    let (_, mut next) = open_join(&mut second, "workers").await;
    clocks[skewed].ahead_ms.store(3_600_000, Ordering::Relaxed);
    drop((leader, first));
    tokio::time::timeout(Duration::from_secs(20), read_until(&mut next, leads)).await.expect("the next member leads");
    drop((next, second));
    for (node, _) in &nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d16_a_drain_notifies_the_leader_first_and_waits_for_its_release() {
    let sidecar = Sidecar::start().await;
    let mut client = sidecar.groups().await;
    let (_, mut stream) = open_join(&mut client, "workers").await;
    let term = read_until(&mut stream, leads).await.term;
    let node = sidecar.node.clone();
    let drained = tokio::spawn(async move { node.drain().await });
    read_until(&mut stream, |kind| match kind {
        Kind::Self_(state) if state.releasing => Some(()),
        _ => None,
    })
    .await;
    assert!(!drained.is_finished());
    let release = v1::ReleaseRequest { group: "workers".to_owned(), term, ..v1::ReleaseRequest::default() };
    client.release(release).await.unwrap();
    let mut led_again = false;
    while let Some(message) = stream.message().await.unwrap() {
        led_again |= message.kind.and_then(leads).is_some_and(|state| state.term > term);
    }
    assert!(!led_again, "a draining sidecar does not confirm leadership of a new term");
    drained.await.unwrap();
    let rejected = client.join(join("workers")).await.unwrap_err();
    assert_eq!(rejected.metadata().get("coterie-code").unwrap(), "shutting_down");
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_carry_a_code_even_when_tonic_produces_them() {
    let sidecar = Sidecar::start().await;
    let mut client = sidecar.groups().await;
    let code = |status: &tonic::Status| status.metadata().get("coterie-code").unwrap().to_str().unwrap().to_owned();
    let unnamed = client.create(v1::CreateGroupRequest::default()).await.unwrap_err();
    assert_eq!((unnamed.code(), code(&unnamed).as_str()), (tonic::Code::InvalidArgument, "invalid_argument"));
    assert!(unnamed.message().starts_with("group: "), "{unnamed}");
    let mut large = join("workers");
    large.zone = "z".repeat(2 * 1024 * 1024);
    let large = client.join(large).await.unwrap_err();
    assert_eq!((large.code(), code(&large).as_str()), (tonic::Code::OutOfRange, "too_large"));
    let mut anonymous = tonic::Request::new(join("workers"));
    anonymous.metadata_mut().insert("coterie-client-id", "2f1b1a2e-8f0a-4d3c-9a63-52a5d7a0c1aa".parse().unwrap());
    let anonymous = client.join(anonymous).await.unwrap_err();
    assert!(anonymous.message().starts_with("coterie-request-id: "), "{anonymous}");
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_and_reflection_are_served_beside_the_api() {
    let sidecar = Sidecar::start().await;
    let channel = sidecar.channel().await;
    let mut health = HealthClient::new(channel.clone());
    let watch = HealthCheckRequest { service: "coterie.v1.Groups".to_owned() };
    let mut statuses = health.watch(watch).await.unwrap().into_inner();
    while statuses.message().await.unwrap().unwrap().status != 1 {}
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let requests = tokio_stream::iter([request]);
    let mut responses =
        ServerReflectionClient::new(channel.clone()).server_reflection_info(requests).await.unwrap().into_inner();
    let Some(MessageResponse::ListServicesResponse(list)) =
        responses.message().await.unwrap().unwrap().message_response
    else {
        panic!("no list of services");
    };
    let names: Vec<&str> = list.service.iter().map(|service| service.name.as_str()).collect();
    assert!(names.contains(&"coterie.v1.Groups") && names.contains(&"coterie.v1.ClusterInfo"), "{names:?}");
    assert!(!names.iter().any(|name| name.contains("peer") || name.contains("admin")), "{names:?}");

    // Older tools know only the earlier version of reflection.
    let query = v1alpha::server_reflection_request::MessageRequest::FileContainingSymbol("coterie.v1.Maps".to_owned());
    let request = v1alpha::ServerReflectionRequest { host: String::new(), message_request: Some(query) };
    let mut client = v1alpha::server_reflection_client::ServerReflectionClient::new(channel);
    let mut responses = client.server_reflection_info(tokio_stream::iter([request])).await.unwrap().into_inner();
    let response = responses.message().await.unwrap().unwrap().message_response;
    assert!(matches!(response, Some(v1alpha::server_reflection_response::MessageResponse::FileDescriptorResponse(_))));
    sidecar.node.stop().await;
}

#[tokio::test]
async fn a_brief_join_reports_only_its_own_membership() {
    let sidecar = Sidecar::start().await;
    let mut client = sidecar.groups().await;
    let (_, leader) = open_join(&mut client, "workers").await;
    let mut join_briefly = async || {
        let request = v1::JoinRequest { brief: true, ..join("workers") };
        let mut stream = client.join_stream(request).await.unwrap().into_inner();
        let Some(Kind::Joined(joined)) = stream.message().await.unwrap().unwrap().kind else { panic!("not joined") };
        let member = joined.member.unwrap();
        assert_eq!(joined.group.unwrap().members, std::slice::from_ref(&member));
        (member.id, stream)
    };
    let (_, mut successor) = join_briefly().await;
    let (member, mut evicted) = join_briefly().await;

    let own = client.self_(v1::SelfRequest { group: "workers".into(), member, ..Default::default() }).await.unwrap();
    assert_eq!(own.into_inner().members.iter().map(|state| state.member).collect::<Vec<_>>(), [member]);
    client.evict(v1::EvictRequest { group: "workers".into(), member, ..Default::default() }).await.unwrap();
    while evicted.message().await.unwrap().is_some() {}
    drop(leader);
    read_until(&mut successor, |kind| {
        assert!(!matches!(kind, Kind::Event(_)), "{kind:?}");
        leads(kind)
    })
    .await;
}
