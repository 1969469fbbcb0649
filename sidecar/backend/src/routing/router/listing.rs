//! Reads one page of a listing from all partitions of a partition group.

use coterie_core::command::listing::{ListItem, ListKind, ListPage, ListQuery};
use coterie_core::command::{Query, QueryResult};
use coterie_core::{ErrorCode, PartitionGroupName, PartitionId, Rejection};
use coterie_replication::ReadKind;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use super::Router;
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;

/// The number of partitions that a listing reads concurrently.
const CONCURRENCY: usize = 16;

/// The limit that requests all groups in one response.
pub const ALL_GROUPS: u32 = 0;

impl Router {
    /// Returns one page of a partition group that has `partitions` partitions. Each is read linearizably.
    pub async fn list(
        &self,
        group: &PartitionGroupName,
        partitions: u32,
        query: &ListQuery,
        deadline: Deadline,
    ) -> Result<ListPage, Rejection> {
        let mut sources: Vec<_> =
            (1..=partitions).map(|index| (PartitionId { group: group.clone(), index }, query.clone())).collect();
        if query.kind == ListKind::Maps {
            // Last, so that the merge keeps a partition's count of entries.
            let kind = ListKind::RecordedMaps(group.clone());
            sources.push((PartitionId::system(), ListQuery { kind, ..query.clone() }));
        }
        let read = |(partition, query)| async move { self.list_partition(&partition, query, deadline).await };
        let mut pages = stream::iter(sources).map(read).buffered(CONCURRENCY);
        let mut merged = ListPage::default();
        while let Some(page) = pages.try_next().await? {
            merged = merged.merge(page);
            if query.limit != ALL_GROUPS {
                merged = merged.truncate(query.limit);
            }
        }
        Ok(merged)
    }

    /// Returns whether this sidecar may read a partition group. Unlike a denied listing, this leaves no audit line.
    pub async fn may_read(&self, group: &PartitionGroupName, deadline: Deadline) -> Result<bool, Rejection> {
        let partition = PartitionId { group: group.clone(), index: 1 };
        match Box::pin(self.read(&partition, Query::Usage(Vec::new()), ReadKind::Leased, deadline)).await {
            Err(rejection) if rejection.code == ErrorCode::Forbidden => Ok(false),
            read => read.map(|_| true),
        }
    }

    /// Returns one page of one partition.
    pub(crate) async fn list_partition(
        &self,
        partition: &PartitionId,
        mut query: ListQuery,
        deadline: Deadline,
    ) -> Result<ListPage, Rejection> {
        if query.kind == ListKind::PagedGroups && !self.has_group_pages() {
            query.kind = ListKind::Groups;
        }

        let reads_all = query.kind == ListKind::Groups && query.limit == ALL_GROUPS;
        let sent = if reads_all { Query::Groups } else { Query::List(Box::new(query.clone())) };
        match self.read(partition, sent, ReadKind::Linearizable, deadline).await.map(|read| read.answer) {
            Ok(QueryResult::List(page)) => Ok(page),
            Ok(QueryResult::Groups(groups)) => {
                let items = groups.into_iter().map(ListItem::Group).filter(|item| query.selects(item.key()));
                Ok(ListPage { items: items.collect(), more: false })
            }
            Ok(_) => Err(unexpected_reply("a listing")),
            Err(rejection) => Err(rejection),
        }
    }
}
