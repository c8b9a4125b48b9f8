//! Https: the one client that asks all systems, so that none has a better one.
//!
//! HTTP/1.1 over TLS, a connection for each client, kept alive. One that breaks is made
//! anew for the next request; the one that it had counts as failed.
//!
//! Clients share the processors with whom they ask. So each writes and reads in its own
//! task, without the layers of a client library, as those of [`crate::call`] do.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use httparse::{EMPTY_HEADER, Response, Status, parse_chunk_size};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::server::{Server, Stream};

/// Longer than any of them works on a request.
const ANSWER_MAX: Duration = Duration::from_secs(15);

/// What there is room for before each read: most answers.
const READ_BYTES: usize = 4 << 10;

/// More headers than any of them sends.
const HEADERS_MAX: usize = 32;

const LINE_END: &str = "\r\n";

/// A client's connection.
pub(crate) struct HttpsConnection {
    server: Server,
    /// `None`: it is over.
    stream: Option<Stream>,
    /// What came and is no whole answer yet.
    received: BytesMut,
}

/// What came back.
struct Answer {
    status: u16,
    body: Bytes,
    /// Nothing more is answered on this connection.
    is_last: bool,
}

/// Whoever speaks HTTPS on this port, with a certificate of the authority in `ca`.
pub(crate) fn server(port: u16, ca: &Path) -> Result<Server, String> {
    Server::secure(port, ca, "http/1.1")
}

impl HttpsConnection {
    pub(crate) async fn to(server: &Server) -> Result<Self, String> {
        let stream = Some(connected(server).await?);
        Ok(Self { server: server.clone(), stream, received: BytesMut::new() })
    }

    /// Posts JSON; the body of the answer, if its status is 200.
    pub(crate) async fn post(&mut self, path: &str, body: &[u8]) -> Result<Bytes, String> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => connected(&self.server).await?,
        };
        let bearer = self.server.bearer.as_deref();
        let answered = exchange(&mut stream, &mut self.received, path, bearer, body);
        let answered = timeout(ANSWER_MAX, answered).await.unwrap_or_else(|late| Err(late.into()));
        let Answer { status, body, is_last } =
            answered.map_err(|error| format!("broken: {error}"))?;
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
) -> io::Result<Answer> {
    // What is left of one that broke.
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
        if let Some(answer) = whole(received).map_err(io::Error::other)? {
            return Ok(answer);
        }
    }
}

/// The answer, if all of it is there.
fn whole(received: &[u8]) -> Result<Option<Answer>, httparse::Error> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut head = Response::new(&mut headers);
    let Status::Complete(head_bytes) = head.parse(received)? else { return Ok(None) };
    let says = |name: &str| {
        let mut headers = head.headers.iter();
        let header = headers.find(|header| header.name.eq_ignore_ascii_case(name));
        header.and_then(|header| std::str::from_utf8(header.value).ok())
    };
    let rest = received.get(head_bytes..).unwrap_or_default();
    let body = match says("content-length").and_then(|length| length.parse().ok()) {
        Some(length) => rest.get(..length).map(Bytes::copy_from_slice),
        None => joined(rest).map_err(|_| httparse::Error::Token)?,
    };
    let (status, is_last) = (head.code.unwrap_or_default(), says("connection") == Some("close"));
    Ok(body.map(|body| Answer { status, body, is_last }))
}

/// A body that comes in chunks (RFC 9112, 7.1), if its end is there.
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
    fn an_answer_is_whole_when_its_body_is_however_that_comes() {
        let ways = [
            "Content-Length: 6\r\n\r\nanswer",
            "transfer-encoding: chunked\r\n\r\n4\r\nansw\r\n2\r\ner\r\n0\r\n\r\n",
        ];
        for way in ways {
            let text = format!("HTTP/1.1 200 OK\r\n{way}");
            for end in 0..text.len() {
                assert!(whole(&text.as_bytes()[..end]).unwrap().is_none(), "{end} of {text:?}");
            }
            let answer = whole(text.as_bytes()).unwrap().unwrap();
            assert_eq!((answer.status, answer.is_last), (200, false));
            assert_eq!(answer.body, "answer");
        }
        let last = b"HTTP/1.1 503 busy\r\nConnection: close\r\ncontent-length: 0\r\n\r\n";
        assert!(whole(last).unwrap().unwrap().is_last);
    }
}
