//! Runs the container deployment as users do, with the nodes behind the proxy.
//!
//! `startupDev.sh` starts the cluster from the binaries under test. The cluster has its own
//! directory, port and container names, so it does not disturb a user's cluster. Dropping it runs
//! `stopDev.sh`. If [`FROM_SOURCE`] is set, the script builds the image from source, which takes
//! minutes.

use std::env;
use std::ffi::OsStr;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::NODES;
use crate::binary;
use crate::client::{Client, Protocol};
use crate::deadline::until;

/// The number of nodes that the Compose file lists.
const NODES_MAX: usize = 9;

/// The prefix of every container's name.
pub const PREFIX: &str = "rdbtest_";
/// The environment variable that says: build the image from source.
pub const FROM_SOURCE: &str = "RDB_TEST_IMAGE_FROM_SOURCE";

const PORTS: std::ops::Range<u16> = 25_100..25_200;
const LOG_LINES_SHOWN: usize = 100;
const SERVES_MAX: Duration = Duration::from_secs(60);

/// A cluster in containers.
#[derive(Debug)]
pub struct Compose {
    home: TempDir,
    port: u16,
    /// Additional environment variables of the scripts.
    variables: Vec<(String, String)>,
}

/// Whether there is an engine to run containers.
pub fn has_engine() -> bool {
    let mut command = Command::new("docker");
    command.arg("version").stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

impl Compose {
    /// Starts the cluster, waits until it is ready, and also returns the output of the script.
    pub fn start() -> (Self, String) {
        let compose = Self::prepare();
        let printed = compose.start_again();
        (compose, printed)
    }

    /// Chooses a directory and a port for a cluster, which [`Self::start_with`] then starts.
    pub fn prepare() -> Self {
        let mut ports = PORTS.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
        let port = ports.next().expect("a free port for the proxy");
        let home = tempfile::Builder::new().prefix("rdb compose-").tempdir();
        Self { home: home.expect("make a directory"), port, variables: Vec::new() }
    }

    /// Sets an environment variable for all scripts.
    pub fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Runs the start script again, on the existing containers and data.
    pub fn start_again(&self) -> String {
        self.start_with(&[])
    }

    /// Runs the start script with these flags.
    pub fn start_with(&self, flags: &[&str]) -> String {
        printed(self.startup().args(flags))
    }

    /// The start script, for the binaries under test.
    pub fn startup(&self) -> Command {
        let mut script = self.script("startupDev.sh");
        if env::var_os(FROM_SOURCE).is_none() {
            let binaries = binary::path();
            let binaries = binaries.parent().expect("a binary lies in a directory");
            script.arg("--binaries").arg(binaries);
        }
        script
    }

    /// One of the scripts at the repository's root, for this cluster.
    pub fn script(&self, name: &str) -> Command {
        self.beside(root().join(name))
    }

    /// Runs Compose as docs/operations/containers.md shows, with one additional variable.
    pub fn compose_with(&self, variable: &str, value: &str, words: &[&str]) {
        let mut compose = self.script("deploy/compose.sh");
        printed(compose.args(words).env(variable, value));
    }

    /// A shell as its user has it: at the repository's root, with the cluster's
    /// directory for a home and the proxy on port 443.
    pub fn shell(&self) -> Command {
        let port = format!("connect-to = \"localhost:443:localhost:{}\"\n", self.port);
        fs::write(self.home().join(".curlrc"), port).expect("write the settings of curl");
        let mut shell = self.beside("bash");
        shell.env("HOME", self.home()).env_remove("CURL_HOME");
        shell
    }

    fn beside(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        // The test must not send backups to the destination of the user's own cluster.
        for (name, _) in env::vars_os() {
            if name.to_string_lossy().starts_with("RDB_BACKUP_") {
                command.env_remove(name);
            }
        }
        command
            .current_dir(root())
            .env("RDB_HOME", self.home())
            .env("RDB_PREFIX", PREFIX)
            .env("RDB_HTTPS_PORT", self.port.to_string())
            .env("RDB_ETCD_PORT", self.etcd_port().to_string())
            .env("RDB_ETCD_STORES", format!("events={}", self.events_port()))
            .env("RDB_IMAGE", "rdb:test")
            .env("RDB_PROXY_IMAGE", "rdb-proxy:test")
            .env("COMPOSE_PROJECT_NAME", "rdbtest")
            .envs(self.variables.iter().cloned());
        command
    }

    /// Where its data and certificates are.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// A file among its certificates.
    pub fn certificate(&self, name: &str) -> PathBuf {
        self.home().join("rdb/certs").join(name)
    }

    /// The proxy's port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The proxy's port for the default etcd store.
    pub fn etcd_port(&self) -> u16 {
        self.port + 200
    }

    /// The proxy's port for the etcd store `events`.
    pub fn events_port(&self) -> u16 {
        self.port + 300
    }

    /// A new client for the proxy, which shares no connection with other clients.
    pub fn client(&self, protocol: Protocol) -> Client {
        let base = format!("https://localhost:{}", self.port);
        Client::new(&base, &self.certificate("ca.crt"), protocol)
    }

    /// Runs docker with these words.
    pub fn docker(&self, words: &[&str]) -> String {
        printed(Command::new("docker").args(words))
    }

    /// Pauses node `n`'s container. Retries, because the engine fails to pause a container while
    /// one of its processes waits for the disk.
    pub async fn pause(&self, n: usize) {
        let name = self.node(n);
        until(&format!("{name} to freeze"), SERVES_MAX, async || {
            let paused = output(Command::new("docker").args(["pause", &name]));
            match paused.status.success() {
                true => Ok(()),
                false => Err(String::from_utf8_lossy(&paused.stderr).into_owned()),
            }
        })
        .await;
    }

    /// What a container wrote, to stdout and stderr.
    pub fn docker_logs(&self, name: &str) -> String {
        let logs = output(Command::new("docker").args(["logs", name]));
        String::from_utf8_lossy(&[logs.stdout, logs.stderr].concat()).into_owned()
    }

    /// The name of node `n`'s container.
    pub fn node(&self, n: usize) -> String {
        format!("{PREFIX}rdb_replica_{n}")
    }

    /// The address of node `n` among the containers.
    pub fn address(&self, n: usize) -> Ipv4Addr {
        let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        let address = self.docker(&["inspect", "--format", format, &self.node(n)]);
        address.trim().parse().expect("an address of a container")
    }

    /// The name of the proxy's container.
    pub fn proxy(&self) -> String {
        format!("{PREFIX}rdbproxy")
    }

    /// The number of the node that leads a group.
    pub async fn leader(&self, gid: u32) -> usize {
        let client = self.client(Protocol::Http1);
        until(&format!("a leader of group {gid}"), SERVES_MAX, async || {
            let status = client.status().await?;
            let name = status.leader(gid).ok_or("the group has no leader")?;
            name.rsplit('_').next().and_then(|n| n.parse().ok()).ok_or(name.to_owned())
        })
        .await
    }

    /// Waits until every node says that it is ready and knows all leaders.
    pub async fn wait_healthy(&self) {
        let all: Vec<_> = (0..NODES).map(|n| format!("https://rdb_replica_{n}:8080")).collect();
        let all = all.join(",");
        until("every container to be ready", SERVES_MAX, async || {
            let words = ["exec", &self.node(0), "rdbctl", "wait", "-e", &all, "--for", "5s"];
            let waited = output(Command::new("docker").args(words));
            match waited.status.success() {
                true => Ok(()),
                false => Err(String::from_utf8_lossy(&waited.stderr).into_owned()),
            }
        })
        .await;
        self.wait_backends(NODES).await;
    }

    /// Waits until the proxy has exactly `count` servers, and all are up.
    pub async fn wait_backends(&self, count: usize) {
        let words = ["exec", &self.proxy(), "rdb-haproxy", "servers"];
        until("the proxy to use every node", SERVES_MAX, async || {
            let servers =
                String::from_utf8_lossy(&output(Command::new("docker").args(words)).stdout)
                    .into_owned();
            let up = servers.lines().filter(|line| line.ends_with(" UP")).count();
            if up == count && servers.lines().count() == count { Ok(()) } else { Err(servers) }
        })
        .await;
    }
}

impl Drop for Compose {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for name in (0..NODES_MAX).map(|n| self.node(n)).chain([self.proxy()]) {
                let logs = output(Command::new("docker").args(["logs", "--timestamps", &name]));
                // Separately: the proxy logs requests to one stream and server events to the other.
                for log in [logs.stdout, logs.stderr] {
                    let log = String::from_utf8_lossy(&log);
                    let start = log.lines().count().saturating_sub(LOG_LINES_SHOWN);
                    let tail: Vec<_> = log.lines().skip(start).collect();
                    eprintln!("{name}:\n{}", tail.join("\n"));
                }
            }
        }
        let stopped = output(&mut self.script("stopDev.sh"));
        if !stopped.status.success() {
            eprintln!("stopDev.sh: {}", String::from_utf8_lossy(&stopped.stderr));
        }
        let volumes = output(Command::new("docker").args(["volume", "ls", "--quiet"]));
        let volumes = String::from_utf8_lossy(&volumes.stdout);
        for volume in volumes.lines().filter(|volume| volume.starts_with(PREFIX)) {
            output(Command::new("docker").args(["volume", "rm", volume]));
        }
    }
}

/// The repository.
pub fn root() -> PathBuf {
    let tests = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    tests.ancestors().nth(2).expect("this crate lies in the repository").to_owned()
}

/// What the program prints to stdout.
pub fn printed(command: &mut Command) -> String {
    let output = output(command);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {}\n{error}", output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Checks that the program fails, and prints `reason` to stderr.
pub fn fails(command: &mut Command, reason: &str) {
    let output = output(command);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && stderr.contains(reason), "{stderr}");
}

fn output(command: &mut Command) -> Output {
    let output = command.stdin(Stdio::null()).output();
    output.unwrap_or_else(|error| panic!("start {command:?}: {error}"))
}
