//! The methods of [`Client`] that return entries. [`Kv`](crate::Kv) supersedes most of them.

use bytes::Bytes;

use crate::calls::Range;
use crate::entry::{Count, Entries, Entry, ListOptions, Listing};
use crate::error::Error;
use crate::handle::Client;
use crate::keys::Keys;
use crate::request::Payload;

impl Client {
    /// Reads a text row with its TTL, lease and revisions. Superseded by
    /// [`Kv::get`](crate::Kv::get).
    #[doc(hidden)]
    pub async fn entry(&self, collection: &str, key: &str) -> Result<Option<Entry>, Error> {
        self.read_entry(collection, Payload { key: Some(key), ..Payload::default() }).await
    }

    /// Looks up a value like [`Self::get_value`], with its TTL, lease and revisions.
    pub async fn value_entry(&self, collection: &str, value: &str) -> Result<Option<Entry>, Error> {
        self.read_entry(collection, Payload { value: Some(value), ..Payload::default() }).await
    }

    async fn read_entry<'r>(
        &self,
        collection: &'r str,
        payload: Payload<'r>,
    ) -> Result<Option<Entry>, Error> {
        let response = self.read("get", collection, payload).await?;
        let key = Bytes::from(response.body.key);
        let value = response.body.value.into();
        Ok((!key.is_empty()).then_some(Entry { key, value, ..response.attributes }))
    }

    /// Reads a row as it was at `revision`. Superseded by
    /// [`Get::revision`](crate::kv::Get::revision).
    #[doc(hidden)]
    pub async fn entry_at(
        &self,
        collection: &str,
        key: &str,
        revision: u64,
    ) -> Result<Option<Entry>, Error> {
        self.kv(collection).get(key).revision(revision).await
    }

    /// Returns one page of the rows whose keys are in `range`. Superseded by
    /// [`Scan::page`](crate::kv::Scan::page).
    #[doc(hidden)]
    pub async fn entries(
        &self,
        collection: &str,
        range: Range<'_>,
        revision: Option<u64>,
    ) -> Result<Entries, Error> {
        let options = ListOptions { revision, ..ListOptions::default() };
        let Listing { rows, cursor, revision, .. } = self.list(collection, range, options).await?;
        Ok(Entries { rows, cursor, revision })
    }

    /// Returns one page, with keys grouped by a delimiter or without values. Superseded by
    /// [`Scan::page`](crate::kv::Scan::page).
    #[doc(hidden)]
    pub async fn list(
        &self,
        collection: &str,
        range: Range<'_>,
        options: ListOptions<'_>,
    ) -> Result<Listing, Error> {
        let mut scan = self.kv(collection).scan(range.keys()).revision(options.revision);
        if let Some(delimiter) = options.delimiter {
            scan = scan.delimiter(delimiter);
        }
        if options.keys_only {
            scan = scan.keys_only();
        }
        scan.page_size(range.limit).cursor(range.cursor).page().await
    }

    /// Counts the rows whose keys are in `range`, ignoring its limit and cursor. Superseded by
    /// [`Kv::count`](crate::Kv::count).
    #[doc(hidden)]
    pub async fn count(
        &self,
        collection: &str,
        range: Range<'_>,
        revision: Option<u64>,
    ) -> Result<Count, Error> {
        self.kv(collection).count(range.keys()).revision(revision).await
    }

    /// Writes any bytes, and returns the version. Superseded by [`Kv::put`](crate::Kv::put).
    #[doc(hidden)]
    pub async fn put_bytes(
        &self,
        collection: &str,
        key: &[u8],
        value: &[u8],
    ) -> Result<u64, Error> {
        Ok(self.kv(collection).put(key, value).await?.version)
    }
}

impl Range<'_> {
    fn keys(&self) -> Keys {
        let mut keys = self.prefix.map_or_else(Keys::all, Keys::prefix);
        if !self.start.is_empty() {
            keys = keys.with_start(self.start);
        }
        if let Some(end) = self.end {
            keys = keys.with_end(end);
        }
        keys
    }
}
