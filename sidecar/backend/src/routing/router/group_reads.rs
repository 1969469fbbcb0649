//! Reads a group in pages or in part, so that no reader needs room for all its members' metadata.
//!
//! The later pages come from the view that the first has pinned. If that view is lost, the pages start again.

use std::fmt;

use coterie_core::command::{GroupPart, GroupView, MembersPage, MembersQuery, Query, QueryResult};
use coterie_core::{ErrorCode, EventId, GroupName, MemberId, PartitionId, Rejection, Revision, version};
use coterie_replication::{Read, ReadKind};

use super::Router;
use crate::base::deadline::Deadline;
use crate::base::lineage::{self, Lineage};
use crate::base::rejections::unexpected_reply;

/// What a read of a group returns of its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberSelection {
    /// All of them in one answer, which may be `too_large`.
    All,
    /// The first page, or that of a cursor.
    Page(Option<PageCursor>),
    /// Only the leader.
    Leader,
    /// All of them, without metadata.
    Outline,
}

/// The result of reading a group.
#[derive(Debug)]
pub struct GroupRead {
    /// The group with the selected members.
    pub view: GroupView,
    /// See [`Read::stale_ms`].
    pub stale_ms: u64,
    /// Whether the members add to those of the previous page.
    pub continues: bool,
    /// Where the next page begins, if there is one.
    pub next: Option<PageCursor>,
}

/// What a page hands to the next, through the caller. So any sidecar can continue a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageCursor {
    after: MemberId,
    revision: Revision,
    stale_ms: u64,
    last_event: EventId,
    lineage: Lineage,
}

impl fmt::Display for PageCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { after, revision, stale_ms, last_event, lineage } = self;
        write!(f, "{}-{revision}-{stale_ms}-{}", after.0, lineage.id(*last_event))
    }
}

impl PageCursor {
    /// Parses what it displays.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(4, '-');
        let mut number = || parts.next()?.parse().ok();
        let (after, revision, stale_ms) = (MemberId(number()?), Revision(number()?), number()?);
        let (last_event, lineage) = lineage::parse("page", parts.next()?).ok()?;
        Some(Self { after, revision, stale_ms, last_event, lineage: lineage? })
    }
}

impl GroupRead {
    /// Returns the read of a view that has no further page.
    pub fn complete(view: GroupView, stale_ms: u64) -> Self {
        Self { view, stale_ms, continues: false, next: None }
    }

    /// Converts the page that begins at `start`.
    fn of_page(MembersPage { view, suspensions, more }: MembersPage, start: PageCursor) -> Self {
        let next = view.members.last().filter(|_| more).map(|last| PageCursor { after: last.id, ..start });
        let view = GroupView { suspensions, revision: start.revision, ..view };
        Self { view, stale_ms: start.stale_ms, continues: start.after != MemberId(0), next }
    }
}

impl Router {
    /// Reads a group linearizably. Returns `None` if it does not exist.
    pub async fn find_group(
        &self,
        partition: &PartitionId,
        group: &GroupName,
        selection: MemberSelection,
    ) -> Result<Option<GroupRead>, Rejection> {
        let deadline = Deadline::for_request(&self.0.env);
        match Box::pin(self.read_group(partition, group, selection, ReadKind::Linearizable, deadline)).await {
            Err(rejection) if rejection.code == ErrorCode::GroupUnknown => Ok(None),
            read => read.map(Some),
        }
    }

    /// Reads a group.
    pub async fn read_group(
        &self,
        partition: &PartitionId,
        group: &GroupName,
        selection: MemberSelection,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<GroupRead, Rejection> {
        let whole = || Query::Group(group.clone());
        let part = match selection {
            MemberSelection::Leader => GroupPart::Leader,
            MemberSelection::Outline => GroupPart::Outline,
            MemberSelection::Page(cursor) if self.has_group_pages() => {
                return self.page(partition, group, cursor, kind, deadline).await;
            }
            MemberSelection::Page(_) | MemberSelection::All => {
                return self.first_page(partition, whole(), kind, deadline).await;
            }
        };

        let query = if self.has_group_pages() { Query::GroupPart(group.clone(), part) } else { whole() };
        let mut read = self.first_page(partition, query, kind, deadline).await?;
        read.view.narrow_to(part);
        Ok(read)
    }

    pub(super) fn has_group_pages(&self) -> bool {
        self.machine_version() >= version::GROUP_PAGES
    }

    async fn page(
        &self,
        partition: &PartitionId,
        group: &GroupName,
        cursor: Option<PageCursor>,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<GroupRead, Rejection> {
        let query = |as_of, after| Query::Members(Box::new(MembersQuery { group: group.clone(), as_of, after }));
        if let Some(cursor) = cursor
            && cursor.lineage == self.lineage(partition)?
            && let QueryResult::Members(Some(page)) =
                Box::pin(self.read_view(partition, &query(Some(cursor.last_event), cursor.after), deadline)).await?
        {
            return Ok(GroupRead::of_page(*page, cursor));
        }
        self.first_page(partition, query(None, MemberId(0)), kind, deadline).await
    }

    async fn first_page(
        &self,
        partition: &PartitionId,
        query: Query,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<GroupRead, Rejection> {
        let Read { answer, stale_ms, revision: _ } = self.read(partition, query, kind, deadline).await?;
        match answer {
            QueryResult::Group(view) => Ok(GroupRead::complete(*view, stale_ms)),
            QueryResult::Members(Some(page)) => {
                let (revision, last_event, lineage) =
                    (page.view.revision, page.view.last_event, self.lineage(partition)?);
                Ok(GroupRead::of_page(
                    *page,
                    PageCursor { after: MemberId(0), revision, stale_ms, last_event, lineage },
                ))
            }
            _ => Err(unexpected_reply("reading a group")),
        }
    }
}
