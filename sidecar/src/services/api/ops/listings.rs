//! Listings of groups, maps, locks and queues, across partition groups.
//!
//! The cursor is the path of the last item: `partition-group/name`, or `partition-group/group/name` for a queue.

use coterie_core::command::listing::{self, ListItem, ListKind, ListQuery};
use coterie_core::{ErrorCode, GroupName, PartitionGroupName, Rejection, validate};
use coterie_proto::v1;

use super::groups::FIRST_PAGE;
use super::{OperationClass, Ops, Result, page_limit, unexpected_reply};
use crate::base::rejections::invalid;
use crate::routing::router::listing::ALL_GROUPS;
use crate::services::api::call::ParsedMetadata;
use crate::services::api::convert;

/// The fields that all listings share.
struct ListRequest {
    kind: ListKind,
    partition_group: String,
    prefix: String,
    after: String,
    limit: u32,
}

impl Ops {
    /// Lists groups. Without a limit and without pages, it lists all of them.
    pub async fn list(&self, call: ParsedMetadata, request: v1::ListGroupsRequest) -> Result<v1::ListGroupsResponse> {
        let v1::ListGroupsRequest { partition_group, prefix, after, limit, paged } = request;
        let kind = if paged { ListKind::PagedGroups } else { ListKind::Groups };
        let request = ListRequest { kind, partition_group, prefix, after, limit };
        let page = self.list_page("list", call, request, |partition_group, item| {
            let group = |view| convert::group(&view, &partition_group);
            match item {
                ListItem::Group(view) => Some(group(view)),
                ListItem::LargeGroup(view) => Some(v1::Group { next_page: FIRST_PAGE.to_owned(), ..group(view) }),
                _ => None,
            }
        });
        let (groups, next_after) = page.await?;
        Ok(v1::ListGroupsResponse { groups, more: !next_after.is_empty(), next_after })
    }

    /// Lists maps.
    pub async fn list_maps(&self, call: ParsedMetadata, request: v1::ListMapsRequest) -> Result<v1::ListMapsResponse> {
        let v1::ListMapsRequest { partition_group, prefix, after, limit } = request;
        let request = ListRequest { kind: ListKind::Maps, partition_group, prefix, after, limit };
        let page = self.list_page("list_maps", call, request, |partition_group, item| match item {
            ListItem::Map(name, entries) => Some(v1::MapSummary { name: name.0, partition_group, entries }),
            _ => None,
        });
        let (maps, next_after) = page.await?;
        Ok(v1::ListMapsResponse { maps, more: !next_after.is_empty(), next_after })
    }

    /// Lists the locks that are held.
    pub async fn list_locks(
        &self,
        call: ParsedMetadata,
        request: v1::ListLocksRequest,
    ) -> Result<v1::ListLocksResponse> {
        let v1::ListLocksRequest { partition_group, prefix, after, limit } = request;
        let request = ListRequest { kind: ListKind::Locks, partition_group, prefix, after, limit };
        let page = self.list_page("list_locks", call, request, |partition_group, item| match item {
            ListItem::Lock(view) => Some(convert::lock(view, partition_group)),
            _ => None,
        });
        let (locks, next_after) = page.await?;
        Ok(v1::ListLocksResponse { locks, more: !next_after.is_empty(), next_after })
    }

    /// Lists the queues of one group, or of all.
    pub async fn list_queues(
        &self,
        call: ParsedMetadata,
        request: v1::ListQueuesRequest,
    ) -> Result<v1::ListQueuesResponse> {
        let v1::ListQueuesRequest { partition_group, prefix, after, limit, group } = request;
        let kind = ListKind::Queues((!group.is_empty()).then_some(GroupName(group)));
        let request = ListRequest { kind, partition_group, prefix, after, limit };
        let page = self.list_page("list_queues", call, request, |partition_group, item| match item {
            ListItem::Queue(id, status, revision) => Some(convert::queue(id, status, partition_group, revision)),
            _ => None,
        });
        let (queues, next_after) = page.await?;
        Ok(v1::ListQueuesResponse { queues, more: !next_after.is_empty(), next_after })
    }

    /// Returns one page and the next page's cursor, which is empty after the last page.
    async fn list_page<T>(
        &self,
        op: &'static str,
        call: ParsedMetadata,
        request: ListRequest,
        convert: fn(String, ListItem) -> Option<T>,
    ) -> Result<(Vec<T>, String)> {
        self.run(op, call, OperationClass::Ordinary, async |caller| {
            let ListRequest { kind, partition_group, prefix, after, limit } = request;
            validate::label("prefix", &prefix)?;
            if let ListKind::Queues(Some(group)) = &kind {
                validate::name("group", group.as_str())?;
            }
            let limit = if kind == ListKind::Groups && limit == ALL_GROUPS { limit } else { page_limit(limit)? };
            let mut groups = self.partition_groups(&partition_group)?;
            let (first, after) = parse_cursor(&after, &kind, &groups)?;
            groups.retain(|(name, _)| *name >= first);
            let mut query = ListQuery { kind, prefix, after, limit };
            let (mut items, mut more) = (Vec::new(), false);
            for (name, partitions) in groups {
                if name != first {
                    query.after = Default::default();
                }

                // A listing of all partition groups shows those that this sidecar may read.
                if partition_group.is_empty() && !self.backend().router.may_read(&name, caller.deadline).await? {
                    continue;
                }
                let page = match self.backend().router.list(&name, partitions, &query, caller.deadline).await {
                    // The access was withdrawn just now.
                    Err(rejection) if rejection.code == ErrorCode::Forbidden && partition_group.is_empty() => continue,
                    page => page?,
                };
                items.extend(page.items.into_iter().map(|item| (name.0.clone(), item)));
                if limit != ALL_GROUPS {
                    (items, more) = listing::page(items.into_iter(), limit, |(_, item)| item.bytes());
                }
                more |= page.more;
                if more {
                    break;
                }
            }
            let next = items.last().filter(|_| more).map(|(name, item)| cursor(name, item)).unwrap_or_default();
            let items: Option<Vec<T>> = items.into_iter().map(|(name, item)| convert(name, item)).collect();
            Ok((items.ok_or_else(unexpected_reply)?, next))
        })
        .await
    }

    /// Returns the named partition group, or all of them in order, each with its number of partitions.
    fn partition_groups(&self, wanted: &str) -> Result<Vec<(PartitionGroupName, u32)>> {
        validate::label("partition_group", wanted)?;
        let mut all = self.backend().router.partition_groups()?;
        if !wanted.is_empty() && !all.iter().any(|(name, _)| name.as_str() == wanted) {
            let names: Vec<&str> = all.iter().map(|(name, _)| name.as_str()).collect();
            let message = format!("partition_group: there is no `{wanted}`; there is: {}", names.join(", "));
            return Err(Rejection::new(ErrorCode::PartitionGroupUnknown, message));
        }
        all.retain(|(name, _)| wanted.is_empty() || name.as_str() == wanted);
        Ok(all)
    }
}

fn cursor(partition_group: &str, item: &ListItem) -> String {
    match item.key() {
        ("", name) => format!("{partition_group}/{name}"),
        (group, name) => format!("{partition_group}/{group}/{name}"),
    }
}

/// Parses a cursor into a partition group and a key. Leading parts may be omitted where the request allows only one
/// value.
fn parse_cursor(
    text: &str,
    kind: &ListKind,
    groups: &[(PartitionGroupName, u32)],
) -> Result<(PartitionGroupName, (String, String))> {
    if text.is_empty() {
        return Ok(Default::default());
    }
    validate::prefix("after", text)?;
    let mut parts = text.rsplit('/');
    let name = parts.next();
    let group = match kind {
        ListKind::Queues(group) => parts.next().or(group.as_ref().map(GroupName::as_str)),
        _ => Some(""),
    };
    let only = groups.first().filter(|_| groups.len() == 1).map(|(name, _)| name.as_str());
    match (parts.next().or(only), group, name, parts.next()) {
        (Some(first), Some(group), Some(name), None) => Ok((first.into(), (group.to_owned(), name.to_owned()))),
        _ => Err(invalid("after", format_args!("is `{text}`; give `next_after` of the previous page"))),
    }
}
