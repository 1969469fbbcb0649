//! Entries that end: after a time to live, or with their client.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use serde::Serialize;

use super::transaction::{Change, Condition};
use super::types::{Changed, Found};
use super::{Lifetime, Map, none_on_mismatch, ttl_to_wire};
use crate::clock::time_from_ms;
use crate::error::Error;
use crate::types::{Consistency, Revision};

/// What ends an entry, from [`Map::read_with_expiry`]. The default is a permanent or missing entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Expiry {
    /// When the time to live ends, by the clock of the partition's leader; `None` if the entry has none.
    pub at: Option<SystemTime>,
    /// Whether the entry ends with the client or the sidecar that wrote it.
    pub ephemeral: bool,
    /// The time to live that a touch restarts. Only a listing reports it.
    pub ttl: Option<Duration>,
}

/// The result of [`Map::touch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Touched {
    /// The revision of the entry's last change.
    pub revision: Revision,
    /// The time to live that has begun.
    pub ttl: Duration,
}

impl Map {
    /// Returns a handle whose puts give their entry a time to live of 100 ms to 366 days. The entry is then deleted,
    /// never earlier, unless it is touched or put again. An add through the handle gives the time to live to an entry
    /// that has none.
    ///
    /// ```no_run
    /// # async fn example(map: coterie_client::Map) -> Result<(), coterie_client::Error> {
    /// let hourly = map.with_ttl(std::time::Duration::from_secs(3_600));
    /// if hourly.put_if_absent("alerted", "").await?.is_some() {
    ///     println!("the first alert of this hour");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_ttl(&self, ttl: Duration) -> Self {
        Self { lifetime: Lifetime { ttl: Some(ttl), ..self.lifetime }, ..self.clone() }
    }

    /// Returns a handle whose puts bind their entry to this client. An add through the handle fails with
    /// `invalid_argument`.
    ///
    /// The entry survives a reconnect. It is deleted when the last clone and the last handle of the client are dropped,
    /// when the client stays away from its sidecar for the session timeout, and when the sidecar's session ends.
    #[must_use]
    pub fn ephemeral(&self) -> Self {
        Self { lifetime: Lifetime { ephemeral: true, outlives_client: false, ..self.lifetime }, ..self.clone() }
    }

    /// Returns a handle like [`Map::ephemeral`], whose entries outlive this client and end with the sidecar's session. It is
    /// for a short program that announces its pod, such as a command in a script.
    #[must_use]
    pub fn ephemeral_with_sidecar(&self) -> Self {
        Self { lifetime: Lifetime { ephemeral: true, outlives_client: true, ..self.lifetime }, ..self.clone() }
    }

    /// Reads the entry for `key` like [`Map::read`], together with what ends it.
    pub async fn read_with_expiry(&self, key: &str, consistency: Consistency) -> Result<(Found, Expiry), Error> {
        Ok(with_expiry(self.get_entry(key, consistency).await?))
    }

    /// Reads the entry for `key` like [`Map::get_fenced`], together with what ends it.
    pub async fn read_fenced(&self, key: &str) -> Result<(Found, Expiry), Error> {
        let fence = self.fence().ok_or_else(|| Error::invalid("fence", "is missing; call `fenced` first"))?;
        let (map, partition_group) = self.address();
        let request = v1::GetFencedRequest { map, partition_group, key: key.to_owned(), fence: Some(fence) };
        match self.write(Request::GetFenced(request), 0).await? {
            Response::Get(found) => Ok(with_expiry(found)),
            _ => Err(Error::Protocol { missing: "entry" }),
        }
    }

    /// Restarts the time to live of an entry: `ttl`, else that of this handle, else the entry's own. The value and the
    /// revision stay, and watchers get no event.
    ///
    /// # Errors
    /// `entry_unknown` if the entry has ended, and `invalid_argument` if there is no time to live to restart.
    pub async fn touch(&self, key: &str, ttl: Option<Duration>) -> Result<Touched, Error> {
        self.restart_ttl(key, ttl, None).await
    }

    /// Touches `key` if its [`crate::Entry::revision`] equals `revision`. Otherwise changes nothing and returns `None`.
    ///
    /// # Errors
    /// The same as [`Map::touch`], and `invalid_argument` for revision 0.
    pub async fn touch_if(
        &self,
        key: &str,
        ttl: Option<Duration>,
        revision: Revision,
    ) -> Result<Option<Touched>, Error> {
        if revision.0 == 0 {
            return Err(Error::invalid("revision", "is 0, which no entry has; give that of the entry"));
        }
        none_on_mismatch(self.restart_ttl(key, ttl, Some(revision.0)).await)
    }

    async fn restart_ttl(&self, key: &str, ttl: Option<Duration>, if_revision: Option<u64>) -> Result<Touched, Error> {
        let (map, partition_group) = self.address();
        let (key, ttl_ms, fence) = (key.to_owned(), ttl.or(self.lifetime.ttl).map(ttl_to_wire), self.fence());
        let request = v1::TouchRequest { map, partition_group, key, ttl_ms, if_revision, fence };
        match self.write(Request::Touch(request), 0).await? {
            Response::Touch(v1::TouchResponse { revision, ttl_ms }) => {
                Ok(Touched { revision: Revision(revision), ttl: Duration::from_millis(ttl_ms) })
            }
            _ => Err(Error::Protocol { missing: "time to live" }),
        }
    }

    /// Puts an ephemeral entry. Only a transaction names the entry's owner.
    pub(super) async fn set_ephemeral(&self, key: &str, value: Bytes, at: Option<Revision>) -> Result<Changed, Error> {
        let condition = at.map(|revision| Condition::revision(key, revision));
        let transacted = self.transact(condition, [Change::put(key, value)]).await?;
        let result = transacted.results.first().ok_or(Error::Protocol { missing: "result" })?;
        Ok(Changed { revision: transacted.revision, previous: result.previous })
    }
}

fn with_expiry(found: v1::GetEntryResponse) -> (Found, Expiry) {
    let expiry = Expiry { at: time_from_ms(found.expires_ms), ephemeral: found.ephemeral, ttl: None };
    (found.into(), expiry)
}
