//! A handle of one map.

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;

use crate::client::{Client, RequestId};
use crate::error::Error;
use crate::group::Group;
use crate::handle::Handle;
use crate::lock::LockGuard;
use crate::member::Member;
use crate::operations::Class;
use crate::queue::Task;
use crate::types::{Consistency, Replication, Revision, Term};
pub use pages::{Page, Pages};
pub use types::{Changed, Entry, Found, MapEvent, MapEventKind, Part};
pub use watch::MapWatch;

mod pages;
mod types;
mod watch;

/// A handle of one map: keys with values of bytes, each with the revision that last changed it. Cheap to clone; holds
/// nothing by itself.
///
/// All operations but [`Map::watch`] and [`Map::drop_map`] travel over one stream that the client's handles share, so many
/// may be under way at once. Each ends within [`crate::ClientOptions::timeout`]; a write of which nothing was heard is sent
/// again under the same request id until then, and applied once (D11).
///
/// ```no_run
/// # async fn example(client: coterie_client::Client) -> Result<(), coterie_client::Error> {
/// let map = client.map("settings");
/// map.put("mode", "fast").await?;
/// // Compare and set: only if nobody has changed it since it was read.
/// while let Some(entry) = map.get("mode").await? {
///     let next = [&entry.value[..], b"er"].concat();
///     if map.put_if("mode", next, entry.revision).await?.is_some() {
///         break;
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Map {
    of: Handle,
    fence: Option<Fence>,
}

/// Shows that whoever writes leads a group, or holds a lock or a task (S39); see [`Map::fenced`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence(v1::Fence);

impl Fence {
    /// Of the leader of this term ([`crate::Member::guard`]).
    pub fn leader(group: &Group, term: Term) -> Self {
        let (group, partition_group) = group.address();
        Self(v1::Fence { group, partition_group, token: term.0, ..v1::Fence::default() })
    }

    /// Of the holder of this lock.
    pub fn holder(guard: &LockGuard) -> Self {
        let (lock, partition_group) = guard.address();
        Self(v1::Fence { lock, partition_group, token: guard.token().0, ..v1::Fence::default() })
    }

    /// Of the holder of this task. Each entry remembers the last task that wrote it, and refuses earlier attempts of that: what a
    /// task makes is written under a key of its own, and instead of deleting it writes an empty value.
    pub fn task(task: &Task) -> Self {
        let (group, partition_group) = task.group().address();
        let token = u64::from(task.attempt());
        Self(v1::Fence { group, partition_group, token, task: task.id(), lock: String::new() })
    }
}

impl Member {
    /// The fence of this member's term, for [`Map::fenced`]; `None` unless it leads right now.
    pub fn fence(&self) -> Option<Fence> {
        self.guard().map(|term| Fence::leader(self.group(), term))
    }
}

impl LockGuard {
    /// The fence of this holder, for [`Map::fenced`].
    pub fn fence(&self) -> Fence {
        Fence::holder(self)
    }
}

impl Task {
    /// The fence of this attempt, for [`Map::fenced`]; see [`Fence::task`].
    pub fn fence(&self) -> Fence {
        Fence::task(self)
    }
}

impl Map {
    pub(crate) fn new(client: Client, name: String) -> Self {
        Self { of: Handle::new(client, name), fence: None }
    }

    /// The same name in another partition group (D15).
    #[must_use]
    pub fn in_partition_group(&self, partition_group: &str) -> Self {
        Self { of: self.of.in_partition_group(partition_group), fence: self.fence.clone() }
    }

    /// A handle whose writes carry this request id: repeats the one write that was answered [`Error::Unknown`], so that it
    /// is applied once (D11). Use it for that one write only.
    #[must_use]
    pub fn with_request(&self, request: RequestId) -> Self {
        Self { of: self.of.with_request(request), fence: self.fence.clone() }
    }

    /// A handle whose writes show a fence. Once the map has seen a newer one of the same group or lock, they fail with
    /// `stale_term`: so a former leader changes nothing, whatever it still believes (S39). Others who write without a fence are
    /// not asked for one.
    ///
    /// ```no_run
    /// # async fn example(member: coterie_client::Member, map: coterie_client::Map) -> Result<(), coterie_client::Error> {
    /// if let Some(fence) = member.fence() {
    ///     map.fenced(fence).put("plan", "mine").await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn fenced(&self, fence: Fence) -> Self {
        Self { fence: Some(fence), ..self.clone() }
    }

    fn fence(&self) -> Option<v1::Fence> {
        self.fence.clone().map(|Fence(fence)| fence)
    }

    /// The map's name.
    pub fn name(&self) -> &str {
        &self.of.name
    }

    /// The client that this handle was made by.
    pub fn client(&self) -> &Client {
        &self.of.client
    }

    /// The entry of this key, linearizable; `None` if there is none.
    pub async fn get(&self, key: &str) -> Result<Option<Entry>, Error> {
        Ok(self.read(key, Consistency::Linearizable).await?.entry)
    }

    /// The entry of this key, and how fresh that is.
    pub async fn read(&self, key: &str, consistency: Consistency) -> Result<Found, Error> {
        let (map, partition_group) = self.address();
        let consistency = v1::Consistency::from(consistency).into();
        let request = v1::GetEntryRequest { map, partition_group, key: key.to_owned(), consistency };
        match self.of.client.operations().read(Request::Get(request)).await? {
            Response::Get(found) => Ok(found.into()),
            _ => Err(Error::Protocol { missing: "entry" }),
        }
    }

    /// Sets a key, whatever it was. Makes the map if there is none. Keys have 1 to 1,024 bytes, values up to 1 MiB.
    pub async fn put(&self, key: &str, value: impl Into<Bytes>) -> Result<Changed, Error> {
        self.set(key, value.into(), 0, false).await
    }

    /// Sets a key that is not there; `None` if it is, and then nothing changed.
    pub async fn put_if_absent(&self, key: &str, value: impl Into<Bytes>) -> Result<Option<Changed>, Error> {
        met(self.set(key, value.into(), 0, true).await)
    }

    /// Sets a key if it was last changed at this revision ([`Entry::revision`]); `None` if it was changed or removed since,
    /// and then nothing changed. Revision 0 means that the key must not exist.
    pub async fn put_if(
        &self,
        key: &str,
        value: impl Into<Bytes>,
        revision: Revision,
    ) -> Result<Option<Changed>, Error> {
        met(self.set(key, value.into(), revision.0, revision.0 == 0).await)
    }

    /// Removes a key. One that is not there is no error: [`Changed::previous`] is `None`.
    pub async fn delete(&self, key: &str) -> Result<Changed, Error> {
        self.remove(key, 0).await
    }

    /// Removes a key if it was last changed at this revision; `None` if it was changed or removed since, and then nothing
    /// changed. Revision 0 means that the key must not exist, so nothing is removed.
    pub async fn delete_if(&self, key: &str, revision: Revision) -> Result<Option<Changed>, Error> {
        if revision.0 == 0 {
            // A read, because an older sidecar ignores `if_absent` of a delete and would remove the entry.
            let found = self.read(key, Consistency::Linearizable).await?;
            return Ok(found.entry.is_none().then(|| Changed::new(found.revision.0, 0)));
        }
        met(self.remove(key, revision.0).await)
    }

    /// The entries whose keys begin with `prefix` (empty: all), in the order of the keys, page by page. Each page is
    /// linearizable by itself; what changes between two of them may show.
    pub fn list(&self, prefix: impl Into<String>) -> Pages {
        Pages::new(self.clone(), prefix.into())
    }

    /// What there is under keys that begin with `prefix` (empty: all), then every change, in order; resumes by itself after
    /// a broken connection. Must be called within a Tokio runtime.
    pub fn watch(&self, prefix: impl Into<String>) -> MapWatch {
        MapWatch::start(self.clone(), prefix.into(), String::new())
    }

    /// Every change after the one with this [`MapEvent::id`]; a resync comes first if that is too long ago (D17).
    pub fn watch_after(&self, prefix: impl Into<String>, id: impl Into<String>) -> MapWatch {
        MapWatch::start(self.clone(), prefix.into(), id.into())
    }

    /// Makes the map if there is none, and says how it is replicated. Only needed where that is to be otherwise than its partition group
    /// has it. Fails with `exists_differently` if there is one that is replicated otherwise.
    pub async fn create(&self, replication: Replication) -> Result<Replication, Error> {
        let (map, partition_group) = self.address();
        let mut wire = self.of.client.maps();
        let call = |request| async move { wire.create(request).await };
        let request = self.of.request.unwrap_or_else(RequestId::mint);
        let message = v1::CreateMapRequest { map, partition_group, replication: Some(replication.into()) };
        let made = self.of.client.write(call, message, request).await?;
        Ok(made.replication.unwrap_or_default().into())
    }

    /// Removes the map and all that is in it; its watches end. A later put makes it again. Without a fence it forgets who has
    /// guarded it. Not repeated by itself.
    pub async fn drop_map(&self) -> Result<Revision, Error> {
        let (map, partition_group) = self.address();
        let mut wire = self.of.client.maps();
        let call = |request| async move { wire.drop(request).await };
        let request = self.of.request.unwrap_or_else(RequestId::mint);
        let message = v1::DropMapRequest { map, partition_group, fence: self.fence() };
        let dropped = self.of.client.write(call, message, request).await?;
        Ok(Revision(dropped.revision))
    }

    async fn set(&self, key: &str, value: Bytes, if_revision: u64, if_absent: bool) -> Result<Changed, Error> {
        let (map, partition_group) = self.address();
        let class = Class::Call(value.len());
        let key = key.to_owned();
        let fence = self.fence();
        let request = Request::Put(v1::PutRequest { map, partition_group, key, value, if_revision, if_absent, fence });
        match self.of.client.operations().write(request, self.of.request, class).await? {
            Response::Put(written) => Ok(Changed::new(written.revision, written.previous_revision)),
            _ => Err(Error::Protocol { missing: "revision" }),
        }
    }

    async fn remove(&self, key: &str, if_revision: u64) -> Result<Changed, Error> {
        let (map, partition_group) = self.address();
        let (key, fence) = (key.to_owned(), self.fence());
        let request =
            Request::Delete(v1::DeleteEntryRequest { map, partition_group, key, if_revision, if_absent: false, fence });
        match self.of.client.operations().write(request, self.of.request, Class::Call(0)).await? {
            Response::Delete(written) => Ok(Changed::new(written.revision, written.previous_revision)),
            _ => Err(Error::Protocol { missing: "revision" }),
        }
    }

    pub(crate) fn address(&self) -> (String, String) {
        self.of.address()
    }
}

/// Whether the condition of a write was met.
fn met(written: Result<Changed, Error>) -> Result<Option<Changed>, Error> {
    match written {
        Ok(changed) => Ok(Some(changed)),
        Err(Error::Refused(refusal)) if refusal.code == "revision_mismatch" => Ok(None),
        Err(error) => Err(error),
    }
}
