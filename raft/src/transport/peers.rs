//! Peers: the other nodes, how to reach them, and whether they answer.
//!
//! Each peer has four connections, so that one conversation never waits behind
//! another: control (votes, heartbeats, read rounds, hello), bulk (entries),
//! request (forwarded writes), transfer (snapshots).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use api::limits::{ANSWER_VALUES_BYTES_MAX, APPEND_BYTES_MAX, ENTRY_BYTES_MAX};

use crate::request::upgrade::Upgrade;
use crate::transport::{BoxStream, Transport, is_refusal};

/// The largest message a node takes from a peer: a full append message whose
/// last entry is as large as one may be.
pub const MESSAGE_BYTES_MAX: usize = APPEND_BYTES_MAX + ENTRY_BYTES_MAX + (1 << 20);

const _: () = assert!(
    MESSAGE_BYTES_MAX > ANSWER_VALUES_BYTES_MAX + (1 << 20),
    "the answers to one forwarded batch fit a message"
);

/// HTTP/2 windows: enough for a pipelined stream of append messages.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// A connection that does not answer pings is given up after their sum.
const PING_EVERY: Duration = Duration::from_secs(1);
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Calls that were given up are remembered this long, and so many of them: an answer
/// that comes late is no error then. HTTP/2 takes one to a call that was forgotten for an
/// error of the peer, and ends the connection after a thousand. Later answers come from
/// disks that stand still, not from connections: pings end those sooner.
const GIVEN_UP_KEPT: Duration = Duration::from_secs(30);
const GIVEN_UP_MAX: usize = 4096;

/// One other node.
pub struct Peer {
    /// Its name.
    pub name: String,
    /// Votes, heartbeats, read rounds, hello.
    pub control: Channel,
    /// Entries.
    pub bulk: Channel,
    /// Forwarded writes.
    pub request: Channel,
    /// Snapshots.
    pub transfer: Channel,
    dialer: Dialer,
    reachable: AtomicBool,
    hung_up: Notify,
}

impl Peer {
    fn new(transport: &Arc<dyn Transport>, name: &str) -> Self {
        let transport = Arc::clone(transport);
        let dialer = Dialer { transport, name: name.to_owned(), addresses: Arc::default() };
        Self {
            name: name.to_owned(),
            control: dialer.channel(),
            bulk: dialer.channel(),
            request: dialer.channel(),
            transfer: dialer.channel(),
            dialer,
            reachable: AtomicBool::new(false),
            hung_up: Notify::new(),
        }
    }

    /// Whether it answered its last hello as the node it should be.
    #[must_use]
    pub fn is_reachable(&self) -> bool {
        self.reachable.load(Ordering::Relaxed)
    }

    /// Notes whether it answered. Returns whether that is news.
    pub fn set_reachable(&self, reachable: bool) -> bool {
        self.reachable.swap(reachable, Ordering::Relaxed) != reachable
    }

    /// Its hello named this address.
    pub(crate) fn set_address(&self, address: String) {
        self.dialer.addresses.lock().greeted = Some(address);
    }

    /// A connection that it had made to this node has ended.
    pub(crate) fn note_hung_up(&self) {
        self.hung_up.notify_one();
    }

    /// Waits for that.
    pub(crate) async fn hung_up(&self) {
        self.hung_up.notified().await;
    }

    /// Whether its process is gone: it neither takes a connection in time nor refuses it in TLS.
    pub(crate) async fn is_gone(&self, patience: Duration) -> bool {
        match tokio::time::timeout(patience, self.dialer.dial()).await {
            Ok(dialled) => dialled.is_err_and(|error| !is_refusal(&error)),
            // A container's address vanishes with it, so the dial hangs.
            Err(_) => true,
        }
    }
}

/// How a node is connected to.
#[derive(Clone)]
struct Dialer {
    transport: Arc<dyn Transport>,
    name: String,
    addresses: Arc<Mutex<Addresses>>,
}

/// Where a node listens, by the settings, by its own hello, and by the meta group. The first
/// that is known counts.
#[derive(Clone, Default)]
struct Addresses {
    configured: Option<String>,
    greeted: Option<String>,
    registered: Option<String>,
}

impl Dialer {
    async fn dial(&self) -> io::Result<BoxStream> {
        let Addresses { configured, greeted, registered } = self.addresses.lock().clone();
        let address = configured.or(greeted).or(registered).ok_or(io::ErrorKind::NotFound)?;
        self.transport.dial(&self.name, &address).await
    }

    fn channel(&self) -> Channel {
        // The authority is never resolved: the transport knows where the node is.
        let endpoint = Endpoint::from_static("http://peer.invalid")
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .http2_reset_stream_duration(GIVEN_UP_KEPT)
            .http2_max_concurrent_reset_streams(GIVEN_UP_MAX);
        let dialer = self.clone();
        endpoint.connect_with_connector_lazy(service_fn(move |_: Uri| {
            let dialer = dialer.clone();
            async move { Ok::<_, io::Error>(TokioIo::new(dialer.dial().await?)) }
        }))
    }
}

/// The other nodes by name: the seeds, and every node that was in the view.
pub struct Peers {
    transport: Arc<dyn Transport>,
    known: Mutex<BTreeMap<String, Arc<Peer>>>,
    /// The configured nodes and their addresses, this one included.
    pub seeds: BTreeMap<String, String>,
    /// Whether one of them runs an older release.
    pub(crate) upgrade: Arc<Upgrade>,
}

impl Peers {
    /// Knows the seeds, of which `me` is one.
    #[must_use]
    pub fn new(transport: Arc<dyn Transport>, me: &str, seeds: BTreeMap<String, String>) -> Self {
        let upgrade = Arc::new(Upgrade::new());
        let peers = Self { transport, known: Mutex::default(), seeds, upgrade };
        for (name, address) in peers.seeds.iter().filter(|(name, _)| *name != me) {
            peers.register(name, None).dialer.addresses.lock().configured = Some(address.clone());
        }
        peers
    }

    /// The node of that name, with the address that the meta group has of it.
    pub(crate) fn register(&self, name: &str, address: Option<String>) -> Arc<Peer> {
        let new = || Arc::new(Peer::new(&self.transport, name));
        let peer = Arc::clone(self.known.lock().entry(name.to_owned()).or_insert_with(new));
        peer.dialer.addresses.lock().registered = address;
        peer
    }

    /// All of them.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Peer>> {
        self.known.lock().values().cloned().collect()
    }

    /// The node of that name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<Arc<Peer>> {
        self.known.lock().get(name).cloned()
    }
}
