//! Lists the groups, maps, locks and queues of a cluster.

use coterie_proto::v1;

use crate::client::Client;
use crate::error::Error;
use crate::lock::LockInfo;
use crate::queue::QueueInfo;
use crate::types::GroupInfo;

/// The largest page that a sidecar serves.
const PAGE: u32 = 1_000;

/// Narrows a listing. A listing is sorted by partition group and name. It is read in pages, so concurrent changes may show.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListOptions {
    /// Only this partition group. Empty: all.
    pub partition_group: String,
    /// Only names that begin with it.
    pub prefix: String,
}

/// A map in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MapSummary {
    /// Its name.
    pub name: String,
    /// The partition group that stores it.
    pub partition_group: String,
    /// The number of its keys.
    pub entries: u64,
}

/// A held lock in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockSummary {
    /// Its name.
    pub name: String,
    /// The partition group that stores it.
    pub partition_group: String,
    /// Its holder and waiters.
    pub info: LockInfo,
}

/// A queue in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSummary {
    /// Its name.
    pub name: String,
    /// The group that it belongs to.
    pub group: String,
    /// The partition group that stores it.
    pub partition_group: String,
    /// Its task and consumer counts.
    pub info: QueueInfo,
}

/// Stored names that look the same and differ in their bytes. A single name differs from the one that a person would type.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LookAlikeNames {
    /// `group`, `map`, `lock` or `queue`.
    pub kind: String,
    /// The partition group that stores them.
    pub partition_group: String,
    /// For queues, their group.
    pub group: String,
    /// The names as stored.
    pub names: Vec<String>,
    /// The same names, percent-encoded.
    pub escaped: Vec<String>,
}

impl Client {
    /// Lists groups.
    pub async fn list_groups(&self, options: &ListOptions) -> Result<Vec<GroupInfo>, Error> {
        all_pages(|after| async move {
            let (ListOptions { partition_group, prefix }, mut wire) = (options.clone(), self.wire());
            let message = v1::ListGroupsRequest { partition_group, prefix, after, limit: PAGE };
            let mut page = self.read(|request| async move { wire.list(request).await }, message).await?;
            // An older sidecar ignores the prefix.
            page.groups.retain(|group| group.name.starts_with(&options.prefix));
            Ok((page.groups, page.next_after))
        })
        .await
    }

    /// Lists maps.
    pub async fn list_maps(&self, options: &ListOptions) -> Result<Vec<MapSummary>, Error> {
        all_pages(|after| async move {
            let (ListOptions { partition_group, prefix }, mut wire) = (options.clone(), self.maps());
            let message = v1::ListMapsRequest { partition_group, prefix, after, limit: PAGE };
            let page = self.read(|request| async move { wire.list_maps(request).await }, message).await?;
            Ok((page.maps, page.next_after))
        })
        .await
    }

    /// Lists the locks that are held.
    pub async fn list_locks(&self, options: &ListOptions) -> Result<Vec<LockSummary>, Error> {
        all_pages(|after| async move {
            let (ListOptions { partition_group, prefix }, mut wire) = (options.clone(), self.locks());
            let message = v1::ListLocksRequest { partition_group, prefix, after, limit: PAGE };
            let page = self.read(|request| async move { wire.list_locks(request).await }, message).await?;
            Ok((page.locks, page.next_after))
        })
        .await
    }

    /// Lists the queues of one group, or of all.
    pub async fn list_queues(&self, group: Option<&str>, options: &ListOptions) -> Result<Vec<QueueSummary>, Error> {
        all_pages(|after| async move {
            let (ListOptions { partition_group, prefix }, mut wire) = (options.clone(), self.tasks());
            let group = group.unwrap_or_default().to_owned();
            let message = v1::ListQueuesRequest { partition_group, prefix, after, limit: PAGE, group };
            let page = self.read(|request| async move { wire.list_queues(request).await }, message).await?;
            Ok((page.queues, page.next_after))
        })
        .await
    }

    /// Lists stored names that look alike, at most 100 sets.
    pub async fn look_alike_names(&self) -> Result<Vec<LookAlikeNames>, Error> {
        Ok(self.read_status().await?.look_alike_names.into_iter().map(Into::into).collect())
    }
}

/// `read` returns the page after a cursor and the next cursor, which is empty on the last page.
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
        Self { name: lock.name.clone(), partition_group: lock.partition_group.clone(), info: lock.into() }
    }
}

impl From<v1::Queue> for QueueSummary {
    fn from(queue: v1::Queue) -> Self {
        let info = QueueInfo::from(&queue);
        Self { name: queue.name, group: queue.group, partition_group: queue.partition_group, info }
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
