//! Raw connections for tests that control every byte, including malformed requests and handshakes.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::client::install_crypto;
use crate::connections;
use crate::hello::Hello;

const CONNECT_MAX: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A TLS connection that speaks HTTP/1.1 byte by byte.
#[derive(Debug)]
pub struct Raw {
    stream: TlsStream<TcpStream>,
    /// Received bytes that have not been parsed yet.
    rest: Vec<u8>,
}

/// What came back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawResponse {
    /// The status of the response.
    pub status: u16,
    /// Its head, in lower case.
    pub head: String,
    /// Its body.
    pub body: String,
}

/// Why nothing came back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// The node closed the connection.
    Closed,
    /// It did nothing in the time it had.
    Waiting,
}

impl Raw {
    /// Connects to `base`, an address from dev.json.
    ///
    /// # Errors
    ///
    /// If the node does not take the connection.
    pub async fn connect(base: &str, ca: &Path) -> Result<Self, String> {
        Self::speaking("http/1.1", base, ca).await
    }

    /// Like [`Self::connect`], but negotiates this protocol with ALPN.
    ///
    /// # Errors
    ///
    /// If the node does not take the connection.
    pub async fn speaking(protocol: &str, base: &str, ca: &Path) -> Result<Self, String> {
        install_crypto();
        #[expect(deprecated, reason = "the harness installs the process-wide provider")]
        let mut config =
            ClientConfig::builder().with_root_certificates(roots(ca)).with_no_client_auth();
        config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
        let name = ServerName::try_from("localhost").expect("a name");
        let connector = TlsConnector::from(Arc::new(config));
        let connect = async {
            let tcp = tcp(base).await.map_err(|error| error.to_string())?;
            let stream = connector.connect(name, tcp).await.map_err(|error| error.to_string())?;
            Ok(Self { stream, rest: Vec::new() })
        };
        let connected = tokio::time::timeout(CONNECT_MAX, connect).await;
        connected.unwrap_or_else(|_| Err("no TLS connection in time".to_owned()))
    }

    /// Sends bytes as they are.
    ///
    /// # Errors
    ///
    /// If the node has closed the connection.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<(), ReadError> {
        self.stream.write_all(bytes).await.map_err(|_| ReadError::Closed)?;
        self.stream.flush().await.map_err(|_| ReadError::Closed)
    }

    /// Reads one response.
    ///
    /// # Errors
    ///
    /// If none comes within `limit`.
    pub async fn read_response(&mut self, limit: Duration) -> Result<RawResponse, ReadError> {
        tokio::time::timeout(limit, self.next()).await.unwrap_or(Err(ReadError::Waiting))
    }

    /// Closes the sending side of the connection.
    pub async fn finish(&mut self) {
        let _gone = self.stream.shutdown().await;
    }

    /// Reads as many bytes.
    ///
    /// # Errors
    ///
    /// If they do not come within `limit`.
    pub async fn bytes(&mut self, count: usize, limit: Duration) -> Result<Vec<u8>, ReadError> {
        let read = async {
            let mut bytes = vec![0; count];
            let read = self.stream.read_exact(&mut bytes).await;
            read.map(|_| bytes).map_err(|_| ReadError::Closed)
        };
        tokio::time::timeout(limit, read).await.unwrap_or(Err(ReadError::Waiting))
    }

    /// The number of bytes in the send queue of the other end, which must be on this machine, or
    /// `None` if it has closed the connection. Reading would not reveal this: data may still be
    /// buffered here, and each read lets the other end send more.
    pub fn untaken(&self) -> Option<u64> {
        let (tcp, _) = self.stream.get_ref();
        connections::unsent(tcp.peer_addr().ok()?, tcp.local_addr().ok()?)
    }

    /// Reads whatever comes until the connection ends, or nothing more comes in time.
    pub async fn text(&mut self, limit: Duration) -> String {
        let mut all = std::mem::take(&mut self.rest);
        let _ended = tokio::time::timeout(limit, self.stream.read_to_end(&mut all)).await;
        String::from_utf8_lossy(&all).into_owned()
    }

    /// The received bytes that are not part of a response.
    pub fn unread(&self) -> &[u8] {
        &self.rest
    }

    async fn next(&mut self) -> Result<RawResponse, ReadError> {
        loop {
            if let Some((response, used)) = parse(&self.rest) {
                self.rest.drain(..used);
                return Ok(response);
            }
            let mut buffer = [0; 4096];
            let read = self.stream.read(&mut buffer).await.map_err(|_| ReadError::Closed)?;
            if read == 0 || self.rest.len() > RESPONSE_BYTES_MAX {
                return Err(ReadError::Closed);
            }
            self.rest.extend(buffer.iter().take(read));
        }
    }
}

/// A plain connection to the port of `base`.
///
/// # Errors
///
/// If the connection fails.
pub async fn tcp(base: &str) -> std::io::Result<TcpStream> {
    TcpStream::connect(base.trim_start_matches("https://").trim_end_matches('/')).await
}

/// One connection attempt, with or without TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handshake {
    /// The source address, which identifies the attempt in the node's log.
    pub from: SocketAddr,
    /// What came back, or why nothing did.
    pub received: Result<String, String>,
}

/// Connects with TLS and HTTP/2. The client trusts the CA in `ca`, requests the server name `name`,
/// and presents the certificate and key in `identity`, if any.
pub async fn handshake(
    address: &str,
    name: &str,
    ca: &Path,
    identity: Option<(&Path, &Path)>,
) -> Handshake {
    install_crypto();
    #[expect(deprecated, reason = "the harness installs the process-wide provider")]
    let builder = ClientConfig::builder().with_root_certificates(roots(ca));
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        // Whether certificate and key fit is for the other end to find out.
        Some((certificate, key)) => {
            let (chain, key) = read_identity(certificate, key);
            let key = any_supported_type(&key).expect("a key that can sign");
            let identity = SingleCertAndKey::from(CertifiedKey::new(chain, key));
            builder.with_client_cert_resolver(Arc::new(identity))
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    let name = ServerName::try_from(name.to_owned()).expect("a name");
    let tcp = tcp(address).await.expect("the port is listened on");
    let from = tcp.local_addr().expect("a connected socket has an address");
    let exchange = async {
        let mut stream = TlsConnector::from(Arc::new(config)).connect(name, tcp).await?;
        // An accepted client receives SETTINGS. TLS 1.3 reports a rejected certificate only now.
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await?;
        first_bytes(&mut stream).await
    };
    Handshake { from, received: within_limit(exchange).await }
}

/// Connects without TLS and sends these bytes.
pub async fn handshake_with_bytes(address: &str, bytes: &[u8]) -> Handshake {
    let mut tcp = tcp(address).await.expect("the port is listened on");
    let from = tcp.local_addr().expect("a connected socket has an address");
    let exchange = async {
        tcp.write_all(bytes).await?;
        let mut all = Vec::new();
        tcp.read_to_end(&mut all).await?;
        Ok(String::from_utf8_lossy(&all).into_owned())
    };
    Handshake { from, received: within_limit(exchange).await }
}

/// Connects and sends only a TLS hello.
pub async fn handshake_with_hello(address: &str, hello: Hello) -> Handshake {
    let mut tcp = tcp(address).await.expect("the port is listened on");
    let from = tcp.local_addr().expect("a connected socket has an address");
    Handshake { from, received: within_limit(hello.send(&mut tcp)).await }
}

async fn first_bytes(stream: &mut TlsStream<TcpStream>) -> std::io::Result<String> {
    let mut buffer = [0; 16];
    match stream.read(&mut buffer).await? {
        0 => Err(std::io::ErrorKind::UnexpectedEof.into()),
        read => Ok(format!("{read} bytes")),
    }
}

async fn within_limit(
    exchange: impl Future<Output = std::io::Result<String>>,
) -> Result<String, String> {
    let exchange = tokio::time::timeout(CONNECT_MAX, exchange).await;
    exchange.unwrap_or_else(|late| Err(late.into())).map_err(|error| error.to_string())
}

/// A certificate and its key, as rustls takes them.
pub fn read_identity(
    certificate: &Path,
    key: &Path,
) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
    let chain = vec![CertificateDer::from_pem_file(certificate).expect("a PEM certificate")];
    (chain, PrivateKeyDer::from_pem_file(key).expect("a PEM key"))
}

fn roots(ca: &Path) -> RootCertStore {
    let ca = CertificateDer::from_pem_file(ca).expect("dev.json names a PEM certificate");
    let mut roots = RootCertStore::empty();
    roots.add(ca).expect("the CA's certificate is one");
    roots
}

/// A whole request to `/command` with any bytes for a body.
pub fn request(body: &[u8]) -> Vec<u8> {
    let head = format!(
        "POST /command HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

/// The first response in `bytes` and its length, once it is whole.
fn parse(bytes: &[u8]) -> Option<(RawResponse, usize)> {
    let end = bytes.windows(4).position(|window| window == b"\r\n\r\n")? + 4;
    let head = String::from_utf8_lossy(bytes.get(..end)?).to_lowercase();
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let length = head.lines().find_map(|line| line.strip_prefix("content-length:"));
    let length: usize = length.map_or(Some(0), |length| length.trim().parse().ok())?;
    let body = String::from_utf8_lossy(bytes.get(end..end + length)?).into_owned();
    Some((RawResponse { status, head, body }, end + length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_parsed_once_it_is_complete() {
        let whole = b"HTTP/1.1 400 Bad Request\r\nContent-Length: 3\r\n\r\nbad";
        assert_eq!(parse(&whole[..whole.len() - 1]), None);
        let (response, used) = parse(whole).unwrap();
        assert_eq!((response.status, &*response.body, used), (400, "bad", whole.len()));
    }
}
