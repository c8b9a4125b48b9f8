//! Sends the requests of `object_store`, and records when their bytes move.
//!
//! Its own client always follows redirects and proxies, and cannot tell a slow link from a stall.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use std::{iter, mem};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream;
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use parking_lot::Mutex;
use reqwest::Body;
use reqwest::header::CONTENT_LENGTH;
use tokio::time::Instant;

/// A body is handed to the connection in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;

/// Socket buffers hide the progress of the last pieces. Up to this many get a second each.
const BUFFERED_PIECES_MAX: u64 = 48;

/// An HTTP client whose clones share one record of activity.
#[derive(Clone, Debug)]
pub(super) struct Transport {
    client: reqwest::Client,
    /// Locked, because the connection's task updates it.
    active_until: Arc<Mutex<Option<Instant>>>,
}

impl Transport {
    pub(super) fn new(client: reqwest::Client) -> Self {
        Self { client, active_until: Arc::default() }
    }

    /// Returns until when bytes have moved, or may still move out of the socket's buffer.
    pub(super) fn active_until(&self) -> Option<Instant> {
        *self.active_until.lock()
    }

    fn record_activity(&self, buffered_pieces: u64) {
        let draining = Duration::from_secs(buffered_pieces.min(BUFFERED_PIECES_MAX));
        *self.active_until.lock() = Some(Instant::now() + draining);
    }

    fn metered_body(&self, mut bytes: Bytes) -> Body {
        let transport = self.clone();
        let pieces = iter::from_fn(move || {
            (!bytes.is_empty()).then(|| bytes.split_to(PIECE_BYTES.min(bytes.len())))
        });
        Body::wrap_stream(stream::iter(pieces.zip(0..).map(move |(piece, earlier)| {
            transport.record_activity(earlier);
            Ok::<_, Infallible>(piece)
        })))
    }

    fn metered_response(&self, mut response: reqwest::Response) -> HttpResponse {
        self.record_activity(0);
        let status = response.status();
        let headers = mem::take(response.headers_mut());

        let transport = self.clone();
        let body = Body::from(response).map_err(retryable).map_frame(move |frame| {
            transport.record_activity(0);
            frame
        });
        let mut response = HttpResponse::new(HttpResponseBody::new(body));
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        response
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut head, body) = request.into_parts();
        let bytes = body.collect().await?.to_bytes();
        let body = if bytes.len() <= PIECE_BYTES {
            bytes.into()
        } else {
            head.headers.insert(CONTENT_LENGTH, bytes.len().into());
            self.metered_body(bytes)
        };

        let request = self.client.request(head.method, head.uri.to_string());
        let response = request.headers(head.headers).body(body).send().await;
        Ok(self.metered_response(response.map_err(retryable)?))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Every request may be repeated, because only one writer uses an object's name.
fn retryable(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Request, error.without_url())
}
