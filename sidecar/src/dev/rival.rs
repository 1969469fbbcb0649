//! An application that takes leaderships and locks away from the one under test.
//!
//! The rival joins the line like any other. Each owner ahead of it then loses without warning, as after a pause. No step
//! waits for the application, so a test may block its only thread meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use coterie_core::limits::{DEADLINE_MS_DEFAULT, SESSION_TTL_MS_MAX};
use coterie_core::{ErrorCode, Rejection};
use coterie_proto::v1;
use coterie_sidecar::Node;
use coterie_sidecar::services::api::call::{ParsedMetadata, RequestMetadata};
use coterie_sidecar::services::api::counters::RequestCounters;
use coterie_sidecar::services::api::ops::Ops;

const CALL: ParsedMetadata = Ok(RequestMetadata { request: None, timeout_ms: DEADLINE_MS_DEFAULT, trace: None });
const TIMEOUT: Duration = Duration::from_millis(DEADLINE_MS_DEFAULT);
/// The pause between two looks at the owner, in which the rival's own grant arrives.
const POLL: Duration = Duration::from_millis(2);

pub(super) struct Rival {
    ops: Ops,
    /// Its member ID and its term, by group.
    leads: BTreeMap<String, (u64, u64)>,
    /// Its token, by lock.
    locks: BTreeMap<String, u64>,
}

impl Rival {
    pub(super) fn new(node: &Node) -> Self {
        let ops = Ops::new(node.api_backend(), RequestCounters::default());
        Self { ops, leads: BTreeMap::new(), locks: BTreeMap::new() }
    }

    /// Becomes the leader of a group, and returns its term.
    pub(super) async fn take_lead(&mut self, group: String) -> anyhow::Result<u64> {
        ensure!(!self.leads.contains_key(&group), "the lead of `{group}` is taken already; return it first");
        let join = v1::JoinRequest { group: group.clone(), ttl_ms: SESSION_TTL_MS_MAX, ..Default::default() };
        let member = self.ops.join(CALL, join).await?.member.context("the join returned no member")?.id;

        let elected = tokio::time::timeout(TIMEOUT, self.remove_leaders_before(&group, member)).await;
        match elected.with_context(|| format!("`{group}` does not elect the rival; check its configuration")).flatten()
        {
            Ok(term) => Ok(self.leads.entry(group).or_insert((member, term)).1),
            Err(error) => self.remove_member(&group, member).await.and(Err(error)),
        }
    }

    /// Leaves a group that it leads, and returns the term that has ended.
    pub(super) async fn return_lead(&mut self, group: String) -> anyhow::Result<u64> {
        let (member, term) =
            self.leads.remove(&group).with_context(|| format!("the lead of `{group}` is not taken"))?;
        self.remove_member(&group, member).await?;
        Ok(term)
    }

    /// Becomes the holder of a lock, and returns its token.
    pub(super) async fn take_lock(&mut self, lock: String) -> anyhow::Result<u64> {
        ensure!(!self.locks.contains_key(&lock), "the lock `{lock}` is taken already; return it first");
        let (wait_ms, ttl_ms) = (DEADLINE_MS_DEFAULT, SESSION_TTL_MS_MAX);
        let acquire = v1::AcquireRequest { lock: lock.clone(), wait_ms, ttl_ms, ..Default::default() };

        // Only its response tells the rival's token from the others, so it may have been released with them.
        let mut released = BTreeSet::new();
        loop {
            let token = tokio::select! {
                biased;
                acquired = Box::pin(self.ops.clone().acquire(CALL, acquire.clone())) => acquired?.token,
                failed = Box::pin(self.release_holders(&lock, &mut released)) => match failed? {},
            };
            if !released.contains(&token) {
                return Ok(*self.locks.entry(lock).or_insert(token));
            }
        }
    }

    /// Releases a lock that it holds, and returns the token that has ended.
    pub(super) async fn return_lock(&mut self, lock: String) -> anyhow::Result<u64> {
        let token = self.locks.remove(&lock).with_context(|| format!("the lock `{lock}` is not taken"))?;
        self.release(&lock, token).await?;
        Ok(token)
    }

    async fn remove_leaders_before(&self, group: &str, member: u64) -> anyhow::Result<u64> {
        loop {
            let request = v1::GetGroupRequest { group: group.to_owned(), ..Default::default() };
            let v1::Group { leader, term, .. } = self.ops.get(CALL, request).await?;
            match leader {
                _ if leader == member => return Ok(term),
                0 => tokio::time::sleep(POLL).await,
                _ => self.remove_member(group, leader).await?,
            }
        }
    }

    async fn release_holders(&self, lock: &str, released: &mut BTreeSet<u64>) -> anyhow::Result<Infallible> {
        loop {
            tokio::time::sleep(POLL).await;
            let request = v1::GetLockRequest { lock: lock.to_owned(), ..Default::default() };
            let v1::Lock { token, shares, .. } = self.ops.get_lock(CALL, request).await?;
            if shares > 0 {
                bail!("the lock `{lock}` is held in shares, which have no token to release");
            }
            if token != 0 {
                released.insert(token);
                self.release(lock, token).await?;
            }
        }
    }

    async fn remove_member(&self, group: &str, member: u64) -> anyhow::Result<()> {
        let request = v1::LeaveRequest { group: group.to_owned(), member, ..Default::default() };
        unless_gone(self.ops.leave(CALL, request).await, ErrorCode::MemberUnknown)
    }

    async fn release(&self, lock: &str, token: u64) -> anyhow::Result<()> {
        let request = v1::ReleaseLockRequest { lock: lock.to_owned(), token, ..Default::default() };
        unless_gone(self.ops.release_lock(CALL, request).await, ErrorCode::TokenUnknown)
    }
}

/// Accepts the rejection which says that an owner has gone by itself.
fn unless_gone<T>(result: Result<T, Rejection>, gone: ErrorCode) -> anyhow::Result<()> {
    match result {
        Err(rejection) if rejection.code != gone => Err(rejection.into()),
        _ => Ok(()),
    }
}
