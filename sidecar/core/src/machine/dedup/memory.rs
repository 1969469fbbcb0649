//! The memory that remembered outcomes take.

use super::{Client, Dedup, PackedOutcome, Results, StoredOutcome};
use crate::command::{Command, GroupView, MemberView, Refusal, Reply};
use crate::ids::RequestId;
use crate::machine::Machine;
use crate::machine::footprint::{Footprint, Overhead};
use crate::{heap, version};

impl Machine {
    /// Returns whether deduplication answers a request, so that it adds nothing.
    pub(crate) fn is_retry(&self, RequestId { client, request }: RequestId) -> bool {
        self.dedup.clients.get(&client).is_some_and(|it| request <= it.floor || it.results.get(request).is_some())
    }

    /// Returns the size of the remembered outcomes.
    pub fn outcomes_bytes(&self) -> u64 {
        self.dedup.results_bytes as u64
    }

    /// Returns the command that brings the remembered outcomes down to this size, unless they are within it.
    pub fn forgetting_due(&self, bytes_max: u64) -> Option<Command> {
        let mut bytes = self.dedup.results_bytes;
        if bytes as u64 <= bytes_max || self.version < version::BOUNDED_OUTCOMES {
            return None;
        }

        let mut idle_first: Vec<_> = self.dedup.clients.values().filter(|it| !it.results.0.is_empty()).collect();
        idle_first.sort_by_cached_key(|client| client.rank());
        let last = idle_first.iter().position(|client| {
            bytes -= client.results.heap_bytes();
            bytes as u64 <= bytes_max
        })?;
        Some(Command::ForgetOutcomes { clients: last as u32 + 1 })
    }
}

impl Dedup {
    pub(in crate::machine) fn measure(&self, total: &mut Footprint) {
        let client_bytes = heap::ARC_BYTES + size_of::<Client>() + 2 * heap::tree_slot::<(u128, u128)>();
        let heap_bytes = self.clients.heap_bytes() + self.clients.len() * client_bytes + self.results_bytes;
        total.add(Overhead::BOOKKEEPING, self.records(), 0, heap_bytes);
    }
}

impl Results {
    /// Returns the size of the queue, which starts with four slots and doubles.
    pub(super) fn slots_bytes(&self) -> usize {
        let slots = if self.0.is_empty() { 0 } else { self.0.len().next_power_of_two().max(4) };
        slots * size_of::<(u128, StoredOutcome)>()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.slots_bytes() + self.0.iter().map(|(_, stored)| stored.heap_bytes()).sum::<usize>()
    }
}

impl StoredOutcome {
    /// Returns what the outcome points to.
    pub(super) fn heap_bytes(&self) -> usize {
        let outcome = match &self.outcome {
            PackedOutcome::Plain(outcome) => outcome,
            PackedOutcome::Transaction(encoded) => return encoded.len() + heap::BLOCK_BYTES,
        };
        match outcome {
            Err(rejection) | Ok(Reply::SettledTooLate(rejection)) => heap::text(&rejection.message),
            Ok(Reply::Joined(joined)) => view_bytes(&joined.1),
            Ok(Reply::Group(view)) => view_bytes(view),
            Ok(Reply::LockRequest(request)) => heap::text(request.lock.as_str()),
            Ok(Reply::Transacted(it)) => size_of_val(&**it) + size_of_val(&it.changes[..]) + 2 * heap::BLOCK_BYTES,
            Ok(Reply::Schedule(it)) => size_of_val(&**it) + it.spec.value.len() + it.spec.recurrence.text_bytes(),
            Ok(Reply::LostAttempts(attempts)) => size_of_val(&attempts[..]),
            Ok(Reply::Refused(refusal)) => heap::text(text_of(refusal)),
            Ok(Reply::PartitionGroup(record)) => size_of_val(&**record),
            Ok(Reply::Configuration(configuration)) => size_of_val(&**configuration),
            Ok(
                Reply::Done
                | Reply::Session(_)
                | Reply::Primitive(_)
                | Reply::Written { .. }
                | Reply::Task(_)
                | Reply::DuplicateTask(_)
                | Reply::Consumer { .. }
                | Reply::Count(_)
                | Reply::HoldExtended { .. },
            ) => 0,
        }
    }
}

fn view_bytes(view: &GroupView) -> usize {
    let member_bytes = |it: &MemberView| size_of_val(it) + heap::text(it.sidecar.as_str()) + heap::text(&it.zone);
    size_of_val(view) + heap::text(view.name.as_str()) + view.members.iter().map(member_bytes).sum::<usize>()
}

fn text_of(refusal: &Refusal) -> &str {
    match refusal {
        Refusal::DeletionWithTaskFence { key } => key.as_deref().unwrap_or_default(),
        Refusal::OtherShardCount { group, .. } | Refusal::StaleShard { group, .. } => group.as_str(),
        Refusal::StaleSequenceToken { key, .. } => key,
        Refusal::SecondDefault { namespace, .. }
        | Refusal::NotNextDefault { namespace, .. }
        | Refusal::NamespaceRunning { namespace, .. } => namespace,
        Refusal::StaleAfterDrop { source, .. } | Refusal::UnissuedToken { source, .. } => &source.name,
        Refusal::BroadcastInSequence | Refusal::StaleAttempt { .. } | Refusal::StaleDelivery { .. } => "",
    }
}
