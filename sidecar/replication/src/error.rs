//! The errors of opening a replica, and of proposals and reads.

use coterie_core::{ErrorCode, MemberName, PartitionId, Rejection};
use openraft::errors::RaftError;

use crate::types::TypeConfig;

/// Why a replica cannot be opened or formed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The log's metadata is unreadable, or a newer release wrote it.
    #[error("read the log of {0}")]
    ReadLog(PartitionId, #[source] std::io::Error),
    /// The snapshot is unreadable, or a newer release wrote it.
    #[error("read the snapshot of {0}")]
    ReadSnapshot(PartitionId, #[source] std::io::Error),
    /// The snapshot holds a state that this release cannot restore.
    #[error("restore the snapshot of {0}")]
    RestoreSnapshot(PartitionId, #[source] coterie_core::command::Error),
    /// A newer release wrote the stored data.
    #[error("{0}")]
    Unreadable(String),
    /// The timers contradict each other.
    #[error("check the timers")]
    Timing(#[source] openraft::ConfigError),
    /// Raft cannot start from the stored data.
    #[error("start raft for {0}")]
    Start(PartitionId, #[source] RaftError<TypeConfig, openraft::ConfigError>),
    /// The list of voters lacks this member's identity.
    #[error("form {0}: this member is not among the voters")]
    NotAVoter(PartitionId),
    /// Raft rejected the first membership.
    #[error("form {0}: {1}")]
    Form(PartitionId, String),
}

/// Why a proposal or a linearizable read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This replica is not the leader. Contains the probable leader, if one is known. Nothing was proposed.
    #[error("this replica does not lead{}", .0.as_ref().map(|leader| format!("; {leader} does")).unwrap_or_default())]
    NotLeader(Option<MemberName>),
    /// The request was rejected or failed. It may have been applied only if the code is [`ErrorCode::Unknown`].
    #[error(transparent)]
    Rejected(#[from] Rejection),
}

impl ProposeError {
    pub(crate) fn rejected(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::Rejected(Rejection::new(code, message))
    }
}

pub(crate) fn shutting_down() -> ProposeError {
    ProposeError::rejected(ErrorCode::ShuttingDown, "the sidecar is shutting down")
}

pub(crate) fn unknown(message: &str) -> ProposeError {
    ProposeError::rejected(ErrorCode::Unknown, format!("{message}; retry with the same request ID"))
}

pub(crate) fn no_quorum() -> ProposeError {
    ProposeError::rejected(ErrorCode::NoQuorum, "the leader does not hear from a majority of the replicas")
}

/// Returns the message for a partition with data that only a newer release can read.
pub(crate) fn unreadable_message(id: &PartitionId, why: &str) -> String {
    format!("partition {id} {why}: run a newer version")
}
