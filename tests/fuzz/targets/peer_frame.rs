//! Protobuf messages between sidecars and from the operator (`coterie_proto::peer`), and the values parsed from them.
//!
//! ```text
//! which u8 | message
//! ```
#![cfg_attr(fuzzing, no_main)]

use std::fmt::Debug;

use coterie_core::Primitive;
use coterie_fuzz::Input;
use coterie_proto::peer::frame::Body;
use coterie_proto::{admin, peer, v1};
use coterie_sidecar::membership::identity_check;
use coterie_sidecar::routing::watch::PeerWatchFrame;
use coterie_sidecar::services::api::call::RequestMetadata;
use coterie_sidecar::transport::client::{from_wire, to_wire};
use coterie_store::Identity;
use prost::Message;

coterie_fuzz::fuzz_target!(init: coterie_fuzz::seeds(seeds), |bytes: &[u8]| {
    let mut input = Input(bytes);
    let which = input.byte();
    let bytes = input.0;
    match which % 8 {
        0 => drop(round_trip::<peer::Frames>(bytes).map(|frames| frames.frames.into_iter().for_each(frame))),
        1 => drop(round_trip::<peer::HelloRequest>(bytes).map(|hello| hello.from.as_ref().map(check_hello))),
        2 => drop(round_trip::<peer::Formation>(bytes)),
        3 => drop(round_trip::<peer::SnapshotMessage>(bytes)),
        4 => drop(round_trip::<peer::WatchRequest>(bytes).map(|asked| Primitive::parse(&asked.key))),
        5 => drop(round_trip::<peer::WatchFrame>(bytes).map(|told| watch_frame(&told))),
        6 => drop(round_trip::<v1::OperationBatch>(bytes).map(|batch| batch.operations.iter().for_each(operation))),
        _ => drop(round_trip::<admin::PartitionGroupSpec>(bytes)),
    }
});

/// Asserts that a decoded message survives encoding and decoding, and returns it.
fn round_trip<M: Message + Default + PartialEq + Debug>(bytes: &[u8]) -> Option<M> {
    let message = M::decode(bytes).ok()?;
    assert_eq!(M::decode(&*message.encode_to_vec()).expect("an encoded value decodes"), message);
    Some(message)
}

fn frame(peer::Frame { id: _, body }: peer::Frame) {
    let partition = match body {
        Some(
            Body::Raft(peer::Raft { partition, .. })
            | Body::AppendStreamOpened(peer::AppendStreamOpened { partition, .. }),
        ) => partition,
        _ => None,
    };
    if let Ok(id) = from_wire(partition) {
        assert_eq!(from_wire(Some(to_wire(&id))), Ok(id));
    }
}

/// Returns the identity of the member that receives the hello.
fn own() -> Identity {
    let peer = coterie_store::KnownPeer { node_id: 2, start_counter: 2, run: 3 };
    Identity {
        version: 2,
        cluster: "default".to_owned(),
        cluster_id: Some(u128::from_be_bytes([7; 16])),
        member: "member-1".to_owned(),
        node_id: 1,
        start_counter: 1,
        formation: None,
        formed: true,
        peers: [("member-2".to_owned(), peer)].into(),
    }
}

fn check_hello(from: &peer::Identity) {
    let alive = Some(identity_check::LiveProcess { run: 4 });
    for (own, alive) in [(own(), alive), (own(), None), (Identity { formed: false, cluster_id: None, ..own() }, None)] {
        if let Ok(Some(known)) = identity_check::check_peer(&own, alive, &[], from) {
            assert_eq!((known.node_id, known.start_counter, known.run), (from.node_id, from.start_counter, from.run));
        }
    }
}

fn operation(operation: &v1::Operation) {
    if let Ok(call) = RequestMetadata::from_fields(&operation.client_id, &operation.request_id, operation.timeout_ms) {
        assert!(call.timeout_ms > 0 && call.request.is_none_or(|request| request.client != 0));
    }
}

fn watch_frame(message: &peer::WatchFrame) {
    let Ok(frame) = PeerWatchFrame::decode(message) else { return };
    let _ = PeerWatchFrame::decode(&frame.encode()).expect("an encoded value decodes");
}

fn seed(which: u8, message: &impl Message) -> Vec<u8> {
    [vec![which], message.encode_to_vec()].concat()
}

fn seeds() -> Vec<Vec<u8>> {
    let partition = || Some(peer::Partition { group: "data".to_owned(), index: 2 });
    let opening =
        || Some(peer::Opening { version: 4, newest: 5, from_node: 7, from_run: 8, fork_id: 0, route: 0, dialled: 0 });
    let payload = || bytes::Bytes::from_static(b"payload");
    let session = peer::SessionRef { partition: partition(), session: 3, heard: Vec::new() };
    let propose = peer::ProposeRequest {
        partition: partition(),
        bodies: vec![payload(); 2],
        timeout_ms: 9,
        span_contexts: vec![7; 24].into(),
        generation: Some(3),
    };
    let query = peer::QueryRequest {
        partition: partition(),
        queries: vec![payload()],
        bytes_max: Some(64),
        kind: 1,
        timeout_ms: 9,
        span_contexts: vec![7; 24].into(),
        generation: Some(3),
    };
    let bodies = [
        Body::Raft(peer::Raft { partition: partition(), to_node: 7, kind: 1, payload: payload() }),
        Body::Propose(propose),
        Body::Query(query),
        Body::KeepAlive(peer::KeepAliveRequest { member: "a".to_owned(), incarnation: 1, sessions: vec![session] }),
        Body::AppendStreamOpened(peer::AppendStreamOpened { partition: partition(), to_node: 7 }),
        Body::Append(payload()),
        Body::AppendStreamClosed(peer::AppendStreamClosed { error: "why".to_owned() }),
        Body::RaftAnswer(peer::RaftAnswer { payload: payload(), error: String::new() }),
    ];
    let frames = (1..).zip(bodies).map(|(id, body)| peer::Frame { id, body: Some(body) }).collect();
    let from = peer::Identity {
        cluster: own().cluster,
        cluster_id: vec![7; 16].into(),
        member: "member-2".to_owned(),
        node_id: 2,
        start_counter: 3,
        run: 4,
        voter: true,
        formed: true,
        timing: "normal".to_owned(),
        ..peer::Identity::default()
    };
    let voters = vec![peer::Voter { member: "a".to_owned(), node_id: 1, address: "localhost:5001".to_owned() }];
    let formation =
        peer::Formation { cluster_id: vec![7; 16].into(), proposer: "a".to_owned(), voters, cluster: "c".to_owned() };
    let snapshot = peer::SnapshotMessage { opening: opening(), partition: partition(), to_node: 7, payload: payload() };
    let watch = peer::WatchRequest { partition: partition(), key: "map/m".to_owned(), ..peer::WatchRequest::default() };
    let put = v1::PutRequest { map: "m".to_owned(), key: "k".to_owned(), ..v1::PutRequest::default() };
    let operation = v1::Operation {
        id: 1,
        client_id: vec![7; 16].into(),
        request_id: vec![0x71; 16].into(),
        request: Some(v1::operation::Request::Put(put)),
        ..v1::Operation::default()
    };
    let partition_group = admin::PartitionGroupSpec { name: "data".to_owned(), ..admin::PartitionGroupSpec::default() };
    vec![
        seed(0, &peer::Frames { opening: opening(), frames, fork_id: 0 }),
        seed(
            1,
            &peer::HelloRequest { wire_version: 4, newest_wire_version: 5, from: Some(from), ..Default::default() },
        ),
        seed(2, &formation),
        seed(3, &snapshot),
        seed(4, &watch),
        seed(5, &PeerWatchFrame::Staleness(300).encode()),
        seed(6, &v1::OperationBatch { operations: vec![operation] }),
        seed(7, &partition_group),
    ]
}
