//! The handle to a map, and its operations on single keys.

use std::time::Duration;

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;

use crate::clock::limit_ms;
use crate::connection::Client;
use crate::error::Error;
use crate::fence::Fence;
use crate::handle::Handle;
use crate::operations::OperationClass;
use crate::request_id::RequestId;
use crate::types::{Consistency, Replication, Revision};
use types::{Changed, Entry, Found};

pub(crate) mod add;
pub(crate) mod expiry;
pub(crate) mod pages;
pub(crate) mod transaction;
pub(crate) mod types;
pub(crate) mod watch;

/// A handle to a replicated map from string keys to byte values. Each entry carries the revision of its last change.
/// The handle is cheap to clone.
///
/// Reads and writes of entries use the client's shared stream, so many can be in flight at once. Each completes within
/// [`crate::ClientOptions::timeout`]. Until then, a write that gets no response is retried with the same request ID,
/// and the cluster applies it once.
///
/// ```no_run
/// # async fn example(client: coterie_client::Client) -> Result<(), coterie_client::Error> {
/// let map = client.map("settings");
/// map.put("mode", "fast").await?;
/// // Compare-and-set: the put succeeds only if the entry is unchanged since the read.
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
    handle: Handle,
    pub(crate) fence: Option<Fence>,
    lifetime: Lifetime,
}

/// What ends a written entry. The default is a permanent entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Lifetime {
    ttl: Option<Duration>,
    ephemeral: bool,
    /// Whether an ephemeral entry ends only with the sidecar's session.
    outlives_client: bool,
}

impl Map {
    pub(crate) fn new(client: Client, name: String) -> Self {
        Self { handle: Handle::new(client, name), fence: None, lifetime: Lifetime::default() }
    }

    /// Returns a handle to the map of the same name in another partition group.
    #[must_use]
    pub fn in_partition_group(&self, partition_group: &str) -> Self {
        Self { handle: self.handle.in_partition_group(partition_group), ..self.clone() }
    }

    /// Returns a handle whose writes carry this request ID. Use it to retry the one write that returned
    /// [`Error::Unknown`], so that the write is applied once. Do not use the handle for other writes.
    #[must_use]
    pub fn with_request(&self, request: RequestId) -> Self {
        Self { handle: self.handle.with_request(request), ..self.clone() }
    }

    /// Returns a handle whose reads and writes carry a fence.
    ///
    /// Once the map has seen a newer fence of the same group or lock, these calls fail with `stale_term`. So a deposed
    /// leader cannot overwrite what its successor has read or written. Calls without a fence are not checked, nor are
    /// stale reads.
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

    pub(crate) fn fence(&self) -> Option<v1::Fence> {
        self.fence.clone().map(|Fence(fence)| fence)
    }

    /// Returns the map's name.
    pub fn name(&self) -> &str {
        &self.handle.name
    }

    /// Returns the client that created this handle.
    pub fn client(&self) -> &Client {
        &self.handle.client
    }

    /// Reads the entry for `key`; `None` if the key does not exist. The read is linearizable.
    pub async fn get(&self, key: &str) -> Result<Option<Entry>, Error> {
        Ok(self.read(key, Consistency::Linearizable).await?.entry)
    }

    /// Reads like [`Map::get`], and requires a fence.
    ///
    /// # Errors
    /// - `stale_term` if the map has seen a newer fence.
    /// - `invalid_argument` if the handle has no fence.
    pub async fn get_fenced(&self, key: &str) -> Result<Option<Entry>, Error> {
        Ok(self.read_fenced(key).await?.0.entry)
    }

    /// Reads the entry for `key` with the given consistency, and reports how fresh the result is.
    pub async fn read(&self, key: &str, consistency: Consistency) -> Result<Found, Error> {
        Ok(self.get_entry(key, consistency).await?.into())
    }

    async fn get_entry(&self, key: &str, consistency: Consistency) -> Result<v1::GetEntryResponse, Error> {
        let (map, partition_group) = self.address();
        let consistency = v1::Consistency::from(consistency).into();
        let request =
            v1::GetEntryRequest { map, partition_group, key: key.to_owned(), consistency, fence: self.fence() };
        match self.handle.client.operations().read(Request::Get(request)).await? {
            Response::Get(found) => Ok(found),
            _ => Err(Error::Protocol { missing: "entry" }),
        }
    }

    /// Sets `key` unconditionally, and creates the map if it does not exist. A key has 1 to 1,024 bytes, and a value at
    /// most 1 MiB. The entry is permanent, unless the handle comes from [`Map::with_ttl`] or [`Map::ephemeral`].
    pub async fn put(&self, key: &str, value: impl Into<Bytes>) -> Result<Changed, Error> {
        self.set(key, value.into(), None).await
    }

    /// Sets `key` if it does not exist. Otherwise changes nothing and returns `None`.
    pub async fn put_if_absent(&self, key: &str, value: impl Into<Bytes>) -> Result<Option<Changed>, Error> {
        self.put_if(key, value, Revision(0)).await
    }

    /// Sets `key` if its [`Entry::revision`] equals `revision`. Otherwise changes nothing and returns `None`. Revision
    /// 0 requires that the key does not exist.
    pub async fn put_if(
        &self,
        key: &str,
        value: impl Into<Bytes>,
        revision: Revision,
    ) -> Result<Option<Changed>, Error> {
        none_on_mismatch(self.set(key, value.into(), Some(revision)).await)
    }

    /// Deletes `key`. If the key does not exist, the call succeeds and [`Changed::previous`] is `None`.
    pub async fn delete(&self, key: &str) -> Result<Changed, Error> {
        self.remove(key, None).await
    }

    /// Deletes `key` if its [`Entry::revision`] equals `revision`. Otherwise changes nothing and returns `None`.
    /// Revision 0 requires that the key does not exist, so it never deletes anything.
    pub async fn delete_if(&self, key: &str, revision: Revision) -> Result<Option<Changed>, Error> {
        none_on_mismatch(self.remove(key, Some(revision.0)).await)
    }

    /// Creates the map if it does not exist, and returns its replication settings. You need this only to override the
    /// settings of the partition group.
    ///
    /// # Errors
    /// `exists_differently` if the map exists with other replication settings.
    pub async fn create(&self, replication: Replication) -> Result<Replication, Error> {
        let (map, partition_group) = self.address();
        let message = v1::CreateMapRequest { map, partition_group, replication: Some(replication.into()) };
        let create = |request| async move { self.client().maps_api().create(request).await };
        let created = self.client().write(create, message, self.handle.request).await?;
        Ok(created.replication.unwrap_or_default().into())
    }

    /// Deletes the map with all its entries, and ends its watches. A later put creates the map again.
    ///
    /// Without a fence, the map also forgets the fences that it has seen.
    pub async fn drop_map(&self) -> Result<Revision, Error> {
        let (map, partition_group) = self.address();
        let message = v1::DropMapRequest { map, partition_group, fence: self.fence() };
        let drop_map = |request| async move { self.client().maps_api().drop(request).await };
        let dropped = self.client().write(drop_map, message, self.handle.request).await?;
        Ok(Revision(dropped.revision))
    }

    async fn set(&self, key: &str, value: Bytes, at: Option<Revision>) -> Result<Changed, Error> {
        if self.lifetime.ephemeral {
            return self.set_ephemeral(key, value, at).await;
        }
        let (if_revision, if_absent) = (at.map(|revision| revision.0), at == Some(Revision(0)));
        let (map, partition_group) = self.address();
        let bytes = value.len();
        let key = key.to_owned();
        let (fence, ttl_ms, ephemeral) = (self.fence(), self.lifetime.ttl.map(ttl_to_wire), false);
        let put = v1::PutRequest { map, partition_group, key, value, if_revision, if_absent, fence, ttl_ms, ephemeral };
        match self.write(Request::Put(put), bytes).await? {
            Response::Put(written) => Ok(Changed::new(written.revision, written.previous_revision)),
            _ => Err(Error::Protocol { missing: "revision" }),
        }
    }

    async fn remove(&self, key: &str, if_revision: Option<u64>) -> Result<Changed, Error> {
        let (map, partition_group) = self.address();
        let (key, fence) = (key.to_owned(), self.fence());
        let request =
            Request::Delete(v1::DeleteEntryRequest { map, partition_group, key, if_revision, if_absent: false, fence });
        match self.write(request, 0).await? {
            Response::Delete(written) => Ok(Changed::new(written.revision, written.previous_revision)),
            _ => Err(Error::Protocol { missing: "revision" }),
        }
    }

    /// Sends a write that carries values of `bytes`, with this handle's request ID or a new one.
    async fn write(&self, request: Request, bytes: usize) -> Result<Response, Error> {
        self.handle.client.operations().write(request, self.handle.request, OperationClass::Call(bytes)).await
    }

    pub(crate) fn has_request(&self) -> bool {
        self.handle.request.is_some()
    }

    pub(crate) fn address(&self) -> (String, String) {
        self.handle.address()
    }
}

/// Encodes a time to live. One below a millisecond becomes 1, which the sidecar rejects as too short.
fn ttl_to_wire(ttl: Duration) -> u64 {
    limit_ms(Some(ttl))
}

/// Turns a failed revision condition into `None`.
fn none_on_mismatch<T>(written: Result<T, Error>) -> Result<Option<T>, Error> {
    match written {
        Ok(changed) => Ok(Some(changed)),
        Err(Error::Refused(refusal)) if refusal.code == "revision_mismatch" => Ok(None),
        Err(error) => Err(error),
    }
}
