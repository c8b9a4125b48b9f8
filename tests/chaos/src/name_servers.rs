//! Runs the two name servers at which the nodes and the gateway look up the nodes' host names.
//!
//! Each is a dnsmasq in its own network namespace, so the sandbox's packet rules can silence it.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests::process::{self, Process};
use tests::tools;

use crate::plan::HOSTS;
use crate::resolver::Resolver;
use crate::sandbox::{NAME_SERVERS, SILENT_HOST, Sandbox};
use crate::shell;

const DOMAIN: &str = "chaos.test";
/// How long a server may take to load its records.
const LOADED_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The name servers of a run. Dropping them kills their processes.
#[derive(Debug)]
pub struct NameServers {
    /// The configuration that uses these servers.
    pub resolver: Resolver,
    processes: Vec<Process>,
    /// The hosts file that both serve.
    records: PathBuf,
    /// The nodes' addresses, by index.
    addresses: [Ipv4Addr; HOSTS],
    silent_address: Ipv4Addr,
}

/// The host name of node `n`.
pub fn host_name(n: usize) -> String {
    format!("node{n}.{DOMAIN}")
}

impl NameServers {
    /// Whether the machine has the tools. The servers also need network namespaces.
    pub fn is_offered() -> bool {
        shell::has("dnsmasq") && Resolver::is_offered()
    }

    /// Starts the servers with their files below `root`, and waits until names resolve.
    ///
    /// # Errors
    ///
    /// If a server cannot be started, or does not respond.
    pub fn start(sandbox: &Sandbox, root: &Path) -> Result<Self, String> {
        let silent_address = sandbox.address(SILENT_HOST);
        let listening = NAME_SERVERS.map(|host| sandbox.address(host));
        let mut servers = Self {
            resolver: Resolver::make(root, listening, silent_address)?,
            processes: Vec::new(),
            records: root.join("records"),
            addresses: std::array::from_fn(|n| sandbox.address(n)),
            silent_address,
        };

        servers.write_records(None)?;
        for host in NAME_SERVERS {
            let log = root.join(format!("name-server-{host}.log"));
            servers.processes.push(servers.spawn(sandbox, host, &log)?);
        }

        servers.until_served(None)?;
        Ok(servers)
    }

    /// Sets whether every name has the silent host's address before its own, and waits until the
    /// resolver shows it.
    ///
    /// # Errors
    ///
    /// If the records cannot be written, or the resolver does not return them.
    pub fn set_silent_address(&self, is_listed: bool) -> Result<(), String> {
        let extra = is_listed.then_some(self.silent_address);
        self.write_records(extra)?;
        for server in &self.processes {
            process::signal(server.id(), Signal::SIGHUP);
        }

        self.until_served(extra)
    }

    fn spawn(&self, sandbox: &Sandbox, host: usize, log: &Path) -> Result<Process, String> {
        // Otherwise the kernel sends one "port unreachable" a second, and a server that should
        // refuse is mostly silent.
        sandbox.inside(host, &["tee", "/proc/sys/net/ipv4/icmp_ratemask"], "0")?;

        let log = File::create(log).map_err(|error| format!("{}: {error}", log.display()))?;
        let wrapper = sandbox.wrapper(host);
        let (program, args) = wrapper.split_first().ok_or("name servers need namespaces")?;
        let mut command = Command::new(program);
        command.env("PATH", tools::search_path()).args(args);
        command.args(["dnsmasq", "--no-daemon", "--log-facility=-"]);
        // It reads none of the machine's files, and forwards no query.
        command.args(["--conf-file=/dev/null", "--no-hosts", "--no-resolv"]);
        command.arg(format!("--local=/{DOMAIN}/"));
        command.arg(format!("--addn-hosts={}", self.records.display()));
        Process::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log))
    }

    fn write_records(&self, extra: Option<Ipv4Addr>) -> Result<(), String> {
        let mut lines = Vec::new();
        for (n, own) in self.addresses.into_iter().enumerate() {
            let addresses = extra.into_iter().chain([own]);
            lines.extend(addresses.map(|address| format!("{address} {}\n", host_name(n))));
        }

        let written = fs::write(&self.records, lines.concat());
        written.map_err(|error| format!("{}: {error}", self.records.display()))
    }

    /// Waits until the first node's name resolves to `extra` first, or else to its own address.
    fn until_served(&self, extra: Option<Ipv4Addr>) -> Result<(), String> {
        let name = host_name(0);
        let [own, ..] = self.addresses;
        let expected = extra.unwrap_or(own);

        let start = Instant::now();
        loop {
            let found = self.resolver.first_address(&name);
            if found == Some(expected) {
                return Ok(());
            }
            if start.elapsed() > LOADED_MAX {
                return Err(format!("{name} resolves to {found:?}, not to {expected}"));
            }
            sleep(POLL_INTERVAL);
        }
    }
}
