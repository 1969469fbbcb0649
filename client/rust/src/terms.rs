//! The recent terms of a group.

use std::time::SystemTime;

use coterie_proto::v1;
use serde::Serialize;

use crate::clock::time_from_ms;
use crate::error::Error;
use crate::group::Group;
use crate::types::{MemberId, Term};

/// One term of a group. Returned by [`Group::terms`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TermRecord {
    /// The term.
    pub term: Term,
    /// Its leader.
    pub leader: MemberId,
    /// The name of the leader's sidecar.
    pub sidecar: String,
    /// When it began.
    pub elected: SystemTime,
    /// When it ended; `None` while it lasts.
    pub ended: Option<SystemTime>,
    /// Why it ended, such as `session_expired` or `stepped_down`; empty while it lasts.
    pub cause: String,
    /// The reason with which the leader was asked to step down, or was evicted.
    pub reason: String,
}

impl From<v1::TermRecord> for TermRecord {
    fn from(v1::TermRecord { term, leader, sidecar, elected_ms, ended_ms, cause, reason }: v1::TermRecord) -> Self {
        let (elected, ended) = (time_from_ms(elected_ms).unwrap_or(SystemTime::UNIX_EPOCH), time_from_ms(ended_ms));
        Self { term: Term(term), leader: MemberId(leader), sidecar, elected, ended, cause, reason }
    }
}

impl Group {
    /// Reads the last terms, the latest first, and why each has ended. The read is linearizable.
    pub async fn terms(&self) -> Result<Vec<TermRecord>, Error> {
        let (group, partition_group) = self.address();
        let list = |request| async move { self.client().groups_api().list_terms(request).await };
        let listed = self.client().read(list, v1::ListTermsRequest { group, partition_group }).await?;
        Ok(listed.terms.into_iter().map(Into::into).collect())
    }
}
