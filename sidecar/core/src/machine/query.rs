//! Queries: reads of the applied state, which never enter the log.

use std::collections::BTreeSet;

use super::{Machine, group};
use crate::code::Rejection;
use crate::command::listing::{ListItem, ListKind, ListPage, ListQuery};
use crate::command::{Query, QueryResult};
use crate::ids::{ConsumerId, GroupName, LockName, MapName, Primitive, PrimitiveKind, QueueId, Run, TaskId};
use crate::limits::PAGE_ENTRIES_MAX;
use crate::registry::PrimitiveAddress;
use crate::{names, validate};

impl Machine {
    /// Runs a query on the applied state.
    ///
    /// # Errors
    /// `group_unknown`; `invalid_argument` for a registry query outside the management group, a primitive query inside
    /// it, or an invalid field.
    pub fn query(&self, query: &Query) -> Result<QueryResult, Rejection> {
        match query {
            Query::Registry | Query::Run(_) | Query::Primitive(_) => self.check_is_management()?,
            Query::List(list) if matches!(list.kind, ListKind::RecordedMaps(_)) => self.check_is_management()?,
            Query::Revision => {}
            Query::Group(_)
            | Query::Members(_)
            | Query::GroupPart(..)
            | Query::Terms(_)
            | Query::Shards { .. }
            | Query::Groups
            | Query::Entry { .. }
            | Query::FencedEntry { .. }
            | Query::Entries { .. }
            | Query::ViewPage(_)
            | Query::Lock(_)
            | Query::LocksFree
            | Query::Usage(_)
            | Query::NonCanonicalNames
            | Query::List(_)
            | Query::Queue(_)
            | Query::Task { .. }
            | Query::DeadLetters { .. }
            | Query::WaitingTasks { .. }
            | Query::HeldTasks { .. }
            | Query::Schedules { .. }
            | Query::Member { .. } => self.check_holds_primitives()?,
        }
        match query {
            Query::Group(name) => {
                validate::name("group", name.as_str())?;
                let group = self.groups.get(name).ok_or_else(|| group::unknown(name))?;
                let mut view = group.view(self.revision);
                view.suspensions = group.suspensions.iter().map(|(id, it)| (*id, it.reason.clone())).collect();
                Ok(QueryResult::Group(Box::new(view)))
            }
            Query::GroupPart(name, part) => {
                validate::name("group", name.as_str())?;
                let group = self.groups.get(name).ok_or_else(|| group::unknown(name))?;
                Ok(QueryResult::Group(Box::new(group.part_view(*part, self.revision))))
            }
            Query::Members(query) => Ok(QueryResult::Members(self.current_members_page(query)?.map(Box::new))),
            Query::Shards { group, selection } => {
                let found = self.groups.get(group).ok_or_else(|| group::unknown(group))?;
                Ok(QueryResult::Shards(Box::new(found.shards_view(selection, self.revision))))
            }
            Query::Terms(name) if !self.groups.contains_key(name) => Err(group::unknown(name)),
            Query::Terms(name) => Ok(QueryResult::Terms(self.recent_terms(name).to_vec())),
            Query::HeldTasks { queue, consumer, after } => Ok(self.held_tasks(queue, *consumer, *after)),
            Query::Member { group, member } => {
                validate::name("group", group.as_str())?;
                let primitive = self.groups.get(group).ok_or_else(|| group::unknown(group))?;
                let found = member
                    .or(primitive.leader)
                    .and_then(|id| Some((id, primitive.members.get(&id)?.view.sidecar.clone())));
                Ok(QueryResult::Member(found))
            }
            Query::Groups => {
                Ok(QueryResult::Groups(self.groups.values().map(|group| group.view(self.revision)).collect()))
            }
            Query::Registry => Ok(QueryResult::Registry(Box::new(self.registry.with_clients_as_members()))),
            Query::Primitive(address) => Ok(QueryResult::Primitive(self.registry.primitives.get(address).copied())),
            Query::Run(member) => Ok(QueryResult::Run(self.registry.sidecar(member).map(|record| Run(record.run)))),
            Query::Entry { map, key } => Ok(self.entry_with_lifetime(map, key)),
            Query::FencedEntry { map, key, fence } => Ok(match self.maps.has_recorded(map, fence) {
                true => self.entry_with_lifetime(map, key),
                false => QueryResult::FenceUnrecorded,
            }),
            Query::Schedules { queue, after, limit } => {
                validate::page(*limit)?;
                Ok(QueryResult::Schedules(self.schedules.page(queue, after, *limit)))
            }
            Query::Entries { map, prefix, after, limit } => {
                validate::page(*limit)?;
                Ok(QueryResult::Entries(self.maps.page(map, prefix, after, *limit)))
            }
            Query::ViewPage(view) => {
                validate::page(view.limit)?;
                Ok(QueryResult::ViewPage(self.maps.current_view_page(view).map(Box::new)))
            }
            Query::List(list) => validate::page(list.limit).map(|()| QueryResult::List(self.list(list))),
            Query::Usage(primitives) => {
                Ok(QueryResult::Usage(primitives.iter().map(|primitive| self.usage(primitive)).collect()))
            }
            Query::NonCanonicalNames => Ok(QueryResult::NonCanonicalNames(self.non_canonical_locks_and_queues())),
            Query::Lock(name) => Ok(QueryResult::Lock(Box::new(self.lock_view(name)))),
            Query::LocksFree => self.check_locks_free().map(|()| QueryResult::Revision(self.revision)),
            Query::Revision => Ok(QueryResult::Revision(self.revision)),
            Query::Queue(id) => Ok(QueryResult::Queue(self.queues.status(id, self.version))),
            Query::Task { queue, task } => Ok(QueryResult::Task(self.queues.task(queue, *task))),
            Query::WaitingTasks { queue, after, limit } => {
                validate::page(*limit)?;
                Ok(QueryResult::WaitingTasks(self.queues.waiting_tasks(queue, *after, *limit)))
            }
            Query::DeadLetters { queue, after, limit } => {
                validate::page(*limit)?;
                Ok(QueryResult::DeadLetters(self.queues.dead_letters(queue, *after, *limit)))
            }
        }
    }

    fn entry_with_lifetime(&self, map: &MapName, key: &str) -> QueryResult {
        match (self.maps.entry(map, key), self.maps.lifetime(map, key)) {
            (Some(entry), Some(lifetime)) => QueryResult::EndingEntry(Box::new((entry, lifetime))),
            (entry, _) => QueryResult::Entry(entry),
        }
    }

    fn held_tasks(&self, queue: &QueueId, consumer: ConsumerId, after: TaskId) -> QueryResult {
        let Some((mode, held)) = self.queues.held(queue, consumer, after) else { return QueryResult::HeldTasks(None) };
        if mode.reads_details {
            QueryResult::HeldTasksWithDetails(held)
        } else if held.iter().any(|(_, details)| details.due.is_some()) {
            QueryResult::HeldScheduledTasks(
                held.into_iter().map(|(delivery, details)| (delivery, details.due)).collect(),
            )
        } else {
            QueryResult::HeldTasks(Some(held.into_iter().map(|(delivery, _)| delivery).collect()))
        }
    }

    fn list(&self, query: &ListQuery) -> ListPage {
        let start = query.prefix.as_str().max(&query.after.1);
        match &query.kind {
            ListKind::Groups => {
                let groups = self.groups.iter_from(&GroupName::from(start));
                page_by_name(query, groups.map(|(_, group)| ListItem::Group(group.view(self.revision))))
            }
            ListKind::PagedGroups => {
                let groups = self.groups.iter_from(&GroupName::from(start));
                page_by_name(query, groups.map(|(_, group)| group.paged_item(self.version, self.revision)))
            }
            ListKind::Maps => {
                let maps = self.maps.all().iter_from(&MapName::from(start));
                page_by_name(query, maps.map(|(name, map)| ListItem::Map(name.clone(), map.entries().len() as u64)))
            }
            ListKind::Locks => {
                let locks = self.locks.iter_from(&LockName::from(start));
                page_by_name(query, locks.map(|(name, _)| ListItem::Lock(self.lock_view(name))))
            }
            ListKind::Queues(group) => {
                // A schedule creates its queue only with its first task.
                let scheduled = self.schedules.all().keys().map(|(queue, _)| queue);
                let ids = self.queues.all().keys().chain(scheduled).filter(|id| {
                    group.as_ref().is_none_or(|group| *group == id.group)
                        && query.selects((id.group.as_str(), id.queue.as_str()))
                });
                let queues = BTreeSet::from_iter(ids)
                    .into_iter()
                    .map(|id| ListItem::Queue(id.clone(), self.queues.status(id, self.version), self.revision));
                ListPage::first(queues, query.limit)
            }
            ListKind::RecordedMaps(group) => {
                let kind = PrimitiveKind::Map.label();
                let first =
                    PrimitiveAddress { partition_group: group.clone(), kind: kind.to_owned(), name: start.to_owned() };
                let records = self.registry.primitives.iter_from(&first);
                let maps = records
                    .take_while(|(address, _)| address.partition_group == *group && address.kind == kind)
                    .filter(|(_, record)| !record.is_deleted);
                page_by_name(query, maps.map(|(address, _)| ListItem::Map(address.name.as_str().into(), 0)))
            }
        }
    }

    /// Returns whether the partition stores a primitive.
    pub fn contains(&self, primitive: &Primitive) -> bool {
        match primitive.kind {
            PrimitiveKind::Lock => self.locks.contains_key(&LockName::from(&*primitive.name)),
            PrimitiveKind::Group | PrimitiveKind::Map | PrimitiveKind::Queue => self.last_event(primitive).is_some(),
        }
    }

    fn non_canonical_locks_and_queues(&self) -> Vec<(PrimitiveKind, String, String)> {
        let locks = self.locks.keys().map(|name| (PrimitiveKind::Lock, "", name.as_str()));
        let queues = self.queues.all().keys().map(|id| (PrimitiveKind::Queue, id.group.as_str(), id.queue.as_str()));
        let found =
            locks.chain(queues).filter(|(_, _, name)| !names::is_canonical(name)).take(PAGE_ENTRIES_MAX as usize);
        found.map(|(kind, group, name)| (kind, group.to_owned(), name.to_owned())).collect()
    }
}

/// Returns one page of `items`, which are sorted by name and start at the prefix or the cursor, whichever is later.
fn page_by_name(query: &ListQuery, items: impl Iterator<Item = ListItem>) -> ListPage {
    let matching = items.take_while(|item| item.key().1.starts_with(&query.prefix));
    ListPage::first(matching.filter(|item| query.selects(item.key())), query.limit)
}
