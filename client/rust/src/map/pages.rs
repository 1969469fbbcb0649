//! Lists the entries of a map page by page.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt};
use serde::Serialize;

use super::Map;
use super::types::Entry;
use crate::error::Error;
use crate::types::{Consistency, Revision};

/// One page of a map's entries, in key order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Page {
    /// The entries. A listing without entries has one empty page.
    pub entries: Vec<Entry>,
    /// The partition's revision at the time of the read.
    pub revision: Revision,
    /// For a stale read, the time since the replica last heard from its leader. Otherwise zero.
    pub stale_for: Duration,
}

/// A [`Stream`] of pages, returned by [`Map::list`]. It reads each page on demand, and ends after the last page or an
/// error.
///
/// ```no_run
/// # async fn example(map: coterie_client::Map) -> Result<(), coterie_client::Error> {
/// let mut pages = map.list("user/").page_size(1_000);
/// while let Some(page) = pages.next().await {
///     for entry in page?.entries {
///         println!("{}: {} bytes", entry.key, entry.value.len());
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct Pages {
    map: Map,
    prefix: String,
    limit: u32,
    consistency: Consistency,
    next: Cursor,
}

enum Cursor {
    /// The next page starts after this key.
    After(String),
    /// The request for the next page is in flight.
    Loading(BoxFuture<'static, Result<v1::ListEntriesResponse, Error>>),
    End,
}

impl std::fmt::Debug for Pages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages").field("map", &self.map.name()).field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl Map {
    /// Lists the entries whose keys start with `prefix`, in key order. An empty prefix lists all entries.
    ///
    /// Each page is a separate linearizable read, so later pages may reflect concurrent changes.
    pub fn list(&self, prefix: impl Into<String>) -> Pages {
        let (consistency, next) = (Consistency::Linearizable, Cursor::After(String::new()));
        Pages { map: self.clone(), prefix: prefix.into(), limit: 0, consistency, next }
    }
}

impl Pages {
    /// Sets the maximum number of entries per page, 1 to 1,000. Default: 100. A page also ends after 1 MiB.
    #[must_use]
    pub fn page_size(mut self, entries: u32) -> Self {
        self.limit = entries;
        self
    }

    /// Sets the consistency of each page. Default: linearizable.
    #[must_use]
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Returns the next page, or `None` after the last. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Page, Error>> {
        StreamExt::next(self).await
    }

    /// Reads all remaining pages and collects their entries in memory.
    pub async fn all(mut self) -> Result<Vec<Entry>, Error> {
        let mut entries = Vec::new();
        while let Some(page) = self.next().await {
            entries.append(&mut page?.entries);
        }
        Ok(entries)
    }

    fn fetch(&self, after: String) -> BoxFuture<'static, Result<v1::ListEntriesResponse, Error>> {
        let (map, partition_group) = self.map.address();
        let consistency = v1::Consistency::from(self.consistency).into();
        let (prefix, limit) = (self.prefix.clone(), self.limit);
        let request = v1::ListEntriesRequest { map, partition_group, prefix, after, limit, consistency };
        let operations = self.map.client().operations().clone();
        Box::pin(async move {
            match operations.read(Request::List(request)).await? {
                Response::List(page) => Ok(page),
                _ => Err(Error::Protocol { missing: "page" }),
            }
        })
    }
}

impl Stream for Pages {
    type Item = Result<Page, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            match &mut this.next {
                Cursor::After(after) => {
                    let after = std::mem::take(after);
                    this.next = Cursor::Loading(this.fetch(after));
                }
                Cursor::Loading(loading) => {
                    let Poll::Ready(response) = loading.as_mut().poll(context) else { return Poll::Pending };
                    this.next = Cursor::End;
                    let v1::ListEntriesResponse { entries, more, revision, stale_ms } = response?;
                    if let Some(last) = entries.last().filter(|_| more) {
                        this.next = Cursor::After(last.key.clone());
                    }
                    return Poll::Ready(Some(Ok(Page {
                        entries: entries.into_iter().map(Into::into).collect(),
                        revision: Revision(revision),
                        stale_for: Duration::from_millis(stale_ms),
                    })));
                }
                Cursor::End => return Poll::Ready(None),
            }
        }
    }
}
