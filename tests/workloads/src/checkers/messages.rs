//! Messages: each is delivered at most once, the sender receives the receiver's reply, and a rejected message is never
//! delivered.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

/// The observations of one message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The sidecar through which it was sent.
    pub sidecar: String,
    /// The addressed member, or 0 for the leader.
    pub to: u64,
    /// The number of the first message in the same batch.
    pub batch: u64,
    /// The members that received the message.
    pub delivered: Vec<u64>,
    /// Their replies.
    pub replies: Vec<Option<String>>,
    /// The outcome that the sender saw.
    pub outcome: SendOutcome,
}

/// The outcome of a send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SendOutcome {
    /// The message may have been delivered.
    #[default]
    Unknown,
    /// The message was rejected with this code.
    Rejected(String),
    /// This member replied or acked.
    Replied(u64, Option<String>),
}

/// All messages of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Messages {
    /// The messages by number. Numbers rise in the order of sending.
    pub sent: BTreeMap<u64, Message>,
    /// The numbers that each member received, in order.
    pub delivered: BTreeMap<u64, Vec<u64>>,
    /// The members that have opened a receiver.
    pub members: Vec<u64>,
}

impl Messages {
    /// Returns the number of messages with a reply or ack.
    pub fn replied(&self) -> usize {
        self.sent.values().filter(|message| matches!(message.outcome, SendOutcome::Replied(..))).count()
    }
}

/// Checks all messages of a run.
///
/// # Errors
/// The first violation.
pub fn check(messages: &Messages) -> Result<()> {
    for (number, message) in &messages.sent {
        let Message { to, delivered, replies, outcome, .. } = message;
        match (outcome, &delivered[..]) {
            (_, [first, second, ..]) => bail!("message {number}: delivered to {first} and to {second}"),
            (_, [member]) if *to != 0 && member != to => {
                bail!("message {number}: addressed to {to}, and delivered to {member}")
            }
            (SendOutcome::Rejected(why), [member]) => {
                bail!("message {number}: delivered to {member}, though the sender observed a rejection: {why}")
            }
            (SendOutcome::Replied(member, reply), _) if delivered[..] != [*member] || !replies.contains(reply) => {
                bail!("message {number}: the sender observed a reply that {member} did not send: {message:?}")
            }
            _ => {}
        }
    }
    for (member, delivered) in &messages.delivered {
        // A message with an unknown outcome has no order: it may have arrived over an abandoned connection.
        let of = |number: &u64| messages.sent.get(number).map(|message| (*number, message));
        let known = delivered.iter().filter_map(of).filter(|(_, message)| message.to != 0);
        let known: Vec<_> = known.filter(|(_, message)| matches!(message.outcome, SendOutcome::Replied(..))).collect();
        for (at, (number, message)) in known.iter().enumerate() {
            if let Some((late, _)) = known[at..].iter().find(|(later, of)| of.batch == message.batch && later < number)
            {
                bail!("message {late}: delivered to {member} after {number}, which was sent after it");
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(delivered: &[u64], outcome: SendOutcome) -> Message {
        Message {
            to: 7,
            batch: 1,
            delivered: delivered.to_vec(),
            replies: vec![Some("yes".to_owned())],
            outcome,
            ..Message::default()
        }
    }

    fn checked(sent: &[Message], order: &[u64]) -> String {
        let messages = Messages {
            sent: (1..).zip(sent.iter().cloned()).collect(),
            delivered: BTreeMap::from([(7, order.to_vec())]),
            members: vec![7],
        };
        check(&messages).map_or_else(|error| error.to_string(), |()| String::new())
    }

    fn yes(member: u64) -> SendOutcome {
        SendOutcome::Replied(member, Some("yes".to_owned()))
    }

    #[test]
    fn messages_delivered_once_are_valid() {
        let rejected = SendOutcome::Rejected("not_receiving".to_owned());
        let sent =
            [message(&[7], yes(7)), message(&[7], SendOutcome::Unknown), message(&[], rejected), message(&[7], yes(7))];
        assert_eq!(checked(&sent, &[2, 1, 4]), "");
    }

    #[test]
    fn each_message_violation_is_found() {
        let rejected = SendOutcome::Rejected("not_receiving".to_owned());
        for (sent, order, what) in [
            (vec![message(&[7, 7], SendOutcome::Unknown)], vec![], "delivered to 7 and to 7"),
            (vec![message(&[8], SendOutcome::Unknown)], vec![], "addressed to 7, and delivered to 8"),
            (vec![message(&[7], rejected)], vec![], "a rejection"),
            (vec![message(&[7], SendOutcome::Replied(7, None))], vec![], "did not send"),
            (vec![message(&[], yes(7))], vec![], "did not send"),
            (vec![message(&[7], yes(7)), message(&[7], yes(7))], vec![2, 1], "which was sent after it"),
        ] {
            let error = checked(&sent, &order);
            assert!(error.contains(what), "{error}");
        }
    }
}
