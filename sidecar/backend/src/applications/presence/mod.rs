//! The group memberships of this sidecar's applications (D20).
//!
//! | presence | lasts while | leaves |
//! |---|---|---|
//! | stream | the application's stream to this sidecar is open | at once when the stream closes, for any reason |
//! | lease | it is renewed | when its time to live has passed; nothing is promised beyond that |
//! | probe | the configured probe succeeds | at once if connections are refused; after its promise has ended if the application is silent or unhealthy |
//!
//! **Invariant.** A member leaves before its promise of leadership or shards ends only if the application cannot act on
//! that promise: it released, left, or closed its connection. Otherwise a membership *withdraws* (stops promising), waits
//! out its promise, and then leaves.
//!
//! `reflector` watches each group once for all its local memberships.
//! [`state`] decides whether a membership leads and until when. `membership` publishes that. Leadership is never
//! promised past the session's deadline, whatever the watch shows.
//!
//! A member that takes `shards` also has a `shard_ledger`, which decides what is promised of them, and a `shard_keeper`.
//! If a stream holds it, it also leaves when its application stops confirming them. A leader that stops confirming loses
//! only its `candidacy`.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use coterie_core::command::{Absence, GroupView, Presence};
use coterie_core::machine::ClaimRef;
use coterie_core::{ErrorCode, MemberId, PartitionId, Rejection, RequestId, Revision, Term};
use coterie_env::{Env, OpaqueArc};
use futures_util::stream::{self, Stream};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::applications::sessions::{Session, Sessions};
use crate::base::deadline::Deadline;
use crate::base::session_state::SessionState;
use crate::routing::location::{GroupAddress, PrimitiveLocation};
use crate::routing::router::Router;

mod candidacy;
mod drain;
mod join;
mod leave;
mod membership;
mod probe;
mod reflector;
mod release;
mod shard_keeper;
mod shard_ledger;
mod shards;
mod start_pacer;
pub mod state;
#[cfg(test)]
mod tests;

pub use membership::{MemberOptions, MembershipEnd, PresenceKind};
use membership::{Membership, no_local_lease};
use reflector::GroupReflector;
pub use shard_ledger::{OwnedShard, OwnedShards};
pub use shards::{ShardClaim, ShardCounts};
pub use state::SelfState;

/// The memberships of this sidecar. Cheap to clone.
#[derive(Clone)]
pub struct Presences(OpaqueArc<Inner>);

struct Inner {
    env: Env,
    router: Router,
    sessions: Sessions,
    stopping: CancellationToken,
    /// Cancelled to stop the probe.
    probing: CancellationToken,
    table: Mutex<MembershipTable>,
    /// The number of shards that their owners have not released in time.
    timed_out_releases: AtomicU64,
    start_caution: Mutex<start_pacer::Caution>,
    /// Each fenced read in flight holds a clone.
    fenced_reads: Arc<()>,
}

#[derive(Default)]
struct MembershipTable {
    memberships: BTreeMap<GroupAddress, BTreeMap<MemberId, Arc<Membership>>>,
    reflectors: BTreeMap<GroupAddress, Weak<GroupReflector>>,
    /// The sidecar is draining and adds no membership that could be given work.
    is_closed: bool,
}

/// The parameters of a join.
#[derive(Clone, Debug)]
pub struct JoinParams {
    /// The group and its partition.
    pub location: PrimitiveLocation,
    /// The application's own data about the member.
    pub metadata: BTreeMap<String, String>,
    /// The failure domain; if empty, the sidecar's.
    pub zone: String,
    /// Whether the member may be elected.
    pub candidate: bool,
    /// What keeps the member in the group.
    pub kind: PresenceKind,
    /// What else the application asks for.
    pub options: MemberOptions,
    /// Whether the reply and the stream omit the other members.
    pub is_brief: bool,
    /// The request ID (D11).
    pub request: RequestId,
    /// Whether this sidecar minted the request ID for this call.
    pub minted: bool,
    /// The deadline of the call.
    pub deadline: Deadline,
}

/// Owns a membership. Dropping it leaves the group at once, except with a lease, which lasts until it expires.
pub struct MembershipGuard {
    presences: Presences,
    membership: Arc<Membership>,
}

impl MembershipGuard {
    /// Returns the member's ID.
    pub fn id(&self) -> MemberId {
        self.membership.id
    }

    /// Returns the group's partition.
    pub fn partition(&self) -> &PartitionId {
        &self.membership.partition
    }

    /// Returns the lease's time to live in milliseconds; 0 for other presences.
    pub fn ttl_ms(&self) -> u64 {
        self.membership.kind.ttl_ms()
    }

    /// Subscribes to changes of the state. Report only what [`MembershipGuard::promise`] returns.
    pub fn state(&self) -> watch::Receiver<SelfState> {
        self.membership.state()
    }

    /// Returns the state to report to the application, and records it as a promise.
    pub fn promise(&self) -> SelfState {
        self.membership.promise()
    }

    /// Subscribes to the reason for the end, which is `None` while the membership lasts.
    pub fn ended(&self) -> watch::Receiver<Option<MembershipEnd>> {
        self.membership.ended()
    }

    /// Ends the membership because of a group event, which the caller may see before the membership does.
    pub fn end_externally(&self, end: MembershipEnd) {
        self.membership.end_externally(end);
    }

    /// Stops promising, and leaves once the last promise has ended. For an application that is silent but may still
    /// act.
    pub async fn leave_after_promise(self) {
        self.membership.withdraw_and_wait().await;
    }
}

impl Drop for MembershipGuard {
    fn drop(&mut self) {
        let absence = match self.membership.kind {
            PresenceKind::Stream => Some(Absence::StreamClosed),
            PresenceKind::Lease { .. } => None,
            // A drain stops the probe, and ends its membership gracefully.
            PresenceKind::Probe => (!self.presences.0.probing.is_cancelled()).then_some(Absence::ProbeFailed),
        };
        if absence.is_some() && !self.membership.has_ended() {
            self.presences.leave_in_background(&self.membership, absence);
        }
    }
}

impl Presences {
    /// Creates an empty table. `stopping` ends all background tasks.
    pub fn new(env: &Env, router: Router, sessions: Sessions, stopping: &CancellationToken) -> Self {
        let (env, stopping, probing) = (env.clone(), stopping.clone(), stopping.child_token());
        let (table, timed_out_releases, start_caution, fenced_reads) = Default::default();
        Self(OpaqueArc::new(Inner {
            env,
            router,
            sessions,
            stopping,
            probing,
            table,
            timed_out_releases,
            start_caution,
            fenced_reads,
        }))
    }

    /// Creates the membership for a member that a join returned at `reply_revision`, or returns the existing one.
    ///
    /// # Errors
    /// `shutting_down` if a drain started during the join. The member then leaves, and the application never sees it.
    fn add_membership(
        &self,
        join: &JoinParams,
        session: Session,
        reply_revision: Revision,
        id: MemberId,
        view: &GroupView,
    ) -> Result<MembershipGuard, Rejection> {
        let address = join.location.group_address();
        let left = state::has_left(view, reply_revision);
        let mut table = self.table();
        let existing = table.memberships.get(&address).and_then(|members| members.get(&id)).cloned();
        if existing.is_none() && table.is_closed && (join.candidate || !join.options.outlasts_drain) {
            drop(table);
            self.remove_unowned_member(join, id, self.0.router.mint(), session);
            return Err(shutting_down());
        }
        let membership = existing.unwrap_or_else(|| {
            let reflector = self.reflector_for(&mut table, &address, id, view);
            let membership = Arc::new(Membership::new(
                &self.0.env,
                address.clone(),
                id,
                join.kind,
                join.options,
                session,
                reflector,
            ));
            table.memberships.entry(address.clone()).or_default().insert(id, Arc::clone(&membership));
            self.spawn_membership(Arc::clone(&membership));
            membership
        });
        // The view of an old join is outdated. End the membership before the table is unlocked and others can see it.
        if left {
            membership.end_externally(MembershipEnd::Gone);
        } else {
            membership.reflector.learn_election(view);
        }
        drop(table);
        Ok(MembershipGuard { presences: self.clone(), membership })
    }

    fn reflector_for(
        &self,
        table: &mut MembershipTable,
        address: &GroupAddress,
        id: MemberId,
        view: &GroupView,
    ) -> Arc<GroupReflector> {
        let running = table.reflectors.get(address).and_then(Weak::upgrade);
        // A reflector that started from the brief reply to a later join has never seen this member.
        if let Some(reflector) = running.filter(|running| running.with(|group| group.exists && !group.is_gone(id))) {
            return reflector;
        }
        let Inner { env, router, stopping, .. } = &*self.0;
        let reflector = GroupReflector::start(env, router, &address.0, &address.1, view, stopping);
        table.reflectors.insert(address.clone(), Arc::downgrade(&reflector));
        reflector
    }

    /// Runs a membership's task, and removes the membership when it ends.
    fn spawn_membership(&self, membership: Arc<Membership>) {
        if membership.confirmations.is_some() {
            let (this, membership) = (self.clone(), Arc::clone(&membership));
            self.spawn("presence-candidacy", async move { this.keep_candidacy(&membership).await });
        }

        let this = self.clone();
        self.spawn("presence-membership", async move {
            let expired = || {
                let (group, member, ttl_ms) = (&membership.group, membership.id.0, membership.kind.ttl_ms());
                tracing::info!(%group, member, ttl_ms, "member lease expired, leaving group");
                this.leave_in_background(&membership, Some(Absence::LeaseExpired));
            };
            let end = membership.run(expired).await;
            if end == MembershipEnd::Lost {
                tracing::warn!(group = %membership.group, member = membership.id.0, "session lost, membership ended");
            }
            let address = (membership.partition.clone(), membership.group.clone());
            let mut table = this.table();
            if let Some(members) = table.memberships.get_mut(&address) {
                members.remove(&membership.id);
                if members.is_empty() {
                    table.memberships.remove(&address);
                    table.reflectors.remove(&address);
                }
            }
        });
    }

    /// Renews a membership's lease. Returns its time to live in milliseconds and the session's state.
    ///
    /// # Errors
    /// `member_unknown` if this sidecar holds no such lease: it expired, its session was lost, or the sidecar
    /// restarted.
    pub fn renew_lease(&self, address: &GroupAddress, member: MemberId) -> Result<(u64, SessionState), Rejection> {
        let membership = self.find(address, member).ok_or_else(|| no_local_lease(member, &address.1))?;
        membership.renew_lease()?;
        Ok((membership.kind.ttl_ms(), membership.session_state()))
    }

    /// Records that the application of a local member lives, and which cancelled work it still waits for.
    pub fn confirm(&self, address: &GroupAddress, member: MemberId, unfinished_term: Option<Term>) {
        if let Some(membership) = self.find(address, member) {
            membership.confirm(unfinished_term);
        }
    }

    /// Returns whether a member or a leadership of this group is on this sidecar.
    pub fn holds(&self, address: &GroupAddress, claim: ClaimRef<'_>) -> bool {
        match claim {
            ClaimRef::Member(_, member) => self.find(address, member).is_some(),
            ClaimRef::Leadership(..) => self.members(address).iter().any(|membership| membership.elected().0),
            _ => false,
        }
    }

    /// Returns, as promises, the states of the local memberships in a group, ordered by member ID, or of `only` one.
    pub fn list(&self, address: &GroupAddress, only: Option<MemberId>) -> Vec<SelfState> {
        let members = match only {
            Some(member) => Vec::from_iter(self.find(address, member)),
            None => self.members(address),
        };
        members.iter().map(|membership| membership.promise()).collect()
    }

    /// Returns the state of one membership, at once and after each change. The final state does not lead.
    ///
    /// # Errors
    /// `member_unknown` if this sidecar does not hold the membership.
    pub fn watch_member(
        &self,
        address: &GroupAddress,
        member: MemberId,
    ) -> Result<impl Stream<Item = SelfState> + use<>, Rejection> {
        let membership = self.find(address, member).ok_or_else(|| no_local_lease(member, &address.1))?;
        let mut states = membership.state();
        states.mark_changed();
        Ok(stream::unfold(Some((membership, states)), |following| async move {
            let (membership, mut states) = following?;
            let mut ended = membership.ended();
            let end = tokio::select! {
                biased;
                end = ended.wait_for(Option::is_some) => *end.ok()?,
                _ = states.changed() => None,
            };
            Some(match end {
                Some(end) => (states.borrow().ended(end == MembershipEnd::Lost), None),
                None => (membership.promise(), Some((membership, states))),
            })
        }))
    }

    /// Returns the number of memberships that lead their group.
    pub fn leader_count(&self) -> usize {
        self.all_memberships().iter().filter(|membership| membership.leads()).count()
    }

    /// Returns the number of memberships for each kind of presence.
    pub fn counts(&self) -> [(Presence, usize); 3] {
        let table = self.table();
        [Presence::Stream, Presence::Lease, Presence::Probe].map(|presence| {
            let members = table.memberships.values().flat_map(BTreeMap::values);
            (presence, members.filter(|membership| membership.kind.presence() == presence).count())
        })
    }

    /// Returns the session state of a local member. Returns `None` if there is no such member, or if `leads` is set and
    /// it does not lead.
    pub fn session_state(&self, address: &GroupAddress, member: MemberId, leads: bool) -> Option<SessionState> {
        let membership = self.find(address, member)?;
        (!leads || membership.leads()).then(|| membership.session_state())
    }

    /// Subscribes to the end of a local membership.
    ///
    /// # Errors
    /// `member_unknown`.
    pub fn watch_end(
        &self,
        address @ (_, group): &GroupAddress,
        member: MemberId,
    ) -> Result<watch::Receiver<Option<MembershipEnd>>, Rejection> {
        self.find(address, member).map(|membership| membership.ended()).ok_or_else(|| {
            let message = format!("member {member} of group `{group}` is not held by this sidecar: join here first");
            Rejection::new(ErrorCode::MemberUnknown, message)
        })
    }

    /// Skips a membership that has ended. Its task removes it from the table, possibly after the reply to its leave.
    fn find(&self, address: &GroupAddress, member: MemberId) -> Option<Arc<Membership>> {
        self.table().memberships.get(address)?.get(&member).filter(|membership| !membership.has_ended()).cloned()
    }

    fn members(&self, address: &GroupAddress) -> Vec<Arc<Membership>> {
        let table = self.table();
        let members = table.memberships.get(address).into_iter().flat_map(BTreeMap::values);
        members.filter(|membership| !membership.has_ended()).cloned().collect()
    }

    fn all_memberships(&self) -> Vec<Arc<Membership>> {
        self.table().memberships.values().flat_map(|members| members.values().cloned()).collect()
    }

    fn table(&self) -> MutexGuard<'_, MembershipTable> {
        self.0.table.lock().expect("no panic while the lock is held")
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.0.env.spawn.spawn(name, Box::pin(task));
    }
}

/// Returns whether the code says that the member does not exist.
fn is_already_gone(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::MemberUnknown
            | ErrorCode::GroupUnknown
            | ErrorCode::SessionUnknown
            | ErrorCode::PartitionGroupUnknown
    )
}

fn shutting_down() -> Rejection {
    Rejection::new(ErrorCode::ShuttingDown, "the sidecar is shutting down and accepts no new members")
}
