//! The receiving side: queues each message for a local group member, and waits for its reply.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use coterie_core::{ErrorCode, Rejection, Token};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

use super::address::{ReceiverAddress, Recipient, RequiredRole, ShardKey};
use super::errors::{member_unknown, not_owner, not_receiving, outcome_unknown, overloaded};
use super::{Messages, byte_permits};
use crate::applications::presence::MembershipEnd;
use crate::base::limits::{DELIVERY_RETRY, DELIVERY_ROOM_FACTOR, MESSAGES_QUEUED_MAX, MESSAGES_RECEIVED_MAX};
use crate::base::metering::admit_reply;
use crate::base::rejections::{invalid, no_room};
use crate::base::session_state::SessionState;

pub(super) struct ReceiverTable {
    receivers: BTreeMap<ReceiverAddress, ReceiverQueue>,
    waiting: BTreeMap<u64, PendingMessage>,
    /// For receivers and messages. It starts at a random value, so a reply from before a restart matches no message.
    next_id: u64,
}

impl ReceiverTable {
    pub(super) fn new(run: u64) -> Self {
        Self { receivers: BTreeMap::new(), waiting: BTreeMap::new(), next_id: run / 2 }
    }

    fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }
}

struct ReceiverQueue {
    id: u64,
    /// Holds only IDs, so a cancelled message frees its value at once.
    messages: mpsc::Sender<u64>,
    /// Bounds the messages that wait for this receiver's reply.
    permits: Arc<Semaphore>,
}

struct PendingMessage {
    receiver: u64,
    /// `None` once the receiver has read the message.
    value: Option<(Bytes, OwnedSemaphorePermit)>,
    /// Set for a message to a key's owner.
    key: Option<Arc<ShardKey>>,
    answer: oneshot::Sender<MessageOutcome>,
}

/// The outcome of a queued message.
enum MessageOutcome {
    Replied(Option<Bytes>),
    /// The receiver closed without reading the message.
    Unread,
    /// The member has stopped working on the key's shard, and has not handled the message.
    Declined,
}

/// A message as its receiver gets it.
#[derive(Clone, Debug)]
pub struct Message {
    /// The ID to reply to.
    pub id: u64,
    /// The payload.
    pub value: Bytes,
    /// For a message to a key's owner, the key, and the token under which the member owns its shard.
    pub ownership: Option<(Arc<ShardKey>, Token)>,
}

/// The messages of one receiver. Dropping it fails the messages that wait for its replies.
pub struct MessageStream {
    messages: Messages,
    address: ReceiverAddress,
    id: u64,
    queue: mpsc::Receiver<u64>,
    /// The message that waits for room.
    held_back: Option<u64>,
    ended: watch::Receiver<Option<MembershipEnd>>,
}

impl MessageStream {
    /// Returns the next message, or `None` once the membership has ended or another receiver has taken the address.
    pub async fn next(&mut self) -> Option<Message> {
        loop {
            let due = async {
                if self.held_back.is_none() {
                    self.held_back = Some(self.queue.recv().await?);
                }
                while !self.messages.has_room_to_deliver(self.held_back?) {
                    Box::pin(tokio::time::sleep(DELIVERY_RETRY)).await;
                }
                self.held_back.take()
            };
            let id = tokio::select! {
                biased;
                _ = self.ended.wait_for(Option::is_some) => return None,
                id = due => id?,
            };
            if let Some(message) = self.read(id) {
                return Some(message);
            }
        }
    }

    /// Takes a queued message, unless its sender has given up or its shard has moved meanwhile.
    fn read(&self, id: u64) -> Option<Message> {
        let take = |waiting: &mut PendingMessage| Some((waiting.value.take()?.0, waiting.key.clone()));
        let (value, key) = self.messages.state().waiting.get_mut(&id).and_then(take)?;
        let Some(key) = key else { return Some(Message { id, value, ownership: None }) };

        let Some(token) = self.messages.shard_token(&self.address, &key) else {
            // The sender may have given up.
            let _ = self.messages.answer(id, MessageOutcome::Declined);
            return None;
        };
        Some(Message { id, value, ownership: Some((key, token)) })
    }
}

impl Drop for MessageStream {
    fn drop(&mut self) {
        let mut state = self.messages.state();
        if state.receivers.get(&self.address).is_some_and(|receiver| receiver.id == self.id) {
            state.receivers.remove(&self.address);
        }
        for (_, PendingMessage { value, answer, .. }) in
            state.waiting.extract_if(.., |_, waiting| waiting.receiver == self.id)
        {
            // A message that was read may have been handled: dropping its channel reports `unknown`.
            if value.is_some() {
                // The sender may have given up.
                let _ = answer.send(MessageOutcome::Unread);
            }
        }
    }
}

/// Waits for the reply to one message. Dropping it withdraws the message.
struct PendingReply {
    messages: Messages,
    id: u64,
    answer: oneshot::Receiver<MessageOutcome>,
    _permits: [OwnedSemaphorePermit; 2],
}

impl PendingReply {
    /// Withdraws the message. Returns whether the receiver had not read it.
    fn withdraw(&self) -> bool {
        self.messages.state().waiting.remove(&self.id).is_some_and(|waiting| waiting.value.is_some())
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        self.messages.state().waiting.remove(&self.id);
    }
}

impl Messages {
    /// Delivers a message to a local group member and waits for the reply. The message is queued before the first
    /// await, so messages from one link keep their order.
    ///
    /// # Errors
    /// As [`Messages::send`].
    pub async fn deliver(
        &self,
        address: ReceiverAddress,
        role: RequiredRole,
        value: Bytes,
        timeout: Duration,
    ) -> Result<Option<Bytes>, Rejection> {
        let member = address.member;
        let mut pending_reply = self.enqueue(&address, &role, value)?;
        let why = match tokio::time::timeout(timeout, &mut pending_reply.answer).await {
            Ok(Ok(MessageOutcome::Replied(answer))) => return Ok(answer),
            Ok(Ok(MessageOutcome::Declined)) => return Err(not_owner(&address)),
            Ok(Ok(MessageOutcome::Unread)) if self.lacks_shard(&address, &role) => return Err(not_owner(&address)),
            Ok(Ok(MessageOutcome::Unread)) => return Err(not_receiving(&address)),
            Ok(Err(_)) => "its receiver closed",
            Err(_) if pending_reply.withdraw() => return Err(not_receiving(&address)),
            Err(_) => "it did not reply in time",
        };
        Err(outcome_unknown(member, why))
    }

    fn enqueue(&self, address: &ReceiverAddress, role: &RequiredRole, value: Bytes) -> Result<PendingReply, Rejection> {
        if self.lacks_shard(address, role) {
            return Err(not_owner(address));
        }

        let ReceiverAddress { group, member, .. } = address;
        let to_leader = matches!(role, RequiredRole::Leader);
        let session = self.0.parts.presences.session_state(&address.group_address(), *member, to_leader);
        let session = session.ok_or_else(|| {
            member_unknown(&if to_leader { Recipient::Leader } else { Recipient::Member(*member) }, group)
        })?;
        if session == SessionState::Suspended {
            let message = format!("the session of member {member} was not confirmed in time: nothing was delivered");
            return Err(Rejection::new(ErrorCode::MemberSuspended, message));
        }

        let too_many = |_| overloaded(MESSAGES_RECEIVED_MAX, "unanswered messages at the member's sidecar");
        let too_large = |_| overloaded(self.0.unread_bytes_max, "bytes of unread messages at the member's sidecar");
        let permit = Arc::clone(&self.0.incoming).try_acquire_owned().map_err(too_many)?;
        let unread_bytes =
            Arc::clone(&self.0.unread_bytes).try_acquire_many_owned(byte_permits(&value)).map_err(too_large)?;

        let mut state = self.state();
        let (id, (answer, reply_receiver)) = (state.next_id(), oneshot::channel());
        let receiver = state.receivers.get(address).ok_or_else(|| not_receiving(address))?;
        let slow = || overloaded(MESSAGES_QUEUED_MAX, "messages that wait for this receiver");
        let receiver_permit = Arc::clone(&receiver.permits).try_acquire_owned().map_err(|_| slow())?;
        receiver.messages.try_send(id).map_err(|_| slow())?;
        let key = role.key().cloned();
        let waiting = PendingMessage { receiver: receiver.id, value: Some((value, unread_bytes)), key, answer };
        state.waiting.insert(id, waiting);
        drop(state);
        Ok(PendingReply { messages: self.clone(), id, answer: reply_receiver, _permits: [permit, receiver_permit] })
    }

    /// Returns the token of a key's shard, if the member may begin new work on it.
    fn shard_token(&self, address: &ReceiverAddress, key: &ShardKey) -> Option<Token> {
        let (token, session) =
            self.0.parts.presences.shard_token(&address.group_address(), address.member, key.shard)?;
        (session == SessionState::Live).then_some(token)
    }

    fn lacks_shard(&self, address: &ReceiverAddress, role: &RequiredRole) -> bool {
        role.key().is_some_and(|key| self.shard_token(address, key).is_none())
    }

    /// Registers the receiver of an address, and closes the previous one.
    ///
    /// # Errors
    /// `member_unknown` if this sidecar does not hold the membership.
    pub fn receive(&self, address: ReceiverAddress) -> Result<MessageStream, Rejection> {
        let ended = self.0.parts.presences.watch_end(&address.group_address(), address.member)?;
        let (messages, queue) = mpsc::channel(MESSAGES_QUEUED_MAX);
        let mut state = self.state();
        let id = state.next_id();
        let permits = Arc::new(Semaphore::new(MESSAGES_QUEUED_MAX));
        state.receivers.insert(address.clone(), ReceiverQueue { id, messages, permits });
        drop(state);
        Ok(MessageStream { messages: self.clone(), address, id, queue, held_back: None, ended })
    }

    fn has_room_to_deliver(&self, id: u64) -> bool {
        let bytes = self.state().waiting.get(&id).and_then(|waiting| Some(waiting.value.as_ref()?.0.len()));
        bytes.is_none_or(|bytes| self.0.parts.env.budgets.deliveries.can_spare(DELIVERY_ROOM_FACTOR * bytes))
    }

    /// Replies to a message.
    ///
    /// # Errors
    /// `message_unknown`; `overloaded`.
    pub fn reply(&self, message: u64, value: Option<Bytes>) -> Result<(), Rejection> {
        let answers = &self.0.parts.env.budgets.answers;
        let value =
            value.map(|value| admit_reply(value, answers).ok_or_else(|| no_room("answers", answers))).transpose()?;
        self.answer(message, MessageOutcome::Replied(value))
    }

    /// Returns an unhandled message for a key's owner to its sender, which looks for the next owner.
    ///
    /// # Errors
    /// `message_unknown`; `invalid_argument` if the message has no key.
    pub fn decline(&self, message: u64) -> Result<(), Rejection> {
        if self.state().waiting.get(&message).is_some_and(|waiting| waiting.key.is_none()) {
            return Err(invalid("not_owner", "applies only to a message with a key; reply to this one"));
        }
        self.answer(message, MessageOutcome::Declined)
    }

    fn answer(&self, message: u64, outcome: MessageOutcome) -> Result<(), Rejection> {
        let waiting = self.state().waiting.remove(&message);
        waiting.and_then(|waiting| waiting.answer.send(outcome).ok()).ok_or_else(|| {
            let text = format!(
                "message: {message} is not waiting for a reply: it already has one, its sender gave up, or it \
                 arrived at another sidecar"
            );
            Rejection::new(ErrorCode::MessageUnknown, text)
        })
    }

    fn state(&self) -> MutexGuard<'_, ReceiverTable> {
        self.0.state.lock().expect("no panic while the lock is held")
    }
}
