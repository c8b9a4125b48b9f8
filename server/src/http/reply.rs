//! Builds HTTP responses. The whole body is in memory, unless it is an endless stream.

use std::io;

use api::outcome::Value;
use api::row::{LeaseId, Lifetime};
use api::service::{Found, Route, WriteResult, Written};
use api::wire::error::Format;
use api::wire::headers;
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use runtime::account::{Account, OutOfMemory};
use runtime::budget::{Reservation, Reserved};
use serde::Serialize;

use crate::http::error::HttpError;
use crate::http::header;
use crate::metrics::requests::OK;

/// One JSON value per line.
pub(crate) const JSON_LINES: &str = "application/x-ndjson";

/// Whether the response to a write may include the row's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shown {
    Yes,
    /// The principal may not read the row, so the result has [`Value::Omitted`] instead.
    Withheld,
}

/// A response.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The label `code` in metrics.
    pub(crate) code: &'static str,
    /// The body's share of the memory budget, until it is sent.
    reservation: Reservation,
    /// An endless body, which replaces `body`.
    stream: Option<Body>,
}

impl Reply {
    /// A response without a body.
    pub(crate) fn bare(status: StatusCode) -> Self {
        Self {
            status,
            headers: HeaderMap::with_capacity(headers::USUAL),
            body: Bytes::new(),
            code: OK,
            reservation: Reservation::default(),
            stream: None,
        }
    }

    /// A 200 response with a body of this media type.
    pub(crate) fn new(media_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..Self::bare(StatusCode::OK) }.with(CONTENT_TYPE, media_type)
    }

    /// A 200 response that lasts until its client disconnects or its stream fails.
    pub(crate) fn endless(media_type: &'static str, stream: Body) -> Self {
        Self { stream: Some(stream), ..Self::bare(StatusCode::OK) }.with(CONTENT_TYPE, media_type)
    }

    pub(crate) fn text(status: StatusCode, text: impl Into<Bytes>) -> Self {
        Self::new("text/plain; charset=utf-8", text).status(status)
    }

    pub(crate) fn status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(crate) fn json(body: &impl Serialize) -> Self {
        Self::new("application/json", serde_json::to_vec(body).expect("a reply is plain data"))
    }

    /// Like [`Self::json`], for results that may be far larger than a page. Escapes can make them
    /// six times as long, so the body is measured and reserved first.
    pub(crate) fn large_json(
        body: &impl Serialize,
        account: &Account,
    ) -> Result<Self, OutOfMemory> {
        let mut length = ByteCount(0);
        serde_json::to_writer(&mut length, body).expect("a reply is plain data");
        if !account.cover(account.prepaid_bytes() + length.0) {
            return Err(OutOfMemory);
        }
        let mut json = Vec::with_capacity(length.0);
        serde_json::to_writer(&mut json, body).expect("a reply is plain data");
        Ok(Self::new("application/json", json))
    }

    pub(crate) fn lines(lines: impl IntoIterator<Item: Serialize>) -> Self {
        let mut body = Vec::new();
        for line in lines {
            serde_json::to_writer(&mut body, &line).expect("a reply is plain data");
            body.push(b'\n');
        }
        Self::new(JSON_LINES, body)
    }

    /// A 404 for a row that does not exist. That is a normal result, so metrics count it as `ok`.
    pub(crate) fn missing_row(text: &'static str, format: Format) -> Self {
        Self { code: OK, ..HttpError::not_found(text).reply(format) }
    }

    pub(crate) fn with(mut self, name: HeaderName, value: &'static str) -> Self {
        self.headers.insert(name, HeaderValue::from_static(value));
        self
    }

    /// Adds the header if there is a number.
    pub(crate) fn with_number(mut self, name: HeaderName, number: Option<u64>) -> Self {
        if let Some(number) = number {
            self.headers.insert(name, header::unindexed(number));
        }
        self
    }

    fn with_lease(mut self, lease: Option<LeaseId>) -> Self {
        if let Some(Ok(id)) = lease.map(|id| HeaderValue::try_from(id.to_string())) {
            self.headers.insert(header::LEASE, id);
        }
        self
    }

    /// Forbids caching.
    pub(crate) fn private(self) -> Self {
        self.with(CACHE_CONTROL, "no-store")
    }

    /// Adds the headers for a row's location and version.
    pub(crate) fn with_row(mut self, route: Option<&Route>, version: u64) -> Self {
        route.into_iter().for_each(|route| header::insert_route(&mut self.headers, route));
        self.headers.insert(header::VERSION, header::unindexed(version));
        self
    }

    /// Like [`Self::with_row`] for a read. Also adds the row's lifetime and lineage.
    pub(crate) fn with_found(self, Found { row, route }: &Found) -> Self {
        let Some(row) = row else { return self.with_row(route.as_ref(), 0) };
        self.with_row(route.as_ref(), row.version)
            .with_number(header::TTL_MS, row.ttl_ms)
            .with_lease(row.lease())
            .with_number(header::CREATED, row.lineage.map(|lineage| lineage.created))
            .with_number(header::WRITES, row.lineage.map(|lineage| lineage.writes))
    }

    /// Echoes the lifetime that a successful write requested. Without the echo, the Rust client of
    /// 0.6.0 fails the write.
    pub(crate) fn echo(self, lifetime: Lifetime, result: &WriteResult) -> Self {
        match lifetime {
            _ if matches!(result, WriteResult::Mismatch { .. }) => self,
            Lifetime::Forever => self,
            Lifetime::Ttl(ms) => self.with_number(header::TTL_MS, Some(ms)),
            Lifetime::Lease(id) => self.with_lease(Some(id)),
        }
    }

    /// Like [`Self::with_row`] for a write. Also marks a replay, and says why a value is missing.
    pub(crate) fn with_written(self, written: &Written, shown: Shown) -> Self {
        let reply = self.with_row(written.route.as_ref(), written.result.version());
        match (shown, written.result.value()) {
            (Shown::Withheld, _) => reply.with(header::VALUE, "withheld"),
            (Shown::Yes, Value::Omitted) => reply.with(header::REPLAY_VALUE, "omitted"),
            (Shown::Yes, _) => reply,
        }
        .replay(written.replay)
    }

    pub(crate) fn replay(self, replay: bool) -> Self {
        if replay { self.with(header::REPLAY, "true") } else { self }
    }

    /// Reserves memory for the body until it is sent, with [`Account::settle`].
    pub(crate) fn reserve(self, account: &Account, writes: bool) -> Result<Self, HttpError> {
        Ok(Self { reservation: account.settle(self.body.len(), writes)?, ..self })
    }
}

impl IntoResponse for Reply {
    fn into_response(self) -> Response {
        let mut response = match self.stream {
            Some(stream) => Response::new(stream),
            None if self.reservation.is_empty() => Response::new(self.body.into()),
            None => {
                let body = Reserved { bytes: self.body, reservation: self.reservation };
                Response::new(Bytes::from_owner(body).into())
            }
        };
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

/// Counts what is written to it.
struct ByteCount(usize);

impl io::Write for ByteCount {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::Applied;
    use runtime::budget::MemoryBudget;

    use super::*;

    #[test]
    fn response_over_budget_fails_a_read_but_never_a_write() {
        let budget = MemoryBudget::new(200_000);
        let respond = |writes| {
            let reply = Reply::text(StatusCode::OK, "v".repeat(100_000));
            reply.reserve(&Account::new(&budget, 1), writes).map(Reply::into_response)
        };
        let held = [respond(false).unwrap(), respond(false).unwrap()];
        assert_eq!(respond(false).unwrap_err().applied, Applied::No);
        assert!(respond(true).is_ok());
        drop(held);
        assert!(respond(false).is_ok());
    }
}
