//! Lists the entries of a map page by page.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt};
use serde::Serialize;

use super::Map;
use super::expiry::Expiry;
use super::types::Entry;
use crate::clock::time_from_ms;
use crate::error::Error;
use crate::types::{Consistency, Revision};

/// How often [`Pages::all`] starts a listing. A map that changes faster than a replica can keep its view fails each time.
const LISTINGS_MAX: usize = 5;

/// One page of a map's entries, in key order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Page {
    /// The entries. A listing without entries has one empty page.
    pub entries: Vec<Entry>,
    /// The partition's revision when the first page was read.
    pub revision: Revision,
    /// For a stale read, the time since the replica last heard from its leader. Otherwise zero.
    pub stale_for: Duration,
    /// What ends the entries, by key. A permanent entry is not listed. `None` without [`Pages::with_expiries`], and until
    /// the cluster's upgrade from the previous release has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiries: Option<BTreeMap<String, Expiry>>,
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
    with_expiries: bool,
    next: Cursor,
}

enum Cursor {
    Start,
    /// The next page starts after this key, in this view.
    After {
        key: String,
        view: String,
    },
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
    /// All pages show the map at one revision. If the map has changed and that view is lost, as after a failover, the
    /// next page fails with `revision_mismatch`. [`Pages::all`] then starts again by itself.
    pub fn list(&self, prefix: impl Into<String>) -> Pages {
        let (consistency, next) = (Consistency::Linearizable, Cursor::Start);
        Pages { map: self.clone(), prefix: prefix.into(), limit: 0, consistency, with_expiries: false, next }
    }
}

impl Pages {
    /// Sets the maximum number of entries per page, 1 to 1,000. Default: 100. A page also ends after 1 MiB.
    #[must_use]
    pub fn page_size(mut self, entries: u32) -> Self {
        self.limit = entries;
        self
    }

    /// Sets the consistency of the listing. Default: linearizable.
    #[must_use]
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Also reads what ends each entry, into [`Page::expiries`].
    #[must_use]
    pub fn with_expiries(mut self) -> Self {
        self.with_expiries = true;
        self
    }

    /// Returns the next page, or `None` after the last. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Page, Error>> {
        StreamExt::next(self).await
    }

    /// Reads all remaining pages and collects their entries in memory. If it has read from the first page, it starts
    /// again when the view is lost.
    pub async fn all(mut self) -> Result<Vec<Entry>, Error> {
        let mut restarts = if matches!(self.next, Cursor::Start) { LISTINGS_MAX - 1 } else { 0 };
        let mut entries = Vec::new();
        while let Some(page) = self.next().await {
            match page {
                Err(error) if error.code() == "revision_mismatch" && restarts > 0 => {
                    (self.next, restarts) = (Cursor::Start, restarts - 1);
                    entries.clear();
                }
                page => entries.append(&mut page?.entries),
            }
        }
        Ok(entries)
    }

    fn fetch(&self, after: String, view: String) -> BoxFuture<'static, Result<v1::ListEntriesResponse, Error>> {
        let (map, partition_group) = self.map.address();
        let request = v1::ListEntriesRequest {
            map,
            partition_group,
            prefix: self.prefix.clone(),
            after,
            limit: self.limit,
            consistency: v1::Consistency::from(self.consistency).into(),
            fence: self.map.fence(),
            view,
            expiries: self.with_expiries,
        };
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
        loop {
            match &mut self.next {
                Cursor::Start => self.next = Cursor::Loading(self.fetch(String::new(), String::new())),
                Cursor::After { key, view } => {
                    let (key, view) = (std::mem::take(key), std::mem::take(view));
                    self.next = Cursor::Loading(self.fetch(key, view));
                }
                Cursor::Loading(loading) => {
                    let response = ready!(loading.as_mut().poll(context));
                    self.next = Cursor::End;
                    let response = response?;
                    if let Some(last) = response.entries.last().filter(|_| response.more) {
                        self.next = Cursor::After { key: last.key.clone(), view: response.view.clone() };
                    }
                    return Poll::Ready(Some(Ok(page(response, self.with_expiries))));
                }
                Cursor::End => return Poll::Ready(None),
            }
        }
    }
}

fn page(response: v1::ListEntriesResponse, with_expiries: bool) -> Page {
    let v1::ListEntriesResponse { entries, revision, stale_ms, view, expiries, .. } = response;
    let expiries = expiries.into_iter().map(|expiry| {
        let ttl = (expiry.ttl_ms > 0).then(|| Duration::from_millis(expiry.ttl_ms));
        (expiry.key, Expiry { at: time_from_ms(expiry.expires_ms), ephemeral: expiry.ephemeral, ttl })
    });

    Page {
        entries: entries.into_iter().map(Into::into).collect(),
        revision: Revision(revision),
        stale_for: Duration::from_millis(stale_ms),
        expiries: (with_expiries && !view.is_empty()).then(|| expiries.collect()),
    }
}
