//! Exchanges node names on a connection whose certificates are shared, and so name no node.
//!
//! After the TLS handshake, each side sends one byte of length and its name. HTTP/2 follows.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::transport::Stream;

/// The ALPN protocol of such connections. Only nodes with `peer.shared_cert` offer it.
pub(super) const PROTOCOL: &[u8] = b"rdb-named-h2";

/// Sends this node's name, and returns that of the other end.
pub(super) async fn exchange(stream: &mut impl Stream, own_name: &str) -> io::Result<String> {
    let length = u8::try_from(own_name.len()).map_err(io::Error::other)?;
    let message = [[length].as_slice(), own_name.as_bytes()].concat();
    stream.write_all(&message).await?;
    stream.flush().await?;
    let length = stream.read_u8().await?;
    let mut name = vec![0; usize::from(length)];
    stream.read_exact(&mut name).await?;
    let name = String::from_utf8(name).ok().filter(|name| certificates::is_dns_name(name));
    name.ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, "the remote end sent an invalid node name")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn receive(bytes: &[u8]) -> io::Result<String> {
        exchange(&mut tokio::io::join(bytes, tokio::io::sink()), "n0").await
    }

    #[tokio::test]
    async fn truncated_and_invalid_names_are_rejected() {
        assert_eq!(receive(b"\x02n1PRI").await.unwrap(), "n1");
        for bytes in [b"".as_slice(), b"\x00", b"\x03n1", b"\x02\xff\xff", b"\x03a\nb"] {
            assert!(receive(bytes).await.is_err(), "{bytes:?}");
        }
    }
}
