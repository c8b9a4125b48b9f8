//! Rejects plain HTTP on a TLS port with an explanation.
//!
//! Otherwise the client would only see a closed connection. Only the request's method is inspected.
//!
//! # Limits
//!
//! The rest of the request is read and discarded, within the limits of [`linger`].

use std::io;

use certificates::handshake::{Opening, is_plain_http};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const RESPONSE: &str = "HTTP/1.1 400 Bad Request\r\n\
    content-type: text/plain; charset=utf-8\r\n\
    content-length: 39\r\n\
    rdb-applied: no\r\n\
    connection: close\r\n\
    \r\n\
    plain HTTP on a TLS port: use https://\n";

/// Returns whether the peer sends plain HTTP. Waits for its first bytes, without consuming them.
pub(crate) async fn is_plain(socket: &TcpStream) -> io::Result<bool> {
    let mut opening = Opening::default();
    socket.peek(&mut opening).await?;
    Ok(is_plain_http(&opening))
}

/// Sends the error response, and closes the connection.
pub(crate) async fn reject(mut socket: TcpStream) -> io::Result<()> {
    socket.write_all(RESPONSE.as_bytes()).await?;
    socket.shutdown().await?;
    // Closing with unread bytes would reset the connection, and the response could be lost.
    linger::read_rest(&mut socket).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::RESPONSE;

    #[test]
    fn the_response_has_the_declared_length() {
        let (head, body) = RESPONSE.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("content-length: {}\r\n", body.len())), "{}", body.len());
    }
}
