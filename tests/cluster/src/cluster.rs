//! Starts a cluster of real processes with `rdb dev`, and stops it when the test ends.

mod etcd;
mod members;
mod options;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde::Deserialize;
use serde_json::{Map, Value};
use tempfile::TempDir;

use api::status::Status;

use crate::binary;
use crate::client::{Client, Protocol};
use crate::compose::printed;
use crate::deadline::{until, until_blocking};
use crate::node::{Described, Node};
use crate::process;
use crate::shell::{self, ShellOutput};
use crate::slot::Slot;

use members::{holds, leader_of};
pub use options::Options;

/// Past the nodes' own ports, within what the slot holds.
const SPARE_PORT_OFFSET: u16 = 18;
/// Also a spare port. The port after it is free as well.
const PROXY_PORT_OFFSET: u16 = 16;
const START_MAX: Duration = Duration::from_secs(60);
const STOP_MAX: Duration = Duration::from_secs(30);
const SETTLE_MAX: Duration = Duration::from_secs(30);

/// A cluster on this machine. Dropping it kills all its processes.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, in the order of dev.json, then those that were added.
    pub nodes: Vec<Node>,
    /// The cluster's id.
    pub cluster_id: String,
    /// The certificate of the cluster's CA.
    pub ca: PathBuf,
    /// A certificate for clients.
    pub client_cert: PathBuf,
    /// The key of the clients' certificate.
    pub client_key: PathBuf,
    /// How long `rdb dev` took to say that it is up.
    pub started_within: Duration,
    root: Option<TempDir>,
    dev: Option<Child>,
    options: Options,
    slot: Slot,
}

/// The file that `rdb dev` leaves for tools.
#[derive(Debug, Deserialize)]
struct DevFile {
    cluster_id: String,
    ca: PathBuf,
    client_cert: PathBuf,
    client_key: PathBuf,
    nodes: Vec<Described>,
}

impl Cluster {
    /// Starts a cluster of the default settings.
    pub async fn start() -> Self {
        Self::start_with(Options::default()).await
    }

    /// Starts a cluster and waits until every node takes requests.
    pub async fn start_with(options: Options) -> Self {
        let slot = Slot::take(options.alone).await;
        let root = tempfile::Builder::new().prefix("rdb-tests-").tempdir();
        let root = root.expect("make a temporary directory");
        let mut cluster = Self {
            nodes: Vec::new(),
            cluster_id: String::new(),
            ca: PathBuf::new(),
            client_cert: PathBuf::new(),
            client_key: PathBuf::new(),
            started_within: Duration::ZERO,
            root: Some(root),
            dev: None,
            options,
            slot,
        };
        if let Some(archive) = &cluster.options.archive {
            cluster.unpack(archive);
        }
        // Release 0.1.0 has neither the setting nor an overview.
        let is_elastic = binary::has_setting(&cluster.binary(), "replace_after");
        let replicas = cluster.options.replicas.filter(|_| is_elastic);
        cluster.options.settings.extend(replicas.map(|n| format!("cluster.replicas={n}")));
        let bootstrap_flags = cluster.options.bootstrap_flags.clone();
        cluster.resume(&Vec::from_iter(bootstrap_flags.iter().map(String::as_str))).await;
        if is_elastic {
            cluster.wait_idle().await;
        }
        cluster
    }

    /// Runs `rdb dev` on the directory, again or for the first time, and waits
    /// until every node takes requests.
    pub async fn resume(&mut self, args: &[&str]) {
        self.spawn_dev(args);
        let start = Instant::now();
        let file = until("dev.json", START_MAX, async || self.dev_file()).await;
        self.started_within = start.elapsed();
        self.take_dev_file(file);
        self.wait_settled().await;
    }

    /// The `rdb` that it runs.
    pub fn binary(&self) -> PathBuf {
        self.options.binary.clone().unwrap_or_else(binary::path)
    }

    /// Leaves nodes that start from now on no place for the record of their cluster, as in a pod.
    /// Wiped nodes may then bootstrap another one.
    pub fn keep_no_records(&self) {
        let records = self.directory().join("records");
        fs::remove_dir_all(&records).expect("the nodes have created their records");
        fs::write(records, "").expect("a file can take the folder's place");
    }

    /// Runs `rdb dev` and waits for nothing.
    pub fn spawn_dev(&mut self, args: &[&str]) {
        assert!(self.dev.is_none(), "rdb dev runs already");
        // Remove an earlier run's file, so that it is not mistaken for this run's.
        let _absent = fs::remove_file(self.directory().join("dev.json"));
        let log = File::options().create(true).append(true).open(self.dev_log());
        let log = log.expect("open the log of rdb dev");
        let mut command = binary::quiet(Command::new(self.binary()));
        command.arg("dev").arg("--data-dir").arg(self.directory());
        command.args(["--nodes", &self.options.nodes.to_string()]);
        command.args(["--https-port", &self.slot.https_port.to_string()]);
        command.args(["--peer-port", &self.slot.peer_port.to_string()]);
        command.args(["--groups", &self.options.groups.to_string()]);
        command.args(self.options.settings.iter().flat_map(|setting| ["--set", setting]));
        command.args(args).stdin(Stdio::null());
        command.stdout(log.try_clone().expect("a second handle on the log")).stderr(log);
        self.dev = Some(command.spawn().expect("start rdb dev"));
    }

    /// Uses another `rdb` binary from the next start on.
    pub fn use_binary(&mut self, path: &Path) {
        self.options.binary = Some(path.to_owned());
    }

    /// Sends a signal to `rdb dev`; returns its exit code.
    pub fn end_dev(&mut self, with: Signal) -> Option<i32> {
        let mut dev = self.dev.take().expect("rdb dev runs");
        process::signal(dev.id(), with);
        let status = until_blocking("the end of rdb dev", STOP_MAX, || {
            dev.try_wait().ok().flatten().ok_or_else(|| "it runs".to_owned())
        });
        status.code()
    }

    /// What `rdb dev` has printed.
    pub fn dev_output(&self) -> String {
        fs::read_to_string(self.dev_log()).unwrap_or_default()
    }

    /// The process id of `rdb dev`.
    pub fn dev_pid(&self) -> Option<u32> {
        self.dev.as_ref().map(Child::id)
    }

    /// Where the cluster keeps everything.
    pub fn directory(&self) -> PathBuf {
        self.root().join("cluster")
    }

    /// A directory for the test's own files, which is removed with the cluster.
    pub fn root(&self) -> &Path {
        self.root.as_ref().expect("held until the drop").path()
    }

    /// A node.
    pub fn node(&self, index: usize) -> &Node {
        self.nodes.get(index).expect("a node of the cluster")
    }

    /// Another node than this one.
    pub fn beside(&self, node: &Node) -> &Node {
        self.node((node.index + 1) % self.nodes.len())
    }

    /// A client of each node, in their order.
    pub fn clients(&self) -> Vec<Client> {
        self.nodes.iter().map(|node| node.client.clone()).collect()
    }

    /// A client of each node except the one at `index`.
    pub fn clients_but(&self, index: usize) -> Vec<Client> {
        let others = self.nodes.iter().filter(|node| node.index != index);
        others.map(|node| node.client.clone()).collect()
    }

    /// The client library with its default settings, and every node as an endpoint.
    pub fn library(&self) -> client::Client {
        self.builder().build().expect("a client")
    }

    /// Like [`Self::library`], but with the admin certificate.
    pub fn operator(&self) -> client::Client {
        let read = |file| fs::read(self.ca.with_file_name(file)).expect("read the certificate");
        self.builder().identity_pem(read("admin.crt"), read("admin.key")).build().expect("a client")
    }

    /// Runs a shell line in [`Self::root`], with `rdbctl` configured for the running nodes.
    pub fn shell(&self, line: &str) -> ShellOutput {
        ShellOutput::of(&mut self.shell_for(line))
    }

    /// Like [`Self::shell`], but does not block the caller's other futures.
    pub async fn shell_beside(&self, line: &str) -> ShellOutput {
        let mut shell = self.shell_for(line);
        tokio::task::spawn_blocking(move || ShellOutput::of(&mut shell))
            .await
            .expect("start a shell")
    }

    /// Runs `rdbctl` until it succeeds, for use during a fault, and returns its output.
    pub async fn rdbctl_eventually(&self, arguments: &str) -> String {
        until(arguments, Duration::from_secs(120), async || {
            let output = self.shell_beside(&format!("rdbctl {arguments}")).await;
            if output.code == Some(0) { Ok(output.out) } else { Err(output.err) }
        })
        .await
    }

    fn shell_for(&self, line: &str) -> Command {
        let bases = Vec::from_iter(self.running().map(|node| node.client.base())).join(",");
        let mut shell = shell::command(self.root(), line);
        shell.env("RDBCTL_ENDPOINTS", bases).env("RDBCTL_CACERT", &self.ca);
        shell
    }

    fn builder(&self) -> client::Builder {
        let ca = fs::read(&self.ca).expect("read the CA's certificate");
        let bases = self.nodes.iter().map(|node| node.client.base());
        client::Client::builder().endpoints(bases).ca_pem(ca)
    }

    /// Two addresses on which no node of the cluster listens.
    pub fn spare_addresses(&self) -> [String; 2] {
        let spare = |port| format!("127.0.0.1:{}", port + SPARE_PORT_OFFSET);
        [spare(self.slot.https_port), spare(self.slot.peer_port)]
    }

    /// A port for a proxy in front of the nodes; the one after it is free as well.
    pub fn proxy_port(&self) -> u16 {
        self.slot.https_port + PROXY_PORT_OFFSET
    }

    /// A client of a node that shares no connection with another one.
    pub fn another_client(&self, index: usize) -> Client {
        Client::new(self.node(index).client.base(), &self.ca, Protocol::Http2)
    }

    /// The ids of the initial groups, starting with the meta group.
    pub fn groups(&self) -> Vec<u32> {
        (0..=self.options.groups).collect()
    }

    /// The nodes that run.
    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_running())
    }

    /// The node that leads a group, as most running nodes say.
    pub async fn leader(&self, gid: u32) -> &Node {
        until(&format!("agreement on the leader of group {gid}"), SETTLE_MAX, async || {
            let statuses = self.statuses().await;
            let named = |node: &Node| {
                statuses.iter().filter(|status| leader_of(status, gid) == Some(&*node.name)).count()
            };
            let leader = self.running().find(|node| named(node) > statuses.len() / 2);
            leader.ok_or_else(|| format!("{statuses:?}"))
        })
        .await
    }

    /// What each running node says of the cluster.
    pub async fn statuses(&self) -> Vec<Status> {
        let requests = self.running().map(Node::status);
        futures::future::join_all(requests).await.into_iter().flatten().collect()
    }

    /// Waits until every running node takes requests and all know the leader of each group.
    pub async fn wait_settled(&self) {
        for node in self.running() {
            node.wait_ready(SETTLE_MAX).await;
        }
        self.wait_led().await;
    }

    /// Waits until all running nodes name the same one of them as leader of each group.
    ///
    /// A majority is not enough: after a start, it may name a former leader.
    pub async fn wait_led(&self) {
        until("a leader of every group, known everywhere", SETTLE_MAX, async || {
            let statuses = self.statuses().await;
            let names: Vec<_> = self.running().map(|node| &*node.name).collect();
            let is_led = |gid| {
                names.iter().any(|name| statuses.iter().all(|s| leader_of(s, gid) == Some(name)))
            };
            let all =
                statuses.len() == names.len() && self.groups_in(&statuses).into_iter().all(is_led);
            all.then_some(()).ok_or_else(|| format!("{statuses:?}"))
        })
        .await;
    }

    /// Waits until every running replica has applied what any of its group has committed by now.
    pub async fn wait_caught_up(&self, limit: Duration) {
        let now = until("a status from every node", limit, || {
            futures::future::try_join_all(self.running().map(Node::status))
        })
        .await;
        let committed = |gid| now.iter().filter_map(|s| Some(s.group(gid)?.committed)).max();
        let goals: Vec<_> = self
            .groups_in(&now)
            .into_iter()
            .map(|gid| (gid, committed(gid).unwrap_or(0)))
            .collect();
        until("catch-up of all replicas", limit, async || {
            let statuses = self.statuses().await;
            let reached = |status: &Status, (gid, goal): (u32, u64)| {
                !holds(status, gid) || status.group(gid).is_some_and(|group| group.applied >= goal)
            };
            let all = statuses.len() == self.running().count()
                && statuses.iter().all(|status| goals.iter().all(|goal| reached(status, *goal)));
            all.then_some(()).ok_or_else(|| format!("goals {goals:?}: {statuses:?}"))
        })
        .await;
    }

    /// Ends every node without warning, and `rdb dev` with them.
    pub fn kill_all(&mut self) {
        self.end_processes();
    }

    /// Unpacks a folder of `rdb dev`, and moves its nodes to the peer ports of this slot.
    fn unpack(&self, archive: &Path) {
        fs::create_dir(self.directory()).expect("make the cluster's folder");
        printed(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(self.directory()));
        let path = self.directory().join("made-by-rdb-dev.json");
        let marker = fs::read(&path).expect("read the marker");
        let mut marker: Map<String, Value> = serde_json::from_slice(&marker).expect("it is JSON");
        marker.insert("peer_port".to_owned(), self.slot.peer_port.into());
        fs::write(path, Value::from(marker).to_string()).expect("write the marker");
    }

    fn dev_log(&self) -> PathBuf {
        self.root().join("dev.log")
    }

    /// Reads the file once it is there. Fails at once if `rdb dev` has ended.
    fn dev_file(&self) -> Result<DevFile, String> {
        let dev = self.dev_pid().expect("rdb dev was started");
        assert!(process::is_running(dev), "rdb dev ended:\n{}", self.dev_output());
        let path = self.directory().join("dev.json");
        let text = fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        let file = serde_json::from_slice(&text);
        Ok(file.unwrap_or_else(|error| panic!("{}: {error}", path.display())))
    }

    fn take_dev_file(&mut self, file: DevFile) {
        let directory = self.directory();
        let node = |(index, described): (usize, &Described)| {
            let log = directory.join(format!("node-{index}.log"));
            Node::new(index, described, &file.ca, log)
        };
        self.nodes = file.nodes.iter().enumerate().map(node).collect();
        self.cluster_id = file.cluster_id;
        self.ca = file.ca;
        self.client_cert = file.client_cert;
        self.client_key = file.client_key;
    }

    /// Kills `rdb dev` first, so that it starts no more nodes, and then all nodes.
    fn end_processes(&mut self) {
        if let Some(mut dev) = self.dev.take() {
            let _gone = dev.kill();
            let _ended = dev.wait();
        }
        let directory = self.directory();
        let start = Instant::now();
        let mut left = BTreeSet::new();
        loop {
            // A process that is ending no longer shows its command line.
            left.extend(process::all_of(&directory));
            left.retain(|&pid| process::is_running(pid));
            left.iter().for_each(|&pid| process::signal(pid, Signal::SIGKILL));
            for node in &self.nodes {
                let _reaped = node.ended();
            }
            if left.is_empty() || start.elapsed() > STOP_MAX {
                break;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A node that has exited often explains a failure, and CI keeps only the test's output.
        if std::thread::panicking() {
            for node in self.nodes.iter().filter(|node| !node.is_running()) {
                eprintln!("{} is not running; its log ends with:\n{}", node.name, node.log_tail());
            }
        }

        self.end_processes();
        let Some(root) = self.root.take() else { return };
        let alarm = self.nodes.iter().find_map(Node::reported_divergence);
        let false_alarm = alarm.filter(|_| !self.options.may_diverge && !std::thread::panicking());
        if std::thread::panicking() || false_alarm.is_some() {
            let test = std::thread::current().name().unwrap_or("a test").to_owned();
            eprintln!("{test}: logs and data are kept in {}", root.keep().display());
        }
        assert_eq!(false_alarm, None, "a node has reported that replicas differ");
    }
}
