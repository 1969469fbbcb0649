//! The entry points of [`Client`]: handles to primitives, and the cluster's status. The type itself is defined in
//! [`crate::connection`], below the handles that contain it.

use crate::catalog::ListOptions;
use crate::connection::Client;
use crate::error::Error;
use crate::group::Group;
use crate::lock::Lock;
use crate::lock::share::{ReadWriteLock, Semaphore};
use crate::map::Map;
use crate::status::Status;
use crate::types::GroupInfo;

impl Client {
    /// Returns a handle to the named group in the default partition group. Sends no request. All handles with the same
    /// name refer to the same group.
    pub fn group(&self, name: impl Into<String>) -> Group {
        Group::new(self.clone(), name.into())
    }

    /// Returns a handle to the named map in the default partition group. Sends no request: the first put creates the
    /// map.
    pub fn map(&self, name: impl Into<String>) -> Map {
        Map::new(self.clone(), name.into())
    }

    /// Returns a handle to the named lock in the default partition group. Sends no request.
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        Lock::new(self.clone(), name.into())
    }

    /// Returns a handle to the named lock as a semaphore with `of` permits. Sends no request.
    pub fn semaphore(&self, name: impl Into<String>, of: u32) -> Semaphore {
        Semaphore::new(self.lock(name), of)
    }

    /// Returns a handle to the named lock as a lock for many readers or one writer. Sends no request.
    pub fn read_write_lock(&self, name: impl Into<String>) -> ReadWriteLock {
        ReadWriteLock::new(self.lock(name))
    }

    /// Lists all groups, sorted by partition group and name.
    pub async fn groups(&self) -> Result<Vec<GroupInfo>, Error> {
        self.groups_in("").await
    }

    /// Lists the groups of one partition group, sorted by name.
    pub async fn groups_in(&self, partition_group: &str) -> Result<Vec<GroupInfo>, Error> {
        self.list_groups(&ListOptions { partition_group: partition_group.to_owned(), prefix: String::new() }).await
    }

    /// Returns the state of the cluster as this sidecar sees it. Fails at once if the sidecar is unreachable.
    pub async fn status(&self) -> Result<Status, Error> {
        Ok(self.read_status().await?.into())
    }

    /// Returns the partition group that serves requests that name none. Empty if the sidecar does not report one.
    pub async fn default_partition_group(&self) -> Result<String, Error> {
        Ok(self.read_status().await?.default_partition_group)
    }

    /// Returns the quotas of the partition groups, with their usage.
    ///
    /// # Errors
    /// As for [`Client::status`].
    pub async fn quotas(&self) -> Result<Vec<crate::status::QuotaUsage>, Error> {
        Ok(self.read_status().await?.quotas.into_iter().map(Into::into).collect())
    }

    /// Returns the slow disks, links, CPUs and DNS lookups of the members.
    ///
    /// # Errors
    /// As for [`Client::status`].
    pub async fn slow_parts(&self) -> Result<Vec<crate::status::SlowPart>, Error> {
        Ok(self.read_status().await?.slow_parts.into_iter().map(Into::into).collect())
    }

    /// Returns the members whose wall clocks differ from those of the majority.
    ///
    /// # Errors
    /// As for [`Client::status`].
    pub async fn wrong_clocks(&self) -> Result<Vec<crate::status::WrongClock>, Error> {
        Ok(self.read_status().await?.wrong_clocks.into_iter().map(Into::into).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_missing_sidecar_is_reported_as_unreachable() {
        let client = Client::connect("unix:/nonexistent/coterie.sock").expect("well formed");
        let error = client.group("workers").create(None).await.expect_err("no sidecar listens");
        assert_eq!(error.code(), "unreachable", "{error}");
    }
}
