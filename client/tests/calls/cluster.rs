//! Test fixtures: several servers in front of one in-memory node, and endpoints that misbehave.

#![allow(unreachable_pub, reason = "pub reads as 'for the tests' here")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use client::{Builder, Client};
use fake::Fake;
use server::Options;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Several servers that share the same rows.
pub struct Cluster {
    pub fake: Arc<Fake>,
    /// The address of each server.
    pub addresses: Vec<SocketAddr>,
    stops: Vec<CancellationToken>,
    _end: Vec<DropGuard>,
}

impl Cluster {
    pub async fn start(servers: usize) -> Self {
        let fake = Arc::new(Fake::default());
        let mut cluster = Self { fake, addresses: vec![], stops: vec![], _end: vec![] };
        for n in 0..servers {
            let options = Options::new(format!("n{n}"));
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            cluster.addresses.push(listener.local_addr().unwrap());
            let stop = CancellationToken::new();
            cluster._end.push(stop.clone().drop_guard());
            cluster.stops.push(stop.clone());
            fake::serve(Arc::clone(&cluster.fake), options, listener, None, stop);
        }
        cluster
    }

    /// Stops one server, and waits until its port is closed.
    pub async fn close(&self, index: usize) {
        self.stops[index].cancel();
        while TcpStream::connect(self.addresses[index]).await.is_ok() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    }

    pub fn builder(&self) -> Builder {
        builder(&self.addresses)
    }

    pub fn client(&self) -> Client {
        self.builder().build().unwrap()
    }
}

pub fn builder(addresses: &[SocketAddr]) -> Builder {
    Client::builder().endpoints(addresses.iter().map(|address| format!("http://{address}")))
}

/// A TCP proxy that loses responses by closing the connection.
pub struct LossyProxy {
    pub address: SocketAddr,
    pub dropped: Arc<AtomicUsize>,
}

impl LossyProxy {
    /// Forwards requests to `server`, and drops the first `drops` responses.
    pub async fn before(server: SocketAddr, drops: usize) -> Self {
        Self::for_long_responses(server, 0, drops).await
    }

    /// Like [`Self::before`], but drops only reads of at least `bytes` bytes.
    pub async fn for_long_responses(server: SocketAddr, bytes: usize, drops: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let dropped = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&dropped);
        tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let count = Arc::clone(&count);
                tokio::spawn(async move {
                    let mut far = TcpStream::connect(server).await.unwrap();
                    pass(&mut near, &mut far, &count, (bytes, drops)).await
                });
            }
        });
        Self { address, dropped }
    }
}

async fn pass(
    near: &mut TcpStream,
    far: &mut TcpStream,
    dropped: &AtomicUsize,
    (bytes, drops): (usize, usize),
) -> Option<()> {
    let (mut up, mut down) = ([0; 4096], [0; 4096]);
    loop {
        tokio::select! {
            read = near.read(&mut up) => match read.ok()? {
                0 => return None,
                read => far.write_all(&up[..read]).await.ok()?,
            },
            read = far.read(&mut down) => match read.ok()? {
                0 => return None,
                read if read >= bytes && dropped.load(Ordering::SeqCst) < drops => {
                    dropped.fetch_add(1, Ordering::SeqCst);
                    return None;
                }
                read => near.write_all(&down[..read]).await.ok()?,
            },
        }
    }
}

/// Starts a server that responds to every request with these bytes.
pub async fn canned_server(response: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut buffer = [0; 4096];
            let _request = socket.read(&mut buffer).await;
            let _written = socket.write_all(response.as_bytes()).await;
        }
    });
    address
}

/// Returns an address on which nothing listens.
pub async fn unused_address() -> SocketAddr {
    // The port of an open connection cannot go to another test's listener.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let connection = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (_, connection) = Box::leak(Box::new((listener, connection.into_std().unwrap())));
    connection.local_addr().unwrap()
}
