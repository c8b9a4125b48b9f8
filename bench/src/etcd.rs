//! Runs etcd: five members with default flags, called through their JSON gateway, or a cluster
//! with TLS.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use api::wire::etcd as wire;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use load::{Action, Connection, Operation, Target};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tests::authority::{Authority, Leaf, Pair};
use tokio::time::{sleep, timeout};

use crate::etcd_proxy::EtcdProxy;
use crate::grpc::CONNECTIONS_PER_NODE;
use crate::https::{self, HttpsConnection};
use crate::pool::Pool;
use crate::ports;
use crate::process::Process;
use crate::server::Server;

const PACKAGE: &str = "Debian's package etcd-server";
const MEMBERS: u16 = 5;
const START_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The etcd cluster and its proxy. Dropping this stops both.
pub(crate) struct Etcd {
    server: Server,
    /// The members' gRPC URLs.
    pub(crate) members: Vec<String>,
    _proxy: EtcdProxy,
    _members: Vec<Process>,
}

/// An etcd cluster with TLS to clients and mutual TLS between members, as rdb has. Dropping this
/// stops it.
pub(crate) struct SecureEtcd {
    pub(crate) pool: Pool,
    _members: Vec<Process>,
    // Dropped last, because the members keep their files in it.
    _folder: TempDir,
}

/// One client's connection to the proxy.
pub(crate) struct ToEtcd(HttpsConnection);

/// The body of a put or range request.
#[derive(Serialize)]
struct KvRequest {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    range_end: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<u32>,
}

/// The part of a range response that is checked.
#[derive(Deserialize)]
struct RangeResponse<'a> {
    #[serde(borrow, default)]
    kvs: Vec<Kv<'a>>,
}

#[derive(Deserialize)]
struct Kv<'a> {
    value: &'a str,
}

/// The version of the `etcd` in PATH, such as `3.5.16`.
pub(crate) fn version() -> Result<String, String> {
    let output = Command::new("etcd").arg("--version").output();
    let output =
        output.map_err(|error| format!("start etcd (Debian's package etcd-server): {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    version.map(str::to_owned).ok_or_else(|| "`etcd --version` printed no version".to_owned())
}

/// The commands that start `count` members. Their client ports begin at `first`, and their peer
/// ports follow.
fn commands(folder: &Path, scheme: &str, first: u16, count: u16) -> Result<Vec<Command>, String> {
    let client = |n: u16| format!("{scheme}://127.0.0.1:{}", first + n);
    let peer = |n: u16| client(count + n);
    let all: Vec<_> = (0..count).map(|n| format!("m{n}={}", peer(n))).collect();
    let command = |n| {
        let log = File::create(folder.join(format!("etcd-{n}.log")));
        let log = log.map_err(|error| format!("create a log file: {error}"))?;
        let mut command = Command::new("etcd");
        command.arg("--name").arg(format!("m{n}"));
        command.arg("--data-dir").arg(folder.join(format!("etcd-{n}")));
        command.args(["--listen-client-urls", &client(n)]);
        command.args(["--advertise-client-urls", &client(n)]);
        command.args(["--listen-peer-urls", &peer(n)]);
        command.args(["--initial-advertise-peer-urls", &peer(n)]);
        command.args(["--initial-cluster", &all.join(",")]);
        command.args(["--initial-cluster-state", "new"]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        Ok(command)
    };
    (0..count).map(command).collect()
}

impl SecureEtcd {
    /// Starts `count` members, and waits until each serves a linearizable read.
    pub(crate) async fn start(count: u16) -> Result<Self, String> {
        let folder = tempfile::Builder::new().prefix("rdb-bench-").tempdir();
        let folder = folder.map_err(|error| format!("create a directory: {error}"))?;
        let (first, authority) = (ports::free(3 * count)?, Authority::found(folder.path(), "ca"));
        let leaf = Leaf { address: Some("127.0.0.1"), ..Leaf::node("etcd") };
        let Pair { cert, key } = authority.issue("member", &leaf);
        let (mut members, mut servers) = (Vec::new(), Vec::new());
        for (n, mut command) in (0..).zip(commands(folder.path(), "https", first, count)?) {
            command.arg("--cert-file").arg(&cert).arg("--key-file").arg(&key);
            command.arg("--peer-cert-file").arg(&cert).arg("--peer-key-file").arg(&key);
            command.arg("--peer-trusted-ca-file").arg(&authority.ca).arg("--peer-client-cert-auth");
            // etcd recommends a separate HTTP port. On a shared TLS port, it serves gRPC through
            // Go's HTTP server instead of gRPC's own.
            let http = format!("https://127.0.0.1:{}", first + 2 * count + n);
            command.args(["--listen-client-http-urls", &http]);
            members.push(Process::start(&mut command, PACKAGE)?);
            servers.push(Server::secure(first + n, &authority.ca, "h2")?);
        }
        let pool = Pool::to(&servers, CONNECTIONS_PER_NODE);
        let range = wire::RangeRequest { key: "health".into(), ..Default::default() };
        for turn in 0..count.into() {
            let read = || pool.call::<wire::RangeResponse>(turn, "/etcdserverpb.KV/Range", &range);
            let ready = async {
                while read().await.is_err() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            let late = "etcd did not start; the benchmark needs version 3.5.22 or later";
            timeout(START_MAX, ready).await.map_err(|_| late)?;
        }
        Ok(Self { pool, _members: members, _folder: folder })
    }
}

impl Etcd {
    /// Starts the cluster with its files in `folder`, and waits until it accepts a write.
    pub(crate) async fn start(folder: &Path) -> Result<Self, String> {
        let first = ports::free(2 * MEMBERS)?;
        let client = |n: u16| format!("http://127.0.0.1:{}", first + n);
        let commands = commands(folder, "http", first, MEMBERS)?.into_iter();
        let members = commands.map(|mut it| Process::start(&mut it, PACKAGE));
        let members = members.collect::<Result<_, _>>()?;
        let addresses: Vec<_> = (0..MEMBERS).map(|n| format!("127.0.0.1:{}", first + n)).collect();
        let proxy = EtcdProxy::start(folder, &addresses)?;
        let server = https::server(proxy.port, &proxy.ca)?;
        let (bases, processes) = ((0..MEMBERS).map(client).collect(), members);
        let etcd = Self { server, members: bases, _proxy: proxy, _members: processes };
        etcd.wait_up().await?;
        Ok(etcd)
    }

    async fn wait_up(&self) -> Result<(), String> {
        let start = Instant::now();
        loop {
            let tried = async {
                let mut connection = HttpsConnection::to(&self.server).await?;
                connection.post("/v3/kv/put", br#"{"key":"cA==","value":"cA=="}"#).await
            };
            match tried.await {
                Ok(_) => return Ok(()),
                Err(why) if start.elapsed() > START_MAX => {
                    return Err(format!("etcd accepts no writes: {why}"));
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

impl Target for Etcd {
    type Connection = ToEtcd;

    async fn connect(&self) -> Result<ToEtcd, String> {
        HttpsConnection::to(&self.server).await.map(ToEtcd)
    }
}

impl Connection for ToEtcd {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        let coded = |text: String| BASE64.encode(text);
        let (path, value, range_end, limit) = match operation.action {
            Action::Put => ("/v3/kv/put", Some(coded(operation.value())), None, None),
            Action::Get => ("/v3/kv/range", None, None, None),
            Action::Range => ("/v3/kv/range", None, Some(coded("key-~".to_owned())), Some(10)),
            Action::Append => return Err("etcd has no append".to_owned()),
        };
        let request = KvRequest { key: coded(operation.key()), value, range_end, limit };
        let body = serde_json::to_vec(&request).expect("the request is serializable");
        let response = self.0.post(path, &body).await?;
        if operation.action != Action::Get {
            return Ok(());
        }
        let wrong = || "wrong value".to_owned();
        let response: RangeResponse<'_> = serde_json::from_slice(&response).map_err(|_| wrong())?;
        let value = response.kvs.first().ok_or_else(wrong)?.value;
        let value = String::from_utf8(BASE64.decode(value).map_err(|_| wrong())?);
        match value {
            Ok(value) if operation.is_value(&value) => Ok(()),
            _ => Err(wrong()),
        }
    }
}
