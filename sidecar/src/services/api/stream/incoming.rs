//! Reads the operations of a stream, within the budget for requests.
//!
//! A batch stays encoded until its operations start, because small ones take twenty times as much memory when decoded.

use std::task::{Context, Poll};

use bytes::Bytes;
use coterie_env::budget::SMALL_BYTES;
use coterie_env::{Budget, Charge};
use coterie_proto::v1;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use prost::DecodeError;
use prost::encoding::{self, DecodeContext};
use tonic::Status;

use crate::base::grpc_streams::MessageReader;

/// The field number in [`v1::OperationBatch`].
const OPERATIONS: u32 = 1;

/// The rest of an encoded batch.
type Batch = (Bytes, Charge);

pub(super) struct IncomingOperations {
    batches: Option<BoxStream<'static, Result<Batch, Status>>>,
    backlog: Option<Batch>,
}

impl IncomingOperations {
    pub(super) fn new(reader: MessageReader, requests: Budget) -> Self {
        let batches = stream::try_unfold((reader, requests), async |(mut reader, requests)| {
            let Some(length) = reader.length().await? else { return Ok(None) };
            if length > SMALL_BYTES {
                requests.room().await;
            }
            let charge = requests.charge(length);
            Ok(Some(((reader.take(length).await?, charge), (reader, requests))))
        });
        Self { batches: Some(batches.boxed()), backlog: None }
    }

    /// Returns whether another batch has arrived.
    pub(super) fn poll_batch(&mut self, context: &mut Context<'_>) -> Result<bool, Status> {
        let Some(batches) = &mut self.batches else { return Ok(false) };
        match batches.poll_next_unpin(context) {
            Poll::Ready(Some(batch)) => self.backlog = Some(batch?),
            Poll::Ready(None) => self.batches = None,
            Poll::Pending => {}
        }
        Ok(self.has_backlog())
    }

    /// Takes the next operation of the last batch.
    pub(super) fn next_of_batch(&mut self) -> Result<Option<v1::Operation>, Status> {
        let Some((rest, _)) = &mut self.backlog else { return Ok(None) };
        let operation = decode_next(rest).map_err(|error| Status::internal(error.to_string()))?;
        self.backlog.take_if(|(rest, _)| rest.is_empty());
        Ok(operation)
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.backlog.is_some()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.batches.is_none() && self.backlog.is_none()
    }
}

fn decode_next(batch: &mut Bytes) -> Result<Option<v1::Operation>, DecodeError> {
    while !batch.is_empty() {
        let (field, wire_type) = encoding::decode_key(batch)?;
        if field == OPERATIONS {
            let mut operation = v1::Operation::default();
            encoding::message::merge(wire_type, &mut operation, batch, DecodeContext::default())?;
            return Ok(Some(operation));
        }
        encoding::skip_field(wire_type, field, batch, DecodeContext::default())?;
    }
    Ok(None)
}
