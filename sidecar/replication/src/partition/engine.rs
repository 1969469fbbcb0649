//! What replicates a partition: Raft and the disk, or primary-backup in memory.

use std::sync::Arc;

use coterie_core::{MemberName, NodeId};
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::impls::leader_id_adv::LeaderId;
use tokio::sync::Mutex;

use super::ProposeError;
use super::propose::{no_quorum, unknown};
use crate::lease::{Lease, Restarted};
use crate::log_storage::LogStorage;
use crate::lost::Lost;
use crate::memory::Memory;
use crate::proposer::Round;
use crate::room::Rooms;
use crate::snapshots::SnapshotFile;
use crate::types::{Proposal, Raft, TypeConfig, Waiter};

/// One of the two. Clones are the same.
#[derive(Clone)]
pub(crate) enum Engine {
    Raft(Arc<Durable>),
    Memory(Arc<Memory>),
}

/// A replica of Raft, and what it has on the disk.
pub(crate) struct Durable {
    pub(super) node: NodeId,
    pub(super) raft: Raft,
    pub(super) log: LogStorage,
    pub(super) file: SnapshotFile,
    pub(super) rooms: Arc<Rooms>,
    pub(super) lease: Arc<Lease>,
    pub(super) restarted: Restarted,
    pub(super) lost: Lost,
    /// Held by the one call that changes the membership.
    pub(super) reconfiguring: Mutex<()>,
}

impl Engine {
    /// Whether this replica leads, with or without having applied what was acknowledged before.
    pub(super) fn is_leader(&self) -> bool {
        match self {
            Self::Raft(durable) => durable.raft.is_leader(),
            Self::Memory(memory) => memory.is_primary(),
        }
    }

    /// What the other replicas have said of their room.
    pub(super) fn rooms(&self) -> &Rooms {
        match self {
            Self::Raft(durable) => &durable.rooms,
            Self::Memory(memory) => memory.rooms(),
        }
    }

    /// Takes a round, in this term only if one is given, and tells it what came of it. False once it takes none any more.
    pub(crate) async fn write(&self, term: Option<u64>, proposal: Proposal, round: Round) -> bool {
        let durable = match self {
            Self::Raft(durable) => durable,
            Self::Memory(memory) => {
                memory.write(term, &proposal, round);
                return true;
            }
        };
        let node = durable.node;
        let tell = Waiter::new(move |result: crate::types::WriteResult| {
            round.end(result.map(|written| written.data.0).map_err(|error| refused(node, error)));
        });
        let write = durable.raft.write(proposal).responder(tell);
        let sent = match term {
            Some(term) => write.with_leader(LeaderId { term, node_id: node.0 }).await,
            None => write.await,
        };
        sent.is_ok()
    }
}

fn refused(own: NodeId, error: ClientWriteError<TypeConfig>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => self::forward(own, forward),
        ClientWriteError::LogEntryDiscarded(_) => unknown("the leader changed while the command was on its way"),
        error @ (ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)) => {
            ProposeError::rejected(coterie_core::ErrorCode::Internal, error.to_string())
        }
    }
}

/// What `own` says when Raft would have another one asked.
pub(super) fn forward(own: NodeId, forward: ForwardToLeader<TypeConfig>) -> ProposeError {
    match forward.reason {
        ForwardReason::LeaseExpired => no_quorum(),
        ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => {
            let other = forward.leader_id.is_some_and(|leader| leader != own.0);
            let leader = forward.leader_node.filter(|_| other);
            ProposeError::NotLeader(leader.map(|seat| MemberName(seat.member)))
        }
    }
}
