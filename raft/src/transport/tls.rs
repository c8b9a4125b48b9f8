//! The production transport: TCP with mutual TLS, for certificates with the node role.
//!
//! Errors are written for the operator, and say how to fix the problem. Failed lookups and outgoing
//! handshakes are logged here, because gRPC does not report why a dial failed. The listener logs
//! failed incoming handshakes.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use certificates::handshake::{self, Opening, PLAIN_HTTP, is_plain_http};
use certificates::subject::ROLE_NODE;
use certificates::{CertificateError, Clients, Files, Reloading, shared, subject};
use dial::{Host, Hosts};
use futures::TryFutureExt;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, CommonState, ServerConfig};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::transport::known_ips::KnownIps;
use crate::transport::{
    Accepted, BoxFuture, BoxStream, Incoming, Transport, introduction, is_rejection,
};

/// How long connecting, or one side of a handshake, may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a dial waits for the listed address before each attempt at the node's known IPs.
const FALLBACK_DELAY: Duration = Duration::from_millis(50);

/// How long a known IP may take to accept a connection. It is short, because the address of a NAT
/// or of a deleted pod drops packets.
const FALLBACK_TIMEOUT: Duration = Duration::from_millis(250);

/// The pause after a failed `accept`, for example when no file descriptor is left.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// The ALPN protocols of peer connections.
const PROTOCOLS: [&[u8]; 1] = [b"h2"];

/// The protocols with `peer.shared_cert`. The second serves nodes that lack the setting, so that a
/// rolling restart can change it.
const SHARED_PROTOCOLS: [&[u8]; 2] = [introduction::PROTOCOL, b"h2"];

/// The setting that names the CA of the nodes.
const TRUSTED: &str = "peer.ca";

/// How much of a plain HTTP request is read, which is enough for a method and a path.
const PLAIN_BYTES: usize = 4096;

/// The TLS client and server configurations for new connections. Each side verifies the other.
pub struct PeerTls {
    dial: Arc<ClientConfig>,
    accept: Arc<ServerConfig>,
    own_name: String,
    /// Whether nodes may share a certificate.
    is_shared: bool,
}

/// Loads the certificate of the node called `name` and the nodes' CA, and reloads them when the
/// files change. A certificate that peers would not accept for this node is rejected, both at
/// startup and on renewal.
pub fn load(files: Files, name: &str) -> Result<Arc<Reloading<PeerTls>>, CertificateError> {
    let name = name.to_owned();
    Reloading::new(files, move |read| {
        read.check_node(&name)?;
        Ok(PeerTls {
            dial: read.client(&PROTOCOLS)?.into(),
            accept: read.server(Clients::Certified, &PROTOCOLS)?.into(),
            own_name: name.clone(),
            is_shared: false,
        })
    })
}

/// Like [`load`], for a certificate that nodes may share. `address` is where they reach this node.
pub fn load_shared(
    files: Files,
    name: &str,
    address: &str,
) -> Result<Arc<Reloading<PeerTls>>, CertificateError> {
    let name = name.to_owned();
    let address = address.to_owned();
    Reloading::new(files, move |read| {
        read.check_shared(&name, &address)?;
        Ok(PeerTls {
            dial: read.client_for_shared(&SHARED_PROTOCOLS)?.into(),
            accept: read.server(Clients::Certified, &SHARED_PROTOCOLS)?.into(),
            own_name: name.clone(),
            is_shared: true,
        })
    })
}

/// Peer connections over TCP and mutual TLS.
pub struct TlsTransport {
    listener: TcpListener,
    tls: Arc<Reloading<PeerTls>>,
    /// The hosts that nodes are listed at.
    hosts: Hosts,
    /// The current lookup, timeout or TLS error, by node name and address. Each is logged once.
    errors: Mutex<BTreeMap<(String, String), String>>,
    known_ips: Arc<KnownIps>,
}

/// One attempt to connect to a node.
struct Dial<'a> {
    name: &'a str,
    /// The `host:port` that the node is listed at.
    address: &'a str,
    host: Arc<Host>,
}

impl TlsTransport {
    /// Creates a transport on a bound listener. It adds to `known_ips`, and falls back on them.
    pub fn new(listener: TcpListener, tls: Arc<Reloading<PeerTls>>, known_ips: KnownIps) -> Self {
        let known_ips = Arc::new(known_ips);
        Self { listener, tls, hosts: Hosts::default(), errors: Mutex::default(), known_ips }
    }

    /// Connects to the address that the node is listed at.
    async fn dial_listed(&self, dial: &Dial<'_>) -> io::Result<BoxStream> {
        let handshake = |tcp| self.client_handshake(tcp, dial).map_err(with_reason);
        dial.host.connect(CONNECT_TIMEOUT, handshake).await
    }

    /// Tries the node's known IPs while its listed address hangs, and once more if that fails. The
    /// error is always that of the listed address, because a known IP may be a NAT's or a proxy's.
    async fn dial_with_fallback(&self, dial: &Dial<'_>) -> io::Result<BoxStream> {
        let fallback = async {
            loop {
                tokio::time::sleep(FALLBACK_DELAY).await;
                if let Some(stream) = self.dial_known(dial).await {
                    return stream;
                }
            }
        };

        let result = tokio::select! {
            biased;
            result = self.dial_listed(dial) => result,
            stream = fallback => Ok(stream),
        };
        match result {
            Ok(stream) => Ok(stream),
            Err(error) => self.dial_known(dial).await.ok_or(error),
        }
    }

    /// Tries the listed port at each known IP, unless the listed dial has begun with it.
    async fn dial_known(&self, dial: &Dial<'_>) -> Option<BoxStream> {
        let (_, port) = dial.address.rsplit_once(':')?;
        let port = port.parse().ok()?;
        for ip in self.known_ips.candidates(dial.name) {
            let socket = SocketAddr::new(ip, port);
            if dial.host.first_to_dial() == Some(socket) {
                continue;
            }

            let Ok(Ok(tcp)) = timeout(FALLBACK_TIMEOUT, TcpStream::connect(socket)).await else {
                continue;
            };
            match timeout(CONNECT_TIMEOUT, self.client_handshake(tcp, dial)).await {
                Ok(Ok(stream)) => {
                    let Dial { name, address, .. } = *dial;
                    tracing::info!(node = name, address, %ip, "reached a node at a learned IP");
                    return Some(stream);
                }
                Ok(Err(error)) if is_rejection(&error) => self.known_ips.forget(dial.name, ip),
                Ok(Err(_)) | Err(_) => {}
            }
        }
        None
    }

    /// Performs the client handshake, and verifies that the peer is the node that was dialed.
    async fn client_handshake(&self, tcp: TcpStream, dial: &Dial<'_>) -> io::Result<BoxStream> {
        let Dial { name, address, .. } = *dial;
        let remote = tcp.peer_addr()?;
        tcp.set_nodelay(true)?;
        let tls = self.tls.get();
        let server = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        let mut stream = TlsConnector::from(Arc::clone(&tls.dial)).connect(server, tcp).await?;

        let (_, session) = stream.get_ref();
        if tls.is_shared {
            shared::check_node(leaf(session)?, name, address).map_err(shared_rejection)?;
        }
        let actual = match certified_name(session)? {
            Some(name) => name,
            None => introduction::exchange(&mut stream, &tls.own_name).await?,
        };
        if actual != name {
            let text = format!("the remote end is {actual}; check the addresses in peer.seeds");
            return Err(rejection(text));
        }

        // The IP is recorded only now that the node's name is verified.
        self.known_ips.record_seen(name, remote.ip());
        Ok(Box::new(stream))
    }

    /// Records the error of a dial, or that it had none. A new error is logged.
    fn record(&self, name: &str, address: &str, error: Option<&io::Error>) {
        let key = (name.to_owned(), address.to_owned());
        let Some(reason) = error.map(ToString::to_string) else {
            self.errors.lock().remove(&key);
            return;
        };
        let previous = self.errors.lock().insert(key, reason.clone());
        if previous.as_ref() != Some(&reason) {
            tracing::warn!(node = name, address, reason, "cannot connect to a node");
        }
    }
}

impl Transport for TlsTransport {
    fn dial<'a>(&'a self, name: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move {
            let dial = Dial { name, address, host: self.hosts.get(address) };
            let result = self.dial_with_fallback(&dial).await;
            // A refused connection only says that the node is down, which is reported elsewhere.
            let is_telling = |error: &&io::Error| {
                is_rejection(error)
                    || matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::TimedOut)
            };
            let error = result.as_ref().err().filter(is_telling);
            self.record(name, address, error);
            result
        })
    }

    fn dial_error(&self, name: &str, address: &str) -> Option<String> {
        self.errors.lock().get(&(name.to_owned(), address.to_owned())).cloned()
    }

    fn known_ips(&self) -> Option<&Arc<KnownIps>> {
        Some(&self.known_ips)
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        Box::pin(async move {
            loop {
                match self.listener.accept().await {
                    Ok((tcp, remote)) => {
                        let tls = self.tls.get();
                        let known_ips = Arc::clone(&self.known_ips);
                        let incoming = TlsIncoming { tcp, remote, tls, known_ips };
                        return Ok(Box::new(incoming) as Box<dyn Incoming>);
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a peer connection; trying again");
                        tokio::time::sleep(ACCEPT_BACKOFF).await;
                    }
                }
            }
        })
    }
}

struct TlsIncoming {
    tcp: TcpStream,
    remote: SocketAddr,
    tls: Arc<PeerTls>,
    known_ips: Arc<KnownIps>,
}

impl Incoming for TlsIncoming {
    fn handshake(self: Box<Self>) -> BoxFuture<'static, io::Result<Accepted>> {
        Box::pin(async move {
            let result = timeout(CONNECT_TIMEOUT, identify(self.tcp, self.tls)).await;
            let result = result.unwrap_or_else(|elapsed| Err(elapsed.into()));
            let accepted = result.map_err(with_reason)?;
            self.known_ips.record_seen(&accepted.name, self.remote.ip());
            Ok(accepted)
        })
    }

    fn remote(&self) -> String {
        self.remote.to_string()
    }
}

/// Performs the server handshake, and returns the caller's name and stream.
async fn identify(mut tcp: TcpStream, tls: Arc<PeerTls>) -> io::Result<Accepted> {
    tcp.set_nodelay(true)?;
    let mut opening = Opening::default();
    tcp.peek(&mut opening).await?;
    if is_plain_http(&opening) {
        // Closing a socket with unread bytes would reset the connection.
        let _count = tcp.read(&mut [0; PLAIN_BYTES]).await?;
        return Err(rejection(PLAIN_HTTP.to_owned()));
    }
    let mut stream = TlsAcceptor::from(Arc::clone(&tls.accept)).accept(tcp).await?;
    let (_, session) = stream.get_ref();
    let name = match certified_name(session)? {
        Some(name) => name,
        None => introduction::exchange(&mut stream, &tls.own_name).await?,
    };
    Ok(Accepted { name, stream: Box::new(stream) })
}

fn leaf(session: &CommonState) -> io::Result<&CertificateDer<'static>> {
    let leaf = session.peer_certificates().and_then(<[_]>::first);
    leaf.ok_or_else(|| rejection("the peer presented no certificate".to_owned()))
}

/// Checks that the peer's certificate has the node role, and returns the name in it. Returns `None`
/// if both ends have agreed to state their names instead.
fn certified_name(session: &CommonState) -> io::Result<Option<String>> {
    let leaf = leaf(session)?;
    if session.alpn_protocol() == Some(introduction::PROTOCOL) {
        shared::check_role(leaf).map_err(shared_rejection)?;
        return Ok(None);
    }

    let subject = subject(leaf).map_err(|error| {
        rejection(format!("its {error}: a node certificate needs the node name as CN, and OU=node"))
    })?;
    if subject.role != ROLE_NODE {
        return Err(rejection(format!(
            "the certificate of {} has role {}, not node: clients must use the https port, and \
             nodes need OU=node",
            subject.name, subject.role
        )));
    }
    Ok(Some(subject.name))
}

fn shared_rejection(problem: String) -> io::Error {
    rejection(format!("the remote certificate {problem}"))
}

fn rejection(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, text)
}

fn with_reason(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), handshake::reason(&error, TRUSTED))
}

#[cfg(test)]
mod tests;
