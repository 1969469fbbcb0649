//! The reads and watches that a stream serves without their unary calls, and outside a batch.

use coterie_core::{PrimitiveKind, Rejection};
use coterie_proto::v1;
use coterie_proto::v1::result::Response;
use coterie_replication::Encoding;
use futures_util::stream::StreamExt as _;
use tokio::time::Instant;

use super::batching::OperationTicket;
use super::{OperationStream, WatchMessage};
use crate::base::grpc_streams::{PREFIX_BYTES, frame};
use crate::services::api::map_feed::MapMessage;

impl OperationStream {
    pub(super) fn start_list(
        &mut self,
        ticket: OperationTicket,
        request: v1::ListEntriesRequest,
    ) -> Result<(), Rejection> {
        let (ops, mut caller) = (self.ops.clone(), self.ops.stream_caller(ticket.call));
        let location = self.locations.find(&ops, PrimitiveKind::Map, &request.map, &request.partition_group)?;

        let span = ops.start_span("list_entries", ticket.call.trace, &mut caller);
        self.run(ticket.id, ticket.bytes, "list_entries", span, Response::List, async move {
            let _ticket = ticket;
            (ops.list_entries_at(&caller, &location, request).await, ops)
        });
        Ok(())
    }

    pub(super) fn start_get_lock(
        &mut self,
        ticket: OperationTicket,
        request: v1::GetLockRequest,
    ) -> Result<(), Rejection> {
        let (ops, mut caller) = (self.ops.clone(), self.ops.stream_caller(ticket.call));
        let location = self.locations.find(&ops, PrimitiveKind::Lock, &request.lock, &request.partition_group)?;

        let span = ops.start_span("get_lock", ticket.call.trace, &mut caller);
        self.run(ticket.id, ticket.bytes, "get_lock", span, Response::GetLock, async move {
            let _ticket = ticket;
            (ops.get_lock_at(&caller, &location, &request).await, ops)
        });
        Ok(())
    }

    pub(super) fn start_get_group(&mut self, ticket: OperationTicket, request: v1::GetGroupRequest) {
        let (ops, mut caller) = (self.ops.clone(), self.ops.stream_caller(ticket.call));

        let span = ops.start_span("get", ticket.call.trace, &mut caller);
        self.run(ticket.id, ticket.bytes, "get", span, |group| Response::GetGroup(Box::new(group)), async move {
            let _ticket = ticket;
            (ops.read_group(&caller, &request).await, ops)
        });
    }

    pub(super) fn start_map_watch(
        &mut self,
        ticket: OperationTicket,
        request: v1::WatchMapRequest,
    ) -> Result<(), Rejection> {
        let (ops, mut caller, started) = (self.ops.clone(), self.ops.stream_caller(ticket.call), Instant::now());
        let location = self.locations.find(&ops, PrimitiveKind::Map, &request.map, &request.partition_group)?;
        let permit = ops.watch_permit()?;

        self.watch(ticket.id, ticket.bytes, async move {
            let ticket = ticket;
            let span = ops.start_span("watch_map", ticket.call.trace, &mut caller);
            let opened = ops.watch_map_at(&caller, &location, request, permit).await;
            span.finish(&opened);
            ops.count("watch_map", started.elapsed(), &opened);
            let encode = |message: MapMessage| message.encode(Encoding::Protobuf, frame).slice(PREFIX_BYTES..);
            Ok(opened?.map(encode).map(WatchMessage::Map).boxed())
        })
    }
}
