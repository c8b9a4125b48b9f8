//! The requests that read one row, or count rows.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::Method;

use super::{Kv, parameter};
use crate::entry::{Count, Entry};
use crate::error::{Error, absent};
use crate::keys::Keys;
use crate::manage::{RestRequest, is_dot_segment};
use crate::request::Payload;

/// The request of [`Kv::get`].
#[derive(Clone, Debug)]
#[must_use = "a request is sent only when it is awaited"]
pub struct Get {
    pub(super) kv: Kv,
    pub(super) key: Bytes,
    pub(super) revision: Option<u64>,
}

/// The request of [`Kv::count`].
#[derive(Clone, Debug)]
#[must_use = "a request is sent only when it is awaited"]
pub struct CountRows {
    pub(super) kv: Kv,
    pub(super) keys: Keys,
    pub(super) revision: Option<u64>,
}

impl Get {
    /// Reads a past revision of an ordered collection. `None` reads the current state.
    ///
    /// The request fails with the code `compacted` if the history no longer reaches back that far,
    /// `future_revision` if the revision does not exist yet, or `needs_ordered`.
    pub fn revision(self, revision: impl Into<Option<u64>>) -> Self {
        Self { revision: revision.into(), ..self }
    }

    async fn send(self) -> Result<Option<Entry>, Error> {
        let Self { kv, key, revision } = self;
        if is_dot_segment(kv.collection()) && revision.is_none() {
            let payload = Payload { key: Some(kv.text(&key)?), ..Payload::default() };
            return Ok(kv.client.read("get", kv.collection(), payload).await?.entry());
        }
        let path = ["kv", kv.collection()];
        let query = kv.read_query(revision);
        let request = RestRequest::new("get", Method::GET, &path).row(kv.collection(), &key);
        let request = RestRequest { byte_query: &query, ..request };
        let response = absent(kv.client.exchange(request).await)?;
        Ok(response.filter(|response| response.status.is_success()).map(|response| Entry {
            key,
            value: response.body.into(),
            ..Entry::from_headers(&response.headers)
        }))
    }
}

impl IntoFuture for Get {
    type Output = Result<Option<Entry>, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.send())
    }
}

impl CountRows {
    /// Counts at a past revision, like [`Get::revision`].
    pub fn revision(self, revision: impl Into<Option<u64>>) -> Self {
        Self { revision: revision.into(), ..self }
    }

    async fn send(self) -> Result<Count, Error> {
        let mut query = self.keys.range_bounds();
        query.extend(self.kv.read_query(self.revision));
        query.push(parameter("count", true));
        let path = ["kv", self.kv.collection()];
        let request = RestRequest::new("count", Method::GET, &path);
        self.kv.client.manage(RestRequest { byte_query: &query, ..request }).await
    }
}

impl IntoFuture for CountRows {
    type Output = Result<Count, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.send())
    }
}
