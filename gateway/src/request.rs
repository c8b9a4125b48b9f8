//! Buffers a client's request so that it can be sent more than once.
//!
//! The request has the same id at every node: the time of its first attempt and a random number.
//! The cluster applies an id at most once, and rejects an id that is too old to be deduplicated.
//!
//! A short body is buffered. A long one is streamed, and cannot be sent again once a node has
//! begun to read it.

use std::time::Duration;

use api::limits::ETCD_REQUEST_BYTES_MAX;
use api::timeline::Timeline;
use api::wire::headers::{self, CLUSTER, PROXY_HOST, PROXY_REPEAT, PROXY_REQUEST};
use api::wire::{dkv, etcd, gateway, kv};
use bytes::Bytes;
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use hyper::body::{Body as _, Frame};
use hyper::header::{CONNECTION, EXPECT, HOST, HeaderValue, ORIGIN, TRANSFER_ENCODING};
use hyper::http::uri::{Authority, PathAndQuery, Scheme};
use hyper::{HeaderMap, Method, Request, Uri};
use linger::Arriving;
use runtime::budget::{MemoryBudget, Reservation};
use tokio::time::timeout;
use tokio_stream::StreamExt;

use crate::Body;
use crate::buffer::Buffer;
use crate::error::{self, GatewayError};

/// The longest body that can be sent to a second node.
const REPEATED_BYTES_MAX: u64 = 1 << 20;

/// The same for etcd's API. Its largest request grows by a third in base64, and has field names.
const ETCD_REPEATED_BYTES_MAX: u64 = ETCD_REQUEST_BYTES_MAX as u64 * 3 / 2;

/// The longest body that is sent on the shared stream. A longer one would delay other requests.
const MULTIPLEXED_BYTES_MAX: usize = 32 << 10;

/// The timeout for receiving a body from a client. It equals that of a node.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for a node's response. It exceeds `limits.request_timeout`, which is at most 10 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);

/// A client's request that has no response yet.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: PendingBody,
}

#[derive(Debug)]
enum PendingBody {
    /// A buffered body. All attempts share its bytes.
    Buffered(Bytes),
    /// A body that can be sent only once. It is `None` after it was passed to a node.
    Streamed(Option<Body>),
}

impl PendingRequest {
    /// Receives a request from the proxy. The body is streamed if it does not fit into `budget`.
    pub(crate) async fn receive(
        request: Request<Arriving>,
        budget: &MemoryBudget,
    ) -> Result<Self, GatewayError> {
        let (head, body) = request.into_parts();
        let is_etcd = etcd::is_route(head.uri.path());
        let bytes_max = if is_etcd { ETCD_REPEATED_BYTES_MAX } else { REPEATED_BYTES_MAX };
        let body = match timeout(BODY_TIMEOUT, PendingBody::read(body, bytes_max, budget)).await {
            Ok(Ok(body)) => body,
            Ok(Err(_)) => return Err(error::INCOMPLETE_BODY),
            Err(_) => return Err(error::SLOW_BODY),
        };

        let mut headers = head.headers;
        headers.remove(PROXY_HOST);
        if (is_etcd || headers.contains_key(ORIGIN))
            && let Some(host) = headers.get(HOST).cloned()
        {
            headers.insert(PROXY_HOST, host);
        }
        // These headers apply to one hop only, or are expressed differently in HTTP/2.
        for hop_header in [CONNECTION, EXPECT, HOST, TRANSFER_ENCODING] {
            headers.remove(hop_header);
        }

        headers.remove(PROXY_REQUEST);
        headers.remove(PROXY_REPEAT);
        Ok(Self { method: head.method, uri: node_uri(head.uri), headers, body })
    }

    /// Gives the request an id made of the time and a random number, unless it has one. Every
    /// attempt thus carries the same id (H7).
    pub(crate) fn ensure_id(&mut self, now_ms: impl FnOnce() -> u64) {
        self.headers.entry(PROXY_REQUEST).or_insert_with(|| {
            let id = format!("{}-{:032x}", now_ms(), rand::random::<u128>());
            id.try_into().expect("digits are ASCII")
        });
    }

    /// Makes older clusters reject the request, even if its client knows no timeline (Y12).
    pub(crate) fn raise_timeline(&mut self, newest: Timeline) {
        let own = self.headers.get(CLUSTER).and_then(Timeline::from_header);
        if own.is_none_or(|own| own.number < newest.number) {
            self.headers.insert(CLUSTER, newest.to_string().try_into().expect("digits are ASCII"));
        }
    }

    /// Marks the request as a retry of an attempt that a node may have executed, or still may.
    pub(crate) fn mark_repeat(&mut self) {
        self.headers.insert(PROXY_REPEAT, HeaderValue::from_static("true"));
    }

    /// Builds the HTTP request for one attempt. Returns `None` if the body cannot be sent again.
    pub(crate) fn request(&mut self) -> Option<Request<Body>> {
        let body = match &mut self.body {
            PendingBody::Buffered(body) => Body::new(Full::new(body.clone())),
            PendingBody::Streamed(body) => body.take()?,
        };
        let mut request = Request::new(body);
        request.method_mut().clone_from(&self.method);
        request.uri_mut().clone_from(&self.uri);
        request.headers_mut().clone_from(&self.headers);
        Some(request)
    }

    /// Builds a message for the shared stream. Returns `None` if the body is long or streamed.
    pub(crate) fn stream_message(&self) -> Option<gateway::Request> {
        let PendingBody::Buffered(body) = &self.body else { return None };
        (body.len() <= MULTIPLEXED_BYTES_MAX).then(|| gateway::Request {
            number: 0,
            cancel: 0,
            method: self.method.to_string(),
            path: self.uri.path_and_query().map_or("/", PathAndQuery::as_str).to_owned(),
            headers: headers::written(&self.headers),
            body: body.clone(),
        })
    }

    /// Returns the timeout of one attempt, which includes the time to receive a streamed body.
    pub(crate) fn attempt_timeout(&self) -> Duration {
        match self.body {
            PendingBody::Buffered(_) => RESPONSE_TIMEOUT,
            PendingBody::Streamed(_) => BODY_TIMEOUT + RESPONSE_TIMEOUT,
        }
    }

    /// Whether the body can be sent any number of times.
    pub(crate) fn is_buffered(&self) -> bool {
        matches!(self.body, PendingBody::Buffered(_))
    }

    /// Whether the body is still available for another attempt.
    pub(crate) fn can_be_sent(&self) -> bool {
        !matches!(self.body, PendingBody::Streamed(None))
    }

    /// Takes back the body of a request that was never sent.
    pub(crate) fn take_back(&mut self, request: Request<Body>) {
        if let PendingBody::Streamed(body) = &mut self.body {
            *body = Some(request.into_body());
        }
    }
}

impl PendingBody {
    /// Buffers a body of up to `bytes_max`, and streams any other.
    async fn read(
        mut body: Arriving,
        bytes_max: u64,
        budget: &MemoryBudget,
    ) -> hyper::Result<Self> {
        let length = body.size_hint();
        if length.lower() > bytes_max {
            return Ok(Self::Streamed(Some(Body::new(body))));
        }

        let mut reservation = Reservation::default();
        if length.exact().is_some_and(|bytes| budget.grow(&mut reservation, bytes)) {
            let bytes = body.collect().await?.to_bytes();
            return Ok(Self::Buffered(Bytes::from_owner(Buffer { bytes, reservation })));
        }

        let mut begun: Buffer = Buffer::default();
        while let Some(frame) = body.frame().await.transpose()? {
            let Ok(data) = frame.into_data() else { continue };
            let fits = (begun.bytes.len() + data.len()) as u64 <= bytes_max;
            if !fits || !begun.add(&data, budget) {
                let begun = [Bytes::from_owner(begun), data].map(|data| Ok(Frame::data(data)));
                let all = tokio_stream::iter(begun).chain(BodyStream::new(body));
                return Ok(Self::Streamed(Some(Body::new(StreamBody::new(all)))));
            }
        }
        Ok(Self::Buffered(Bytes::from_owner(begun)))
    }
}

/// Whether the path is that of a gRPC call. The request's headers do not matter.
pub(crate) fn is_grpc(uri: &Uri) -> bool {
    [kv::PACKAGE_PATH, dkv::PATH].iter().any(|path| uri.path().starts_with(path))
        || etcd::is_grpc(uri.path())
}

/// Adds the scheme and authority that HTTP/2 requires.
fn node_uri(uri: Uri) -> Uri {
    let mut parts = uri.into_parts();
    parts.scheme = Some(Scheme::HTTPS);
    parts.authority = Some(Authority::from_static("node"));
    parts.path_and_query.get_or_insert(PathAndQuery::from_static("/"));
    Uri::from_parts(parts).expect("scheme, authority and path are set")
}
