//! Forced removals. An owner keeps a lock, a share, a leadership or a task until its sidecar says that it is gone. A
//! client of another sidecar takes it away. The claims have names of their own, because a successor may overlap with a
//! removed owner.

use std::any::Any;
use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::locks_client::LocksClient;
use coterie_proto::v1::tasks_client::TasksClient;
use coterie_proto::v1::{consume_response, join_stream_response};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::call::{TIMEOUT, request};
use crate::checkers::removals::{self, ClaimKind, RemovableClaim};
use crate::context::{Actor, ClientContext, Submitting};
use crate::progress::Activity;

const KINDS: [ClaimKind; 5] = [ClaimKind::Lock, ClaimKind::Share, ClaimKind::Leader, ClaimKind::Group, ClaimKind::Task];
const QUEUE: &str = "jobs";
/// Each task is delivered once.
const ATTEMPT: u32 = 1;
const LOCK_TTL_MS: u64 = 3_000;
/// How old a claim is when it is removed. The youngest race with the owner's first renewal.
const AGES_MS: [u64; 4] = [0, 0, 300, 2_000];
/// An owner gives up a claim whose removal was not acknowledged in this time.
const HOLD_MS_MAX: u64 = 5_000;

/// Starts an owner and a remover for one sidecar.
pub fn start(context: &ClientContext) {
    let client = |what| {
        let (actor, channel) = (context.client(what), context.channel());
        let (locks, groups) = (LocksClient::new(channel.clone()), GroupsClient::new(channel.clone()));
        Client { actor, locks, groups, tasks: TasksClient::new(channel) }
    };
    tokio::spawn(client("owner").own());
    tokio::spawn(client("remover").remove_others());
}

/// What a sidecar says about a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Renewal {
    Confirmed,
    Gone,
    Undecided,
}

impl Renewal {
    fn from_response<T>(response: Result<Response<T>, Status>) -> Self {
        let Err(status) = response else { return Self::Confirmed };
        let is_final = status.metadata().get("coterie-retry").is_some_and(|retry| retry == "never");
        if is_final { Self::Gone } else { Self::Undecided }
    }
}

/// The ID of a claim, and the stream that must stay open for it, if any.
type Grant = (u64, Option<Box<dyn Any + Send>>);

/// Returns the fields `token` and `share` that name a claim on a lock.
fn token_and_share(claim: &RemovableClaim) -> (u64, u64) {
    if claim.kind == ClaimKind::Share { (0, claim.id) } else { (claim.id, 0) }
}

struct Client {
    actor: Arc<Actor>,
    locks: LocksClient<Channel>,
    groups: GroupsClient<Channel>,
    tasks: TasksClient<Channel>,
}

impl Client {
    async fn own(mut self) {
        loop {
            self.actor.rest(5, 300).await;
            let Some(_submitting) = Submitting::begin(&self.actor) else { return };

            let (sidecar, kind) = (self.actor.context.member.clone(), self.actor.rng.choose(&KINDS));
            let name = format!("{kind:?}-of-{sidecar}").to_lowercase();
            let grant = match kind {
                ClaimKind::Lock | ClaimKind::Share => self.acquire(&name, u32::from(kind == ClaimKind::Share)).await,
                ClaimKind::Leader | ClaimKind::Group => self.join(&name).await,
                ClaimKind::Task => self.take_task(&name).await,
            };
            let Some((id, _stream)) = grant else { continue };

            self.actor.note(&format!("holds {id} of {name}"));
            let due_ms = Some(self.actor.now_ms() + self.actor.rng.choose(&AGES_MS));
            self.keep(RemovableClaim { sidecar, kind, name, id, due_ms, removed_ms: None, confirmed_ms: 0 }).await;
        }
    }

    async fn acquire(&mut self, lock: &str, permits: u32) -> Option<Grant> {
        let message = v1::AcquireRequest { lock: lock.to_owned(), ttl_ms: LOCK_TTL_MS, permits, ..Default::default() };
        let granted = self.actor.call("acquire", TIMEOUT, self.locks.acquire(request(message, TIMEOUT))).await?;
        Some((granted.token.max(granted.share), None))
    }

    async fn join(&mut self, group: &str) -> Option<Grant> {
        let message = v1::JoinRequest { group: group.to_owned(), ..Default::default() };
        let mut stream = self.actor.call("join", TIMEOUT, self.groups.join_stream(request(message, TIMEOUT))).await?;
        let first = timeout(TIMEOUT, stream.message()).await.ok()?.ok()??;
        let join_stream_response::Kind::Joined(joined) = first.kind? else { return None };
        Some((joined.member?.id, Some(Box::new(stream))))
    }

    async fn take_task(&mut self, group: &str) -> Option<Grant> {
        let (group, queue) = (group.to_owned(), QUEUE.to_owned());
        let message = v1::CreateGroupRequest { group: group.clone(), ..Default::default() };
        self.actor.call("create", TIMEOUT, self.groups.create(request(message, TIMEOUT))).await?;

        let message =
            v1::ConsumeRequest { group: group.clone(), queue: queue.clone(), credit: 1, ..Default::default() };
        let mut stream = self.actor.call("consume", TIMEOUT, self.tasks.consume(request(message, TIMEOUT))).await?;

        let message = v1::SubmitRequest { group, queue, max_attempts: ATTEMPT, detached: true, ..Default::default() };
        self.actor.call("submit", TIMEOUT, self.tasks.submit(request(message, TIMEOUT))).await?;

        let first = timeout(TIMEOUT, stream.message()).await.ok()?.ok()??;
        let consume_response::Kind::Task(task) = first.kind? else { return None };
        Some((task.task, Some(Box::new(stream))))
    }

    /// Offers a claim for removal, and renews it until it is gone.
    async fn keep(&mut self, mut claim: RemovableClaim) {
        let (number, until_ms) = (self.actor.context.history.next(), self.actor.now_ms() + HOLD_MS_MAX);
        self.actor.observations().removable.insert(number, claim.clone());

        while claim.removed_ms.is_some() || self.actor.now_ms() < until_ms {
            self.actor.rest(50, 300).await;
            let requested_ms = self.actor.now_ms();
            let renewal = timeout(TIMEOUT, self.renew(&claim)).await.unwrap_or(Renewal::Undecided);
            self.actor.note(&format!("{} of {}: {renewal:?}", claim.id, claim.name));

            claim.removed_ms = self.actor.observations().removable[&number].removed_ms;
            match renewal {
                Renewal::Confirmed => claim.confirmed_ms = requested_ms,
                Renewal::Undecided => {}
                Renewal::Gone if claim.removed_ms.is_none() => break,
                Renewal::Gone => {
                    self.actor.record_progress(Activity::RemovalNoticed);
                    break;
                }
            }
            if let Err(violation) = removals::check(&claim) {
                self.actor.context.history.record_violation(&self.actor.name, violation.to_string());
                break;
            }
        }
        self.actor.observations().removable.remove(&number);
    }

    async fn renew(&mut self, claim: &RemovableClaim) -> Renewal {
        let name = claim.name.clone();
        match claim.kind {
            ClaimKind::Lock | ClaimKind::Share => {
                let (token, share) = token_and_share(claim);
                let message = v1::RenewLockRequest { lock: name, token, share, ..Default::default() };
                Renewal::from_response(self.locks.renew(request(message, TIMEOUT)).await)
            }
            ClaimKind::Leader | ClaimKind::Group => {
                let message = v1::SelfRequest { group: name, ..Default::default() };
                let response = self.groups.self_(request(message, TIMEOUT)).await;
                let Ok(states) = &response else { return Renewal::from_response(response) };
                match states.get_ref().members.iter().find(|state| state.member == claim.id) {
                    Some(state) if state.leads => Renewal::Confirmed,
                    Some(_) => Renewal::Undecided,
                    None => Renewal::Gone,
                }
            }
            ClaimKind::Task => {
                let (queue, task) = (QUEUE.to_owned(), claim.id);
                let message = v1::ExtendRequest { group: name, queue, task, attempt: ATTEMPT, ..Default::default() };
                Renewal::from_response(self.tasks.extend(request(message, TIMEOUT)).await)
            }
        }
    }

    async fn remove_others(mut self) {
        loop {
            self.actor.rest(20, 400).await;
            let Some((number, claim)) = self.take_due() else { continue };
            let is_removed = self.remove(&claim).await;

            let now_ms = self.actor.now_ms();
            if is_removed {
                self.actor.note(&format!("removed {} of {}", claim.id, claim.name));
                self.actor.observations().removable.entry(number).and_modify(|claim| claim.removed_ms = Some(now_ms));
            }
        }
    }

    /// Takes on the removal of another sidecar's claim, if one is due.
    fn take_due(&self) -> Option<(u64, RemovableClaim)> {
        let (now_ms, own) = (self.actor.now_ms(), &self.actor.context.member);
        let is_due =
            |claim: &RemovableClaim| claim.sidecar != *own && claim.due_ms.is_some_and(|due_ms| due_ms <= now_ms);

        let mut observations = self.actor.observations();
        let (number, claim) = observations.removable.iter_mut().find(|(_, claim)| is_due(claim))?;
        claim.due_ms = None;
        Some((*number, claim.clone()))
    }

    /// Returns whether the removal was acknowledged.
    async fn remove(&mut self, claim: &RemovableClaim) -> bool {
        let (name, what) = (claim.name.clone(), format!("remove {} of {}", claim.id, claim.name));
        match claim.kind {
            ClaimKind::Lock | ClaimKind::Share => {
                let (token, share) = token_and_share(claim);
                let message = v1::ReleaseLockRequest { lock: name, token, share, ..Default::default() };
                self.actor.call(&what, TIMEOUT, self.locks.release(request(message, TIMEOUT))).await.is_some()
            }
            ClaimKind::Leader => {
                let message = v1::LeaveRequest { group: name, member: claim.id, ..Default::default() };
                self.actor.call(&what, TIMEOUT, self.groups.leave(request(message, TIMEOUT))).await.is_some()
            }
            ClaimKind::Group | ClaimKind::Task => {
                let message = v1::DeleteGroupRequest { group: name, ..Default::default() };
                self.actor.call(&what, TIMEOUT, self.groups.delete(request(message, TIMEOUT))).await.is_some()
            }
        }
    }
}
