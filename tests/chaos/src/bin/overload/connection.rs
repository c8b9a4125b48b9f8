//! An HTTP/2 connection to a store, for REST and etcd's API.
//!
//! The loads discard their responses without decoding them, to leave the CPU to the nodes.

use std::error::Error;
use std::time::Duration;

use api::wire::etcd::kv_client::KvClient;
use api::wire::etcd::watch_request::RequestUnion;
use api::wire::etcd::{PutRequest, WatchCreateRequest, WatchRequest};
use bytes::{BufMut, Bytes};
use futures::{StreamExt, stream};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use hyper::{HeaderMap, Method, Request};
use prost::Message;
use serde_json::Value;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::{Certificate, Channel, ClientTlsConfig};
use tonic::{Code, Status};
use tower::ServiceExt;

/// The pause before a failed request is retried.
pub(crate) const BACKOFF: Duration = Duration::from_millis(200);

/// The result of a request. Errors are only counted and printed.
pub(crate) type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// What a client needs to reach its store.
#[derive(Clone)]
pub(crate) struct Access {
    /// The proxy, and then the nodes.
    pub(crate) urls: Vec<String>,
    pub(crate) ca: Vec<u8>,
    pub(crate) store: String,
    pub(crate) token: Option<String>,
}

/// A connection that is opened again whenever it has failed. Clones share it.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) channel: Channel,
    pub(crate) store: String,
    headers: HeaderMap,
}

impl Access {
    /// Connects client `n`. Consecutive clients get different endpoints, and client 0 the proxy.
    pub(crate) fn connect(&self, n: usize) -> Connection {
        let url = self.urls.iter().cycle().nth(n).expect("there is an endpoint");
        let ca = Certificate::from_pem(&self.ca);
        let tls = ClientTlsConfig::new().ca_certificate(ca).domain_name("localhost");
        let endpoint = Channel::from_shared(url.clone()).expect("a valid URL");
        let channel = endpoint.tls_config(tls).expect("a valid CA").connect_lazy();
        let mut headers = HeaderMap::new();
        headers.insert("rdb-collection", self.store.parse().expect("an ASCII name"));
        if let Some(token) = &self.token {
            let bearer = format!("Bearer {token}").parse().expect("an ASCII token");
            headers.insert("authorization", bearer);
        }
        Connection { channel, store: self.store.clone(), headers }
    }
}

impl Connection {
    /// Wraps a message for a generated client.
    pub(crate) fn request<M>(&self, message: M) -> tonic::Request<M> {
        let mut request = tonic::Request::new(message);
        *request.metadata_mut() = MetadataMap::from_headers(self.headers.clone());
        request
    }

    /// Sends a request, and returns the unread body of a successful response.
    pub(crate) async fn send(&self, method: Method, path: &str, body: Body) -> Outcome<Body> {
        let mut request = Request::builder().method(method).uri(path);
        if path.starts_with("/etcdserverpb.") {
            request = request.header("content-type", "application/grpc").header("te", "trailers");
        }
        let mut request = request.body(body)?;
        request.headers_mut().extend(self.headers.clone());
        let (head, body) = self.channel.clone().oneshot(request).await?.into_parts();
        check_grpc_status(&head.headers)?;
        if !head.status.is_success() {
            let text = body.collect().await?.to_bytes();
            return Err(format!("{}: {}", head.status, String::from_utf8_lossy(&text)).into());
        }
        Ok(body)
    }

    /// Sends a REST request without a body, and parses the response.
    pub(crate) async fn rest(&self, method: Method, path: &str) -> Outcome<Value> {
        let body = self.send(method, path, Body::empty()).await?;
        Ok(serde_json::from_slice(&body.collect().await?.to_bytes())?)
    }

    /// Calls a method of etcd's API, such as `KV/Range`, and discards the response.
    pub(crate) async fn call(&self, method: &str, message: &impl Message) -> Outcome<()> {
        let body = Body::new(Full::new(frame(message)));
        discard(self.send(Method::POST, &format!("/etcdserverpb.{method}"), body).await?).await
    }

    /// Writes an empty value, and returns the revision.
    pub(crate) async fn put(&self, key: &str) -> Outcome<i64> {
        let put = PutRequest { key: key.to_owned().into(), ..PutRequest::default() };
        let response = KvClient::new(self.channel.clone()).put(self.request(put)).await?;
        Ok(response.into_inner().header.ok_or("the response has no header")?.revision)
    }

    /// Opens a stream with one etcd watch, and waits until the watch is created.
    pub(crate) async fn watch(&self, create: WatchCreateRequest) -> Outcome<Body> {
        let (body, open) = unfinished(frame(&watch_request(create)));
        let mut events = self.send(Method::POST, "/etcdserverpb.Watch/Watch", body).await?;
        read(&mut events).await?.ok_or("the stream ended")?;
        // hyper resets the stream only once its request has ended too.
        Ok(Body::new(events.map_frame(move |frame| {
            let _open = &open;
            frame
        })))
    }
}

pub(crate) fn watch_request(create: WatchCreateRequest) -> WatchRequest {
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

/// A body that starts with these bytes, and ends when the guard is dropped.
pub(crate) fn unfinished(start: Bytes) -> (Body, DropGuard) {
    let end = CancellationToken::new();
    let frames = stream::iter([Ok::<_, Status>(Frame::data(start))]).chain(stream::pending());
    let frames = frames.take_until(end.clone().cancelled_owned());
    (Body::new(StreamBody::new(frames)), end.drop_guard())
}

/// Reads the next piece of a response, and returns its length, or `None` at the end.
pub(crate) async fn read(body: &mut Body) -> Outcome<Option<usize>> {
    let Some(frame) = body.frame().await.transpose()? else { return Ok(None) };
    frame.trailers_ref().map(check_grpc_status).transpose()?;
    Ok(frame.data_ref().map(Bytes::len))
}

/// Reads a response to its end.
pub(crate) async fn discard(mut body: Body) -> Outcome<()> {
    while read(&mut body).await?.is_some() {}
    Ok(())
}

fn frame(message: &impl Message) -> Bytes {
    let mut framed = vec![0];
    framed.put_u32(message.encoded_len().try_into().expect("a message is below 4 GiB"));
    message.encode(&mut framed).expect("a vector grows");
    framed.into()
}

fn check_grpc_status(headers: &HeaderMap) -> Outcome<()> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(status.message().into()),
        _ => Ok(()),
    }
}
