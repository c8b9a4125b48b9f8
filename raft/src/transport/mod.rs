//! Mutually authenticated connections between nodes.
//!
//! A [`Transport`] dials and accepts byte streams, and knows nothing of the gRPC that runs over
//! them. [`tls::TlsTransport`] uses TCP with mutual TLS. The simulation has its own implementation.
//!
//! # Invariants
//!
//! * T1: the other end of every connection has presented a certificate with the node role, signed
//!   by the cluster's CA. Its name is known before any gRPC is read.

pub mod blockage;
pub mod contact;
pub mod exchange;
mod frames;
mod introduction;
pub mod known_ips;
pub mod latency;
mod link_speed;
pub mod listener;
pub mod peers;
mod receipts;
pub mod tls;
mod traffic;
mod watchdog;

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use tokio::io::{AsyncRead, AsyncWrite};

use self::known_ips::KnownIps;

/// A connection's byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A byte stream to or from a peer, boxed.
pub type BoxStream = Box<dyn Stream>;

/// A boxed future, which lets the transport be chosen at run time.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Dials and accepts connections between nodes.
pub trait Transport: Send + Sync + 'static {
    /// Connects to `address`, and verifies that the node there is called `name`.
    fn dial<'a>(&'a self, name: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>>;

    /// Returns why the last dial of this node and address failed, if the cause was name resolution
    /// or TLS. A node that is merely down has no such error.
    fn dial_error(&self, _name: &str, _address: &str) -> Option<String> {
        None
    }

    /// Returns the IP addresses that dials fall back on, if this transport learns them.
    fn known_ips(&self) -> Option<&Arc<KnownIps>> {
        None
    }

    /// Returns the next incoming connection before its handshake, so that a slow peer cannot block
    /// others. After an error, the node stops accepting connections.
    fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>>;
}

/// An incoming connection that is not authenticated yet.
pub trait Incoming: Send {
    /// Performs the handshake, and returns the peer's name and stream. The error is logged, so it
    /// should be readable by an operator.
    fn handshake(self: Box<Self>) -> BoxFuture<'static, io::Result<Accepted>>;

    /// Returns the remote address, for logging.
    fn remote(&self) -> String;
}

/// An incoming connection from an authenticated node.
pub struct Accepted {
    /// The name in the certificate or, if that is shared, the one that the node has stated.
    pub name: String,
    /// The byte stream.
    pub stream: BoxStream,
}

/// Whether the error comes from TLS or from the certificate's subject, and not from the network.
pub(crate) fn is_rejection(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied)
}

/// The name of the node at the other end of a connection, as in [`Accepted`].
#[derive(Clone, Debug)]
pub struct PeerName(pub String);

/// The connection that a call came on.
#[derive(Clone, Debug)]
pub struct Connection {
    pub(crate) name: PeerName,
    /// Can be upgraded for as long as the connection is open.
    pub open: Weak<()>,
}
