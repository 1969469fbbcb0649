//! Direct messages to members of a group, and their answers.

use std::sync::Arc;

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::receive_response::Kind;
use coterie_proto::v1::result::Response;
use futures_util::stream::{self, StreamExt as _};
use tonic::Streaming;

use crate::error::Error;
use crate::group::Group;
use crate::operations::Class;
use crate::reopened::Reopened;
use crate::types::MemberId;

/// Messages to all members that are under way at once: half of what a sidecar takes.
const AT_ONCE: usize = 256;

/// Messages between applications and the members of a group, under a name that both sides have agreed on (S63, S68). They go from
/// sidecar to sidecar, and are neither replicated nor stored. Cheap to clone; holds nothing by itself.
///
/// ```no_run
/// # async fn example(client: coterie_client::Client) -> Result<(), coterie_client::Error> {
/// let group = client.group("workers");
/// let member = group.join(Default::default()).await?;
/// let mut chat = group.messages("chat").receive(member.id());
/// tokio::spawn(async move {
///     while let Some(Ok(message)) = chat.next().await {
///         // The sender may have gone; that is its matter.
///         let _ = message.reply("hello yourself").await;
///     }
/// });
///
/// let answer = group.messages("chat").send_to_leader("hello").await?; // or `send(member, …)`, `send_to_all(…)`
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Messages {
    group: Group,
    connection: Arc<str>,
}

impl Messages {
    pub(crate) fn new(group: Group, connection: String) -> Self {
        Self { group, connection: connection.into() }
    }

    /// The name that both sides have agreed on.
    pub fn connection(&self) -> &str {
        &self.connection
    }

    /// Gives a message of up to 1 MiB to a member, and waits for its answer (S67); `None`: it said no more than that it has it.
    /// Up to 512 may be under way, or 8 MiB of them; the member gets those of one client in the order in which they were first
    /// polled. Dropping this gives the message up: nobody is given it any more who has not been.
    ///
    /// # Errors
    /// `member_unknown`, `member_unreachable`, `not_receiving`: the member did not get it (D10). `unknown`,
    /// `deadline_exceeded` or a broken connection: it may have got it, and one that is sent again is another message.
    pub async fn send(&self, member: MemberId, value: impl Into<Bytes>) -> Result<Option<Bytes>, Error> {
        Ok(self.send_to(member.0, value.into()).await?.reply)
    }

    /// The same to whoever leads; waits until somebody does.
    ///
    /// # Errors
    /// As [`Messages::send`].
    pub async fn send_to_leader(&self, value: impl Into<Bytes>) -> Result<Option<Bytes>, Error> {
        Ok(self.send_to(0, value.into()).await?.reply)
    }

    /// The same to all members, up to 256 at once, and what each of them answered, in the order of joining.
    ///
    /// # Errors
    /// When the members cannot be listed.
    pub async fn send_to_all(
        &self,
        value: impl Into<Bytes>,
    ) -> Result<Vec<(MemberId, Result<Option<Bytes>, Error>)>, Error> {
        let (members, value) = (self.group.members().await?, value.into());
        let sends = members.into_iter().enumerate().map(|(place, member)| {
            let value = value.clone();
            async move { (place, (member.id, self.send(member.id, value).await)) }
        });
        let mut answers: Vec<_> = stream::iter(sends).buffer_unordered(AT_ONCE).collect().await;
        answers.sort_by_key(|(place, _)| *place);
        Ok(answers.into_iter().map(|(_, answer)| answer).collect())
    }

    async fn send_to(&self, member: u64, value: Bytes) -> Result<v1::SendResponse, Error> {
        let (group, partition_group) = self.group.address();
        let connection = self.connection.to_string();
        let bytes = value.len();
        let request = Request::Send(v1::SendRequest { group, partition_group, member, connection, value });
        match self.group.client().operations().once_only(request, Class::Message(bytes)).await? {
            Response::Send(answered) => Ok(answered),
            _ => Err(Error::Protocol { missing: "answer" }),
        }
    }

    /// Becomes the receiver of a member that joined through this sidecar, when it is first asked for a message. One that was
    /// there before ends.
    pub fn receive(&self, member: MemberId) -> Receiver {
        Receiver { messages: self.clone(), member, stream: Reopened::default() }
    }

    async fn open(self, member: MemberId) -> Result<Streaming<v1::ReceiveResponse>, Error> {
        let (group, partition_group) = self.group.address();
        let connection = self.connection.to_string();
        let message = v1::ReceiveRequest { group, partition_group, member: member.0, connection };
        let client = self.group.client();
        let mut wire = client.messages();
        client.open(wire.receive(client.open_request(message, None))).await
    }
}

/// What comes for a member under one name. Dropping it ends that; senders that wait are told at once.
#[derive(Debug)]
pub struct Receiver {
    messages: Messages,
    member: MemberId,
    stream: Reopened<v1::ReceiveResponse>,
}

impl Receiver {
    /// The next message. Begins again by itself after a broken connection. `None` once the member has left, or another
    /// receives for it. Cancel safe.
    ///
    /// # Errors
    /// `member_unknown` or `group_unknown` if it never was a member here; whatever else cannot be cured by waiting.
    pub async fn next(&mut self) -> Option<Result<Message, Error>> {
        let (messages, member) = (&self.messages, self.member);
        let message = self.stream.next(
            || messages.clone().open(member),
            &["member_unknown", "group_unknown"],
            |said| match said.kind {
                Some(Kind::Message(message)) => Some(Some(message)),
                // The member has left, or another receives for it.
                Some(Kind::Session(_)) | None => Some(None),
            },
        );
        let message = message.await?.transpose()?;
        Some(message.map(|message| Message { group: messages.group.clone(), message }))
    }
}

/// A message that waits for an answer (S73).
#[derive(Debug)]
pub struct Message {
    group: Group,
    message: v1::DirectMessage,
}

impl Message {
    /// What was sent.
    pub fn value(&self) -> &Bytes {
        &self.message.value
    }

    /// Answers it, now or later (S74, S75).
    ///
    /// # Errors
    /// `message_unknown` if nobody waits for the answer any more.
    pub async fn reply(self, value: impl Into<Bytes>) -> Result<(), Error> {
        self.answer(Some(value.into())).await
    }

    /// Says no more than that it was received.
    ///
    /// # Errors
    /// As [`Message::reply`].
    pub async fn ack(self) -> Result<(), Error> {
        self.answer(None).await
    }

    async fn answer(self, value: Option<Bytes>) -> Result<(), Error> {
        let bytes = value.as_ref().map_or(0, Bytes::len);
        let request = Request::Reply(v1::ReplyRequest { message: self.message.message, value });
        self.group.client().operations().once_only(request, Class::Settle(bytes)).await.map(drop)
    }
}
