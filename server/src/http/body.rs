//! Reads a request body, within limits on length, time and memory.
//!
//! A declared length over the limit is rejected before anything is read. A body without a declared
//! length is cut off at the limit. Memory is reserved as bytes arrive, not as they are declared.

use api::service::ErrorCode;
use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use runtime::budget::{MemoryBudget, Priority, Reservation};
use tokio::time::timeout;

use crate::http::error::HttpError;
use crate::options::{Options, body_bytes_max};

/// A request is held as its body, and as its command in a write queue.
pub(crate) const BODY_COPIES: usize = 2;

/// The kind of a body, which determines its size limit.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// A request in JSON, where a value may be escaped.
    Json,
    /// A row's raw value.
    Value,
    /// A step of a bulk load in JSON, whose values may exceed the node's limit.
    Load,
}

/// Reads all of `body` and charges it to `budget`.
pub(crate) async fn receive(
    mut body: Body,
    budget: &MemoryBudget,
    kind: Kind,
    options: &Options,
) -> Result<(Bytes, Reservation), HttpError> {
    let time = options.timeouts.body;
    let (value, bytes_max) = match kind {
        Kind::Json => (options.value_bytes_max, options.body_bytes_max()),
        Kind::Value => (options.value_bytes_max, options.value_bytes_max),
        Kind::Load => (options.etcd_bytes_max(), body_bytes_max(options.etcd_bytes_max())),
    };
    // Parsing JSON makes another copy.
    let copies = BODY_COPIES + usize::from(!matches!(kind, Kind::Value));

    let too_long = || {
        let text = format!("at most {bytes_max} bytes, enough for a value of {value} bytes");
        HttpError::too_large(&format!("request body too large: {text}"), bytes_max)
    };
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_long());
    }

    let mut reservation = Reservation::default();
    let mut first = Bytes::new();
    let mut all = BytesMut::new();
    let collect = async {
        while let Some(frame) = body.frame().await {
            let frame =
                frame.map_err(|_| HttpError::bad_request("the request body is incomplete"))?;
            // Trailers are ignored.
            let Some(data) = frame.into_data().ok().filter(|data| !data.is_empty()) else {
                continue;
            };

            let length = first.len() + all.len() + data.len();
            if length > bytes_max {
                return Err(too_long());
            }
            if !budget.cover(&mut reservation, copies * length, Priority::Urgent) {
                return Err(HttpError::too_many_large_requests());
            }

            if first.is_empty() && all.is_empty() {
                first = data;
                continue;
            }
            if all.is_empty() {
                all.extend_from_slice(&std::mem::take(&mut first));
            }
            all.extend_from_slice(&data);
        }
        // Most bodies are one piece, which needs no copy.
        Ok((if all.is_empty() { first } else { all.freeze() }, reservation))
    };

    timeout(time, collect).await.unwrap_or_else(|_| {
        let text = format!("the request body did not arrive within {time:?}");
        let error = HttpError::new(StatusCode::REQUEST_TIMEOUT, ErrorCode::BodyTimeout, text);
        Err(HttpError { retryable: true, ..error })
    })
}
