//! A minimal gRPC client for unary calls.
//!
//! The clients share CPUs with the servers. A client library, with a queue and a task per call,
//! uses as much CPU as rdb needs for a read, so this client does only what the protocol requires.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{Builder, SendRequest};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, TE};
use hyper::http::uri::{Authority, PathAndQuery, Scheme, Uri};
use hyper::{HeaderMap, Request};
use prost::Message;
use tokio::sync::Mutex;

use crate::server::Server;

/// The HTTP/2 flow control windows for responses: per stream, and per connection.
const WINDOW: (u32, u32) = (2 << 20, 8 << 20);

/// The prefix of each message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// A connection that calls share. After a failure, the next call reconnects.
pub(crate) struct GrpcConnection {
    server: Server,
    sender: Mutex<Option<SendRequest<Bytes>>>,
}

/// A successful response.
pub(crate) struct Response<A> {
    pub(crate) headers: HeaderMap,
    pub(crate) message: A,
}

impl GrpcConnection {
    pub(crate) fn to(server: Server) -> Self {
        Self { server, sender: Mutex::default() }
    }

    /// Sends `message` to the method at `path`, say `/rdb.v1.Kv/Get`.
    pub(crate) async fn call<A: Message + Default>(
        &self,
        path: &'static str,
        message: &impl Message,
    ) -> Result<Response<A>, String> {
        let sender = self.sender().await?;
        exchange(sender, path, self.server.bearer.as_deref(), message).await.map_err(failed)?
    }

    async fn sender(&self) -> Result<SendRequest<Bytes>, String> {
        let mut shared = self.sender.lock().await;
        // A new clone is ready immediately, unless the connection has failed.
        if let Some(sender) = &*shared
            && let Ok(ready) = sender.clone().ready().await
        {
            return Ok(ready);
        }
        let describe = |error: &dyn std::fmt::Display| format!("connect: {error}");
        let stream = self.server.connect().await.map_err(|error| describe(&error))?;
        let (stream_bytes, connection_bytes) = WINDOW;
        let (sender, connection) = Builder::new()
            .initial_window_size(stream_bytes)
            .initial_connection_window_size(connection_bytes)
            .enable_push(false)
            .handshake(stream)
            .await
            .map_err(|error| describe(&error))?;
        // The task ends when the last sender is dropped. The senders report its errors.
        tokio::spawn(connection);
        Ok(shared.insert(sender).clone())
    }
}

/// The outer error is the connection's, the inner one the server's.
async fn exchange<A: Message + Default>(
    mut sender: SendRequest<Bytes>,
    path: &'static str,
    bearer: Option<&str>,
    message: &impl Message,
) -> Result<Result<Response<A>, String>, h2::Error> {
    let (response, mut body) = sender.send_request(request(path, bearer), false)?;
    body.send_data(framed(message), true)?;
    let (head, mut body) = response.await?.into_parts();
    let mut bytes = BytesMut::new();
    while let Some(piece) = body.data().await.transpose()? {
        body.flow_control().release_capacity(piece.len())?;
        bytes.extend_from_slice(&piece);
    }
    let end = body.trailers().await?;
    Ok(decode_response(head.headers, bytes.freeze(), end.as_ref()))
}

fn request(path: &'static str, bearer: Option<&str>) -> Request<()> {
    let uri = Uri::builder()
        .scheme(Scheme::HTTP)
        .authority(Authority::from_static("localhost"))
        .path_and_query(PathAndQuery::from_static(path))
        .build();
    let request = Request::post(uri.expect("the URI has all parts"));
    bearer
        .iter()
        .fold(request, |request, it| request.header(AUTHORIZATION, *it))
        .header(TE, "trailers")
        .header(CONTENT_TYPE, "application/grpc")
        .body(())
        .expect("the request is valid")
}

fn failed(error: h2::Error) -> String {
    format!("connection failed: {error}")
}

fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(length.try_into().expect("a message is smaller than 4 GiB"));
    message.encode(&mut bytes).expect("the buffer has enough capacity");
    bytes.freeze()
}

/// Decodes the response of a successful call. A failed call may have neither message nor trailers,
/// and then its status is in the headers.
fn decode_response<A: Message + Default>(
    headers: HeaderMap,
    mut bytes: Bytes,
    end: Option<&HeaderMap>,
) -> Result<Response<A>, String> {
    let said = |name| end.unwrap_or(&headers).get(name).and_then(|value| value.to_str().ok());
    if said("grpc-status") != Some("0") {
        let (status, text) = (said("grpc-status"), said("grpc-message"));
        return Err(format!("status {}: {}", status.unwrap_or("?"), text.unwrap_or("?")));
    }
    bytes.advance(PREFIX_BYTES.min(bytes.len()));
    let message = A::decode(bytes).map_err(|error| error.to_string())?;
    Ok(Response { headers, message })
}
