//! Accepts connections from other nodes and serves gRPC on them.
//!
//! Each handshake runs in its own task, so that a slow or malicious caller cannot block others.
//! Only connections that presented a node certificate reach gRPC.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;

use api::limits::GROUPS_MAX;
use runtime::throttle::Throttle;

use crate::transport::frames::FramePosition;
use crate::transport::peers::{DEPTH_MAX, Peers};
use crate::transport::receipts::Receipts;
use crate::transport::watchdog::{ACCEPTOR_PING_INTERVAL, PING_TIMEOUT, Watchdog};
use crate::transport::{BoxStream, Connection, Incoming, PeerName, Transport};

/// The limit on concurrent handshakes. Further callers wait in the listen backlog.
const HANDSHAKES_MAX: usize = 64;

/// The limit on concurrent calls per connection, which the streams and calls of all groups share.
const CALLS_PER_CONNECTION_MAX: u32 = 8192;

const _: () = assert!(
    CALLS_PER_CONNECTION_MAX as usize >= 2 * GROUPS_MAX as usize * DEPTH_MAX,
    "the read rounds of all groups must leave room for votes and heartbeats"
);

const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// Large enough for an append message to fit in one frame, and so in one write.
const FRAME_BYTES: u32 = 1 << 20;

/// How long a stopping node waits for its peers' calls to finish.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Serves the other nodes until `stop`.
pub async fn serve(
    transport: Arc<dyn Transport>,
    peers: Arc<Peers>,
    services: Routes,
    stop: CancellationToken,
) {
    let (sender, connections) = mpsc::channel::<io::Result<PeerStream>>(HANDSHAKES_MAX);
    tokio::spawn(accept(transport, (sender, peers), stop.clone()));

    let served = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .http2_keepalive_interval(Some(ACCEPTOR_PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .add_routes(services)
        .serve_with_incoming_shutdown(
            ReceiverStream::new(connections),
            stop.clone().cancelled_owned(),
        );

    // A leader keeps its stream open for as long as it leads, so a graceful shutdown without a
    // timeout might never finish.
    let overdue = async {
        stop.cancelled().await;
        tokio::time::sleep(CLOSE_TIMEOUT).await;
    };
    tokio::select! {
        biased;
        served = served => if let Err(error) = served {
            tracing::error!(%error, "the peer listener failed; restart this node");
        },
        () = overdue => tracing::debug!("closed peer connections that were still open"),
    }
}

/// Accepts connections until `stop`.
async fn accept(
    transport: Arc<dyn Transport>,
    (connections, peers): (mpsc::Sender<io::Result<PeerStream>>, Arc<Peers>),
    stop: CancellationToken,
) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let log = Arc::new(Throttle::default());
    loop {
        let Ok(permit) = Arc::clone(&handshakes).acquire_owned().await else { return };
        let incoming = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            incoming = transport.accept() => incoming,
        };
        let incoming = match incoming {
            Ok(incoming) => incoming,
            Err(error) => {
                tracing::error!(%error, "cannot accept peers any more");
                return;
            }
        };

        let connections = connections.clone();
        let peers = Arc::clone(&peers);
        let log = Arc::clone(&log);
        tokio::spawn(async move {
            admit(incoming, (&connections, peers), &log).await;
            drop(permit);
        });
    }
}

async fn admit(
    incoming: Box<dyn Incoming>,
    (connections, peers): (&mpsc::Sender<io::Result<PeerStream>>, Arc<Peers>),
    log: &Throttle,
) {
    let remote = incoming.remote();
    match incoming.handshake().await {
        Ok(accepted) => {
            let traffic = peers.traffic(&accepted.name);
            let stream = traffic.count(accepted.stream, FramePosition::before_preface());
            let stream = Box::new(Receipts::accepted(Box::new(Watchdog::accepted(stream))));
            let stream = PeerStream {
                stream,
                name: PeerName(accepted.name),
                peers,
                was_used: false,
                open: Arc::default(),
            };
            let _closing = connections.send(Ok(stream)).await;
        }
        Err(error) => {
            if let Some(left_out) = log.pass(Instant::now()) {
                let reason = error.to_string();
                tracing::warn!(%remote, reason, left_out, "rejected a peer connection");
            }
        }
    }
}

/// A connection, and the node name in its certificate.
struct PeerStream {
    stream: BoxStream,
    name: PeerName,
    /// Notified when the connection closes.
    peers: Arc<Peers>,
    /// Whether the peer has sent anything. Probes and abandoned dials have not, and if their end
    /// caused a probe in return, two leaders would keep probing each other.
    was_used: bool,
    open: Arc<()>,
}

impl Drop for PeerStream {
    fn drop(&mut self) {
        if self.was_used
            && let Some(peer) = self.peers.named(&self.name.0)
        {
            peer.notify_hung_up();
        }
    }
}

impl Connected for PeerStream {
    type ConnectInfo = Connection;

    fn connect_info(&self) -> Connection {
        Connection { name: self.name.clone(), open: Arc::downgrade(&self.open) }
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.was_used |= buffer.filled().len() > filled;
        polled
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::transport::BoxFuture;

    struct Offline;

    impl Transport for Offline {
        fn dial<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
            Box::pin(std::future::pending())
        }

        fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test]
    async fn only_the_end_of_a_used_connection_counts_as_hanging_up() {
        for received in ["", "PRI"] {
            let peers = Arc::new(Peers::new(Arc::new(Offline), "n0", [].into()));
            let peer = peers.register("n1");
            let stream = Box::new(tokio::io::join(received.as_bytes(), tokio::io::sink()));
            let name = PeerName("n1".to_owned());
            let mut stream =
                PeerStream { stream, name, peers, was_used: false, open: Arc::default() };
            stream.read_to_end(&mut Vec::new()).await.unwrap();
            drop(stream);
            assert_eq!(peer.hung_up().now_or_never().is_some(), !received.is_empty());
        }
    }
}
