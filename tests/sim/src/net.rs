//! Connections between simulated nodes.
//!
//! Instead of mutual TLS, the dialer sends its name in the first bytes, and is trusted. The TLS
//! tests of `raft` cover impersonation.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft::transport::{Accepted, BoxFuture, BoxStream, Incoming, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use turmoil::net::{TcpListener, TcpStream};

use crate::node::PEER_PORT;
use crate::wire::Wire;

/// The connect timeout, as between real nodes.
const CONNECT_MAX: Duration = Duration::from_secs(1);
const NAME_BYTES_MAX: usize = 64;

/// The hosts that are up. Other hosts are never dialled, because turmoil leaks a port for every
/// refused connection and would run out of ports.
#[derive(Clone, Default)]
pub struct Up(Arc<Mutex<BTreeSet<String>>>);

impl Up {
    /// Marks a host as up or down.
    pub fn set(&self, name: &str, up: bool) {
        let mut names = self.0.lock();
        if up {
            names.insert(name.to_owned())
        } else {
            names.remove(name)
        };
    }

    /// Connects to a port of a host.
    pub async fn connect(&self, name: &str, port: u16) -> io::Result<TcpStream> {
        if !self.0.lock().contains(name) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let connect = TcpStream::connect((name, port));
        timeout(CONNECT_MAX, connect).await.unwrap_or_else(|late| Err(io::Error::other(late)))
    }
}

/// One node's connections.
pub struct SimTransport {
    me: String,
    up: Up,
    wire: Wire,
    listener: TcpListener,
}

struct SimIncoming {
    me: String,
    stream: TcpStream,
    wire: Wire,
    remote: String,
}

impl SimTransport {
    /// Listens as the node called `me`.
    pub async fn listen(me: &str, up: Up, wire: Wire) -> io::Result<Self> {
        let listener = TcpListener::bind(("0.0.0.0", PEER_PORT)).await?;
        up.set(me, true);
        Ok(Self { me: me.to_owned(), up, wire, listener })
    }
}

impl Transport for SimTransport {
    fn dial<'a>(&'a self, name: &'a str, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move {
            if self.wire.blocks(&self.me, name) {
                sleep(CONNECT_MAX).await;
                return Err(io::ErrorKind::TimedOut.into());
            }
            let mut stream = self.up.connect(name, PEER_PORT).await?;
            let length = u8::try_from(self.me.len()).map_err(io::Error::other)?;
            stream.write_u8(length).await?;
            stream.write_all(self.me.as_bytes()).await?;
            Ok(Box::new(self.wire.dialled(&self.me, name, stream)) as BoxStream)
        })
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        Box::pin(async move {
            let (stream, remote) = self.listener.accept().await?;
            let (remote, wire) = (remote.to_string(), self.wire.clone());
            Ok(Box::new(SimIncoming { me: self.me.clone(), stream, wire, remote })
                as Box<dyn Incoming>)
        })
    }
}

impl Incoming for SimIncoming {
    fn handshake(mut self: Box<Self>) -> BoxFuture<'static, io::Result<Accepted>> {
        Box::pin(async move {
            let length = usize::from(self.stream.read_u8().await?).min(NAME_BYTES_MAX);
            let mut name = vec![0; length];
            self.stream.read_exact(&mut name).await?;
            let name = String::from_utf8(name).map_err(io::Error::other)?;
            let stream = Box::new(self.wire.accepted(&name, &self.me, self.stream));
            Ok(Accepted { name, stream })
        })
    }

    fn remote(&self) -> String {
        self.remote.clone()
    }
}
