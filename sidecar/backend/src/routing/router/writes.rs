//! Sends a batch of writes, and sends this sidecar's own again if the partition finds their numbers too low.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use coterie_core::command::{Envelope, Outcome};
use coterie_core::routing::primitive_of_command;
use coterie_core::{ErrorCode, PartitionId, Rejection, Revision};
use futures_util::FutureExt as _;

use super::Router;
use super::generations::RouteGeneration;
use super::route::{AttemptResult, AttemptTarget};
use crate::base::deadline::Deadline;

type Answer = Result<(Revision, Outcome), Rejection>;

impl Router {
    /// Returns the partition's answers in order.
    pub(super) async fn send_writes(
        &self,
        partition: &PartitionId,
        requests: Vec<Envelope>,
        deadline: Deadline,
    ) -> Vec<Answer> {
        let (route, was_unknown) = (RouteGeneration::default(), &AtomicBool::new(false));
        let bodies: Vec<Bytes> = requests.iter().map(|request| request.encode().into()).collect();
        // A partition starts at the first machine version, and follows the management group a moment later.
        let lags = &|rejection: &Rejection, index: usize| {
            rejection.code == ErrorCode::NotInThisVersion && u32::from(bodies[index][0]) <= self.machine_version()
        };
        let mut answers = self
            .route_all(partition, deadline, bodies.len(), |member, budget, pending| {
                let primitives = pending.iter().filter_map(|index| primitive_of_command(&requests[*index].command));
                let generation = self.name_generation(&route, partition, primitives)?;
                let bodies = pending.iter().map(|index| bodies[*index].clone()).collect();
                let attempt =
                    self.try_writes(AttemptTarget { partition, generation, member }, bodies, budget, deadline.span());
                Ok(attempt.map(move |mut results| {
                    for (result, index) in results.iter_mut().zip(pending) {
                        match result {
                            AttemptResult::Unknown(_) => was_unknown.store(true, Ordering::Relaxed),
                            AttemptResult::Rejected(rejection) if lags(rejection, index) => {
                                *result = AttemptResult::Unavailable(std::mem::take(&mut rejection.message));
                            }
                            _ => {}
                        }
                    }
                    results
                }))
            })
            .await;

        let (mut indexes, mut renumbered) = (Vec::new(), Vec::new());
        for (index, (Envelope { request, command }, answer)) in requests.into_iter().zip(&mut answers).enumerate() {
            let Ok((_, Err(rejection))) = answer else { continue };
            let Some((refused, next_number)) = request.zip(rejection.next_number()) else { continue };
            let request = self.0.ids.renumber(refused, next_number);
            if was_unknown.load(Ordering::Relaxed) {
                // The partition may have applied and forgotten the request, so no caller may send it under another ID.
                rejection.remove_next_number();
            } else if request.is_some() {
                indexes.push(index);
                renumbered.push(Envelope { request, command });
            }
        }

        if !renumbered.is_empty() {
            let later = Box::pin(self.send_writes(partition, renumbered, deadline)).await;
            indexes.into_iter().zip(later).for_each(|(index, answer)| answers[index] = answer);
        }
        answers
    }
}
