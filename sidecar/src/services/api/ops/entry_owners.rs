//! The calls with which a client keeps and ends its ephemeral entries.

use std::sync::Arc;

use coterie_core::limits::WATCHES_MAX;
use coterie_core::{ErrorCode, Rejection};
use coterie_proto::v1;
use futures_util::stream::{self, BoxStream, StreamExt as _};

use super::{OperationClass, Ops, Result};
use crate::services::api::call::ParsedMetadata;

impl Ops {
    /// Keeps an owner present for as long as the stream is open.
    pub async fn keep_ephemeral(
        &self,
        call: ParsedMetadata,
        request: v1::EphemeralOwner,
    ) -> Result<BoxStream<'static, v1::KeepEphemeralResponse>> {
        self.run_without_id("keep_ephemeral", call, OperationClass::Renewal, async |_, _| {
            let permit = Arc::clone(&self.inner.owner_streams).try_acquire_owned().map_err(|_| {
                let message = format!("{WATCHES_MAX} streams keep ephemeral entries, which is the limit; retry later");
                Rejection::new(ErrorCode::Overloaded, message)
            })?;
            let presence = self.inner.entry_owners.enter(&request.owner)?;

            let messages = stream::iter([v1::KeepEphemeralResponse {}]).chain(stream::pending());
            Ok(self.stream_with_permit(messages, (presence, permit)))
        })
        .await
    }

    /// Deletes the ephemeral entries of an owner.
    pub async fn end_ephemeral(
        &self,
        call: ParsedMetadata,
        request: v1::EphemeralOwner,
    ) -> Result<v1::EndEphemeralResponse> {
        self.run_without_id("end_ephemeral", call, OperationClass::Upkeep, async |_, deadline| {
            self.inner.entry_owners.end(&request.owner, deadline).await.map(|()| v1::EndEphemeralResponse {})
        })
        .await
    }
}
