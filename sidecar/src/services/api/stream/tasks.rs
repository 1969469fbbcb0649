//! Adds the submissions and settlements of a stream to its batches. One that needs another member first, or that is
//! rejected for its names or for lack of capacity, runs as its unary call.

use std::sync::Arc;

use coterie_core::{PrimitiveKind, Rejection};
use coterie_proto::v1;
use coterie_proto::v1::result::Response;

use super::batching::{OperationTicket, PendingWrite};
use super::encoding::{failure, response};
use super::{OperationStream, Progress};
use crate::applications::tasks::QueueAddress;
use crate::routing::location::PrimitiveLocation;
use crate::services::api::call::RequestMetadata;
use crate::services::api::ops::OperationClass;
use crate::services::api::ops::tasks::settlements::{PendingSettlement, SettleRequest};
use crate::services::api::ops::tasks::submissions::{PendingSubmission, SubmittedTask};

impl OperationStream {
    pub(super) fn start_submission(
        &mut self,
        id: u64,
        bytes: usize,
        call: RequestMetadata,
        request: v1::SubmitRequest,
    ) {
        let batchable =
            self.admit_to_batch(id, bytes, call, [&request.group, &request.partition_group, &request.queue]);
        let Some((ticket, group, address)) =
            batchable.filter(|(.., address)| !self.ops.backend().tasks.has_departures(address))
        else {
            let ops = self.ops.clone();
            return self.await_submission(id, bytes, async move { ops.submit_task(Ok(call), request).await });
        };
        match PendingSubmission::prepare(address, request) {
            Ok((command, pending)) => {
                self.batches.add_write(&group.partition, ticket, command, PendingWrite::Submission(pending));
            }
            Err(rejection) => self.reject(id, bytes, PendingSubmission::OPERATION, call.trace, rejection),
        }
    }

    pub(super) fn start_settlement(
        &mut self,
        id: u64,
        bytes: usize,
        call: RequestMetadata,
        request: SettleRequest,
        answer: fn(v1::SettleResponse) -> Response,
    ) {
        let batchable =
            self.admit_to_batch(id, bytes, call, [&request.group, &request.partition_group, &request.queue]);
        let Some((ticket, group, address)) = batchable else {
            let ops = self.ops.clone();
            return self.run_after_batches(async move {
                Progress::Completed { id, response: response(ops.settle(Ok(call), request).await, answer), bytes }
            });
        };
        let operation = request.operation;
        match PendingSettlement::prepare(&self.ops, address, request) {
            Ok((command, pending)) => {
                let pending = PendingWrite::Settlement { operation, pending, answer };
                self.batches.add_write(&group.partition, ticket, command, pending);
            }
            Err(rejection) => self.reject(id, bytes, operation, call.trace, rejection),
        }
    }

    /// Runs a submission that is not part of a batch.
    pub(super) fn await_submission(
        &mut self,
        id: u64,
        bytes: usize,
        submission: impl Future<Output = Result<SubmittedTask, Rejection>> + Send + 'static,
    ) {
        self.run_after_batches(async move {
            match submission.await {
                Ok(submitted) => Progress::TaskSubmitted { id, submitted, bytes },
                Err(rejection) => Progress::Completed { id, response: failure(&rejection), bytes },
            }
        });
    }

    /// Completes an accepted submission, or lets it wait for its result outside the window.
    pub(super) fn handle_submitted(&mut self, id: u64, bytes: usize, submitted: SubmittedTask) {
        if !submitted.waits() {
            return self.complete(id, Response::Submit(submitted.state()), bytes);
        }
        self.leave_window(bytes);
        self.running.push(Box::pin(async move {
            Progress::WaitCompleted { id, response: Response::Submit(submitted.wait_for_result().await) }
        }));
    }

    /// Admits a write to a queue, if it can join a batch. Returns also the location of the queue's group.
    fn admit_to_batch(
        &mut self,
        id: u64,
        bytes: usize,
        call: RequestMetadata,
        [group, partition_group, queue]: [&str; 3],
    ) -> Option<(OperationTicket, Arc<PrimitiveLocation>, QueueAddress)> {
        self.ops.check_state(OperationClass::Ordinary).ok()?;
        let group = self.locations.find(&self.ops, PrimitiveKind::Group, group, partition_group).ok()?;
        let address = self.ops.batchable_queue(&group, queue)?;
        let ticket = OperationTicket { id, bytes, call, _capacity: self.ops.admit_operation().ok()? };
        Some((ticket, group, address))
    }
}
