//! Exposes the production decoders of replica messages and log records to `tests/fuzz`. A build of the sidecar's
//! package lacks this module.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::free_space::{FreeSpace, WithFreeSpace};
use crate::layout::{Encoded, HasLayout, UnaryAppendResponse};
use crate::raft::snapshots::{Offer, ReceiverMessage, decode_chunk};
use crate::types::{Entry, LogId, Membership, Proposal, RaftNode, SnapshotMeta, Stamp, TypeConfig, Vote};

const GENERATION: u64 = 4;
const INDEX: u64 = 9;

/// Decodes `bytes` as the message or record type that `which` selects.
///
/// # Panics
/// If a decoded value does not survive a round trip.
pub fn decode(which: u8, bytes: &Bytes) {
    match which % 13 {
        0 => round_trip(
            bytes,
            |bytes| codec::decode_append(GENERATION, bytes),
            |it| codec::encode_append(GENERATION, it),
        ),
        1 => round_trip(bytes, |bytes| codec::decode_record(INDEX, bytes), codec::encode_record),
        2 => message::<Encoded<VoteRequest<TypeConfig>>>(bytes),
        3 => message::<Encoded<TransferLeaderRequest<TypeConfig>>>(bytes),
        4 => message::<Encoded<VoteResponse<TypeConfig>>>(bytes),
        5 => message::<WithFreeSpace<UnaryAppendResponse>>(bytes),
        6 => message::<Offer>(bytes),
        7 => message::<ReceiverMessage>(bytes),
        8 => mark::<Vote>(bytes),
        9 => mark::<LogId>(bytes),
        10 => mark::<SnapshotMeta>(bytes),
        11 => {
            let Ok(chunk) = decode_chunk(bytes.clone()) else { return };
            // A receiver runs the same check before it writes a chunk.
            let _ = chunk.is_intact(0);
        }
        _ => drop(bytes.first().map(|kind| codec::Kind::try_from(u32::from(*kind)))),
    }
}

fn message<T: Serialize + DeserializeOwned>(bytes: &Bytes) {
    round_trip(
        bytes,
        |bytes| codec::decode_message::<T>(GENERATION, bytes),
        |it| codec::encode_message(GENERATION, it),
    );
}

fn mark<T: HasLayout>(bytes: &Bytes) {
    round_trip(bytes, |bytes| codec::decode_metadata::<Encoded<T>>("mark", bytes), codec::encode_metadata);
}

fn round_trip<T>(bytes: &Bytes, decode: impl Fn(&Bytes) -> Result<T, codec::Error>, encode: impl Fn(&T) -> Bytes) {
    let Ok(value) = decode(bytes) else { return };
    let sent = encode(&value);
    let back = decode(&sent).expect("the encoder's output decodes");
    assert_eq!(encode(&back), sent, "the value survives a round trip");
}

/// Returns valid inputs for [`decode`], each prefixed with its selector byte.
pub fn seeds() -> Vec<Vec<u8>> {
    let vote = Vote::new_committed(3, 7);
    let log_id = |index| crate::types::log_id(3, 7, index);
    let nodes = BTreeMap::from([(7, RaftNode { member: "a".into() }), (9, RaftNode { member: "b".into() })]);
    let membership = Membership::new(vec![BTreeSet::from([7, 9])], nodes).expect("two voters");
    let bodies = [Bytes::from_static(b"one command"), Bytes::from_static(b"another")];
    let payloads = [
        EntryPayload::Membership(membership.clone()),
        EntryPayload::Blank,
        EntryPayload::Normal(Proposal::new(Stamp { wall_ms: 5, time_ms: 3 }, bodies.iter())),
    ];
    let entries: Vec<Entry> =
        (1..).zip(payloads).map(|(index, payload)| Entry { log_id: log_id(index), payload }).collect();
    let records: Vec<Bytes> = entries.iter().map(codec::encode_record).collect();
    let append = AppendEntriesRequest::<TypeConfig> {
        vote,
        prev_log_id: Some(log_id(0)),
        leader_commit: Some(log_id(2)),
        entries,
    };
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(8)),
        last_membership: crate::types::StoredMembership::new(Some(log_id(1)), membership),
    };
    let response =
        WithFreeSpace { response: UnaryAppendResponse::Success, free_space: FreeSpace::Short("x".to_owned()) };
    let request = VoteRequest::<TypeConfig>::new(vote, Some(log_id(8)));
    let mut seeds = vec![
        (0, codec::encode_append(GENERATION, &append)),
        (2, codec::encode_message(GENERATION, &Encoded(request))),
        (5, codec::encode_message(GENERATION, &response)),
        (6, codec::encode_message(GENERATION, &(Encoded(vote), Encoded(meta.clone()), 2_u64, 40_u64, 7_u32))),
        (7, codec::encode_message(GENERATION, &ReceiverMessage::Written(3))),
        (8, codec::encode_metadata(&Encoded(vote))),
        (9, codec::encode_metadata(&Encoded(log_id(8)))),
        (10, codec::encode_metadata(&Encoded(meta))),
        (11, Bytes::from_static(b"\x01\x02\x03\x04piece")),
    ];
    seeds.extend(records.into_iter().map(|record| (1, record)));
    seeds.into_iter().map(|(which, bytes)| [&[which], &bytes[..]].concat()).collect()
}
