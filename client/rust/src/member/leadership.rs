//! A member's leadership state, and the calls that confirm and release it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_proto::v1;
use serde::Serialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::clock::Deadline;
use crate::error::{CallKind, Error};
use crate::group::Group;
use crate::supervisor::Scope;
use crate::types::{MemberId, Term};

/// A member's leadership state, from [`crate::Member::leadership`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Leadership {
    /// Whether the member may act as leader. Check [`crate::Member::guard`] immediately before you act.
    pub leads: bool,
    /// The term in which the member leads, or else the latest term that it knows.
    pub term: Term,
    /// The time until which `leads` holds without another confirmation from the sidecar.
    #[serde(skip)]
    pub valid_until: Deadline,
    /// Whether the member was asked to release leadership. Stop acting as leader, then call [`crate::Member::release`].
    /// [`crate::Member::lead`] does both for you.
    pub releasing: bool,
}

/// What the `Member`, its runs and its monitor share.
#[derive(Debug, Default)]
pub(super) struct MemberState {
    /// The highest term that this member has released. It must not act in that term, even if the sidecar still reports
    /// it as leader.
    pub(super) released: AtomicU64,
    /// Cancelled once the cluster has confirmed the leave.
    pub(super) left: CancellationToken,
    /// The latest run of the leader's work, with its term.
    pub(super) last_run: watch::Sender<Option<(Term, Scope)>>,
    /// A term whose cancelled work has not returned; 0 for none.
    pub(super) unfinished: watch::Sender<Term>,
    /// Why the member is suspended; empty if it is not.
    pub(super) suspension: watch::Sender<String>,
}

/// Releases a term, first locally and then in the cluster.
pub(super) async fn release(group: &Group, state: &MemberState, term: Term) -> Result<(), Error> {
    state.released.fetch_max(term.0, Ordering::AcqRel);
    let (name, partition_group) = group.address();
    let message = v1::ReleaseRequest { group: name, partition_group, term: term.0 };
    group.write(|mut api, request| async move { api.release(request).await }, message).await?;
    Ok(())
}

/// The response to a Self call, with the time just before the call was sent.
#[derive(Debug)]
pub(super) struct SelfReport {
    pub(super) at: Deadline,
    pub(super) state: Option<v1::SelfState>,
}

/// Confirms that the member lives, and asks whether it leads. The `timeout` keeps a hanging sidecar from delaying the
/// next attempt.
pub(super) async fn query_self(
    group: Group,
    member: MemberId,
    unfinished: Term,
    timeout: Duration,
) -> Result<SelfReport, Error> {
    let (name, partition_group) = group.address();
    let client = group.client();
    let mut api = client.groups_api();
    let at = Deadline::now();
    let message = v1::SelfRequest {
        group: name,
        partition_group,
        member: member.0,
        confirms: true,
        unfinished_term: unfinished.0,
    };
    let call = client.read_once(|request| api.self_(request), message);
    let response = tokio::time::timeout(timeout, call).await.map_err(|_| Error::timeout(CallKind::Read))??;
    Ok(SelfReport { at, state: response.members.into_iter().find(|state| state.member == member.0) })
}
