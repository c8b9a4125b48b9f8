//! Runs etcd: five members with default flags, called directly or through their JSON gateway.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use api::wire::etcd as wire;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use load::{Action, Connection, Operation, Target};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tests::ports;
use tests::process::Process;
use tokio::time::{sleep, timeout};

use crate::call::GrpcConnection;
use crate::etcd_proxy::EtcdProxy;
use crate::folder;
use crate::grpc::not_compared;
use crate::https::{self, HttpsConnection};
use crate::relay::Relays;
use crate::server::Server;

const MEMBERS: u16 = 5;
const START_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The etcd cluster and its proxy. Dropping this stops both.
pub(crate) struct Etcd {
    server: Server,
    _proxy: EtcdProxy,
    pub(crate) members: PlainEtcd,
}

/// Five members with default flags, and therefore without TLS. Dropping this stops them.
pub(crate) struct PlainEtcd {
    first_port: u16,
    processes: Vec<Process>,
    _relays: Option<Relays>,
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

pub(crate) fn data_directory(folder: &Path, member: u16) -> PathBuf {
    folder.join(format!("etcd-{member}"))
}

/// The commands that start `count` members. Their client ports begin at `first`, and their peer
/// ports follow. Members dial each other on the ports that begin at `dialed`.
pub(crate) fn commands(
    folder: &Path,
    peer_scheme: &str,
    first: u16,
    count: u16,
    dialed: u16,
) -> Vec<Command> {
    let client = |n: u16| format!("http://127.0.0.1:{}", first + n);
    let peer_url = |port: u16| format!("{peer_scheme}://127.0.0.1:{port}");
    let peer = |n: u16| peer_url(dialed + n);
    let all: Vec<_> = (0..count).map(|n| format!("m{n}={}", peer(n))).collect();
    let command = |n| {
        let mut command = Command::new("etcd");
        tests::etcd::clear_settings(&mut command);
        command.arg("--name").arg(format!("m{n}"));
        command.arg("--data-dir").arg(data_directory(folder, n));
        command.args(["--listen-client-urls", &client(n)]);
        command.args(["--advertise-client-urls", &client(n)]);
        command.args(["--listen-peer-urls", &peer_url(first + count + n)]);
        command.args(["--initial-advertise-peer-urls", &peer(n)]);
        command.args(["--initial-cluster", &all.join(",")]);
        command.args(["--initial-cluster-state", "new"]);
        // The default of etcd 3.6. That of 3.5 keeps ten times as many log entries in memory.
        command.arg("--snapshot-count=10000");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command
    };
    (0..count).map(command).collect()
}

fn start_member(mut command: Command) -> Result<Process, String> {
    Process::start(&mut command)
        .map_err(|why| format!("{why}; it is in Debian's package etcd-server"))
}

/// Waits, without a time limit, until the etcd API on this port serves a linearizable read.
pub(crate) async fn wait_serving(port: u16, read_timeout: Duration) {
    let range = wire::RangeRequest { key: "health".into(), ..Default::default() };
    loop {
        let connection = GrpcConnection::to(Server::plain(port));
        let read = connection.call::<wire::RangeResponse>("/etcdserverpb.KV/Range", &range);
        if let Ok(Ok(_)) = timeout(read_timeout, read).await {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl PlainEtcd {
    /// Starts the members, with this round trip between them if one is given, and waits until each
    /// serves a linearizable read.
    pub(crate) async fn start(round_trip: Option<Duration>) -> Result<Self, String> {
        let (folder, first_port) = (folder::temporary()?, ports::free(3 * MEMBERS)?);
        let (peers, relayed) = (first_port + MEMBERS, first_port + 2 * MEMBERS);
        let relays = round_trip.map(|it| Relays::start(relayed, peers, MEMBERS, it)).transpose()?;
        let dialed = if relays.is_some() { relayed } else { peers };
        let commands = commands(folder.path(), "http", first_port, MEMBERS, dialed).into_iter();
        let processes = commands.map(start_member);
        let processes = processes.collect::<Result<_, _>>()?;
        let etcd = Self { first_port, processes, _relays: relays, _folder: folder };
        for port in etcd.ports() {
            let serving = wait_serving(port, START_MAX);
            timeout(START_MAX, serving).await.map_err(|_| "etcd did not start")?;
        }
        Ok(etcd)
    }

    /// The members' client ports.
    pub(crate) fn ports(&self) -> Vec<u16> {
        (self.first_port..self.first_port + MEMBERS).collect()
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Process::id).collect()
    }

    /// The client port of the current leader.
    pub(crate) async fn leader(&self) -> Result<u16, String> {
        for port in self.ports() {
            let connection = GrpcConnection::to(Server::plain(port));
            let path = "/etcdserverpb.Maintenance/Status";
            let status: wire::StatusResponse =
                connection.call(path, &wire::StatusRequest {}).await?.message;
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(port);
            }
        }
        Err("no etcd member reports being the leader".to_owned())
    }
}

impl Etcd {
    /// Starts the cluster and a proxy with its files in `folder`, and waits until it accepts a
    /// write.
    pub(crate) async fn start(folder: &Path) -> Result<Self, String> {
        let members = PlainEtcd::start(None).await?;
        let addresses = members.ports().into_iter().map(|port| format!("127.0.0.1:{port}"));
        let proxy = EtcdProxy::start(folder, &Vec::from_iter(addresses))?;
        let server = https::server(proxy.port, &proxy.ca)?;
        let etcd = Self { server, _proxy: proxy, members };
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
        let (path, value) = match operation.action {
            Action::Put => ("/v3/kv/put", Some(coded(operation.value()))),
            Action::Get => ("/v3/kv/range", None),
            Action::Append | Action::Range => return Err(not_compared()),
        };
        let request = KvRequest { key: coded(operation.key()), value };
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
