//! Encodes log records, log metadata and messages between replicas.
//!
//! Every encoding starts with a version byte, and the rest of a header is postcard. The commands of an entry follow
//! their header unchanged, so they are never encoded twice: decoded commands are a slice of the record or message that
//! carried them.
//!
//! | encoding | layout |
//! |---|---|
//! | log record | version, [`RecordHeader`], the commands of the entry |
//! | metadata in the store (vote, log ID, snapshot metadata) | version, value |
//! | message | version, generation, value; for appends [`AppendHeader`], then the records back to back |

use bytes::{Buf as _, Bytes};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::layout;
use crate::types::{Entry, LogId, Membership, Proposal, Stamp, TypeConfig, Vote, log_id};

/// The only format version that this release writes and reads.
pub(crate) const VERSION: u8 = 6;

/// Why bytes cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{what} has version {version}; this release reads version {VERSION}")]
    Version { what: &'static str, version: u8 },
    #[error("decode {what}")]
    Decode {
        what: &'static str,
        #[source]
        source: coterie_core::command::Malformed,
    },
    #[error("{what} ends early")]
    Short { what: &'static str },
    #[error("{what} has trailing bytes")]
    Long { what: &'static str },
    #[error("the message is for generation {theirs} of the partition; this is generation {ours}")]
    Generation { theirs: u64, ours: u64 },
    #[error("message kind {0} is unknown to this release")]
    Kind(u32),
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

pub(crate) fn put<T: Serialize>(bytes: &mut Vec<u8>, value: &T) {
    postcard::to_extend(value, bytes).expect("these types have no unencodable parts");
}

/// Decodes the value at the start of `bytes`, and returns it with its encoded length.
pub(crate) fn take<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<(T, usize), Error> {
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|source| Error::Decode { what, source })?;
    Ok((value, bytes.len() - rest.len()))
}

/// Decodes a value that takes all of `bytes`.
fn take_all<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, Error> {
    let (value, used) = take(what, bytes)?;
    if used == bytes.len() { Ok(value) } else { Err(Error::Short { what }) }
}

/// Splits a length (4 bytes, little-endian) and that many bytes off the start of `rest`, and returns the bytes.
pub(crate) fn split_sized(what: &'static str, rest: &mut Bytes) -> Result<Bytes, Error> {
    match rest.try_get_u32_le() {
        Ok(len) if len as usize <= rest.len() => Ok(rest.split_to(len as usize)),
        _ => Err(Error::Short { what }),
    }
}

fn after_version<'a>(what: &'static str, bytes: &'a [u8]) -> Result<&'a [u8], Error> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => Ok(rest),
        Some((&version, _)) => Err(Error::Version { what, version }),
        None => Err(Error::Short { what }),
    }
}

/// Encodes a small value for the store: a vote, a log ID or the metadata of a snapshot.
pub(crate) fn encode_metadata<T: Serialize>(value: &T) -> Bytes {
    let mut bytes = vec![VERSION];
    put(&mut bytes, value);
    bytes.into()
}

/// Decodes the output of [`encode_metadata`].
pub(crate) fn decode_metadata<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, Error> {
    take_all(what, after_version(what, bytes)?)
}

#[derive(Serialize, Deserialize)]
struct RecordHeader {
    term: u64,
    node: u64,
    kind: RecordKind,
}

#[derive(Serialize, Deserialize)]
enum RecordKind {
    Blank,
    Membership(#[serde(with = "layout")] Membership),
    /// The commands follow, up to the end of the record.
    Commands(Stamp),
}

/// The length of the shortest record: version, term, node and kind.
const RECORD_BYTES_MIN: usize = 4;

/// Encodes an entry without its index, which the log stores separately.
pub(crate) fn encode_record(entry: &Entry) -> Bytes {
    let mut bytes = Vec::with_capacity(estimated_record_len(entry));
    put_record(&mut bytes, entry);
    bytes.into()
}

fn estimated_record_len(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(Proposal { stamp: _, commands }) => 32 + commands.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 32,
    }
}

fn put_record(bytes: &mut Vec<u8>, entry: &Entry) {
    let (kind, commands) = match &entry.payload {
        EntryPayload::Blank => (RecordKind::Blank, None),
        EntryPayload::Membership(membership) => (RecordKind::Membership(membership.clone()), None),
        EntryPayload::Normal(Proposal { stamp, commands }) => (RecordKind::Commands(*stamp), Some(commands)),
    };
    let leader = entry.log_id().leader_id;
    bytes.push(VERSION);
    put(bytes, &RecordHeader { term: leader.term, node: leader.node_id, kind });
    if let Some(commands) = commands {
        bytes.extend_from_slice(commands);
    }
}

/// Decodes the output of [`encode_record`] as the entry at `index`. Its commands share the memory of `record`.
pub(crate) fn decode_record(index: u64, record: &Bytes) -> Result<Entry, Error> {
    let rest = after_version("log record", record)?;
    let (header, used) = take::<RecordHeader>("log record", rest)?;
    let payload = match header.kind {
        RecordKind::Blank => EntryPayload::Blank,
        RecordKind::Membership(membership) => EntryPayload::Membership(membership),
        RecordKind::Commands(stamp) => {
            let proposal = Proposal { stamp, commands: record.slice(1 + used..) };
            if !proposal.is_whole() {
                return Err(Error::Short { what: "command batch" });
            }
            EntryPayload::Normal(proposal)
        }
    };
    Ok(Entry { log_id: log_id(header.term, header.node, index), payload })
}

/// The type of a message. A number is never reused for another type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Append = 1,
    Vote = 2,
    PreVote = 3,
    TransferLeader = 4,
    /// The recorded configuration of a primary-backup partition.
    Configuration = 5,
    /// Asks for a replica's stored vote.
    StoredVote = 6,
    /// Asks the leader for the index that a follower's reads must see.
    ReadIndex = 7,
}

impl TryFrom<u32> for Kind {
    type Error = Error;

    fn try_from(kind: u32) -> Result<Self, Error> {
        [
            Self::Append,
            Self::Vote,
            Self::PreVote,
            Self::TransferLeader,
            Self::Configuration,
            Self::StoredVote,
            Self::ReadIndex,
        ]
        .into_iter()
        .find(|known| *known as u32 == kind)
        .ok_or(Error::Kind(kind))
    }
}

pub(crate) fn message(generation: u64) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    put(&mut bytes, &generation);
    bytes
}

/// Checks the version and the generation of a message, and returns the bytes that follow them.
pub(crate) fn open(ours: u64, payload: &Bytes) -> Result<Bytes, Error> {
    let rest = after_version("message", payload)?;
    let (theirs, used) = take::<u64>("message", rest)?;
    if theirs != ours {
        return Err(Error::Generation { theirs, ours });
    }
    Ok(payload.slice(1 + used..))
}

/// Encodes a message that consists of one value.
pub(crate) fn encode_message<T: Serialize>(generation: u64, value: &T) -> Bytes {
    let mut bytes = message(generation);
    put(&mut bytes, value);
    bytes.into()
}

/// Decodes the output of [`encode_message`].
pub(crate) fn decode_message<T: DeserializeOwned>(generation: u64, payload: &Bytes) -> Result<T, Error> {
    take_all("message", &open(generation, payload)?)
}

#[derive(Serialize, Deserialize)]
struct AppendHeader {
    #[serde(with = "layout")]
    vote: Vote,
    #[serde(with = "layout")]
    prev_log_id: Option<LogId>,
    #[serde(with = "layout")]
    leader_commit: Option<LogId>,
    /// The number of records that follow, each as a length and its bytes. They are contiguous from the entry after
    /// `prev_log_id`.
    records: u64,
}

/// Encodes an append request. Its records have the same encoding as in the log.
pub(crate) fn encode_append(generation: u64, request: &AppendEntriesRequest<TypeConfig>) -> Bytes {
    let mut bytes = message(generation);
    bytes.reserve(64 + request.entries.iter().map(|entry| 4 + estimated_record_len(entry)).sum::<usize>());
    let AppendEntriesRequest { vote, prev_log_id, leader_commit, .. } = *request;
    put(&mut bytes, &AppendHeader { vote, prev_log_id, leader_commit, records: request.entries.len() as u64 });
    for entry in &request.entries {
        // The entries of a request are contiguous, so their indexes are implied.
        let at = bytes.len();
        bytes.extend_from_slice(&[0; 4]);
        put_record(&mut bytes, entry);
        let len = u32::try_from(bytes.len() - at - 4).expect("an entry is at most some megabytes");
        bytes[at..at + 4].copy_from_slice(&len.to_le_bytes());
    }
    bytes.into()
}

/// Decodes the output of [`encode_append`]. The commands share the memory of `payload`.
pub(crate) fn decode_append(generation: u64, payload: &Bytes) -> Result<AppendEntriesRequest<TypeConfig>, Error> {
    const WHAT: &str = "append request";
    let mut rest = open(generation, payload)?;
    let (header, used) = take::<AppendHeader>(WHAT, &rest)?;
    rest.advance(used);
    let first = header.prev_log_id.map_or(0, |id| id.index.wrapping_add(1));
    // The count comes from the sender, so allocate only for as many records as the payload can hold.
    let count_max = rest.len() / (4 + RECORD_BYTES_MIN);
    let mut entries = Vec::with_capacity(usize::try_from(header.records).unwrap_or(usize::MAX).min(count_max));
    for number in 0..header.records {
        entries.push(decode_record(first.wrapping_add(number), &split_sized(WHAT, &mut rest)?)?);
    }
    if !rest.is_empty() {
        return Err(Error::Long { what: WHAT });
    }
    let AppendHeader { vote, prev_log_id, leader_commit, records: _ } = header;
    Ok(AppendEntriesRequest { vote, prev_log_id, leader_commit, entries })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::layout::Encoded;
    use crate::types::RaftNode;

    fn entries() -> Vec<Entry> {
        let nodes = BTreeMap::from([(7, RaftNode { member: "a".into() }), (9, RaftNode { member: "b".into() })]);
        let membership = Membership::new(vec![BTreeSet::from([7, 9])], nodes).unwrap();
        let bodies = [Bytes::from_static(b"what was encoded"), Bytes::from_static(b"at the edge")];
        vec![
            Entry { log_id: log_id(0, 0, 0), payload: EntryPayload::Membership(membership) },
            Entry { log_id: log_id(1, 7, 1), payload: EntryPayload::Blank },
            Entry {
                log_id: log_id(1, 7, 2),
                payload: EntryPayload::Normal(Proposal::new(Stamp { wall_ms: 5, time_ms: 3 }, bodies.iter())),
            },
            Entry {
                log_id: log_id(u64::MAX, u64::MAX, 3),
                payload: EntryPayload::Normal(Proposal::new(
                    Stamp { wall_ms: u64::MAX, time_ms: 0 },
                    [Bytes::new()].iter(),
                )),
            },
        ]
    }

    #[test]
    fn records_round_trip_without_copying_their_commands() {
        for entry in entries() {
            let record = encode_record(&entry);
            let decoded = decode_record(entry.log_id.index, &record).unwrap();
            assert_eq!(decoded, entry);
            if let EntryPayload::Normal(proposal) = decoded.payload {
                assert!(record.as_ptr_range().contains(&proposal.commands.as_ptr()));
                let cut = record.slice(..record.len() - 1);
                let error = decode_record(entry.log_id.index, &cut).unwrap_err();
                assert_eq!(error.to_string(), "command batch ends early");
            }
        }
    }

    /// The bytes are those that 74ec68a writes.
    #[test]
    fn an_append_and_its_records_keep_their_released_bytes() {
        let (vote, leader_commit) = (Vote::new_committed(3, 7), Some(log_id(1, 7, 1)));
        let request = AppendEntriesRequest { vote, prev_log_id: None, leader_commit, entries: entries()[..3].to_vec() };
        let recorded: [&[u8]; 4] = [
            b"\x06\x04\x03\x07\x01\x00\x01\x01\x07\x01\x03",
            b"\x0f\0\0\0\x06\x00\x00\x01\x01\x02\x07\x09\x02\x07\x01a\x09\x01b",
            b"\x04\0\0\0\x06\x01\x07\x00",
            b"\x29\0\0\0\x06\x01\x07\x02\x05\x03\x10\0\0\0what was encoded\x0b\0\0\0at the edge",
        ];
        assert_eq!(encode_append(4, &request), recorded.concat());
    }

    #[test]
    fn append_requests_round_trip() {
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new_committed(3, 7),
            prev_log_id: None,
            leader_commit: Some(log_id(1, 7, 2)),
            entries: entries(),
        };
        let payload = encode_append(4, &request);
        let decoded = decode_append(4, &payload).unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{request:?}"));
        for cut in 0..payload.len() {
            assert!(decode_append(4, &payload.slice(..cut)).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn a_newer_version_and_another_generation_are_rejected_with_the_reason() {
        let newest = |bytes: &Bytes| Bytes::from([&[VERSION + 1], &bytes[1..]].concat());
        let versions = format!("has version {}; this release reads version {VERSION}", VERSION + 1);
        let error =
            decode_message::<Encoded<Vote>>(1, &newest(&encode_message(1, &Encoded(Vote::new(3, 7))))).unwrap_err();
        assert_eq!(error.to_string(), format!("message {versions}"));
        let error = decode_message::<Encoded<Vote>>(2, &encode_message(1, &Encoded(Vote::new(3, 7)))).unwrap_err();
        assert_eq!(error.to_string(), "the message is for generation 1 of the partition; this is generation 2");
        let entry = entries().remove(2);
        let record = newest(&encode_record(&entry));
        let error = decode_record(2, &record).unwrap_err();
        assert_eq!(error.to_string(), format!("log record {versions}"));
        let error =
            decode_metadata::<Encoded<Vote>>("vote", &newest(&encode_metadata(&Encoded(Vote::new(3, 7))))).unwrap_err();
        assert_eq!(error.to_string(), format!("vote {versions}"));
        // The same holds for one record inside an append.
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new_committed(3, 7),
            prev_log_id: Some(log_id(1, 7, 1)),
            leader_commit: None,
            entries: vec![entry.clone()],
        };
        let mut payload = encode_append(4, &request).to_vec();
        let at = payload.len() - encode_record(&entry).len();
        payload[at] = VERSION + 1;
        let error = decode_append(4, &payload.into()).unwrap_err();
        assert_eq!(error.to_string(), format!("log record {versions}"));
        assert_eq!(Kind::try_from(99).unwrap_err().to_string(), "message kind 99 is unknown to this release");
    }

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;

    fn any_log_id(index: u64) -> impl Strategy<Value = LogId> {
        (any::<u64>(), any::<u64>()).prop_map(move |(term, node)| log_id(term, node, index))
    }

    fn payload() -> impl Strategy<Value = EntryPayload<Proposal, Membership>> {
        let body = vec(any::<u8>(), 0..40).prop_map(Bytes::from);
        let stamp = (any::<u64>(), any::<u64>()).prop_map(|(wall_ms, time_ms)| Stamp { wall_ms, time_ms });
        let proposal = (stamp, vec(body, 0..4))
            .prop_map(|(stamp, bodies)| EntryPayload::Normal(Proposal::new(stamp, bodies.iter())));
        let voters = proptest::collection::btree_map(any::<u64>(), "[a-z]{0,5}", 1..4).prop_map(|names| {
            let voters = names.keys().copied().collect::<BTreeSet<_>>();
            let nodes: BTreeMap<_, _> = names.into_iter().map(|(node, member)| (node, RaftNode { member })).collect();
            EntryPayload::Membership(Membership::new(vec![voters], nodes).unwrap())
        });
        prop_oneof![1 => Just(EntryPayload::Blank), 3 => proposal, 1 => voters]
    }

    fn request() -> impl Strategy<Value = AppendEntriesRequest<TypeConfig>> {
        let entries = vec((any::<u64>(), any::<u64>(), payload()), 0..5);
        let of = |prev: u64| (Just(prev), any_log_id(prev), proptest::option::of(any_log_id(prev)));
        let heads = (any::<u64>(), any::<u64>(), (0..u64::MAX - 9).prop_flat_map(of));
        (heads, entries).prop_map(|((term, node, (prev, prev_log_id, leader_commit)), entries)| AppendEntriesRequest {
            vote: Vote::new_committed(term, node),
            prev_log_id: Some(prev_log_id),
            leader_commit,
            entries: (prev + 1..)
                .zip(entries)
                .map(|(index, (term, node, payload))| Entry { log_id: log_id(term, node, index), payload })
                .collect(),
        })
    }

    /// Returns whether the payload decodes. If it does, asserts that it survives another round trip.
    fn round_trips(payload: &Bytes) -> bool {
        let Ok(request) = decode_append(4, payload) else { return false };
        let sent = encode_append(4, &request);
        assert_eq!(encode_append(4, &decode_append(4, &sent).unwrap()), sent);
        true
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_append_round_trips_and_a_damaged_one_is_rejected_or_valid(
            request in request(),
            damages in vec((any::<Index>(), 1_u8.., vec(any::<u8>(), 1..8)), 1..20),
        ) {
            let whole = encode_append(4, &request);
            let decoded = decode_append(4, &whole).unwrap();
            prop_assert_eq!(&decoded.entries, &request.entries);
            prop_assert_eq!(encode_append(4, &decoded), whole.clone());
            for (at, change, more) in damages {
                let at = at.index(whole.len());
                let mut changed = whole.to_vec();
                changed[at] ^= change;
                // TLS checks the integrity of messages and this format does not, so a changed byte may yield a valid
                // message.
                round_trips(&changed.into());
                prop_assert!(!round_trips(&whole.slice(..at)), "cut at {}", at);
                prop_assert!(!round_trips(&[&whole[..], &more[..]].concat().into()), "{:?} behind it", more);
            }
            for entry in &request.entries {
                prop_assert_eq!(&decode_record(entry.log_id.index, &encode_record(entry)).unwrap(), entry);
            }
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in vec(any::<u8>(), 0..120), generation in any::<u64>()) {
            let with_header = [&message(4), &bytes[..]].concat();
            for bytes in [bytes.clone(), [&[VERSION], &bytes[..]].concat(), with_header].map(Bytes::from) {
                round_trips(&bytes);
                let _ = decode_message::<Encoded<Vote>>(generation, &bytes);
                let _ = decode_metadata::<Encoded<crate::types::SnapshotMeta>>("snapshot", &bytes);
                if let Ok(entry) = decode_record(generation, &bytes) {
                    prop_assert_eq!(decode_record(generation, &encode_record(&entry)).unwrap(), entry);
                }
            }
        }
    }

    #[test]
    fn a_false_record_count_causes_no_large_allocation() {
        let header = AppendHeader { vote: Vote::new(1, 1), prev_log_id: None, leader_commit: None, records: u64::MAX };
        let mut bytes = message(4);
        put(&mut bytes, &header);
        bytes.resize(1 << 20, 0);
        let error = decode_append(4, &bytes.into()).unwrap_err();
        assert_eq!(error.to_string(), "log record ends early");
    }
}
