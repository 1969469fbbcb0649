//! Lists a map's entries. The first page pins a view at the replica that serves it, and the others come from that view.

use coterie_core::command::{EntryPage, Query, QueryResult, ViewPage, ViewQuery};
use coterie_core::{ErrorCode, EventId, PrimitiveKind, Rejection, Revision, validate, version};
use coterie_proto::v1;
use coterie_replication::{Read, ReadKind};

use super::{Caller, OperationClass, Ops, Result, page_limit, read_kind, unexpected_reply};
use crate::base::deadline::Deadline;
use crate::base::lineage::{self, Lineage};
use crate::base::rejections::invalid;
use crate::routing::location::PrimitiveLocation;
use crate::services::api::call::ParsedMetadata;
use crate::services::api::convert;

/// What the first page of a listing hands to the others, through the caller. So any sidecar can continue a listing.
struct ViewId {
    listing: u64,
    revision: Revision,
    stale_ms: u64,
    last_event: EventId,
    lineage: Lineage,
}

impl ViewId {
    fn text(&self) -> String {
        let Self { listing, revision, stale_ms, last_event, lineage } = self;
        format!("{listing:x}-{revision}-{stale_ms}-{}", lineage.id(*last_event))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(4, '-');
        let listing = u64::from_str_radix(parts.next()?, 16).ok()?;
        let (revision, stale_ms) = (Revision(parts.next()?.parse().ok()?), parts.next()?.parse().ok()?);
        let (last_event, lineage) = lineage::parse("view", parts.next()?).ok()?;
        Some(Self { listing, revision, stale_ms, last_event, lineage: lineage? })
    }

    fn response(&self, ViewPage { page, lifetimes, last_event: _ }: ViewPage) -> v1::ListEntriesResponse {
        let expiries = lifetimes.into_iter().map(|(key, lifetime)| v1::EntryExpiry {
            key: key.to_string(),
            expires_ms: lifetime.expires_ms,
            ephemeral: lifetime.session.is_some(),
            ttl_ms: lifetime.ttl_ms,
        });
        let response = page_response(&page, self.revision, self.stale_ms);
        v1::ListEntriesResponse { view: self.text(), expiries: expiries.collect(), ..response }
    }
}

impl Ops {
    /// Lists a map's entries.
    pub async fn list_entries(
        &self,
        call: ParsedMetadata,
        request: v1::ListEntriesRequest,
    ) -> Result<v1::ListEntriesResponse> {
        self.run("list_entries", call, OperationClass::Ordinary, async |caller| {
            let location = self.locate(PrimitiveKind::Map, &request.map, &request.partition_group)?;
            self.list_entries_at(&caller, &location, request).await
        })
        .await
    }

    /// Lists the entries of a located map.
    pub(in crate::services::api) async fn list_entries_at(
        &self,
        caller: &Caller,
        location: &PrimitiveLocation,
        request: v1::ListEntriesRequest,
    ) -> Result<v1::ListEntriesResponse> {
        let v1::ListEntriesRequest {
            map: _,
            partition_group: _,
            prefix,
            after,
            limit,
            consistency,
            fence,
            view,
            expiries,
        } = request;
        let (kind, deadline) = (read_kind(consistency)?, caller.deadline);
        validate::prefix("prefix", &prefix)?;
        validate::prefix("after", &after)?;
        let (map, limit) = (location.map_name(), page_limit(limit)?);
        let query = ViewQuery { map, listing: 0, as_of: None, prefix, after, limit, with_lifetimes: expiries };

        if view.is_empty() {
            let location = self.record_before_read(location.clone(), fence, kind, deadline).await?;
            let location = self.locate_for_read(location, kind, deadline).await?;
            return self.first_page(&location, query, kind, deadline).await;
        }
        let problem = "is not the `view` of a page; pass that of the previous page unchanged, or leave it out";
        let view = ViewId::parse(&view).ok_or_else(|| invalid("view", problem))?;
        let location = self.locate_for_read(location.clone(), kind, deadline).await?;
        Box::pin(self.later_page(&location, query, view, deadline)).await
    }

    async fn first_page(
        &self,
        PrimitiveLocation { partition, .. }: &PrimitiveLocation,
        query: ViewQuery,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<v1::ListEntriesResponse> {
        let (router, listing) = (&self.backend().router, self.backend().env.random.next_u64());
        let query = if router.machine_version() >= version::PINNED_VIEWS {
            Query::ViewPage(Box::new(ViewQuery { listing, ..query }))
        } else {
            Query::Entries { map: query.map, prefix: query.prefix, after: query.after, limit: query.limit }
        };

        let Read { answer, revision, stale_ms } = router.read(partition, query, kind, deadline).await?;
        match answer {
            QueryResult::ViewPage(Some(page)) => {
                let (last_event, lineage) = (page.last_event, router.lineage(partition)?);
                Ok(ViewId { listing, revision, stale_ms, last_event, lineage }.response(*page))
            }
            QueryResult::Entries(page) => Ok(page_response(&page, revision, stale_ms)),
            _ => Err(unexpected_reply()),
        }
    }

    async fn later_page(
        &self,
        PrimitiveLocation { partition, primitive, .. }: &PrimitiveLocation,
        query: ViewQuery,
        view: ViewId,
        deadline: Deadline,
    ) -> Result<v1::ListEntriesResponse> {
        let router = &self.backend().router;
        let query = ViewQuery { listing: view.listing, as_of: Some(view.last_event), ..query };
        if router.lineage(partition)? == view.lineage {
            self.require_version("view: a listing at one revision", version::PINNED_VIEWS)?;
            let found = router.read_view(partition, &Query::ViewPage(Box::new(query)), deadline).await?;
            if let QueryResult::ViewPage(Some(page)) = found {
                return Ok(view.response(*page));
            }
        }

        let message = format!(
            "view: map `{}` has changed since revision {}, and the replica that kept that state for this listing has \
             stopped or dropped it; list again from the start",
            primitive.name, view.revision
        );
        Err(Rejection::new(ErrorCode::RevisionMismatch, message))
    }
}

fn page_response(page: &EntryPage, revision: Revision, stale_ms: u64) -> v1::ListEntriesResponse {
    let entries = page.entries.iter().map(|(key, entry)| convert::entry(key, entry)).collect();
    v1::ListEntriesResponse { entries, more: page.more, revision: revision.0, stale_ms, ..Default::default() }
}
