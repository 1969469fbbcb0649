//! What is said to the directory, and what it records: members, partition groups and primitives.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::{MemberName, NodeId, PartitionGroupName, PartitionId, PrimitiveKind, Revision, Run};
use crate::primary_backup::{Asked, Configuration};

/// A change of the directory: who is in the cluster, and which partition groups and primitives it has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectoryOp {
    /// A sidecar says who it is, at its start and when it changes. Refused (`directory_rolled_back`, `directory_copied`,
    /// `directory_replaced`) when its data directory is not the one that is recorded (D14).
    RegisterMember(MemberRecord),
    /// An ephemeral member left, or was not heard of for long.
    ForgetMember(MemberName),
    /// Makes a partition group. Idempotent; `exists_differently` if one of this name differs.
    CreatePartitionGroup(PartitionGroupRecord),
    /// Removes a partition group. `not_empty` while it holds primitives, unless `force`.
    DeletePartitionGroup {
        /// Which.
        name: PartitionGroupName,
        /// Delete its data.
        force: bool,
    },
    /// Records a primitive at its first use (D15, S94), and how it is replicated. Idempotent; `exists_differently` if it is replicated
    /// otherwise than is wanted.
    RecordPrimitive {
        /// Which.
        address: PrimitiveAddress,
        /// How it is to be replicated.
        wanted: Wanted,
        /// Where the partitions go of which nobody has wanted the like before. None: there are such.
        placed: Vec<PartitionRecord>,
    },
    /// Forgets a primitive that was deleted.
    ForgetPrimitive(PrimitiveAddress),
    /// Changes which replicas of a primary-backup partition count, if they are still those that were known. Answers with
    /// those that count then, whether it did or not.
    Reconfigure {
        /// Of which.
        partition: PartitionId,
        /// What is to change.
        asked: Asked,
    },
    /// A member's data directory is lost, and an empty one takes its place, with all that was placed on the member (D14).
    /// Idempotent. `directory_replaced` if another one was faster, or this one was itself lost before; `overloaded` while another
    /// member's is being replaced in one of the same partitions.
    ReplaceDirectory {
        /// The identity of the one that is lost.
        lost: NodeId,
        /// The member, on the empty one.
        by: MemberRecord,
    },
    /// The leader of a Raft partition says who votes. Idempotent, and without effect if others are to. The management group is
    /// recorded by that for the first time.
    Settle {
        /// Of which.
        partition: PartitionId,
        /// Who.
        replicas: Vec<(MemberName, NodeId)>,
    },
    /// Whether a persistent member is to carry nothing: what is on it then moves to others ([`crate::placement::next_move`]).
    /// Idempotent.
    Retire {
        /// Which.
        member: MemberName,
        /// Whether it is.
        is_retired: bool,
    },
    /// How many replicas the partitions of a group are to have from now on, and where they may be: of the management group too, if it
    /// is of Raft. Idempotent.
    Spread {
        /// Which group.
        partition_group: PartitionGroupName,
        /// As in [`PartitionGroupRecord`].
        replicas: u32,
        /// As in [`PartitionGroupRecord`].
        members: Vec<MemberName>,
    },
    /// Where the replicas of a partition are to be. Without effect if they are not where they were known to be, or still on their
    /// way there.
    Place(Move),
    /// In which zone a member is that does not know it: the outermost one of [`MemberRecord::zone`]. Idempotent.
    Locate {
        /// Which.
        member: MemberName,
        /// Where.
        zone: String,
    },
    /// A process of a management group in memory has dropped all that it had, as another part of the cluster goes on, and led these
    /// partitions until then. What they acknowledged since that part knew them elsewhere is lost, and counted.
    DropSide {
        /// The run of that process.
        run: Run,
        /// What it led.
        led: Vec<PartitionId>,
    },
    /// [`DirectoryOp::RecordPrimitive`] for a lock, which may be in use without a record. `overloaded` if the record would move
    /// the lock and its reservation is missing or lost.
    RecordLock {
        /// The lock.
        address: PrimitiveAddress,
        /// How it is to be replicated.
        wanted: Wanted,
        /// As in [`DirectoryOp::RecordPrimitive`].
        placed: Vec<PartitionRecord>,
        /// The generation of the default partition that took [`super::LockOp::Reserve`].
        reserved_in: Option<u64>,
    },
    /// Records the partition group of requests that name none. It need not exist yet. Idempotent.
    SetDefaultGroup {
        /// The partition group.
        name: PartitionGroupName,
        /// Has no effect unless [`crate::machine::Directory::accepts_initial_default`].
        is_initial: bool,
    },
}

/// Replicas of a partition that are to be elsewhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// Of which.
    pub partition: PartitionId,
    /// Where they are.
    pub from: Vec<(MemberName, NodeId)>,
    /// Where they are to be.
    pub to: Vec<(MemberName, NodeId)>,
}

/// Where a primitive is (D15).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PrimitiveAddress {
    /// The partition group.
    pub partition_group: PartitionGroupName,
    /// The word of a [`crate::PrimitiveKind`].
    pub kind: String,
    /// Its name.
    pub name: String,
}

/// How partitions of a primary-backup group are replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// How many replicas each has, the primary included.
    pub replicas: u32,
    /// Whether the primary acknowledges what its backups do not have yet. What was acknowledged shortly before it fails may be lost.
    pub is_asynchronous: bool,
}

/// How one primitive is to be replicated (S116, S118, S120), as far as that is said; the rest is as its partition group says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// The number of replicas beside the primary.
    pub backups: Option<u32>,
    /// As in [`Replication`].
    pub is_asynchronous: Option<bool>,
}

impl Wanted {
    /// As which of its group's partitions a primitive of this kind is replicated. Only what nobody relies on may be forgotten, so what is
    /// not a map is synchronous unless it is said otherwise, which is then refused.
    pub fn of(self, group: &PartitionGroupRecord, kind: &str) -> Set {
        let is_asynchronous = group.is_asynchronous && kind == PrimitiveKind::Map.label();
        Set { backups: self.backups, is_asynchronous: self.is_asynchronous.unwrap_or(is_asynchronous) }
    }

    /// The number of that set in [`PartitionGroupRecord::sets`], as far as there is one; else of the group's own.
    pub fn set(self, group: &PartitionGroupRecord, kind: &str) -> u32 {
        group.set_of(self.of(group, kind)).unwrap_or_default()
    }
}

/// How as many partitions as a group has are replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Set {
    /// Replicas beside the primary; `None`: as many as the group says, whenever it says something else.
    pub backups: Option<u32>,
    /// As in [`Replication`].
    pub is_asynchronous: bool,
}

/// A primitive, as the management group knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimitiveRecord {
    /// The revision of its first use.
    pub since: Revision,
    /// What was said then.
    pub wanted: Wanted,
    /// Which set of partitions of its group it lives in: 0 is the group's own, see [`PartitionGroupRecord::others`].
    pub set: u32,
    /// It was deleted. Under its name there can only be one again in the same partition, whose terms and tokens go on rising (D4).
    pub is_gone: bool,
}

/// A sidecar, as the management group knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRecord {
    /// Its name.
    pub name: MemberName,
    /// Whether it may vote.
    pub kind: MemberKind,
    /// `host:port` of its peer port; empty if it cannot be dialled.
    pub address: String,
    /// Its failure domains, from the largest on ([`crate::placement::zone`]); empty if unknown.
    pub zone: String,
    /// Its data directory's identity; 0 for ephemeral members.
    pub node: NodeId,
    /// How many times a process was started on that directory, and [`AGE`] more for each that the member lost before it. So a
    /// later directory of a member has a higher one, whatever it went through.
    pub start_counter: u64,
    /// The run of the process.
    pub run: u64,
    /// The newest machine version that it knows.
    pub machine_version: u32,
    /// The program's version.
    pub version: String,
    /// The identities of directories that it lost, the latest last, [`crate::limits::LOST_DIRECTORIES_MAX`] at most. Set by
    /// the machine.
    pub lost: Vec<NodeId>,
    /// Whether it is to carry nothing. Set by [`DirectoryOp::Retire`].
    pub is_retired: bool,
    /// Whether it is there for partition groups alone that name it.
    pub is_dedicated: bool,
}

/// Where the next directory of a member begins to count its starts.
pub const AGE: u64 = 1 << 32;

/// Whether a directory with the one start counter took the place of one with the other.
pub fn is_successor(counter: u64, of: u64) -> bool {
    counter / AGE > of / AGE
}

impl MemberRecord {
    /// Whether a process on the recorded directory has registered. Before that it votes nowhere.
    pub fn has_begun(&self) -> bool {
        !self.start_counter.is_multiple_of(AGE)
    }

    /// Whether it may have replicas of a partition group with these as [`PartitionGroupRecord::members`].
    pub fn may_carry(&self, members: &[MemberName]) -> bool {
        let is_meant = match members {
            [] => !self.is_dedicated,
            members => members.contains(&self.name),
        };
        self.kind == MemberKind::Persistent && !self.is_retired && is_meant
    }
}

/// Whether a member may vote (D6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberKind {
    /// Stable identity and volume.
    Persistent,
    /// Comes and goes.
    Ephemeral,
}

/// A partition group, as the management group knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionGroupRecord {
    /// Its name.
    pub name: PartitionGroupName,
    /// Its protocol.
    pub protocol: Protocol,
    /// One per partition, in the order of their index (from 1): first the group's own, then as many for each of `others`.
    pub partitions: Vec<PartitionRecord>,
    /// How many replicas each of the group's own is to have.
    pub replicas: u32,
    /// Whether primaries of the group's own acknowledge what their backups do not have yet. Never in a Raft group.
    pub is_asynchronous: bool,
    /// How further sets of partitions are replicated, since primitives were to be so. Set by the machine.
    pub others: Vec<Set>,
    /// The only members on which replicas may be; none: on all that are persistent and not dedicated to others.
    pub members: Vec<MemberName>,
    /// How many replicas of a partition must have a write in a primary-backup group, the primary included: while fewer are in
    /// sync, none is taken. At least 1, and always that in a Raft group, whose majority decides.
    pub min_in_sync: u32,
    /// How many partition groups were deleted before this one was made: set by the machine, so that a partition made
    /// again under its name starts its terms above all that its predecessor used (D4).
    pub generation: u64,
}

impl PartitionGroupRecord {
    /// The management group with these voters, of which there are to be as many from now on.
    pub(crate) fn management(voters: Vec<(MemberName, NodeId)>) -> Self {
        Self {
            name: PartitionId::system().group,
            protocol: Protocol::Raft,
            replicas: u32::try_from(voters.len()).unwrap_or(u32::MAX),
            is_asynchronous: false,
            others: Vec::new(),
            members: Vec::new(),
            partitions: vec![PartitionRecord::on(voters)],
            min_in_sync: 1,
            generation: 0,
        }
    }

    /// How many partitions each set of them has: over so many the names of primitives are spread.
    pub fn count(&self) -> u32 {
        let sets = 1 + self.others.len();
        u32::try_from(self.partitions.len() / sets).expect("bounded by PARTITIONS_MAX")
    }

    /// How all sets of partitions are replicated, the group's own first.
    pub fn sets(&self) -> impl Iterator<Item = Set> {
        std::iter::once(self.own_set()).chain(self.others.iter().copied())
    }

    fn own_set(&self) -> Set {
        Set { backups: None, is_asynchronous: self.is_asynchronous }
    }

    /// The number of the set that is replicated so, if there is one.
    pub fn set_of(&self, wanted: Set) -> Option<u32> {
        (0..).zip(self.sets()).find(|(_, set)| *set == wanted).map(|(number, _)| number)
    }

    /// The set that holds locks without a record. An asynchronous partition group has none before its first lock or group.
    pub fn default_lock_set(&self) -> Option<u32> {
        self.set_of(Wanted::default().of(self, PrimitiveKind::Lock.label()))
    }

    /// How the partitions of a set are replicated.
    pub fn replication(&self, set: Set) -> Replication {
        let Set { backups, is_asynchronous } = set;
        Replication { replicas: backups.map_or(self.replicas, |backups| backups.saturating_add(1)), is_asynchronous }
    }

    /// How the partition of this index (from 1) is replicated.
    pub fn replication_of(&self, index: u32) -> Replication {
        let set = index.saturating_sub(1).checked_div(self.count()).unwrap_or_default() as usize;
        self.replication(self.sets().nth(set).unwrap_or(self.own_set()))
    }

    /// How many replicas of the partition of this index must have a write: never more than it is to have.
    pub fn min_in_sync_of(&self, index: u32) -> u32 {
        self.min_in_sync.min(self.replication_of(index).replicas)
    }

    /// The partition of this index (from 1).
    pub fn partition(&self, index: u32) -> Option<&PartitionRecord> {
        self.partitions.get(place(index))
    }

    /// The same, to be changed.
    pub(crate) fn partition_mut(&mut self, index: u32) -> Option<&mut PartitionRecord> {
        self.partitions.get_mut(place(index))
    }

    /// Which life of a partition is the present one: one in memory may have lost everything since its group was made.
    pub fn generation_of(&self, partition: &PartitionRecord) -> u64 {
        partition.configuration.as_ref().map_or(self.generation, |recorded| recorded.generation)
    }

    /// Whether this member's directory cannot be replaced now, as another one's is in a partition of both.
    pub fn holds_up(&self, member: &MemberName) -> bool {
        self.partitions.iter().any(|partition| partition.holds_up(member))
    }
}

/// Where a partition is recorded; there is none of index 0.
fn place(index: u32) -> usize {
    usize::try_from(index).unwrap_or(usize::MAX).wrapping_sub(1)
}

/// A protocol of replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// Durable and linearizable.
    Raft,
    /// In memory and fast.
    PrimaryBackup,
}

/// One partition: its replicas, in the order of preference for forming it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRecord {
    /// Members, each with the identity of its data directory.
    pub replicas: Vec<(MemberName, NodeId)>,
    /// Those that voted in a Raft partition before `replicas` were to, until its leader has said that these do. Set by the
    /// machine.
    pub former: Option<Vec<(MemberName, NodeId)>>,
    /// Whether a Raft partition may be elsewhere, since the directory went on without a majority, until its leader has said where it is. Set
    /// by the machine.
    pub is_unconfirmed: bool,
    /// Which of them count, in a primary-backup group; `None` in a Raft group, whose log says it. Set by the machine.
    pub configuration: Option<Configuration>,
}

impl PartitionRecord {
    /// One that is to be on these members. The machine sets the rest.
    pub fn on(replicas: Vec<(MemberName, NodeId)>) -> Self {
        Self { replicas, former: None, is_unconfirmed: false, configuration: None }
    }

    /// Whether it is to be on this member.
    pub fn is_on(&self, member: &MemberName) -> bool {
        self.replicas.iter().any(|(name, _)| name == member)
    }

    /// Whether this member has all of it, as far as that is recorded: who is in sync is, of one in memory.
    pub(crate) fn has_all(&self, member: &MemberRecord) -> bool {
        self.configuration.as_ref().is_none_or(|recorded| recorded.in_sync.contains(&Run(member.run)))
    }

    /// The members that still have a part in it and are to have none.
    pub fn leaving<'a>(&'a self, members: &'a BTreeMap<MemberName, MemberRecord>) -> Vec<&'a MemberName> {
        let has_part: Vec<&MemberName> = match &self.configuration {
            None => self.former.iter().flatten().map(|(name, _)| name).collect(),
            Some(_) => members.values().filter(|member| self.has_all(member)).map(|member| &member.name).collect(),
        };
        has_part.into_iter().filter(|name| !self.is_on(name)).collect()
    }

    /// The members that are to have a part in it, as it was moved, and do not count yet.
    pub fn coming<'a>(&'a self, members: &'a BTreeMap<MemberName, MemberRecord>) -> Vec<&'a MemberName> {
        let names = self.replicas.iter().map(|(name, _)| name);
        match (&self.configuration, &self.former) {
            (None, None) => Vec::new(),
            (None, Some(former)) => names.filter(|name| !former.iter().any(|(other, _)| other == *name)).collect(),
            (Some(_), _) if self.leaving(members).is_empty() => Vec::new(),
            (Some(_), _) => names.filter(|name| !members.get(*name).is_some_and(|it| self.has_all(it))).collect(),
        }
    }

    /// Whether it may be moved: it is not on its way already. One in memory may lack somebody who is gone.
    pub fn may_move(&self, members: &BTreeMap<MemberName, MemberRecord>) -> bool {
        self.former.is_none() && self.leaving(members).is_empty()
    }

    /// Whether all that it is to be on count, and nobody else.
    pub fn is_settled(&self, members: &BTreeMap<MemberName, MemberRecord>) -> bool {
        let Some(recorded) = &self.configuration else { return self.former.is_none() };
        let runs = self.replicas.iter().map(|(name, _)| members.get(name).map(|member| Run(member.run)));
        let runs: Option<BTreeSet<Run>> = runs.collect();
        runs.is_some_and(|runs| runs == recorded.in_sync)
    }

    /// Those with which a Raft partition is formed, if it is not: whoever came since has a part in it once those that vote say so.
    /// Who was away all the time may name later ones; they have the partition by then, so nobody follows that.
    pub fn founders(&self) -> &[(MemberName, NodeId)] {
        self.former.as_deref().unwrap_or(&self.replicas)
    }

    /// Whether a member other than this one is about to get its vote.
    fn awaits_other_than(&self, member: &MemberName) -> bool {
        let has_voted = |replica| self.founders().contains(replica);
        self.replicas.iter().any(|replica| replica.0 != *member && !has_voted(replica))
    }

    /// Has the vote of a member that is on another directory now.
    pub(crate) fn replace(&mut self, member: &MemberName, lost: NodeId, by: NodeId) {
        let Some(at) = self.replicas.iter().position(|(name, node)| name == member && *node == lost) else { return };
        if self.configuration.is_none() {
            self.former.get_or_insert_with(|| self.replicas.clone());
        }
        self.replicas[at].1 = by;
    }

    /// Whether this member's replica cannot be replaced now: one at a time, so that no majority rests on what is lost.
    fn holds_up(&self, member: &MemberName) -> bool {
        self.is_on(member) && (self.is_unconfirmed && self.replicas.len() > 1 || self.awaits_other_than(member))
    }
}
