//! Reads a range of rows, as a stream or page by page.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fmt, vec};

use api::limits::RANGE_ROWS_DEFAULT;
use bytes::Bytes;
use futures::Stream;
use futures::future::BoxFuture;
use http::Method;

use super::{Kv, owned, parameter};
use crate::entry::{Entry, Listing};
use crate::error::Error;
use crate::keys::Keys;
use crate::manage::{RestRequest, is_dot_segment};
use crate::request::Payload;

/// A stream of rows in key order. Create it with [`Kv::scan`], and set its options before the
/// first poll.
///
/// The stream fetches a page when the previous one is used up, and each page has the client's full
/// timeout. An error ends the stream.
///
/// All pages of an ordered collection are read at one revision, by default the one that is current
/// at the first page. In a hashed collection each page is a separate read, so the scan is not a
/// snapshot.
#[must_use = "a scan reads only while it is polled"]
pub struct Scan {
    next_page: PageRequest,
    /// How many more rows the stream may yield, if it has a limit.
    remaining: Option<usize>,
    rows: vec::IntoIter<Entry>,
    pending: Option<BoxFuture<'static, Result<Listing, Error>>>,
    has_more_pages: bool,
}

#[derive(Clone, Debug)]
struct PageRequest {
    kv: Kv,
    keys: Keys,
    size: Option<usize>,
    cursor: Option<String>,
    revision: Option<u64>,
    delimiter: Option<Bytes>,
    keys_only: bool,
}

impl Scan {
    pub(super) fn new(kv: Kv, keys: Keys) -> Self {
        let next_page = PageRequest {
            kv,
            keys,
            size: None,
            cursor: None,
            revision: None,
            delimiter: None,
            keys_only: false,
        };
        let rows = vec::IntoIter::default();
        Self { next_page, remaining: None, rows, pending: None, has_more_pages: true }
    }

    /// Ends the scan after this many rows, and fetches no more than that.
    pub fn limit(mut self, rows: impl Into<Option<usize>>) -> Self {
        self.remaining = rows.into();
        self
    }

    /// Leaves the values empty.
    pub fn keys_only(mut self) -> Self {
        self.next_page.keys_only = true;
        self
    }

    /// Reads a past revision, like [`Get::revision`](super::Get::revision).
    pub fn revision(mut self, revision: impl Into<Option<u64>>) -> Self {
        self.next_page.revision = revision.into();
        self
    }

    /// Skips the keys that contain `delimiter` after the prefix, which leaves one level of a tree.
    /// [`Self::page`] reports those keys as [`Listing::prefixes`]. The size of a page counts rows
    /// and common prefixes together.
    ///
    /// # Example
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// let photos = client::Keys::prefix("photos/");
    /// let page = client.kv("files").scan(photos).delimiter("/").page().await?;
    /// println!("{} files and {} folders", page.rows.len(), page.prefixes.len());
    /// # Ok(())
    /// # }
    /// ```
    pub fn delimiter(mut self, delimiter: impl AsRef<[u8]>) -> Self {
        self.next_page.delimiter = Some(owned(delimiter));
        self
    }

    /// Sets the most rows in a page: 1,000 by default, and at most 10,000. A page is also limited
    /// to about 1 MiB.
    pub fn page_size(mut self, rows: impl Into<Option<usize>>) -> Self {
        self.next_page.size = rows.into();
        self
    }

    /// Continues at the [`Listing::cursor`] of a scan with the same keys and options. `None` starts
    /// at the first row. The cursor of another scan fails with the code `bad_cursor`.
    pub fn cursor<'c>(mut self, cursor: impl Into<Option<&'c str>>) -> Self {
        self.next_page.cursor = cursor.into().map(str::to_owned);
        self
    }

    /// Reads one page instead of a stream, with its cursor, revision and common prefixes.
    pub async fn page(self) -> Result<Listing, Error> {
        let request = self.next_page.limited(self.remaining);
        request.send().await
    }
}

impl Stream for Scan {
    type Item = Result<Entry, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let scan = self.get_mut();
        while scan.remaining != Some(0) {
            if let Some(row) = scan.rows.next() {
                scan.remaining = scan.remaining.map(|rows| rows - 1);
                return Poll::Ready(Some(Ok(row)));
            }
            if !scan.has_more_pages {
                break;
            }

            let pending = scan
                .pending
                .get_or_insert_with(|| Box::pin(scan.next_page.limited(scan.remaining).send()));
            let result = ready!(pending.as_mut().poll(context));
            scan.pending = None;
            scan.has_more_pages = result.as_ref().is_ok_and(|page| page.cursor.is_some());
            let page = result?;
            scan.next_page.cursor = page.cursor;
            scan.rows = page.rows.into_iter();
        }
        Poll::Ready(None)
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Scan").field("next_page", &self.next_page).finish_non_exhaustive()
    }
}

impl PageRequest {
    /// Returns a copy that requests at most `rows` rows.
    fn limited(&self, rows: Option<usize>) -> Self {
        let size = rows.map(|rows| rows.min(self.size.unwrap_or(RANGE_ROWS_DEFAULT)));
        Self { size: size.or(self.size), ..self.clone() }
    }

    async fn send(self) -> Result<Listing, Error> {
        let needs_rest = self.revision.is_some() || self.delimiter.is_some();
        if is_dot_segment(self.kv.collection()) && !needs_rest {
            return self.send_command().await;
        }
        let mut query = self.keys.range_bounds();
        query.extend(self.size.map(|size| parameter("limit", size)));
        query.extend(self.cursor.map(|cursor| parameter("cursor", cursor)));
        query.extend(self.kv.read_query(self.revision));
        query.extend(self.delimiter.map(|delimiter| ("delimiter", delimiter)));
        query.extend(self.keys_only.then(|| parameter("keys_only", true)));
        let path = ["kv", self.kv.collection()];
        let request = RestRequest::new("range", Method::GET, &path);
        self.kv.client.manage(RestRequest { byte_query: &query, ..request }).await
    }

    /// Reads the page through `/command`, which reports no versions.
    async fn send_command(&self) -> Result<Listing, Error> {
        let bounds = self.keys.range_bounds();
        let cursor = self.cursor.as_deref();
        let mut payload = Payload { key: Some(""), limit: self.size, cursor, ..Payload::default() };
        for (name, bytes) in &bounds {
            let field = match *name {
                "prefix" => &mut payload.prefix,
                "end" => &mut payload.end,
                _ => &mut payload.key,
            };
            *field = Some(self.kv.text(bytes)?);
        }

        let body = self.kv.client.read("range", self.kv.collection(), payload).await?.body;
        let rows = body.entries.into_iter().map(|row| Entry {
            key: row.key.into(),
            value: if self.keys_only { Bytes::new() } else { row.value.into() },
            ttl: row.ttl_ms.map(Duration::from_millis),
            lease: row.lease,
            ..Entry::default()
        });
        let rows = rows.collect();
        Ok(Listing { rows, prefixes: Vec::new(), cursor: body.cursor, revision: None })
    }
}
