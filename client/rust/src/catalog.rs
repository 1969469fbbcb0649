//! Lists the groups, maps, locks and queues of a cluster.

use coterie_proto::v1;
use serde::Serialize;

use crate::connection::Client;
use crate::error::Error;
use crate::lock::{Lock, LockInfo};
use crate::queue::{Queue, QueueInfo};
use crate::types::{Consistency, GroupInfo};

/// The largest page size that a sidecar accepts.
const PAGE_SIZE: u32 = 1_000;

/// Filters a listing.
///
/// A listing is sorted by partition group and name. It is read page by page, so it may reflect concurrent changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListOptions {
    /// Lists only this partition group. Empty: all partition groups.
    pub partition_group: String,
    /// Lists only names that start with this prefix.
    pub prefix: String,
}

/// A map in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MapSummary {
    /// The map's name.
    pub name: String,
    /// The partition group that stores the map.
    pub partition_group: String,
    /// The number of entries.
    pub entries: u64,
}

/// A lock in a listing, or from [`Lock::summary`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LockSummary {
    /// The lock's name.
    pub name: String,
    /// The partition group that stores the lock.
    pub partition_group: String,
    /// The lock's holder and its number of waiters.
    pub info: LockInfo,
    /// The number of shares that are held.
    pub shares: u32,
    /// The permits of those shares, in total.
    pub permits: u64,
}

/// A queue in a listing, or from [`Queue::summary`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct QueueSummary {
    /// The queue's name.
    pub name: String,
    /// The group that the queue belongs to.
    pub group: String,
    /// The partition group that stores the queue.
    pub partition_group: String,
    /// The queue's task and consumer counts.
    pub info: QueueInfo,
    /// The number of tasks that wait for an earlier task of their sequence. They do not count as ready.
    pub blocked: u64,
    /// Whether a task that becomes a dead letter halts its sequence. See [`Queue::configure`].
    pub halt_on_dead_letter: bool,
    /// The number of sequences that wait at a dead letter.
    pub halted_sequences: u64,
}

/// Stored names that look the same but differ in their bytes.
///
/// A set with a single name means that the name differs from the look-alike that a person would type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LookAlikeNames {
    /// `group`, `map`, `lock` or `queue`.
    pub kind: String,
    /// The partition group that stores the names.
    pub partition_group: String,
    /// For queues, the group that they belong to.
    pub group: String,
    /// The names as stored.
    pub names: Vec<String>,
    /// The same names, percent-encoded.
    pub escaped: Vec<String>,
}

impl Client {
    /// Lists groups.
    pub async fn list_groups(&self, options: &ListOptions) -> Result<Vec<GroupInfo>, Error> {
        let mut groups = Vec::new();
        for item in self.list_group_items::<v1::Group>(options).await? {
            let group = self.group(&item.name).in_partition_group(&item.partition_group);
            match group.complete(item, Consistency::Linearizable).await {
                Err(error) if error.code() == "group_unknown" => {}
                read => groups.push(read?),
            }
        }
        Ok(groups)
    }

    /// Lists groups like [`Client::list_groups`], but does not read the members' metadata of a group above 1 MiB.
    pub async fn list_group_outlines(&self, options: &ListOptions) -> Result<Vec<GroupInfo>, Error> {
        self.list_group_items(options).await
    }

    async fn list_group_items<T: From<v1::Group>>(&self, options: &ListOptions) -> Result<Vec<T>, Error> {
        all_pages(|after| async move {
            let ListOptions { partition_group, prefix } = options.clone();
            let message = v1::ListGroupsRequest { partition_group, prefix, after, limit: PAGE_SIZE, paged: true };
            let page = self.read(|request| async move { self.groups_api().list(request).await }, message).await?;
            Ok((page.groups, page.next_after))
        })
        .await
    }

    /// Lists maps.
    pub async fn list_maps(&self, options: &ListOptions) -> Result<Vec<MapSummary>, Error> {
        all_pages(|after| async move {
            let ListOptions { partition_group, prefix } = options.clone();
            let message = v1::ListMapsRequest { partition_group, prefix, after, limit: PAGE_SIZE };
            let page = self.read(|request| async move { self.maps_api().list_maps(request).await }, message).await?;
            Ok((page.maps, page.next_after))
        })
        .await
    }

    /// Lists the locks that are held.
    pub async fn list_locks(&self, options: &ListOptions) -> Result<Vec<LockSummary>, Error> {
        all_pages(|after| async move {
            let ListOptions { partition_group, prefix } = options.clone();
            let message = v1::ListLocksRequest { partition_group, prefix, after, limit: PAGE_SIZE };
            let page = self.read(|request| async move { self.locks_api().list_locks(request).await }, message).await?;
            Ok((page.locks, page.next_after))
        })
        .await
    }

    /// Lists the queues of one group, or of all.
    pub async fn list_queues(&self, group: Option<&str>, options: &ListOptions) -> Result<Vec<QueueSummary>, Error> {
        all_pages(|after| async move {
            let ListOptions { partition_group, prefix } = options.clone();
            let group = group.unwrap_or_default().to_owned();
            let message = v1::ListQueuesRequest { partition_group, prefix, after, limit: PAGE_SIZE, group };
            let page = self.read(|request| async move { self.tasks_api().list_queues(request).await }, message).await?;
            Ok((page.queues, page.next_after))
        })
        .await
    }

    /// Lists stored names that look alike, at most 100 sets.
    pub async fn look_alike_names(&self) -> Result<Vec<LookAlikeNames>, Error> {
        Ok(self.read_status().await?.look_alike_names.into_iter().map(Into::into).collect())
    }
}

impl Lock {
    /// Reads the lock like [`Lock::get`], together with its shares. A [`crate::Semaphore`] and a
    /// [`crate::ReadWriteLock`] are the lock of the same name.
    pub async fn summary(&self, consistency: Consistency) -> Result<LockSummary, Error> {
        Ok(self.read(consistency).await?.into())
    }
}

impl Queue {
    /// Reads the queue like [`Queue::get`], together with its settings, blocked tasks and halted sequences.
    pub async fn summary(&self) -> Result<QueueSummary, Error> {
        Ok(self.read().await?.into())
    }
}

/// Collects all pages. `read` returns the page after a cursor and the next cursor, which is empty on the last page.
async fn all_pages<W, T: From<W>, F>(read: impl Fn(String) -> F) -> Result<Vec<T>, Error>
where
    F: Future<Output = Result<(Vec<W>, String), Error>>,
{
    let (mut items, mut after) = (Vec::new(), String::new());
    loop {
        let (page, next) = read(after).await?;
        items.extend(page.into_iter().map(T::from));
        if next.is_empty() {
            return Ok(items);
        }
        after = next;
    }
}

impl From<v1::MapSummary> for MapSummary {
    fn from(v1::MapSummary { name, partition_group, entries }: v1::MapSummary) -> Self {
        Self { name, partition_group, entries }
    }
}

impl From<v1::Lock> for LockSummary {
    fn from(lock: v1::Lock) -> Self {
        let (name, partition_group) = (lock.name.clone(), lock.partition_group.clone());
        Self { name, partition_group, shares: lock.shares, permits: lock.permits, info: lock.into() }
    }
}

impl From<v1::Queue> for QueueSummary {
    fn from(queue: v1::Queue) -> Self {
        let info = QueueInfo::from(&queue);
        Self {
            name: queue.name,
            group: queue.group,
            partition_group: queue.partition_group,
            info,
            blocked: queue.blocked,
            halt_on_dead_letter: queue.halt_on_dead_letter,
            halted_sequences: queue.halted_sequences,
        }
    }
}

impl From<v1::LookAlikeNames> for LookAlikeNames {
    fn from(v1::LookAlikeNames { kind, partition_group, group, names, escaped }: v1::LookAlikeNames) -> Self {
        Self { kind, partition_group, group, names, escaped }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_listing_follows_the_cursor_past_an_empty_page() {
        let items = all_pages::<u8, u8, _>(|after| async move {
            Ok(match after.as_str() {
                "" => (vec![1, 2], "a".to_owned()),
                "a" => (vec![], "b".to_owned()),
                _ => (vec![3], String::new()),
            })
        });
        assert_eq!(items.await.expect("no page fails"), [1, 2, 3]);
    }
}
