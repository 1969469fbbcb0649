//! What events and query results say about sequences.
//!
//! Their encodings omit it, because older client sidecars read them too. It travels beside them as [`SequenceFields`], in
//! a protobuf field that those sidecars ignore.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::codec::{Error, decode, encode};
use super::event::{Event, EventKind};
use super::listing::ListItem;
use super::query::QueryResult;
use super::queue::{QueueEvent, TaskSequence};

/// A value with fields about sequences that its encoding omits.
pub trait SequenceFields {
    /// Calls `visit` with each such field, in a fixed order.
    fn visit(&mut self, visit: impl FnMut(SequenceField<'_>));

    /// Encodes the fields that are set. The result is empty if there are none.
    fn encode_sequence_fields(&mut self) -> Vec<u8> {
        let (mut values, mut position) = (Vec::new(), 0_usize);
        self.visit(|field| {
            let value = match field {
                SequenceField::Task(sequence) => sequence.clone().map(FieldValue::Task),
                SequenceField::Blocked(count) => (*count > 0).then_some(FieldValue::Blocked(*count)),
            };
            values.extend(value.map(|value| (position, value)));
            position += 1;
        });
        if values.is_empty() { Vec::new() } else { encode(&values) }
    }

    /// Sets the fields from the output of [`SequenceFields::encode_sequence_fields`].
    ///
    /// # Errors
    /// The bytes are malformed.
    fn decode_sequence_fields(&mut self, bytes: &[u8]) -> Result<(), Error> {
        if bytes.is_empty() {
            return Ok(());
        }

        let values: Vec<(usize, FieldValue)> = decode("sequence fields", bytes)?;
        let (mut values, mut position) = (values.into_iter().peekable(), 0);
        self.visit(|field| {
            match (field, values.next_if(|(at, _)| *at == position)) {
                (SequenceField::Task(field), Some((_, FieldValue::Task(sequence)))) => *field = Some(sequence),
                (SequenceField::Blocked(field), Some((_, FieldValue::Blocked(count)))) => *field = count,
                _ => {}
            }
            position += 1;
        });
        Ok(())
    }
}

/// One of the [`SequenceFields`].
#[derive(Debug)]
pub enum SequenceField<'a> {
    /// The sequence of a task.
    Task(&'a mut Option<Arc<TaskSequence>>),
    /// A queue's number of blocked tasks.
    Blocked(&'a mut u64),
}

#[derive(Serialize, Deserialize)]
enum FieldValue {
    Task(Arc<TaskSequence>),
    Blocked(u64),
}

impl SequenceFields for Event {
    fn visit(&mut self, mut visit: impl FnMut(SequenceField<'_>)) {
        if let EventKind::Queue(QueueEvent::Delivered(delivery) | QueueEvent::DeliveredWithDetails(delivery, _)) =
            &mut self.kind
        {
            visit(SequenceField::Task(&mut delivery.sequence));
        }
    }
}

impl SequenceFields for QueryResult {
    fn visit(&mut self, mut visit: impl FnMut(SequenceField<'_>)) {
        use SequenceField::{Blocked, Task};
        match self {
            Self::Queue(status) => visit(Blocked(&mut status.blocked)),
            Self::List(page) => {
                for item in &mut page.items {
                    if let ListItem::Queue(_, status, _) = item {
                        visit(Blocked(&mut status.blocked));
                    }
                }
            }
            Self::WaitingTasks(page) => page.tasks.iter_mut().for_each(|task| visit(Task(&mut task.sequence))),
            Self::DeadLetters(page) => page.letters.iter_mut().for_each(|task| visit(Task(&mut task.sequence))),
            Self::HeldTasks(Some(held)) => held.iter_mut().for_each(|task| visit(Task(&mut task.sequence))),
            Self::HeldScheduledTasks(held) => held.iter_mut().for_each(|(task, _)| visit(Task(&mut task.sequence))),
            Self::HeldTasksWithDetails(held) => held.iter_mut().for_each(|(task, _)| visit(Task(&mut task.sequence))),
            _ => {}
        }
    }
}
