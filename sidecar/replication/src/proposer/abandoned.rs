//! Keeps the results of large commands whose callers have given up. A retry takes that result and stays out of the log.
//! Otherwise a value that needs longer than one deadline would cross a thin link again and again, and never be acknowledged.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use coterie_core::RequestId;
use coterie_core::command::Envelope;
use tokio::sync::oneshot;

use super::{BatchResult, ENTRY_BYTES_TARGET};
use crate::flow_control::IN_FLIGHT_BYTES_MAX;

/// As many large commands as can be in flight.
const COMMANDS_MAX: usize = IN_FLIGHT_BYTES_MAX / ENTRY_BYTES_TARGET;

#[derive(Default)]
pub(super) struct AbandonedCommands(VecDeque<AbandonedCommand>);

struct AbandonedCommand {
    request: RequestId,
    /// A request ID that is reused for another command must reach the state machine, which rejects it.
    body_hash: u64,
    result: oneshot::Receiver<BatchResult>,
}

impl AbandonedCommands {
    pub(super) fn insert(&mut self, body: &[u8], result: oneshot::Receiver<BatchResult>) {
        let Some(request) = Envelope::request_of(body) else { return };
        self.0.push_front(AbandonedCommand { request, body_hash: hash(body), result });
        self.0.truncate(COMMANDS_MAX);
    }

    pub(super) fn remove(&mut self, body: &[u8]) -> Option<oneshot::Receiver<BatchResult>> {
        let request = Envelope::request_of(body)?;
        let index = self.0.iter().position(|command| command.request == request && command.body_hash == hash(body))?;
        self.0.remove(index).map(|command| command.result)
    }
}

fn hash(body: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(body)
}
