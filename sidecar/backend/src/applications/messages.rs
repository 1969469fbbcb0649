//! Direct messages (D7): from an application to a group member on any sidecar, with the reply on the same path.
//! Messages are neither replicated nor stored.
//!
//! ```text
//!  send ─► resolve the recipient ─► the member's sidecar ─► its receiver's stream
//!   ▲                                       │ waits                  │
//!   └─────────────── response ◄─────────────┴──────── reply ◄────────┘
//! ```
//! Messages to one recipient and connection name are sent in request order, however long resolving takes, and the path
//! keeps that order. A sent message is never resent, because later ones may have arrived. The exception is an
//! undelivered message to the leader or to a key's owner, which goes to the next one.
//!
//! A message is queued only at the receiver's sidecar. The sender gets an error at once if the member is absent or has
//! no receiver, or if the receiver closes before it replies. If the message may have been delivered, the error is
//! `unknown`.

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::QueryResult;
use coterie_core::{ErrorCode, GroupName, MemberId, MemberName, PartitionId, Rejection};
use coterie_env::{Env, OpaqueArc};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::messaged::Result as Messaged;
use coterie_replication::ReadKind;
use futures_util::future::join;
use futures_util::poll;
use tokio::sync::Semaphore;
use tokio::task::coop::unconstrained;
use tokio_util::sync::CancellationToken;

use crate::applications::presence::Presences;
use crate::base::deadline::Deadline;
use crate::base::limits::{
    MESSAGES_BYTES_MAX, MESSAGES_RECEIVED_MAX, MESSAGES_SENT_BYTES_MAX, MESSAGES_SENT_MAX, RELAYS_KEPT,
};
use crate::base::retry::Backoff;
use crate::routing::router::Router;
use crate::transport::CallError;
use crate::transport::client::{Peers, rejection_of};

mod address;
mod errors;
mod receivers;

use address::Destination;
pub use address::{OutgoingMessage, ReceiverAddress, Recipient, RequiredRole, ShardKey};
use errors::{
    is_misrouted, is_undelivered, member_unknown, member_unreachable, no_shards, nobody_reachable, outcome_unknown,
    overloaded,
};
use receivers::ReceiverTable;
pub use receivers::{Message, MessageStream};

/// Sends and delivers this sidecar's messages. Cheap to clone.
#[derive(Clone)]
pub struct Messages(OpaqueArc<Inner>);

struct Inner {
    parts: MessagesParts,
    /// Bounds the messages in flight from local applications.
    sent: Semaphore,
    /// Bounds their bytes.
    sent_bytes: Semaphore,
    sent_bytes_max: usize,
    /// Bounds the incoming messages that wait for a reply.
    incoming: Arc<Semaphore>,
    /// Bounds the bytes of incoming messages that no receiver has read yet.
    unread_bytes: Arc<Semaphore>,
    unread_bytes_max: usize,
    state: Mutex<ReceiverTable>,
    turns: Mutex<BTreeMap<OrderingKey, Arc<tokio::sync::Mutex<()>>>>,
    /// The member that relays to each sidecar that this one cannot call.
    relays: Mutex<BTreeMap<MemberName, MemberName>>,
}

/// Messages with the same key keep their order.
type OrderingKey = (PartitionId, GroupName, Recipient, String);

/// A message's turn to be sent. Dropping it lets the next message with the same key go.
struct SendTurn {
    messages: Messages,
    key: OrderingKey,
    guard: Option<tokio::sync::OwnedMutexGuard<()>>,
}

impl Drop for SendTurn {
    fn drop(&mut self) {
        self.guard = None;
        let mut turns = self.messages.turns();
        // Every waiting message holds a reference too.
        if turns.get(&self.key).is_some_and(|turn| Arc::strong_count(turn) == 1) {
            turns.remove(&self.key);
        }
    }
}

/// The dependencies of [`Messages`].
pub struct MessagesParts {
    /// Clock, randomness and task spawning.
    pub env: Env,
    /// The name of this member.
    pub own: MemberName,
    /// Random for each run of the process.
    pub run: u64,
    /// Resolves recipients.
    pub router: Router,
    /// The local memberships.
    pub presences: Presences,
    /// Connections to other sidecars.
    pub peers: Peers,
    /// Cancelled when the process stops.
    pub stopping: CancellationToken,
}

impl Messages {
    /// Creates an instance without receivers.
    pub fn new(parts: MessagesParts) -> Self {
        let state = ReceiverTable::new(parts.run);
        // Messages leave half of the budget to their replies, which are requests too.
        let budget_bytes = parts.env.budgets.requests.size();
        let sent_bytes_max = MESSAGES_SENT_BYTES_MAX.min(budget_bytes / 2);
        let unread_bytes_max = MESSAGES_BYTES_MAX.min(budget_bytes);
        let [sent, sent_bytes] = [MESSAGES_SENT_MAX, sent_bytes_max].map(Semaphore::new);
        let [incoming, unread_bytes] = [MESSAGES_RECEIVED_MAX, unread_bytes_max].map(Semaphore::new).map(Arc::new);
        let (state, turns, relays) = (Mutex::new(state), Mutex::default(), Mutex::default());
        Self(OpaqueArc::new(Inner {
            parts,
            sent,
            sent_bytes,
            sent_bytes_max,
            incoming,
            unread_bytes,
            unread_bytes_max,
            state,
            turns,
            relays,
        }))
    }

    /// Waits for a message's turn, in request order.
    ///
    /// # Errors
    /// `deadline_exceeded` if earlier messages were not sent in time; this one was not sent either.
    async fn wait_for_turn(&self, key: OrderingKey, deadline: Deadline) -> Result<SendTurn, Rejection> {
        let lock = Arc::clone(self.turns().entry(key.clone()).or_default());
        let mut turn = SendTurn { messages: self.clone(), key, guard: None };
        // A cooperative yield here would reorder messages that are requested together.
        let locking = unconstrained(lock.lock_owned());
        let guard = tokio::time::timeout(deadline.remaining(&self.0.parts.env), locking).await;
        turn.guard = Some(guard.map_err(|_| {
            let message = "earlier messages to the same receiver were not sent in time, so this one was not sent";
            Rejection::new(ErrorCode::DeadlineExceeded, message)
        })?);
        Ok(turn)
    }

    fn turns(&self) -> MutexGuard<'_, BTreeMap<OrderingKey, Arc<tokio::sync::Mutex<()>>>> {
        self.0.turns.lock().expect("no panic while the lock is held")
    }

    /// Sends a message to a group member and waits for the reply.
    ///
    /// # Errors
    /// `member_unknown`, `member_unreachable`, `not_receiving`: it was not delivered. `unknown`: it may have been.
    pub async fn send(&self, message: OutgoingMessage<'_>) -> Result<(MemberId, Option<Bytes>), Rejection> {
        let too_many = |_| overloaded(MESSAGES_SENT_MAX, "messages in flight from this sidecar");
        let too_large = |_| overloaded(self.0.sent_bytes_max, "bytes of messages in flight from this sidecar");
        let _permit = self.0.sent.try_acquire().map_err(too_many)?;
        let _bytes = self.0.sent_bytes.try_acquire_many(byte_permits(message.value)).map_err(too_large)?;
        let mut misrouted = None;
        // The usual case needs no turn: the local replica knows the recipient, and no earlier message waits.
        if let Some(destination) = self.resolve_at_once(&message) {
            let mut was_sent = false;
            match notify_when_sent(pin!(self.route(&message, &destination)), || was_sent = true).await {
                Err(rejection) if is_misrouted(rejection.code) => misrouted = was_sent.then_some(rejection),
                answer => return answer.map(|reply| (destination.member, reply)),
            }
        }
        // Boxed, because every message would otherwise carry the size of this rare path.
        Box::pin(self.send_in_turn(&message, misrouted)).await
    }

    /// Returns the recipient's member ID and sidecar, if a message to it can be sent without waiting.
    fn resolve_at_once(&self, message: &OutgoingMessage<'_>) -> Option<Destination> {
        if !self.turns().is_empty() {
            return None;
        }
        let read = self.0.parts.router.read_locally(message.partition, &message.query())?.ok()?;
        message.destination(read.answer).ok()?
    }

    /// Sends a message after all earlier ones with its key, and looks for its recipient again if that has moved.
    /// `misrouted` is the rejection of an attempt that was sent already, and so has had its turn.
    async fn send_in_turn(
        &self,
        message: &OutgoingMessage<'_>,
        misrouted: Option<Rejection>,
    ) -> Result<(MemberId, Option<Bytes>), Rejection> {
        let OutgoingMessage { partition, group, to, connection, deadline, .. } = *message;
        let (mut kind, mut backoff, mut last) = (ReadKind::Linearizable, Backoff::default(), None);
        let (mut turn, mut resolved) = (None, None);
        if misrouted.is_none() {
            kind = ReadKind::Stale;
            let key = (partition.clone(), group.clone(), to.clone(), connection.to_owned());
            // Queue first, and resolve the recipient while earlier messages are sent.
            let resolving = self.resolve_recipient(message, kind);
            let (taken, found) = join(self.wait_for_turn(key, deadline), resolving).await;
            (turn, resolved) = (Some(taken?), Some(found));
        }
        let mut first_rejection = misrouted.filter(|_| !to.may_move());
        loop {
            let mut is_listed = false;
            let sent = async {
                let destination = match resolved.take() {
                    Some(resolved) => resolved?,
                    None => self.resolve_recipient(message, kind).await?,
                };
                is_listed = true;
                if let Some(first_rejection) = first_rejection.take() {
                    return Err(first_rejection);
                }
                let sending = pin!(self.route(message, &destination));
                Ok::<_, Rejection>((destination.member, notify_when_sent(sending, || turn = None).await?))
            };
            let sent = sent.await;
            let is_over = deadline.passed(&self.0.parts.env) || self.0.parts.stopping.is_cancelled();
            let rejection = match (sent, last.take()) {
                // The deadline cut this attempt short, so the earlier error says more, unless this one may have been
                // delivered.
                (Err(rejection), Some(last)) if is_over && is_undelivered(rejection.code) => return Err(last),
                (Err(rejection), _) if is_misrouted(rejection.code) => rejection,
                (sent, _) => return sent,
            };
            match (kind, to) {
                // The local replica may lag.
                (ReadKind::Stale, _) => {
                    kind = ReadKind::Linearizable;
                    first_rejection = (!to.may_move() && turn.is_none()).then_some(rejection);
                }
                // The message was not delivered, and another member may lead, or own the key, soon.
                (_, Recipient::Leader | Recipient::Owner(_)) if rejection.code != ErrorCode::GroupUnknown => {
                    let lacks_shards = !is_listed && rejection == no_shards(group);
                    last = Some(if lacks_shards { rejection } else { nobody_reachable(to, group) });
                    backoff.wait(&self.0.parts.stopping).await;
                }
                (_, Recipient::Member(member)) if is_listed && rejection.code == ErrorCode::MemberUnknown => {
                    let message = format!(
                        "member {member} has just joined, or its sidecar restarted, and it has no receiver yet"
                    );
                    return Err(Rejection::new(ErrorCode::NotReceiving, message));
                }
                _ => return Err(rejection),
            }
        }
    }

    /// Returns the recipient's member ID and sidecar.
    async fn resolve_recipient(&self, message: &OutgoingMessage<'_>, kind: ReadKind) -> Result<Destination, Rejection> {
        let read = self.0.parts.router.read(message.partition, message.query(), kind, message.deadline).await?;
        if matches!(&read.answer, QueryResult::Shards(view) if view.count == 0) {
            return Err(no_shards(message.group));
        }
        message.destination(read.answer)?.ok_or_else(|| member_unknown(message.to, message.group))
    }

    /// Routes a message to the member's sidecar: locally, directly or through a relay.
    async fn route(
        &self,
        message: &OutgoingMessage<'_>,
        destination: &Destination,
    ) -> Result<Option<Bytes>, Rejection> {
        let (member, sidecar) = (destination.member, &destination.sidecar);
        let MessagesParts { env, own, presences, peers, .. } = &self.0.parts;
        let left = message.deadline.remaining(env);
        // Client sidecars may share a name. Only a data directory makes a name unique.
        let is_local = || presences.session_state(&message.group_address(), member, false).is_some();
        if sidecar == own && (peers.sender().node != 0 || is_local()) {
            let (role, value) = (destination.role.clone(), message.value.clone());
            return self.deliver(message.receiver(member), role, value, left).await;
        }
        let message = message.to_wire(destination);
        if peers.can_call(sidecar) {
            return self.send_to_sidecar(sidecar, message, left).await;
        }
        Box::pin(self.send_through_relay(sidecar, message, left)).await
    }

    /// Sends a message to a sidecar without an address, which has opened a reverse link to every member that it knows.
    async fn send_through_relay(
        &self,
        sidecar: &MemberName,
        message: peer::Message,
        left: Duration,
    ) -> Result<Option<Bytes>, Rejection> {
        let MessagesParts { run, peers, .. } = &self.0.parts;
        let mut last_rejection =
            member_unreachable(sidecar, MemberId(message.member), "no member has a reverse link to it");
        // The member to try first differs between sidecars, to spread the load.
        let first_relay = usize::from(run.to_le_bytes()[0]);
        let relays = peers.members_by_connection(self.relays().get(sidecar), first_relay);
        for (next, relay) in (1..).zip(&relays) {
            let message = peer::Message { sidecar: sidecar.0.clone(), ..message.clone() };
            let mut was_sent = false;
            let on_sent = || {
                was_sent = true;
                self.set_relay(sidecar, relay);
            };
            match notify_when_sent(pin!(self.send_to_sidecar(relay, message, left)), on_sent).await {
                Err(rejection) if rejection.code == ErrorCode::MemberUnreachable => last_rejection = rejection,
                result => return result,
            }
            // Later messages may have arrived, so a message that was sent is not resent. The next ones use another relay.
            if was_sent {
                self.set_relay(sidecar, &relays[next % relays.len()]);
                break;
            }
        }
        Err(last_rejection)
    }

    /// Sets the relay for a sidecar. Using one relay for as long as it works keeps messages in order.
    fn set_relay(&self, sidecar: &MemberName, relay: &MemberName) {
        let mut relays = self.relays();
        if relays.get(sidecar) != Some(relay) {
            if relays.len() >= RELAYS_KEPT {
                relays.clear();
            }
            relays.insert(sidecar.clone(), relay.clone());
        }
    }

    fn relays(&self) -> MutexGuard<'_, BTreeMap<MemberName, MemberName>> {
        self.0.relays.lock().expect("no panic while the lock is held")
    }

    /// Sends a message to a sidecar that this one can call.
    ///
    /// # Errors
    /// As [`Messages::send`].
    pub async fn send_to_sidecar(
        &self,
        sidecar: &MemberName,
        mut message: peer::Message,
        timeout: Duration,
    ) -> Result<Option<Bytes>, Rejection> {
        let member = MemberId(message.member);
        message.timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        match self.0.parts.peers.call_with_message(sidecar, message, timeout).await {
            Ok(Body::Messaged(peer::Messaged { result: Some(Messaged::Reply(peer::Reply { value })) })) => Ok(value),
            Ok(Body::Messaged(peer::Messaged { result: Some(Messaged::Failure(failure)) })) => {
                Err(rejection_of(failure))
            }
            Ok(_) => Err(Rejection::new(ErrorCode::Internal, "sending a message returned an unexpected response")),
            Err(CallError::NeverSent(why)) => Err(member_unreachable(sidecar, member, &why)),
            Err(CallError::Unanswered(why)) if is_on(Mutant::ReportUndelivered) => {
                Err(member_unreachable(sidecar, member, &why))
            }
            Err(CallError::Unanswered(why)) => Err(outcome_unknown(member, &why)),
        }
    }
}

/// Waits for the reply to a message. Calls `on_sent` as soon as the message is on its way, which is unless `sending`
/// completes at once.
async fn notify_when_sent<F: Future>(mut sending: Pin<&mut F>, on_sent: impl FnOnce()) -> F::Output {
    if let Poll::Ready(answer) = poll!(&mut sending) {
        return answer;
    }
    on_sent();
    sending.await
}

/// Returns the number of permits for a value: one per byte.
fn byte_permits(value: &Bytes) -> u32 {
    u32::try_from(value.len()).unwrap_or(u32::MAX)
}
