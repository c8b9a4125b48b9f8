//! Sends the requests of `object_store`, and records when their bytes move.
//!
//! Its own client always follows redirects, tries addresses in turn, and cannot tell a slow link
//! from a stall.

use std::convert::Infallible;
use std::error::Error;
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream;
use http::header::{CONTENT_LENGTH, PROXY_AUTHORIZATION, USER_AGENT};
use http::{HeaderValue, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::connector::Connector;

type Body = UnsyncBoxBody<Bytes, Infallible>;

const AGENT: HeaderValue = HeaderValue::from_static(concat!("rdb/", env!("CARGO_PKG_VERSION")));

/// A body is handed to the connection in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;

/// Socket buffers hide the progress of the last pieces. Up to this many get a second each.
const BUFFERED_PIECES_MAX: u64 = 48;

/// An HTTP client whose clones share one record of activity.
#[derive(Clone, Debug)]
pub(crate) struct Transport {
    client: Client<Connector, Body>,
    connector: Connector,
    /// Locked, because the connection's task updates it.
    activity: Arc<Mutex<Activity>>,
}

#[derive(Debug, Default)]
struct Activity {
    until: Option<Instant>,
    dial_error: Option<String>,
}

impl Transport {
    pub(crate) fn new(connector: Connector) -> Self {
        let mut client = Client::builder(TokioExecutor::new());
        let client = client.pool_timer(TokioTimer::new()).build(connector.clone());
        Self { client, connector, activity: Arc::default() }
    }

    /// Returns until when bytes have moved, or may still move out of the socket's buffer.
    pub(super) fn active_until(&self) -> Option<Instant> {
        self.activity.lock().until
    }

    /// Returns why the last attempt to connect has failed, unless bytes have moved since.
    pub(super) fn dial_error(&self) -> Option<String> {
        self.activity.lock().dial_error.clone()
    }

    fn record_activity(&self, buffered_pieces: u64) {
        let draining = Duration::from_secs(buffered_pieces.min(BUFFERED_PIECES_MAX));
        *self.activity.lock() =
            Activity { until: Some(Instant::now() + draining), dial_error: None };
    }

    fn record_failure(&self, error: legacy::Error) -> HttpError {
        let Some(cause) = error.source().filter(|_| error.is_connect()) else {
            return retryable(error);
        };
        self.activity.lock().dial_error = Some(cause.to_string());
        HttpError::new(HttpErrorKind::Connect, error)
    }

    fn metered_body(&self, mut bytes: Bytes) -> Body {
        let transport = self.clone();
        let pieces = iter::from_fn(move || {
            (!bytes.is_empty()).then(|| bytes.split_to(PIECE_BYTES.min(bytes.len())))
        });
        let frames = pieces.zip(0..).map(move |(piece, earlier)| {
            transport.record_activity(earlier);
            Ok(Frame::data(piece))
        });
        StreamBody::new(stream::iter(frames)).boxed_unsync()
    }

    fn metered_response(&self, response: Response<Incoming>) -> HttpResponse {
        self.record_activity(0);
        let transport = self.clone();
        response.map(|body| {
            HttpResponseBody::new(body.map_err(retryable).map_frame(move |frame| {
                transport.record_activity(0);
                frame
            }))
        })
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut head, body) = request.into_parts();
        head.headers.entry(USER_AGENT).or_insert(AGENT);
        if let Some(credentials) = self.connector.proxy_authorization(&head.uri) {
            head.headers.insert(PROXY_AUTHORIZATION, credentials);
        }

        let bytes = body.collect().await?.to_bytes();
        let body = if bytes.len() <= PIECE_BYTES {
            Full::new(bytes).boxed_unsync()
        } else {
            head.headers.insert(CONTENT_LENGTH, bytes.len().into());
            self.metered_body(bytes)
        };

        let response = self.client.request(Request::from_parts(head, body)).await;
        Ok(self.metered_response(response.map_err(|error| self.record_failure(error))?))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Every request may be repeated, because only one writer uses an object's name.
fn retryable(error: impl Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Request, error)
}
