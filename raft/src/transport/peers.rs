//! The other nodes: their addresses, their connections, and whether they respond.
//!
//! Each peer has five connections, so that one kind of traffic never waits behind another: control
//! (votes, heartbeats, read rounds, hellos), bulk (entries), request (forwarded writes), read
//! (remote reads and shard moves) and transfer (snapshots).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use api::limits::{APPEND_BYTES_MAX, ENTRY_BYTES_MAX, RESULT_VALUES_BYTES_MAX};
use api::wire::peer::NodeIp;

use crate::transport::blockage::Blockage;
use crate::transport::contact::Contact;
use crate::transport::frames::FramePosition;
use crate::transport::receipts::Receipts;
use crate::transport::traffic::Traffic;
use crate::transport::watchdog::{DIALER_PING_INTERVAL, PING_TIMEOUT, Watchdog};
use crate::transport::{BoxStream, Transport, is_rejection, latency};

/// The largest message that a node accepts from a peer: a full append message whose last entry has
/// the maximum size.
pub const MESSAGE_BYTES_MAX: usize = APPEND_BYTES_MAX + ENTRY_BYTES_MAX + (1 << 20);

const _: () = assert!(
    MESSAGE_BYTES_MAX > RESULT_VALUES_BYTES_MAX + (1 << 20),
    "the results of one forwarded batch must fit in a message"
);

/// The largest read request: three bounds and a position, each as long as a value.
pub const READ_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;

/// The most write batches, and the most read rounds, that one group has in flight from a node.
pub(crate) const DEPTH_MAX: usize = 64;

/// HTTP/2 windows: enough for a pipelined stream of append messages.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// How long cancelled calls are remembered, and how many, so that a late response is not an error.
/// HTTP/2 counts a response to a forgotten call as a protocol error, and closes the connection
/// after a thousand of them. Responses later than this come from stalled disks, because the
/// watchdog closes a stalled connection sooner.
const GIVEN_UP_KEPT: Duration = Duration::from_secs(30);
const GIVEN_UP_MAX: usize = 4096;

/// One other node.
pub struct Peer {
    /// The node's name.
    pub name: String,
    /// Carries votes, heartbeats, read rounds, forwarded renewals and hellos.
    pub control: Channel,
    /// Carries log entries.
    pub bulk: Channel,
    /// Carries forwarded writes.
    pub request: Channel,
    /// Carries reads of groups that have no replica here, and the data of shard moves.
    pub read: Channel,
    /// Carries snapshots.
    pub transfer: Channel,
    /// The hellos that were exchanged with the node.
    pub contact: Contact,
    /// Since when the connections that requests depend on have failed.
    pub blockages: Blockages,
    dialer: Dialer,
    hung_up: Notify,
}

/// The blockage of each channel of a [`Peer`].
#[derive(Default)]
pub struct Blockages {
    /// That of [`Peer::control`].
    pub control: Arc<Blockage>,
    /// That of [`Peer::bulk`].
    pub bulk: Arc<Blockage>,
    /// That of [`Peer::request`].
    pub request: Arc<Blockage>,
    /// That of [`Peer::read`].
    pub read: Arc<Blockage>,
}

impl Blockages {
    /// Returns the longest time for which a channel has been blocked.
    pub fn longest(&self) -> Duration {
        let all = [&self.control, &self.bulk, &self.request, &self.read];
        all.iter().filter_map(|blockage| blockage.duration()).max().unwrap_or_default()
    }
}

impl Peer {
    fn new(peers: &Peers, name: &str) -> Self {
        let dialer = Dialer {
            transport: Arc::clone(&peers.transport),
            traffic: peers.traffic(name),
            name: name.to_owned(),
            addresses: Arc::default(),
        };
        let blockages = Blockages::default();
        Self {
            name: name.to_owned(),
            control: dialer.channel(&blockages.control),
            bulk: dialer.channel(&blockages.bulk),
            request: dialer.channel(&blockages.request),
            read: dialer.channel(&blockages.read),
            transfer: dialer.channel(&Arc::default()),
            blockages,
            dialer,
            contact: Contact::new(),
            hung_up: Notify::new(),
        }
    }

    /// Sets the address that the peer advertised in its hello. A node that is not among its own
    /// seeds has none.
    pub fn set_address(&self, address: &str) {
        if !address.is_empty() {
            self.dialer.addresses.lock().greeted = Some(address.to_owned());
        }
    }

    /// Returns the address in the peer's last hello, or else the one in the seeds.
    pub fn current_address(&self) -> Option<String> {
        let Addresses { configured, greeted, .. } = self.dialer.addresses.lock().clone();
        greeted.or(configured)
    }

    /// Sets the address that the meta group has for the peer.
    pub(crate) fn set_registered(&self, address: &str) {
        self.dialer.addresses.lock().registered = Some(address.to_owned());
    }

    /// Returns how much a timeout must add per round trip to the peer; zero on a local network.
    pub fn round_trip(&self) -> Duration {
        let measured = self.contact.latency().map_or(Duration::ZERO, |latency| latency.round_trip);
        latency::allowance(measured)
    }

    /// Returns the lookup, timeout or TLS error that blocks a connection to the peer, if any.
    pub fn dial_error(&self) -> Option<String> {
        // An old connection may still carry hellos while every new one fails.
        if self.contact.response().is_some() && self.blockages.longest().is_zero() {
            return None;
        }
        let error = |address: &String| self.dialer.transport.dial_error(&self.name, address);
        self.dialer.candidates().iter().find_map(error)
    }

    /// Reports that a connection from the peer to this node has closed.
    pub(crate) fn notify_hung_up(&self) {
        self.hung_up.notify_one();
    }

    /// Waits until a connection from the peer to this node closes.
    pub(crate) async fn hung_up(&self) {
        self.hung_up.notified().await;
    }

    /// Whether the peer's process is gone: a new connection fails or times out. A TLS rejection
    /// shows that the process is still there.
    pub(crate) async fn is_gone(&self, timeout: Duration) -> bool {
        match tokio::time::timeout(timeout, self.dialer.dial()).await {
            Ok(dialled) => dialled.is_err_and(|error| !is_rejection(&error)),
            // A container's address vanishes with it, so the dial hangs.
            Err(_) => true,
        }
    }
}

/// Opens connections to one node.
#[derive(Clone)]
struct Dialer {
    transport: Arc<dyn Transport>,
    traffic: Arc<Traffic>,
    name: String,
    addresses: Arc<Mutex<Addresses>>,
}

/// A node's addresses according to the settings, its own hello, and the meta group.
///
/// The first two are dialed concurrently, since the node may have moved to another machine. The
/// third is used only if neither is known, so that a copy of a cluster does not dial the original.
#[derive(Clone, Default)]
struct Addresses {
    configured: Option<String>,
    greeted: Option<String>,
    registered: Option<String>,
}

impl Dialer {
    /// Returns the addresses to dial.
    fn candidates(&self) -> Vec<String> {
        let Addresses { configured, greeted, registered } = self.addresses.lock().clone();
        let mut addresses: Vec<_> = configured.into_iter().chain(greeted).collect();
        addresses.dedup();
        if addresses.is_empty() {
            addresses.extend(registered);
        }
        addresses
    }

    async fn dial(&self) -> io::Result<BoxStream> {
        let addresses = self.candidates();
        if addresses.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        let dials = addresses.iter().map(|address| self.transport.dial(&self.name, address));
        let (stream, _) = futures::future::select_ok(dials).await?;
        Ok(self.traffic.count(stream, FramePosition::default()))
    }

    /// Opens a connection for HTTP/2, and reports its failures to `blockage`.
    async fn connect(self, blockage: Arc<Blockage>) -> io::Result<TokioIo<Receipts>> {
        let started = Instant::now();
        let stream = self.dial().await.inspect_err(|_| {
            blockage.record(started);
        })?;
        Ok(TokioIo::new(Receipts::dialed(Box::new(Watchdog::dialed(stream, blockage)))))
    }

    fn channel(&self, blockage: &Arc<Blockage>) -> Channel {
        // This host name is never resolved: the dialer knows the node's address.
        let endpoint = Endpoint::from_static("http://peer.invalid")
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(DIALER_PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .http2_reset_stream_duration(GIVEN_UP_KEPT)
            .http2_max_concurrent_reset_streams(GIVEN_UP_MAX);
        let dialer = self.clone();
        let blockage = Arc::clone(blockage);
        let connect = move |_: Uri| dialer.clone().connect(Arc::clone(&blockage));
        endpoint.connect_with_connector_lazy(service_fn(connect))
    }
}

/// The other nodes by name: the seeds, every node that was in the view, and members that sent a
/// hello.
pub struct Peers {
    transport: Arc<dyn Transport>,
    me: String,
    known: Mutex<BTreeMap<String, Arc<Peer>>>,
    seeds: Mutex<BTreeMap<String, String>>,
    /// A joining node connects before it is known. Held for a lookup only.
    traffic: Mutex<BTreeMap<String, Arc<Traffic>>>,
    /// Written after each round of hellos, so that requests need not visit every peer.
    longest: Mutex<RoundTrips>,
}

/// The longest round trip times, which timeouts must allow for.
#[derive(Clone, Copy, Default)]
pub struct RoundTrips {
    /// The longest from this node to a reachable peer.
    pub own: Duration,
    /// The longest that any reachable node reports. A leader's followers may be far from it even if
    /// all are close to this node.
    pub cluster: Duration,
}

impl Peers {
    /// Creates the peers from the seeds, which include this node, `me`.
    pub fn new(transport: Arc<dyn Transport>, me: &str, seeds: BTreeMap<String, String>) -> Self {
        let peers = Self {
            transport,
            me: me.to_owned(),
            known: Mutex::default(),
            seeds: Mutex::default(),
            traffic: Mutex::default(),
            longest: Mutex::default(),
        };
        peers.set_seeds(seeds);
        peers
    }

    /// The configured nodes and their addresses, this one included.
    pub fn seeds(&self) -> BTreeMap<String, String> {
        self.seeds.lock().clone()
    }

    /// Replaces the seeds.
    pub fn set_seeds(&self, seeds: BTreeMap<String, String>) {
        for (name, address) in seeds.iter().filter(|(name, _)| **name != self.me) {
            self.register(name).dialer.addresses.lock().configured = Some(address.clone());
        }
        *self.seeds.lock() = seeds;
    }

    /// The longest round trips as of the last round of hellos.
    pub fn round_trips(&self) -> RoundTrips {
        *self.longest.lock()
    }

    /// Recomputes the longest round trips from the peers that were just greeted.
    pub fn update_round_trips(&self, greeted: &[Arc<Peer>]) {
        let mut longest = RoundTrips::default();
        for peer in greeted {
            let Some(hello) = peer.contact.response() else { continue };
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

    /// The address at which other nodes reach this one.
    pub fn own_address(&self) -> String {
        self.seeds.lock().get(&self.me).cloned().unwrap_or_default()
    }

    /// Returns the peer with this name, and adds it if it is new.
    pub fn register(&self, name: &str) -> Arc<Peer> {
        let new = || Arc::new(Peer::new(self, name));
        Arc::clone(self.known.lock().entry(name.to_owned()).or_insert_with(new))
    }

    /// Returns a temporary peer with this name and address, without registering it.
    pub fn unregistered(&self, name: &str, address: &str) -> Peer {
        let peer = Peer::new(self, name);
        peer.set_address(address);
        peer
    }

    /// Whether any peer has sent a hello as a cluster member, and has not responded as an empty
    /// node since.
    pub fn knows_member(&self) -> bool {
        self.known.lock().values().any(|peer| peer.contact.version().is_some())
    }

    /// Returns the names of the peers that do not respond, if this node learns addresses.
    pub fn wanted_ips(&self) -> Vec<String> {
        if self.transport.known_ips().is_none() {
            return Vec::new();
        }
        let silent = self.all().into_iter().filter(|peer| peer.contact.response().is_none());
        silent.map(|peer| peer.name.clone()).collect()
    }

    /// Returns the IP addresses of those of the `wanted` nodes that respond to this one.
    pub fn report_ips(&self, wanted: &[String]) -> Vec<NodeIp> {
        let report = |name: &String| {
            self.named(name)?.contact.response()?;
            let ip = self.transport.known_ips()?.seen(name)?;
            Some(NodeIp { name: name.clone(), ip: ip.to_string() })
        };
        wanted.iter().filter_map(report).collect()
    }

    /// Records the IP addresses that another node has reported.
    pub fn learn_ips(&self, reports: &[NodeIp]) {
        let Some(known) = self.transport.known_ips() else { return };
        for report in reports {
            if let Ok(ip) = report.ip.parse() {
                known.record_reported(&report.name, ip);
            }
        }
    }

    /// Returns the meters of the traffic with the node of this name.
    pub fn traffic(&self, name: &str) -> Arc<Traffic> {
        Arc::clone(self.traffic.lock().entry(name.to_owned()).or_default())
    }

    /// Returns all known peers.
    pub fn all(&self) -> Vec<Arc<Peer>> {
        self.known.lock().values().cloned().collect()
    }

    /// Returns the peer with this name, if it is known.
    pub fn named(&self, name: &str) -> Option<Arc<Peer>> {
        self.known.lock().get(name).cloned()
    }
}
