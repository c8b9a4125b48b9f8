//! Tests calls on links that are slow or that fall silent, and leases in a program that is busy.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use client::retry::Policy;
use client::{Builder, Client};
use fake::Fault;
use futures::future::{join_all, try_join_all};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, builder};

const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(400);

/// A slow link passes one piece per pause, so this value takes over a second.
const PIECE_BYTES: usize = 4096;
const PIECE_PAUSE: Duration = Duration::from_millis(20);
const LARGE_VALUE_BYTES: usize = 64 * PIECE_BYTES;

/// A TCP relay in front of a server.
struct Link {
    address: SocketAddr,
    /// The pause after each piece, if the link is slow.
    pause: OnceLock<Duration>,
    /// All connections queue for the link towards the server.
    uplink: Mutex<()>,
    /// The number of connections so far.
    connections: AtomicUsize,
    /// The connections with a lower number lose all data, and stay open.
    silent_below: AtomicUsize,
}

impl Link {
    async fn to(server: SocketAddr) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let link = Arc::new(Self {
            address: listener.local_addr().unwrap(),
            pause: OnceLock::new(),
            uplink: Mutex::new(()),
            connections: AtomicUsize::new(0),
            silent_below: AtomicUsize::new(0),
        });

        let shared = Arc::clone(&link);
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let number = shared.connections.fetch_add(1, SeqCst);
                let (from_client, to_client) = near.into_split();
                let far = TcpStream::connect(server).await.unwrap();
                let (from_server, to_server) = far.into_split();
                tokio::spawn(Arc::clone(&shared).pass(number, from_client, to_server));
                tokio::spawn(Arc::clone(&shared).pass(number, from_server, to_client));
            }
        });
        link
    }

    async fn pass(self: Arc<Self>, number: usize, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let is_upload = from.local_addr().unwrap() == self.address;
        let mut piece = [0; PIECE_BYTES];
        while let Ok(length @ 1..) = from.read(&mut piece).await {
            if number < self.silent_below.load(SeqCst) {
                continue;
            }
            let _turn = if is_upload { Some(self.uplink.lock().await) } else { None };
            if to.write_all(&piece[..length]).await.is_err() {
                return;
            }
            if let Some(pause) = self.pause.get() {
                sleep(*pause).await;
            }
        }
    }

    fn slow_down(&self, pause: Duration) {
        self.pause.set(pause).unwrap();
    }

    /// Acts like a firewall that has lost its table of connections.
    fn forget_connections(&self) {
        self.silent_below.store(self.connections.load(SeqCst), SeqCst);
    }

    fn fall_silent(&self) {
        self.silent_below.store(usize::MAX, SeqCst);
    }

    fn is_used(&self) -> bool {
        self.connections.load(SeqCst) > 0
    }
}

/// Only the number of attempts ends a call, so a busy machine does not fail it.
fn impatient(links: &[&Link]) -> Builder {
    let addresses: Vec<_> = links.iter().map(|link| link.address).collect();
    builder(&addresses)
        .timeout(Duration::from_secs(300))
        .attempt_timeout(ATTEMPT_TIMEOUT)
        .retries(Policy { attempts_max: 8, ..Policy::default() })
}

#[tokio::test]
async fn a_slow_download_outlasts_the_attempt_timeout() {
    let cluster = Cluster::start(1).await;
    cluster.fake.plant("c", b"k", &vec![b'v'; LARGE_VALUE_BYTES]);
    let link = Link::to(cluster.addresses[0]).await;
    link.slow_down(PIECE_PAUSE);

    let client = impatient(&[&link]).build().unwrap();
    let row = client.kv("c").get("k").await.unwrap().unwrap();
    assert_eq!(row.value.len(), LARGE_VALUE_BYTES);
}

#[tokio::test]
async fn a_slow_upload_outlasts_the_attempt_timeout() {
    let cluster = Cluster::start(1).await;
    let link = Link::to(cluster.addresses[0]).await;
    link.slow_down(PIECE_PAUSE);

    let client = impatient(&[&link]).build().unwrap();
    client.kv("c").put("k", vec![b'v'; LARGE_VALUE_BYTES]).await.unwrap();
    assert_eq!(cluster.fake.value("c", b"k").unwrap().len(), LARGE_VALUE_BYTES);
}

#[tokio::test]
async fn a_medium_upload_on_a_very_slow_link_outlasts_the_attempt_timeout() {
    let cluster = Cluster::start(1).await;
    let link = Link::to(cluster.addresses[0]).await;
    link.slow_down(PIECE_PAUSE * 4);

    let client = impatient(&[&link]).build().unwrap();
    client.kv("c").put("k", vec![b'v'; 12 * PIECE_BYTES]).await.unwrap();
}

#[tokio::test]
async fn small_writes_that_queue_on_a_slow_link_outlast_the_attempt_timeout() {
    let cluster = Cluster::start(1).await;
    let link = Link::to(cluster.addresses[0]).await;
    link.slow_down(PIECE_PAUSE);

    let client = impatient(&[&link]).build().unwrap();
    let rows = client.kv("c");
    let puts = (0..100).map(|_| rows.put("k", "v").into_future());
    try_join_all(puts).await.unwrap();
}

#[tokio::test]
async fn the_timeout_of_a_call_ends_a_slow_download() {
    let cluster = Cluster::start(1).await;
    cluster.fake.plant("c", b"k", &vec![b'v'; LARGE_VALUE_BYTES]);
    let link = Link::to(cluster.addresses[0]).await;
    link.slow_down(PIECE_PAUSE);

    let client = impatient(&[&link]).timeout(PIECE_PAUSE * 10).build().unwrap();
    assert_eq!(client.kv("c").get("k").await.unwrap_err().code(), Some("no_answer"));
}

#[tokio::test]
async fn one_dead_connection_closes_the_others_of_its_pool() {
    const CONNECTIONS: usize = 20;
    let cluster = Cluster::start(1).await;
    let link = Link::to(cluster.addresses[0]).await;
    let client = impatient(&[&link]).build().unwrap();
    let rows = client.kv("c");
    let puts = (0..CONNECTIONS).map(|_| rows.put("k", "before").into_future());
    join_all(puts).await;

    link.forget_connections();
    rows.put("k", "after").await.unwrap();
}

/// Returns a client with two endpoints, the link that it uses, and the other one.
async fn client_on_one_of_two_links(cluster: &Cluster) -> (Client, [Arc<Link>; 2]) {
    let server = cluster.addresses[0];
    let mut links = [Link::to(server).await, Link::to(server).await];
    let builder = impatient(&[&links[0], &links[1]]).attempt_timeout(Duration::from_secs(3));
    // A stale read does not look for the leader.
    let client = builder.build().unwrap().stale();
    client.kv("c").get("k").await.unwrap();

    links.sort_by_key(|link| !link.is_used());
    (client, links)
}

#[tokio::test]
async fn a_large_write_fails_over_from_a_silent_endpoint() {
    let cluster = Cluster::start(1).await;
    let (client, [used, _other]) = client_on_one_of_two_links(&cluster).await;

    used.fall_silent();
    client.kv("c").put("k", vec![b'v'; LARGE_VALUE_BYTES]).await.unwrap();
}

#[tokio::test]
async fn a_cancellation_alone_does_not_move_the_client() {
    let cluster = Cluster::start(1).await;
    let (client, [_used, other]) = client_on_one_of_two_links(&cluster).await;
    let rows = client.kv("c");

    let started = Instant::now();
    cluster.fake.plan([Fault::Held]);
    let cancelled = timeout(Duration::from_millis(20), rows.get("k").into_future()).await;
    assert!(cancelled.is_err());
    cluster.fake.forget_plan();
    rows.get("k").await.unwrap();

    let has_stalled = started.elapsed() > Duration::from_secs(1);
    assert!(!other.is_used() || has_stalled);
}

#[tokio::test]
async fn calls_that_are_all_cancelled_early_leave_a_silent_endpoint() {
    let cluster = Cluster::start(1).await;
    let (client, [used, other]) = client_on_one_of_two_links(&cluster).await;
    let rows = client.kv("c");

    used.fall_silent();
    for _ in 0..100 {
        if timeout(Duration::from_millis(100), rows.get("k").into_future()).await.is_ok() {
            break;
        }
    }
    assert!(other.is_used());
}

#[tokio::test]
async fn a_lease_connects_for_its_renewals_before_the_application_fills_the_link() {
    let cluster = Cluster::start(1).await;
    let link = Link::to(cluster.addresses[0]).await;
    let client = builder(&[link.address]).build().unwrap();
    let _lease = client.lease("c", Duration::from_secs(300)).await.unwrap();

    let deadline = Instant::now() + Duration::from_secs(30);
    while link.connections.load(SeqCst) < 2 {
        assert!(Instant::now() < deadline, "only the grant has connected");
        sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn a_lease_is_renewed_while_the_applications_runtime_is_blocked() {
    let servers = tokio::runtime::Runtime::new().unwrap();
    let cluster = servers.block_on(Cluster::start(1));
    let application = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let client = cluster.client();
    let _lease = application.block_on(client.lease("c", Duration::from_secs(6))).unwrap();

    // Nothing runs the application's runtime any more.
    let calls = cluster.fake.calls();
    let deadline = Instant::now() + Duration::from_secs(30);
    while cluster.fake.calls() == calls {
        assert!(Instant::now() < deadline, "the lease was not renewed");
        std::thread::sleep(Duration::from_millis(20));
    }
}
