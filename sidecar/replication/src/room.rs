//! Which replicas have room for what applications write, as their leader knows it.
//!
//! ```text
//!  follower ── every answer to a heartbeat or an append carries its Room ──▶ leader: Rooms
//!                                                                             │ one short of memory, or a majority of disk space: refuses
//!                                                                             └ itself short of disk space, another not: hands over
//! ```
//!
//! A follower says that it is short as soon as its own volume would refuse growth. It then still takes what a leader sends
//! from its reserve, so there is room left for what ends sessions, and nothing that is promised waits for a majority that
//! cannot be. One replica that is short of memory is enough to refuse: it has to apply whatever is committed, and would be killed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use coterie_core::MemberName;
use coterie_core::capacity::{Shortage, WriteClass};
use coterie_core::machine::version;
use serde::{Deserialize, Serialize};

use crate::transport::Target;

/// For how long a follower's word counts: several heartbeats. One that is silent for longer is no matter of room.
const ROOM_MS: u64 = 2_000;

/// Whether a replica takes what applications write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Room {
    /// It does.
    Ample,
    /// It does not; a sentence says how much is missing.
    Short(String),
    /// It takes some classes of commands. Programs read this from [`version::SECOND`] on.
    Limited { memory: Option<Shortage>, volume: Option<Shortage> },
}

impl Room {
    /// The form that every program of a partition of this machine version reads.
    pub(crate) fn for_version(self, machine_version: u32) -> Self {
        match self {
            Self::Limited { memory, volume } if machine_version < version::SECOND => {
                // The first form refuses joins and locks too.
                let memory = memory.filter(|shortage| shortage.up_to > WriteClass::Data);
                volume.or(memory).map_or(Self::Ample, |shortage| Self::Short(shortage.reason))
            }
            room => room,
        }
    }

    /// Why the replica's memory does not take this class.
    pub(crate) fn memory_refuses(&self, class: WriteClass) -> Option<&str> {
        match self {
            Self::Ample | Self::Short(_) => None,
            Self::Limited { memory, volume: _ } => memory.as_ref()?.refuses(class),
        }
    }

    /// Why the replica's volume does not take this class.
    pub(crate) fn volume_refuses(&self, class: WriteClass) -> Option<&str> {
        match self {
            Self::Ample => None,
            Self::Short(reason) => (class < WriteClass::Essential).then_some(reason),
            Self::Limited { memory: _, volume } => volume.as_ref()?.refuses(class),
        }
    }
}

/// An answer to an append or a heartbeat.
#[derive(Serialize, Deserialize)]
pub(crate) struct Answered<A> {
    /// Raft's answer.
    pub(crate) answer: A,
    /// Of the one who answers.
    pub(crate) room: Room,
}

/// What the followers of this replica said last.
#[derive(Debug, Default)]
pub(crate) struct Rooms {
    heard: Mutex<BTreeMap<u64, Heard>>,
    refused: AtomicBool,
}

#[derive(Debug)]
struct Heard {
    member: MemberName,
    room: Room,
    at_ms: u64,
}

impl Rooms {
    /// Notes what a follower said, at this monotonic time.
    pub(crate) fn note(&self, from: &Target, room: Room, at_ms: u64) {
        self.heard().insert(from.node.0, Heard { member: from.member.clone(), room, at_ms });
    }

    /// Why the followers cannot take this class of commands, with their names. `None` if they can.
    pub(crate) fn refusal(
        &self,
        class: WriteClass,
        voters: impl FnOnce() -> BTreeSet<u64>,
        now_ms: u64,
    ) -> Option<String> {
        let heard = self.heard();
        let fresh = || heard.iter().filter(|(_, heard)| heard.is_fresh(now_ms));
        if let Some((member, reason)) = fresh().find_map(|(_, it)| Some((&it.member, it.room.memory_refuses(class)?))) {
            return Some(format!("a replica has no room: {member}: {reason}"));
        }
        let short: Vec<_> =
            fresh().filter_map(|(node, heard)| Some((node, heard.room.volume_refuses(class)?))).collect();
        if short.is_empty() {
            return None;
        }
        let voters = voters();
        let short: Vec<_> = short.into_iter().filter(|(node, _)| voters.contains(node)).collect();
        if 2 * (voters.len() - short.len()) > voters.len() {
            return None;
        }
        let sentences = short.iter().map(|(node, sentence)| format!("{}: {sentence}", heard[node].member));
        Some(format!("a majority of its replicas has no room: {}", sentences.collect::<Vec<_>>().join("; ")))
    }

    /// Whether a follower has said lately that its volume has room.
    pub(crate) fn is_ample(&self, node: u64, now_ms: u64) -> bool {
        self.heard()
            .get(&node)
            .is_some_and(|heard| heard.is_fresh(now_ms) && heard.room.volume_refuses(WriteClass::Data).is_none())
    }

    /// A command was refused because this replica's own volume is full.
    pub(crate) fn note_refused(&self) {
        self.refused.store(true, Ordering::Relaxed);
    }

    /// Whether that happened since this was last asked.
    pub(crate) fn take_refused(&self) -> bool {
        self.refused.swap(false, Ordering::Relaxed)
    }

    fn heard(&self) -> MutexGuard<'_, BTreeMap<u64, Heard>> {
        self.heard.lock().expect("no holder panics")
    }
}

impl Heard {
    fn is_fresh(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.at_ms) < ROOM_MS
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use coterie_core::NodeId;

    use super::*;

    fn target(node: u64) -> Target {
        Target { node: NodeId(node), member: MemberName(format!("member-{node}")) }
    }

    fn short() -> Room {
        Room::Short("7 bytes left".to_owned())
    }

    #[test]
    fn a_partition_of_the_first_version_is_told_of_a_shortage_in_the_first_form() {
        let limited =
            |up_to| Room::Limited { memory: Some(Shortage { up_to, reason: "7 bytes left".to_owned() }), volume: None };
        assert_eq!(limited(WriteClass::Data).for_version(version::FIRST), Room::Ample);
        let room = limited(WriteClass::Coordination);
        assert_eq!(room.clone().for_version(version::FIRST), short());
        assert_eq!(room.clone().for_version(version::SECOND), room);
    }

    #[test]
    fn growth_stops_when_so_many_are_short_that_the_others_are_no_majority() {
        // Voters, and how many of the followers are short: is that a reason?
        for (voters, shorts, is_reason) in
            [(1, 0, false), (2, 0, false), (2, 1, true), (3, 1, false), (3, 2, true), (5, 2, false), (5, 3, true)]
        {
            let rooms = Rooms::default();
            for node in 2..=voters {
                rooms.note(&target(node), if node < 2 + shorts { short() } else { Room::Ample }, 100);
            }
            let reason = rooms.refusal(WriteClass::Data, || (1..=voters).collect(), 100);
            assert_eq!(reason.is_some(), is_reason, "{voters} {shorts}");
            assert!(reason.is_none_or(|reason| reason.contains("member-2: 7 bytes left")));
        }
    }

    #[test]
    fn what_a_follower_said_is_forgotten_after_a_while_and_when_it_has_room_again() {
        let rooms = Rooms::default();
        let voters = || BTreeSet::from([1, 2]);
        rooms.note(&target(2), short(), 100);
        assert!(rooms.refusal(WriteClass::Data, voters, 100 + ROOM_MS - 1).is_some());
        assert!(rooms.refusal(WriteClass::Data, voters, 100 + ROOM_MS).is_none());
        assert!(!rooms.is_ample(2, 100));
        rooms.note(&target(2), Room::Ample, 200);
        assert!(rooms.refusal(WriteClass::Data, voters, 200).is_none());
        assert!(rooms.is_ample(2, 200) && !rooms.is_ample(2, 200 + ROOM_MS));
        // One that is no voter is not counted.
        rooms.note(&target(9), short(), 300);
        assert!(rooms.refusal(WriteClass::Data, voters, 300).is_none());
    }
}
