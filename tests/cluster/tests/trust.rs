//! Tests which TLS connections are rejected, and that both ends learn the reason.

use std::cell::RefCell;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command as Program, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use nix::sys::signal::Signal;
use rustls::ServerConfig;
use tests::ca::{Leaf, Pair, TestCa, Valid};
use tests::deadline::{until, until_blocking};
use tests::hello::Hello;
use tests::process;
use tests::proxy::{Proxy, proxy_leaf};
use tests::raw::{
    Handshake, handshake, handshake_with_bytes, handshake_with_hello, read_identity, request,
};
use tests::scrape::scrape;
use tests::{Client, Cluster, Command, NODES, Node, Protocol};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// A node logs one rejection per second, and polls its certificate files every five seconds.
const NOTICE_MAX: Duration = Duration::from_secs(60);
const SERVES_MAX: Duration = Duration::from_secs(60);
const EXIT_MAX: Duration = Duration::from_secs(60);
/// A second handshake takes milliseconds.
const AGAIN_MAX: Duration = Duration::from_secs(3);
/// The number of clients that send a request at the same time.
const CROWD: usize = 64;
/// The exit code for settings that cannot be used.
const USAGE: Option<i32> = Some(2);

const CLIENT_REJECTED: &str = "TLS handshake failed";
const PEER_REJECTED: &str = "rejected a peer connection";
const PROXY_REJECTED: &str = "SSL handshake failure, error:";
/// The first byte of a TLS alert.
const ALERT: char = '\x15';
const NO_TLS: &str = "HTTP/1.1 400 ";
const DIALLED: &str = "cannot connect to a node";

/// Connects repeatedly until the log has a line with `words` for one of the attempts. Each attempt
/// must be rejected, with an error on the client that contains `client_words`.
async fn assert_rejected(
    log: impl Fn() -> String,
    words: &[&str],
    client_words: &str,
    handshake: impl AsyncFn() -> Handshake,
) {
    let sources = RefCell::default();
    until(&format!("{words:?} in the log"), NOTICE_MAX, async || {
        let handshake = handshake().await;
        let client_error = match &handshake.received {
            Ok(closed) if closed.is_empty() => "closed",
            Ok(alert) if alert.starts_with(ALERT) => "an alert",
            // The client listener responds to plain HTTP with an explanation.
            Ok(response) if response.starts_with(NO_TLS) => response,
            Ok(received) => panic!("{words:?}: expected a rejection, but received {received}"),
            Err(why) => why,
        };
        assert!(client_error.contains(client_words), "{words:?}: the client sees {client_error}");
        logged(&log(), words, &from_any(&sources, &handshake))
    })
    .await;
}

/// Returns the source addresses of this attempt and all earlier ones, as the log shows them.
fn from_any(sources: &RefCell<Vec<String>>, handshake: &Handshake) -> Vec<String> {
    let mut sources = sources.borrow_mut();
    sources.push(format!("{} ", handshake.from));
    sources.clone()
}

/// Checks that one log line has all of `words` and one of `sources`. Asserts that no source has
/// more than one line.
fn logged(log: &str, words: &[&str], sources: &[String]) -> Result<(), String> {
    let of = |source: &str| log.lines().filter(|line| line.contains(source)).collect::<Vec<_>>();
    for source in sources.iter().filter(|source| !source.is_empty()) {
        assert!(of(source).len() <= 1, "{source} has several lines: {:#?}", of(source));
    }
    let lines = sources.iter().flat_map(|source| of(source));
    let mut found = lines.filter(|line| words.iter().all(|word| line.contains(word)));
    found.next().map(drop).ok_or_else(|| log.to_owned())
}

async fn says(node: &Node, words: &[&str]) {
    until(&format!("{words:?} in the log of {}", node.name), NOTICE_MAX, async || {
        logged(&node.log(), words, &[String::new()])
    })
    .await;
}

/// A write through one node and a read through another.
async fn serves(cluster: &Cluster, value: &str) {
    let put = Command::put("trust", value);
    until("a write", SERVES_MAX, async || {
        let response = cluster.node(0).send(&put).await.map_err(|none| none.why)?;
        if response.status == 200 { Ok(()) } else { Err(response.text()) }
    })
    .await;
    let read = cluster.node(1).client.ok(&Command::get("trust", value)).await;
    assert_eq!(read.triple().value, value);
}

/// Restarts a node with other certificates.
fn restart(cluster: &mut Cluster, index: usize, endpoint: &str, pair: &Pair) {
    let flags = [
        format!("--{endpoint}-cert"),
        pair.cert.display().to_string(),
        format!("--{endpoint}-key"),
        pair.key.display().to_string(),
    ];
    cluster.nodes[index].command.extend(flags);
    cluster.node(index).kill();
    cluster.node(index).start();
}

/// A way to connect that must be rejected.
enum Connects {
    /// Trusting only this CA.
    Trusting(PathBuf),
    /// Requesting this server name.
    Requesting(&'static str),
    /// With no certificate.
    Bare,
    /// With this certificate and this key.
    With(Pair),
    /// Offering no more than this.
    WithHello(Hello),
    /// Without TLS.
    Plain(Vec<u8>),
}

/// A rejected connection: how it is made, the client's error, and the reason that each of a node's
/// two listeners logs. An empty reason means that the case does not apply to that listener.
struct Row {
    comes: Connects,
    client_error: &'static str,
    at_clients: &'static str,
    at_peers: &'static str,
    at_the_proxy: bool,
}

fn row(comes: Connects, client_error: &'static str) -> Row {
    Row { comes, client_error, at_clients: "", at_peers: "", at_the_proxy: false }
}

impl Row {
    fn clients(self, at_clients: &'static str) -> Self {
        Self { at_clients, ..self }
    }

    fn peers(self, at_peers: &'static str) -> Self {
        Self { at_peers, ..self }
    }

    fn both(self, reason: &'static str) -> Self {
        self.clients(reason).peers(reason)
    }

    fn everywhere(self, reason: &'static str) -> Self {
        Self { at_the_proxy: true, ..self.both(reason) }
    }
}

/// Returns every reason to reject a connection before any HTTP is exchanged.
fn table(cluster: &Cluster) -> Vec<Row> {
    let (own, stranger) = (TestCa::of(cluster), TestCa::untrusted(cluster));
    let leaf = Leaf::node("rdb_replica_1");
    let with = |file, leaf: Leaf<'_>| Connects::With(own.issue(file, &leaf));
    let foreign = Connects::With(stranger.issue("foreign", &leaf));
    let unsigned = Connects::With(own.unsigned("unsigned", &leaf));
    let [mine, other] = ["mine", "other"].map(|file| own.issue(file, &leaf));
    let client = Pair { cert: cluster.client_cert.clone(), key: cluster.client_key.clone() };
    let forged = "x\n2026-01-01T00:00:00.000000Z ERROR raft: \u{1b}[31mforged";
    let untrusted = "the remote certificate is signed by a CA that this node does not trust";
    let version = "the remote end supports neither TLS 1.3 nor 1.2";
    vec![
        row(Connects::Trusting(stranger.ca), "invalid peer certificate")
            .everywhere("the remote end does not trust the CA that signed this node's certificate"),
        row(Connects::Requesting("rdb.example"), "not valid for name")
            .everywhere("check that the requested host name is among the alternative names"),
        row(Connects::Bare, "CertificateRequired").peers("the client presented no certificate"),
        row(foreign, "DecryptError").both(untrusted),
        row(unsigned, "UnknownCA").both(untrusted),
        row(Connects::With(Pair { key: other.key, ..mine }), "DecryptError")
            .both("or the remote key does not match it"),
        row(with("expired", Leaf { valid: Valid::Once, ..leaf.clone() }), "CertificateExpired")
            .both("the remote certificate has expired: renew it"),
        row(with("early", Leaf { valid: Valid::Later, ..leaf.clone() }), "CertificateExpired")
            .both("the remote certificate is not valid yet"),
        row(with("serves", Leaf { serves_only: true, ..leaf.clone() }), "UnsupportedCertificate")
            .both("the remote certificate is not valid for client authentication"),
        // These certificates are valid for TLS, and are rejected after the handshake.
        row(with("nameless", Leaf { name: None, ..leaf.clone() }), "")
            .peers("has no single common name (CN)"),
        row(with("without-role", Leaf { role: None, ..leaf.clone() }), "")
            .peers("has no single organizational unit (OU)"),
        row(Connects::With(client), "").peers("has role client, not node"),
        row(with("proxys", proxy_leaf()), "").peers("has role proxy, not node"),
        row(with("forged", Leaf { name: Some(forged), role: Some("client"), ..leaf.clone() }), "")
            .peers("has role client, not node"),
        row(Connects::WithHello(Hello::TLS_1_0), "alert 70").everywhere(version),
        row(Connects::WithHello(Hello::TLS_1_1), "alert 70").everywhere(version),
        row(Connects::WithHello(Hello::WEAK), "alert 40")
            .everywhere("offers no TLS parameters that this node supports: NoCipherSuitesInCommon"),
        row(Connects::Plain(request(b"{}")), "")
            .everywhere("the client sent plain HTTP to a TLS port: use https://"),
        row(Connects::Plain(b"SSH-2.0-OpenSSH_9.2\r\n".to_vec()), "")
            .everywhere("the remote end does not speak TLS"),
    ]
}

impl Connects {
    async fn handshake(&self, address: &str, name: &str, ca: &Path) -> Handshake {
        match self {
            Self::Trusting(other) => handshake(address, name, other, None).await,
            Self::Requesting(other) => handshake(address, other, ca, None).await,
            Self::Bare => handshake(address, name, ca, None).await,
            Self::With(pair) => handshake(address, name, ca, Some((&pair.cert, &pair.key))).await,
            Self::WithHello(hello) => handshake_with_hello(address, *hello).await,
            Self::Plain(bytes) => handshake_with_bytes(address, bytes).await,
        }
    }
}

/// Spreads the rows over the nodes, because a node logs only one rejection per second.
#[tokio::test(flavor = "multi_thread")]
async fn rejected_handshakes_report_their_reason_on_both_sides() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let rows = table(&cluster);
    let rejections = rows.iter().enumerate().map(async |(number, row)| {
        let (node, ca) = (cluster.node(number % NODES), &cluster.ca);
        let (https, log) = (node.client.base(), || node.log());
        if !row.at_clients.is_empty() {
            let handshake = async || row.comes.handshake(https, "localhost", ca).await;
            assert_rejected(log, &[CLIENT_REJECTED, row.at_clients], row.client_error, handshake)
                .await;
        }
        if !row.at_peers.is_empty() {
            let handshake = async || row.comes.handshake(&node.peer, &node.name, ca).await;
            assert_rejected(log, &[PEER_REJECTED, row.at_peers], row.client_error, handshake).await;
        }
        if row.at_the_proxy {
            let handshake = async || row.comes.handshake(&proxy.base, "localhost", ca).await;
            assert_rejected(|| proxy.log(), &[PROXY_REJECTED], row.client_error, handshake).await;
        }
    });
    join_all(rejections).await;
    for log in cluster.nodes.iter().map(Node::log).chain([proxy.log()]) {
        assert!(!log.contains('\u{1b}'), "colours of a stranger: {log}");
        assert!(!log.lines().any(|line| line.starts_with("2026-01-01")), "a forged line: {log}");
    }
    // As a control, a valid handshake must be accepted.
    let good = Hello::TLS_1_2;
    for endpoint in [cluster.node(0).client.base(), &cluster.node(0).peer, &proxy.base] {
        assert_eq!(
            handshake_with_hello(endpoint, good).await.received,
            Ok("it goes on".to_owned()),
            "{endpoint}"
        );
    }
    serves(&cluster, "after the strangers").await;
    let read = Command::get("trust", "after the strangers");
    let read = proxy.client(Protocol::Http2).ok(&read).await;
    assert_eq!(read.triple().value, "after the strangers");
}

/// TLS renegotiation is rejected, because it lets a client cause expensive handshakes cheaply.
#[tokio::test(flavor = "multi_thread")]
async fn tls_renegotiation_is_rejected() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let node = cluster.node(0);
    let pair = TestCa::of(&cluster).issue("again", &Leaf::node("rdb_replica_1"));
    for endpoint in [node.client.base(), &*node.peer, &proxy.base] {
        let printed = renegotiate(endpoint.trim_start_matches("https://"), &cluster.ca, &pair);
        assert!(printed.contains("Protocol  : TLSv1.2"), "{endpoint}: {printed}");
        // OpenSSL prints the server's certificate at each handshake.
        assert_eq!(printed.matches("depth=0").count(), 1, "{endpoint}: {printed}");
    }
    serves(&cluster, "after the second handshakes").await;
}

/// When a node dies, all its clients move to the others at once, and handshakes are expensive.
#[tokio::test(flavor = "multi_thread")]
async fn proxy_reuses_node_connections_for_many_clients() {
    let cluster = Cluster::start().await;
    // Each health check opens a connection, so periodic ones would make the count grow with time.
    let proxy = Proxy::for_cluster_with(&cluster, &[], &[("inter 1s", "inter 1h")]).await;
    let accepted = async || {
        let pages = join_all(cluster.nodes.iter().map(scrape)).await;
        pages.iter().map(|page| page.value("rdb_connections_accepted_total")).sum::<f64>()
    };
    let before = accepted().await;
    let clients: Vec<_> = (0..CROWD).map(|_| proxy.client(Protocol::Http1)).collect();
    // The clients connect first, so that their handshakes do not use up the time of the writes.
    for client in &clients {
        assert_eq!(client.page("/livez").await.unwrap().status, 200);
    }
    let put = async |(n, client): (usize, &Client)| {
        client.ok(&Command::put("trust", &format!("crowd {n}"))).await;
    };
    join_all(clients.iter().enumerate().map(put)).await;
    let new = accepted().await - before;
    // Allows for the gateway's connection to each node, and the proxy's first health checks.
    assert!(new < CROWD as f64 / 2.0, "{new} connections for {CROWD} clients");
}

/// Requests a renegotiation with `openssl s_client`, and returns its output.
fn renegotiate(address: &str, ca: &Path, pair: &Pair) -> String {
    let mut command = Program::new("openssl");
    command.args(["s_client", "-connect", address, "-tls1_2", "-CAfile"]).arg(ca);
    command.arg("-cert").arg(&pair.cert).arg("-key").arg(&pair.key);
    let log = tempfile::NamedTempFile::new().unwrap();
    let stderr = || fs::read_to_string(&log).unwrap();
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log.reopen().unwrap());
    let mut client = command.spawn().expect("start openssl");
    let mut stdin = client.stdin.take().unwrap();
    stdin.write_all(b"R\n").unwrap();
    until_blocking("the request to renegotiate", SERVES_MAX, || {
        stderr().contains("RENEGOTIATING").then_some(()).ok_or_else(stderr)
    });
    // If the server ignores the request, OpenSSL waits forever.
    let start = Instant::now();
    while client.try_wait().unwrap().is_none() && start.elapsed() < AGAIN_MAX {
        std::thread::sleep(Duration::from_millis(20));
    }
    let _ended = client.kill();
    let output = client.wait_with_output().unwrap();
    format!("{}{}", String::from_utf8_lossy(&output.stdout), stderr())
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_http_gets_an_explanation() {
    let cluster = Cluster::start().await;
    let node = cluster.node(0);
    let received = handshake_with_bytes(node.client.base(), &request(b"{}")).await.received;
    let received = received.expect("it is closed, not reset");
    assert!(received.starts_with(NO_TLS), "{received}");
    assert!(received.ends_with("plain HTTP on a TLS port: use https://\n"), "{received}");
    assert_eq!(handshake_with_bytes(&node.peer, &request(b"{}")).await.received, Ok(String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_certificates_are_rejected_until_they_are_renewed() {
    let mut cluster = Cluster::start().await;
    let own = TestCa::of(&cluster);
    let names: Vec<_> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let (at_clients, at_peers) = (Leaf::node(&names[3]), Leaf::node(&names[4]));
    let shown = own.issue("https", &Leaf { valid: Valid::Once, ..at_clients.clone() });
    restart(&mut cluster, 3, "https", &shown);
    let shown = own.issue("peer", &Leaf { valid: Valid::Once, ..at_peers.clone() });
    restart(&mut cluster, 4, "peer", &shown);

    let complaint = "this node's certificate has expired and will be rejected: renew it";
    says(cluster.node(3), &["ERROR", complaint, "listener=\"clients\""]).await;
    says(
        cluster.node(4),
        &["ERROR", complaint, "listener=\"other nodes\"", "Jan  1 00:00:00 2001"],
    )
    .await;
    let reported = "the remote end reports that this node's certificate has expired: renew it";
    let https = cluster.node(3).client.base();
    let node = cluster.node(3);
    assert_rejected(
        || node.log(),
        &[CLIENT_REJECTED, reported],
        "certificate expired",
        async || handshake(https, "localhost", &own.ca, None).await,
    )
    .await;
    says(cluster.node(4), &[PEER_REJECTED, reported]).await;
    let expired = "the remote certificate has expired: renew it";
    let node = format!("node=\"{}\"", names[4]);
    says(cluster.node(0), &["WARN", DIALLED, &node, expired]).await;
    says(cluster.node(0), &["WARN", PEER_REJECTED, expired]).await;
    serves(&cluster, "while two are rejected").await;
    let status = cluster.shell("rdbctl status -o json").ok();
    let problem = format!("the peer certificate at {} expired at 2001", names[4]);
    assert!(status.contains(&problem), "{status}");

    let _renewed = (own.issue("https", &at_clients), own.issue("peer", &at_peers));
    for node in &cluster.nodes[3..] {
        process::signal(node.pid().unwrap(), Signal::SIGHUP);
    }
    cluster.wait_settled().await;
    cluster.wait_caught_up(SERVES_MAX).await;
    cluster.node(4).client.ok(&Command::get("trust", "while two are rejected")).await;
}

/// Impersonates a node: accepts handshakes on `listener` with `pair`, until dropped.
async fn pose(listener: &TcpListener, pair: &Pair) {
    let (chain, key) = read_identity(&pair.cert, &pair.key);
    #[expect(deprecated, reason = "the harness installs the process-wide provider")]
    let config = ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key);
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    loop {
        let (tcp, _) = listener.accept().await.unwrap();
        // The remote end is expected to abort the handshake.
        let _broken = acceptor.accept(tcp).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_certificate_is_rejected_by_its_node_and_by_peers() {
    let cluster = Cluster::start().await;
    let (own, stranger) = (TestCa::of(&cluster), TestCa::untrusted(&cluster));
    let [other, node] = [cluster.node(0), cluster.node(4)];
    node.kill();
    let leaf = Leaf::node(&node.name);
    let address = format!("{} is not among its alternative names", node.name);
    let dialled = format!("the remote certificate is not valid for {}", node.name);
    let cases = [
        (
            own.issue("address", &Leaf { alternative: "rdb.example", ..leaf.clone() }),
            &*address,
            &*dialled,
        ),
        (
            own.issue("name", &Leaf { name: Some(&other.name), ..leaf.clone() }),
            "its name (CN) is rdb_replica_0",
            "the remote end is rdb_replica_0; check the addresses in peer.seeds",
        ),
        (
            own.issue("role", &Leaf { role: Some("client"), ..leaf.clone() }),
            "its role (OU) is client",
            "has role client, not node",
        ),
    ];
    for (pair, at_start, _) in &cases {
        let [cert, key] = [&pair.cert, &pair.key].map(|path| path.to_str().unwrap());
        let flags = ["--peer-cert", cert, "--peer-key", key];
        let ended = node.run_to_end(&flags, EXIT_MAX).await;
        assert_eq!(ended.code, USAGE, "{}", ended.output);
        let line = ended.output.lines().find(|line| line.contains("ERROR")).unwrap_or_default();
        assert!(line.contains(at_start) && line.contains("it must have"), "{}", ended.output);
    }

    let foreign = stranger.issue("foreign", &leaf);
    let listener = TcpListener::bind(node.peer.replace("localhost", "127.0.0.1")).await.unwrap();
    let name = format!("node=\"{}\"", node.name);
    let impostors = cases.iter().map(|(pair, _, words)| (pair, *words));
    let untrusted = (&foreign, "check that the CA is in peer.ca");
    for (pair, words) in impostors.chain([untrusted]) {
        let words = ["WARN", DIALLED, &name, words];
        tokio::select! {
            () = pose(&listener, pair) => {}
            () = says(other, &words) => {}
        }
    }
    drop(listener);
    node.start_ready(NOTICE_MAX).await;
    cluster.wait_settled().await;
    serves(&cluster, "after the impostors").await;
}
