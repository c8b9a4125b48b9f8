//! Body: the bytes of one request, bounded in length, time and memory.
//!
//! A body that says it is too long is refused before a byte of it is kept. One
//! that does not say is cut off at the limit. Memory is taken as bytes come,
//! never as they are promised.

use std::future::poll_fn;
use std::pin::Pin;

use api::budget::{MemoryBudget, Reservation};
use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use hyper::body::Body;
use tokio::time::timeout;

use crate::options::Options;
use crate::refused::Refused;

/// A whole body, and the room it takes.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) bytes: Bytes,
    pub(crate) hold: Reservation,
}

/// Reads all of `body`.
pub(crate) async fn receive(
    mut body: impl Body<Data = Bytes> + Unpin,
    budget: &MemoryBudget,
    options: &Options,
) -> Result<Received, Refused> {
    if body.size_hint().lower() > options.body_bytes_max() as u64 {
        return Err(too_long(options));
    }
    let received = timeout(options.timeouts.body, collect(&mut body, budget, options)).await;
    received.unwrap_or_else(|_| {
        Err(Refused {
            retryable: true,
            ..Refused::new(
                StatusCode::REQUEST_TIMEOUT,
                "body_timeout",
                format!("the request's body did not arrive within {:?}", options.timeouts.body),
            )
        })
    })
}

async fn collect(
    body: &mut (impl Body<Data = Bytes> + Unpin),
    budget: &MemoryBudget,
    options: &Options,
) -> Result<Received, Refused> {
    let bytes_max = options.body_bytes_max();
    let mut hold = Reservation::default();
    let mut first = Bytes::new();
    let mut all = BytesMut::new();
    while let Some(data) = next_data(body).await? {
        if first.len() + all.len() + data.len() > bytes_max {
            return Err(too_long(options));
        }
        if !budget.grow(&mut hold, data.len()) {
            return Err(Refused::busy("busy: too many large requests at once; try again"));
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
    let bytes = if all.is_empty() { first } else { all.freeze() };
    Ok(Received { bytes, hold })
}

/// The next piece of data. Trailers are of no interest.
async fn next_data(body: &mut (impl Body<Data = Bytes> + Unpin)) -> Result<Option<Bytes>, Refused> {
    loop {
        match poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await {
            None => return Ok(None),
            Some(Err(_)) => return Err(Refused::bad_request("the request's body ends early")),
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) if data.is_empty() => {}
                Ok(data) => return Ok(Some(data)),
                Err(_) => {}
            },
        }
    }
}

fn too_long(options: &Options) -> Refused {
    let most = options.body_bytes_max();
    let value = options.value_bytes_max;
    let text = format!("at most {most} bytes, enough for a value of {value} bytes");
    Refused::too_large(&format!("request body too large: {text}"), most)
}
