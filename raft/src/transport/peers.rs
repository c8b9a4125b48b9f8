//! Peers: the other nodes, how to reach them, and whether they answer.
//!
//! Each peer has five connections, so that one conversation never waits behind
//! another: control (votes, heartbeats, read rounds, hello), bulk (entries),
//! request (forwarded writes), read (rows of other groups, and moves), transfer (snapshots).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use api::limits::{ANSWER_VALUES_BYTES_MAX, APPEND_BYTES_MAX, ENTRY_BYTES_MAX};

use crate::transport::contact::Contact;
use crate::transport::upgrade::Upgrade;
use crate::transport::{BoxStream, Transport, is_refusal, latency};

/// The largest message a node takes from a peer: a full append message whose
/// last entry is as large as one may be.
pub const MESSAGE_BYTES_MAX: usize = APPEND_BYTES_MAX + ENTRY_BYTES_MAX + (1 << 20);

const _: () = assert!(
    MESSAGE_BYTES_MAX > ANSWER_VALUES_BYTES_MAX + (1 << 20),
    "the answers to one forwarded batch fit a message"
);

/// The largest read: three bounds and a place, each as long as a value.
pub const READ_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;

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
    /// Reads of groups that are not here, and parts of moves.
    pub read: Channel,
    /// Snapshots.
    pub transfer: Channel,
    /// What was heard of it.
    pub contact: Contact,
    dialer: Dialer,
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
            read: dialer.channel(),
            transfer: dialer.channel(),
            dialer,
            contact: Contact::new(),
            hung_up: Notify::new(),
        }
    }

    /// Its hello named this address; release 0.1.0 names none.
    pub(crate) fn set_address(&self, address: &str) {
        if !address.is_empty() {
            self.dialer.addresses.lock().greeted = Some(address.to_owned());
        }
    }

    /// The meta group has this address of it.
    pub(crate) fn set_registered(&self, address: &str) {
        self.dialer.addresses.lock().registered = Some(address.to_owned());
    }

    /// What a timeout must allow for each round trip to it; zero on a local network.
    pub(crate) fn round_trip(&self) -> Duration {
        latency::allowance(self.contact.latency().map_or(Duration::ZERO, |it| it.round_trip))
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
/// two are tried together, since a node may be back on another machine. The last counts only
/// without them: a copy of a cluster must not call the original.
#[derive(Clone, Default)]
struct Addresses {
    configured: Option<String>,
    greeted: Option<String>,
    registered: Option<String>,
}

impl Dialer {
    async fn dial(&self) -> io::Result<BoxStream> {
        let Addresses { configured, greeted, registered } = self.addresses.lock().clone();
        let mut addresses = Vec::from_iter(configured.into_iter().chain(greeted));
        addresses.dedup();
        if addresses.is_empty() {
            addresses.push(registered.ok_or(io::ErrorKind::NotFound)?);
        }
        let dials = addresses.iter().map(|address| self.transport.dial(&self.name, address));
        Ok(futures::future::select_ok(dials).await?.0)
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

/// The other nodes by name: the seeds, every node that was in the view, and members that called.
pub struct Peers {
    transport: Arc<dyn Transport>,
    me: String,
    known: Mutex<BTreeMap<String, Arc<Peer>>>,
    seeds: Mutex<BTreeMap<String, String>>,
    /// Written after each round of hellos, so that requests need not visit every peer.
    longest: Mutex<RoundTrips>,
    /// Whether one of them runs an older release.
    pub(crate) upgrade: Arc<Upgrade>,
}

/// The longest round trips, as timeouts must allow for them.
#[derive(Clone, Copy, Default)]
pub struct RoundTrips {
    /// From this node to a reachable peer.
    pub(crate) own: Duration,
    /// The same from any reachable node: a leader's followers may be far from it and near here.
    pub cluster: Duration,
}

impl Peers {
    /// Knows the seeds, of which `me` is one.
    #[must_use]
    pub fn new(transport: Arc<dyn Transport>, me: &str, seeds: BTreeMap<String, String>) -> Self {
        let (me, upgrade) = (me.to_owned(), Arc::new(Upgrade::new()));
        let (known, longest) = (Mutex::default(), Mutex::default());
        let peers = Self { transport, me, known, seeds: Mutex::default(), longest, upgrade };
        peers.set_seeds(seeds);
        peers
    }

    /// The configured nodes and their addresses, this one included.
    pub(crate) fn seeds(&self) -> BTreeMap<String, String> {
        self.seeds.lock().clone()
    }

    pub(crate) fn set_seeds(&self, seeds: BTreeMap<String, String>) {
        for (name, address) in seeds.iter().filter(|(name, _)| **name != self.me) {
            self.register(name).dialer.addresses.lock().configured = Some(address.clone());
        }
        *self.seeds.lock() = seeds;
    }

    /// The longest round trips as of the last round of hellos.
    pub fn round_trips(&self) -> RoundTrips {
        *self.longest.lock()
    }

    /// Updates them from the peers that were just greeted.
    pub(crate) fn update_round_trips(&self, greeted: &[Arc<Peer>]) {
        let mut longest = RoundTrips::default();
        for peer in greeted {
            let Some(hello) = peer.contact.answer() else { continue };
            let reported = latency::allowance(Duration::from_millis(hello.round_trip_ms.into()));
            longest.own = longest.own.max(peer.round_trip());
            longest.cluster = longest.cluster.max(longest.own).max(reported);
        }
        *self.longest.lock() = longest;
    }

    /// This node's name.
    pub(crate) fn own_name(&self) -> &str {
        &self.me
    }

    /// Where others reach this node.
    pub(crate) fn own_address(&self) -> String {
        self.seeds.lock().get(&self.me).cloned().unwrap_or_default()
    }

    /// The node of that name, which is known from here on.
    pub(crate) fn register(&self, name: &str) -> Arc<Peer> {
        let new = || Arc::new(Peer::new(&self.transport, name));
        Arc::clone(self.known.lock().entry(name.to_owned()).or_insert_with(new))
    }

    /// Whoever has that name at that address. It is not remembered.
    pub(crate) fn stranger(&self, name: &str, address: &str) -> Peer {
        let peer = Peer::new(&self.transport, name);
        peer.set_address(address);
        peer
    }

    /// Whether one of them has called as a member of a cluster, and was not found empty since.
    pub(crate) fn knows_member(&self) -> bool {
        self.known.lock().values().any(|peer| peer.contact.version().is_some())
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
