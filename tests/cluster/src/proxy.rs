//! Runs the shipped proxy in front of local nodes.
//!
//! This is a real HAProxy with `deploy/haproxy.cfg`. Only addresses, ports, paths and
//! [`CLIENT_TIMEOUT_SECONDS`] differ from what users run.
//! This module replaces them, and fails the test if one is not where it
//! is expected.

use std::fs::{self, File};
use std::net::TcpListener;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

use crate::NODES;
use crate::binary;
use crate::ca::{Leaf, Pair, TestCa};
use crate::client::{Client, Protocol};
use crate::cluster::Cluster;
use crate::compose;
use crate::deadline::until;
use crate::scrape::Page;
use crate::tools;

const STARTS_MAX: Duration = Duration::from_secs(30);
/// The timeout for idle clients, in seconds. The shipped configuration allows minutes.
pub const CLIENT_TIMEOUT_SECONDS: u64 = 30;
/// The backends through which requests get to nodes.
const TO_NODES: [&str; 11] = [
    "gateway",
    "calls",
    "locks",
    "lock_calls",
    "nodes",
    "watches",
    "etcd_calls",
    "etcd_json",
    "etcd_ranges",
    "etcd_streams",
    "etcd_json_watches",
];
/// The collection that [`Proxy::second_store`] serves.
pub const SECOND_STORE: &str = "events";
/// The ports for etcd's API, between those of [`crate::ports`] and the ephemeral ones.
const ETCD_PORTS: Range<u16> = 28_000..32_000;

/// A running HAProxy. Dropping it kills the process.
#[derive(Debug)]
pub struct Proxy {
    /// Where clients reach it.
    pub base: String,
    /// The URL of its etcd port, for the default store.
    pub etcd: String,
    /// The URL of the etcd port for [`SECOND_STORE`].
    pub second_store: String,
    /// The CA that signed the proxy's certificate.
    pub ca: PathBuf,
    inside: Client,
    log: PathBuf,
    child: Child,
    /// The gateway behind it.
    gateway: Child,
}

/// The parameters of a proxy.
#[derive(Clone, Debug)]
pub struct ProxyConfig<'p> {
    /// Where its files go.
    pub folder: &'p Path,
    /// The port for clients. The next port serves health checks and metrics.
    pub port: u16,
    /// The certificate of the nodes' CA.
    pub ca: &'p Path,
    /// The certificate that the proxy presents to clients and to nodes.
    pub certificate: Pair,
    /// Where the nodes listen, node N at index N.
    pub nodes: [String; NODES],
    /// The `rdb` whose gateway it has.
    pub binary: PathBuf,
}

impl Proxy {
    /// Starts it in front of a cluster, and returns when it uses every node.
    pub async fn for_cluster(cluster: &Cluster) -> Self {
        Self::for_cluster_with(cluster, &[], &[]).await
    }

    /// Like [`Self::for_cluster`], with these environment variables for HAProxy. Each of the
    /// `changes` replaces a text of the configuration.
    pub async fn for_cluster_with(
        cluster: &Cluster,
        variables: &[(&str, &str)],
        changes: &[(&str, &str)],
    ) -> Self {
        let certificate = TestCa::of(cluster).issue("proxy", &proxy_leaf());
        let nodes: Vec<_> = cluster.nodes.iter().map(|node| address(node.client.base())).collect();
        let options = ProxyConfig {
            folder: cluster.root(),
            port: cluster.proxy_port(),
            ca: &cluster.ca,
            certificate,
            nodes: nodes.try_into().expect("a cluster has five nodes"),
            binary: cluster.binary(),
        };
        let mut proxy = Self::spawn(&options, variables, changes);
        proxy.wait_up().await;
        proxy
    }

    /// Starts it in front of a cluster's first node only. Each of the `changes` replaces a text of
    /// the configuration, to lower a limit.
    pub async fn for_first_node(cluster: &Cluster, changes: &[(&str, &str)]) -> Self {
        let [unused, _] = cluster.spare_addresses();
        let mut nodes = [(); NODES].map(|()| address(&unused));
        nodes[0] = address(cluster.node(0).client.base());
        let options = ProxyConfig {
            folder: cluster.root(),
            port: cluster.proxy_port(),
            ca: &cluster.ca,
            certificate: TestCa::of(cluster).issue("proxy", &proxy_leaf()),
            nodes,
            binary: cluster.binary(),
        };
        let proxy = Self::spawn(&options, &[], changes);
        until("the proxy to use one node", STARTS_MAX, async || {
            let up =
                proxy.metrics().await?.value(r#"haproxy_backend_active_servers{proxy="nodes"}"#);
            if up == 1.0 { Ok(()) } else { Err(proxy.log()) }
        })
        .await;
        proxy
    }

    /// Starts it in front of whatever listens there, and returns when it uses all of it.
    pub async fn start(options: &ProxyConfig<'_>) -> Self {
        let mut proxy = Self::begin(options);
        proxy.wait_up().await;
        proxy
    }

    /// Starts the proxy without waiting for the nodes.
    pub fn begin(options: &ProxyConfig<'_>) -> Self {
        Self::spawn(options, &[], &[])
    }

    fn spawn(
        options: &ProxyConfig<'_>,
        variables: &[(&str, &str)],
        changes: &[(&str, &str)],
    ) -> Self {
        let folder = options.folder.join("haproxy");
        fs::create_dir_all(&folder).expect("make a directory");
        fs::copy(options.ca, folder.join("ca.crt")).expect("copy the CA's certificate");
        let both = [&options.certificate.cert, &options.certificate.key]
            .map(|path| fs::read(path).expect("read"));
        fs::write(folder.join("haproxy.pem"), both.concat()).expect("store the certificate");
        let config = folder.join("haproxy.cfg");
        let etcd_port = etcd_port(options.port);
        let text = changes.iter().fold(placed(options, &folder, etcd_port), |text, (old, new)| {
            assert!(text.contains(old), "{old} is not in deploy/haproxy.cfg");
            text.replace(old, new)
        });
        fs::write(&config, text).expect("store the configuration");
        let log = folder.join("haproxy.log");
        let output = File::create(&log).expect("make the log of haproxy");
        let start = |mut command: Command| {
            let output = || output.try_clone().expect("another handle on the log");
            command.stdin(Stdio::null()).stdout(output()).stderr(output());
            command.spawn().unwrap_or_else(|error| panic!("start {command:?}: {error}"))
        };
        let mut haproxy = program();
        haproxy.args(["-db", "-f"]).arg(&config).envs(variables.iter().copied());
        // As deploy/haproxy.sh does it.
        let (gateway, child) = (start(gateway(options, &folder)), start(haproxy));
        let inside = format!("http://127.0.0.1:{}", options.port + 1);
        let inside = Client::new(&inside, options.ca, Protocol::Http1);
        let [base, etcd, second_store] = [options.port, etcd_port, etcd_port + 1]
            .map(|port| format!("https://localhost:{port}"));
        Self { base, etcd, second_store, ca: options.ca.to_owned(), inside, log, child, gateway }
    }

    /// How it ended by itself, if it did.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let mut both = [&mut self.child, &mut self.gateway].into_iter();
        both.find_map(|child| child.try_wait().ok().flatten())
    }

    /// A new client for the proxy, which shares no connection with other clients.
    pub fn client(&self, protocol: Protocol) -> Client {
        Client::new(&self.base, &self.ca, protocol)
    }

    /// A connection for calls over gRPC.
    pub async fn channel(&self) -> Channel {
        self.channel_to(&self.base).await
    }

    /// A gRPC connection to one of its URLs, such as [`Self::etcd`].
    pub async fn channel_to(&self, url: &str) -> Channel {
        let ca = Certificate::from_pem(fs::read(&self.ca).expect("read the CA"));
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("an address of ours");
        let endpoint =
            endpoint.tls_config(ClientTlsConfig::new().ca_certificate(ca)).expect("a CA");
        endpoint.connect().await.expect("connect to the proxy")
    }

    /// What it has logged.
    pub fn log(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Its process that clients connect to.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The number of responses that the proxy has received from nodes, without health checks.
    pub async fn responses_from_nodes(&self) -> f64 {
        let page = self.metrics().await.expect("the proxy's metrics");
        let of = |backend| format!("haproxy_server_http_responses_total{{proxy=\"{backend}\",");
        let prefixes = TO_NODES.map(of);
        let counts = |series: &str| prefixes.iter().any(|prefix| series.starts_with(prefix));
        let counted = page.samples.iter().filter(|(series, _)| counts(series));
        counted.map(|(_, count)| *count).sum()
    }

    /// Waits until a backend's metric, such as `current_queue`, has this value.
    pub async fn wait_for_backend(&self, backend: &str, metric: &str, expected: u32) {
        let series = format!("haproxy_backend_{metric}{{proxy=\"{backend}\"}}");
        until(&series, STARTS_MAX, async || {
            let value = self.metrics().await?.value(&series);
            if value == f64::from(expected) { Ok(()) } else { Err(value.to_string()) }
        })
        .await;
    }

    /// Returns the proxy's own metrics.
    pub async fn metrics(&self) -> Result<Page, String> {
        let response = self.inside.page("/metrics").await.map_err(|none| none.why)?;
        if response.status == 200 {
            Ok(Page::parse(&response.text()))
        } else {
            Err(response.text())
        }
    }

    async fn wait_up(&mut self) {
        for node in 0..NODES {
            let labels = format!("proxy=\"nodes\",server=\"rdb_replica_{node}\",state=\"UP\"");
            let series = format!("haproxy_server_status{{{labels}}}");
            until("the proxy to use every node", STARTS_MAX, async || {
                let up = self.metrics().await.map_err(|why| format!("{why}\n{}", self.log()))?;
                if up.value(&series) == 1.0 { Ok(()) } else { Err(self.log()) }
            })
            .await;
        }
        assert_eq!(self.ended(), None, "haproxy ended:\n{}", self.log());
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        for child in [&mut self.child, &mut self.gateway] {
            let _gone = child.kill();
            let _ended = child.wait();
        }
    }
}

/// What the proxy's certificate says.
pub fn proxy_leaf() -> Leaf<'static> {
    Leaf { role: Some("proxy"), ..Leaf::node("rdbproxy") }
}

/// A command for HAProxy with OpenSSL's built-in defaults, as in the proxy's image. The machine's
/// configuration may select a curve that makes each health check cost milliseconds on both ends.
pub fn program() -> Command {
    let mut command = Command::new(tools::program("haproxy"));
    command.env("OPENSSL_CONF", "/dev/null");
    command.env("RDB_PROXY_LUA", compose::root().join("deploy/haproxy.lua"));
    command
}

/// The loopback address of a URL of ours.
fn address(base: &str) -> String {
    let port = base.rsplit(':').next().expect("an address ends with its port");
    format!("127.0.0.1:{port}")
}

/// The gateway, in this place.
fn gateway(options: &ProxyConfig<'_>, folder: &Path) -> Command {
    let nodes = options.nodes.iter().enumerate();
    let nodes: Vec<_> = nodes.map(|(n, address)| format!("rdb_replica_{n}={address}")).collect();
    let pair = folder.join("haproxy.pem");
    let mut command = binary::quiet(Command::new(&options.binary));
    command.args(["gateway", "--listen", &socket(options, "gateway"), "--nodes", &nodes.join(",")]);
    command.arg("--cert").arg(&pair).arg("--key").arg(&pair).arg("--ca").arg(folder.join("ca.crt"));
    command
}

/// The name of an abstract socket. These names are machine-wide, so it includes the port.
fn socket(options: &ProxyConfig<'_>, name: &str) -> String {
    format!("rdb-{}-{name}", options.port)
}

/// The first of two free ports. They follow from the main port, so a restarted proxy keeps them.
fn etcd_port(main: u16) -> u16 {
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let pairs = ETCD_PORTS.step_by(2);
    // The slots have more ports than there are pairs. Halving keeps two slots from sharing one.
    let mut ports = pairs.clone().cycle().skip(usize::from(main / 2)).take(pairs.len());
    ports.find(|port| is_free(*port) && is_free(port + 1)).expect("two free ports")
}

/// The shipped configuration, in this place.
fn placed(options: &ProxyConfig<'_>, folder: &Path, etcd_port: u16) -> String {
    let shipped = compose::root().join("deploy/haproxy.cfg");
    let mut text = fs::read_to_string(&shipped).expect("read deploy/haproxy.cfg");
    let bind = text.lines().find(|line| line.contains("bind :2379 ")).expect("an etcd port");
    let bind = bind.to_owned();
    let store =
        |port, name| bind.replace(":2379 name etcd", &format!("127.0.0.1:{port} name {name}"));
    let mut replace = |what: &str, times: usize, by: &str| {
        assert_eq!(text.matches(what).count(), times, "{what} in deploy/haproxy.cfg");
        text = text.replace(what, by);
    };
    let errors = compose::root().join("deploy/errors");
    replace("bind :8443 ", 1, &format!("bind 127.0.0.1:{} ", options.port));
    replace(&bind, 1, &[store(etcd_port, "etcd"), store(etcd_port + 1, SECOND_STORE)].join("\n"));
    replace("bind :2379 ", 1, &format!("bind 127.0.0.1:{etcd_port} "));
    replace("bind :8404\n", 1, &format!("bind 127.0.0.1:{}\n", options.port + 1));
    replace("/etc/haproxy/errors/", 26, &format!("{}/", errors.display()));
    replace("/etc/rdb/certs/", 8, &format!("{}/", folder.display()));
    replace(" 2m\n", 2, &format!(" {CLIENT_TIMEOUT_SECONDS}s\n"));
    replace(" 6m\n", 1, &format!(" {CLIENT_TIMEOUT_SECONDS}s\n"));
    replace("abns@", 9, &format!("abns@{}", socket(options, "")));
    for (node, address) in options.nodes.iter().enumerate() {
        replace(&format!("rdb_replica_{node}:8080"), 6, address);
    }
    text
}
