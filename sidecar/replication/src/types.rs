//! The types that openraft is instantiated with.

use std::fmt;

use bytes::Bytes;
use coterie_core::Revision;
use coterie_core::command::Outcome;
use openraft::raft::responder::Responder;
use openraft::vote::RaftLeaderId;
use openraft::{RaftTypeConfig, impls};
use serde::{Deserialize, Serialize};

use crate::runtime::Runtime;

/// openraft's type parameters. They are written out because `declare_raft_types!` does not accept a custom responder.
#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct TypeConfig {}

impl RaftTypeConfig for TypeConfig {
    type D = Proposal;
    type R = Response;
    type NodeId = u64;
    type Node = RaftNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, RaftNode>;
    type Payload = openraft::EntryPayload<Proposal, Membership>;
    type Entry = impls::Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = CallbackResponder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = impls::BoxedErrorSource;
}

pub(crate) type LeaderId = impls::leader_id_adv::LeaderId<u64, u64>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<TypeConfig>;
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;
pub(crate) type VoteResponse = openraft::raft::VoteResponse<TypeConfig>;
pub(crate) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, RaftNode>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type WriteResult = openraft::raft::ClientWriteResult<TypeConfig>;
pub(crate) type AppendResult = openraft::raft::AppendResult<TypeConfig>;

pub(crate) fn log_id(term: u64, node: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id: node }, index)
}

/// The payload of one log entry: the commands that the leader merged, and their time.
#[derive(Clone, PartialEq, Eq)]
pub struct Proposal {
    /// When the leader proposed the commands.
    pub stamp: Stamp,
    /// The [`coterie_core::command::Envelope`]s as the router encoded them, back to back. Each is prefixed with its
    /// length (4 bytes, little-endian).
    pub commands: Bytes,
}

impl Proposal {
    /// Concatenates encoded commands in order.
    pub(crate) fn new<'a>(stamp: Stamp, bodies: impl Iterator<Item = &'a Bytes> + Clone) -> Self {
        let mut commands = Vec::with_capacity(bodies.clone().map(|body| LENGTH_BYTES + body.len()).sum());
        for body in bodies {
            let len = u32::try_from(body.len()).expect("a body is at most some megabytes");
            commands.extend_from_slice(&len.to_le_bytes());
            commands.extend_from_slice(body);
        }
        Self { stamp, commands: commands.into() }
    }

    /// Returns the commands in order. Stops at the first malformed length prefix.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &*self.commands;
        std::iter::from_fn(move || {
            let (len, tail) = rest.split_first_chunk::<LENGTH_BYTES>()?;
            let (command, tail) = tail.split_at_checked(u32::from_le_bytes(*len) as usize)?;
            rest = tail;
            Some(command)
        })
    }

    /// Returns whether the length prefixes account for all bytes.
    pub(crate) fn is_whole(&self) -> bool {
        self.commands().map(|command| LENGTH_BYTES + command.len()).sum::<usize>() == self.commands.len()
    }

    /// Encodes the stamp and the commands as the body of a primary-backup entry.
    pub(crate) fn to_body(&self) -> Bytes {
        let Self { stamp: Stamp { wall_ms, time_ms }, commands } = self;
        let mut body = Vec::with_capacity(STAMP_BYTES + commands.len());
        body.extend_from_slice(&wall_ms.to_le_bytes());
        body.extend_from_slice(&time_ms.to_le_bytes());
        body.extend_from_slice(commands);
        body.into()
    }

    /// Decodes the output of [`Proposal::to_body`] without copying it. Returns `None` for a malformed body.
    pub(crate) fn from_body(body: &Bytes) -> Option<Self> {
        let (wall_ms, rest) = body.split_first_chunk()?;
        let (time_ms, _) = rest.split_first_chunk()?;
        let stamp = Stamp { wall_ms: u64::from_le_bytes(*wall_ms), time_ms: u64::from_le_bytes(*time_ms) };
        let proposal = Self { stamp, commands: body.slice(STAMP_BYTES..) };
        proposal.is_whole().then_some(proposal)
    }
}

/// The leader's clocks at the time of a proposal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// The partition's time; see [`coterie_core::Machine::set_time`].
    pub time_ms: u64,
}

/// The size of a [`Stamp`] in [`Proposal::to_body`].
const STAMP_BYTES: usize = 16;
/// The size of a command's length prefix.
const LENGTH_BYTES: usize = 4;

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "commands of {} bytes at {} ms", self.commands.len(), self.stamp.wall_ms)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The outcome of each command of an applied entry, in order. Raft's own entries have none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response(pub Vec<(Revision, Outcome)>);

/// What the Raft membership stores about a voter or learner besides its node ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftNode {
    /// The member's name. Its address comes from the cluster view, because pod addresses change.
    pub member: String,
}

/// Passes openraft's result to a callback. It is dropped without a call if openraft has stopped.
pub struct CallbackResponder<T>(Box<dyn FnOnce(T) + Send>);

impl<T> CallbackResponder<T> {
    pub(crate) fn new(callback: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(callback))
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for CallbackResponder<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}
