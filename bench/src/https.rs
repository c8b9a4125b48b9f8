//! The HTTPS client for all systems, so that none benefits from a better client.
//!
//! Each client keeps one HTTP/1.1 connection over TLS alive. If the connection fails, the current
//! request counts as failed and the next one reconnects.
//!
//! The clients share CPUs with the servers. Like those of [`crate::call`], they therefore read and
//! write in their own task, without a client library.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use httparse::{EMPTY_HEADER, Response, Status, parse_chunk_size};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::server::{Server, Stream};

/// Longer than any of the systems works on a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The buffer capacity reserved before each read. Most responses fit.
const READ_BYTES: usize = 4 << 10;

/// More headers than any of the systems sends.
const HEADERS_MAX: usize = 32;

const LINE_END: &str = "\r\n";

/// A client's connection.
pub(crate) struct HttpsConnection {
    server: Server,
    /// `None` after the connection has closed or failed.
    stream: Option<Stream>,
    /// The bytes received of the current response.
    received: BytesMut,
}

/// A parsed response.
struct HttpResponse {
    status: u16,
    body: Bytes,
    /// The server closes the connection after this response.
    is_last: bool,
}

/// Describes the HTTPS server on `port`, whose certificate is signed by the CA in `ca`.
pub(crate) fn server(port: u16, ca: &Path) -> Result<Server, String> {
    Server::secure(port, ca, "http/1.1")
}

impl HttpsConnection {
    pub(crate) async fn to(server: &Server) -> Result<Self, String> {
        let stream = Some(connected(server).await?);
        Ok(Self { server: server.clone(), stream, received: BytesMut::new() })
    }

    /// Posts JSON. Returns the response body if the status is 200.
    pub(crate) async fn post(&mut self, path: &str, body: &[u8]) -> Result<Bytes, String> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => connected(&self.server).await?,
        };
        let bearer = self.server.bearer.as_deref();
        let result = exchange(&mut stream, &mut self.received, path, bearer, body);
        let result =
            timeout(RESPONSE_TIMEOUT, result).await.unwrap_or_else(|late| Err(late.into()));
        let HttpResponse { status, body, is_last } =
            result.map_err(|error| format!("connection failed: {error}"))?;
        if !is_last {
            self.stream = Some(stream);
        }
        if status == 200 {
            return Ok(body);
        }
        Err(format!("status {status}: {}", String::from_utf8_lossy(&body)))
    }
}

async fn connected(server: &Server) -> Result<Stream, String> {
    server.connect().await.map_err(|error| format!("connect: {error}"))
}

async fn exchange(
    stream: &mut Stream,
    received: &mut BytesMut,
    path: &str,
    bearer: Option<&str>,
    body: &[u8],
) -> io::Result<HttpResponse> {
    // Discard the bytes of the previous response.
    received.clear();
    let length = body.len();
    let bearer = bearer.map(|bearer| format!("authorization: {bearer}\r\n")).unwrap_or_default();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
         {bearer}content-length: {length}\r\n\r\n"
    );
    stream.write_all(&[head.as_bytes(), body].concat()).await?;
    stream.flush().await?;
    loop {
        received.reserve(READ_BYTES);
        if stream.read_buf(received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(response) = parse_response(received).map_err(io::Error::other)? {
            return Ok(response);
        }
    }
}

/// Parses a response, or returns `None` if it is incomplete.
fn parse_response(received: &[u8]) -> Result<Option<HttpResponse>, httparse::Error> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut head = Response::new(&mut headers);
    let Status::Complete(head_bytes) = head.parse(received)? else { return Ok(None) };
    let header_value = |name: &str| {
        let mut headers = head.headers.iter();
        let header = headers.find(|header| header.name.eq_ignore_ascii_case(name));
        header.and_then(|header| std::str::from_utf8(header.value).ok())
    };
    let rest = received.get(head_bytes..).unwrap_or_default();
    let body = match header_value("content-length").and_then(|length| length.parse().ok()) {
        Some(length) => rest.get(..length).map(Bytes::copy_from_slice),
        None => joined(rest).map_err(|_| httparse::Error::Token)?,
    };
    let (status, is_last) =
        (head.code.unwrap_or_default(), header_value("connection") == Some("close"));
    Ok(body.map(|body| HttpResponse { status, body, is_last }))
}

/// Decodes a chunked body (RFC 9112, 7.1), or returns `None` if it is incomplete.
fn joined(mut rest: &[u8]) -> Result<Option<Bytes>, httparse::InvalidChunkSize> {
    let mut body = BytesMut::new();
    while let Status::Complete((start, length)) = parse_chunk_size(rest)? {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let split = rest.get(start..).and_then(|rest| rest.split_at_checked(length));
        let Some((chunk, more)) = split else { break };
        let Some(more) = more.get(LINE_END.len()..) else { break };
        if chunk.is_empty() {
            return Ok(Some(body.freeze()));
        }
        body.extend_from_slice(chunk);
        rest = more;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_complete_only_with_its_whole_body() {
        let ways = [
            "Content-Length: 6\r\n\r\nanswer",
            "transfer-encoding: chunked\r\n\r\n4\r\nansw\r\n2\r\ner\r\n0\r\n\r\n",
        ];
        for way in ways {
            let text = format!("HTTP/1.1 200 OK\r\n{way}");
            for end in 0..text.len() {
                assert!(
                    parse_response(&text.as_bytes()[..end]).unwrap().is_none(),
                    "{end} of {text:?}"
                );
            }
            let response = parse_response(text.as_bytes()).unwrap().unwrap();
            assert_eq!((response.status, response.is_last), (200, false));
            assert_eq!(response.body, "answer");
        }
        let last = b"HTTP/1.1 503 busy\r\nConnection: close\r\ncontent-length: 0\r\n\r\n";
        assert!(parse_response(last).unwrap().unwrap().is_last);
    }
}
