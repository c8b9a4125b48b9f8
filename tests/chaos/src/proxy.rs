//! Runs the shipped proxy in front of the nodes, as most deployments do.
//!
//! The proxy runs in the clients' network. Only planned faults kill or pause it; any other exit is
//! a violation.

use std::net::{Ipv4Addr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tests::ca::{Pair, TestCa};
use tests::proxy::{Proxy, ProxyConfig, proxy_leaf};

use crate::plan::NODES;
use crate::shell;

/// The first candidate port, below the ephemeral range.
const PORTS_FROM: u16 = 27_000;
/// The proxy needs two consecutive ports.
const PAIRS_OF_PORTS: u16 = 1_000;

const CONNECTED: &str = "connected to a node";
/// What the gateway logs about its connections. HAProxy's lines in the same log also name nodes.
const GATEWAY_EVENTS: [&str; 3] =
    [CONNECTED, "disconnected from a node", "cannot connect to a node"];

/// The proxy of a run. Dropping it kills the process.
#[derive(Debug)]
pub struct ProxyProcess {
    folder: PathBuf,
    port: u16,
    /// Reserves the port against other runs, even while the proxy is down.
    _claim: UnixListener,
    ca: PathBuf,
    certificate: Pair,
    nodes: [String; NODES],
    /// The program that is started as the gateway's `rdb`.
    gateway: PathBuf,
    // Locked to start and kill the proxy.
    proxy: Mutex<Option<Proxy>>,
}

impl ProxyProcess {
    /// Whether HAProxy is installed.
    pub fn is_offered() -> bool {
        shell::has("haproxy")
    }

    /// Prepares a proxy for the nodes at these addresses, without starting it. `gateway` is `rdb`,
    /// or a [launcher](crate::gateway_launcher).
    ///
    /// # Errors
    ///
    /// If no port is free.
    pub fn make(
        root: &Path,
        authority: &TestCa,
        nodes: [String; NODES],
        gateway: PathBuf,
    ) -> Result<Self, String> {
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        let claim = |port: u16| {
            let name = SocketAddr::from_abstract_name(format!("rdb-chaos-{port}")).ok()?;
            let claim = UnixListener::bind_addr(&name).ok()?;
            (is_free(port) && is_free(port + 1)).then_some((port, claim))
        };
        let found = (0..PAIRS_OF_PORTS).map(|n| PORTS_FROM + n * 2).find_map(claim);
        let (port, claim) = found.ok_or("no port is free for the proxy")?;
        Ok(Self {
            folder: root.to_owned(),
            port,
            _claim: claim,
            ca: authority.ca.clone(),
            certificate: authority.issue("proxy", &proxy_leaf()),
            nodes,
            gateway,
            proxy: Mutex::default(),
        })
    }

    /// The URL for clients.
    pub fn base(&self) -> String {
        format!("https://localhost:{}", self.port)
    }

    /// Starts the proxy unless it is running.
    pub fn open(&self) {
        let proxy_config = ProxyConfig {
            folder: &self.folder,
            port: self.port,
            ca: &self.ca,
            certificate: self.certificate.clone(),
            nodes: self.nodes.clone(),
            binary: self.gateway.clone(),
        };
        self.proxy.lock().get_or_insert_with(|| Proxy::begin(&proxy_config));
    }

    /// Kills the proxy. Returns whether it was running.
    pub fn kill(&self) -> bool {
        let Some(mut proxy) = self.proxy.lock().take() else { return false };
        proxy.ended().is_none()
    }

    /// The proxy's process id, while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.proxy.lock().as_ref().map(Proxy::pid)
    }

    /// Checks that the gateway is connected to the node with this name, according to its log.
    ///
    /// # Errors
    ///
    /// If it is not. The error quotes the gateway's last line about that node.
    pub fn is_connected(&self, node: &str) -> Result<(), String> {
        let log = self.proxy.lock().as_ref().map(Proxy::log).unwrap_or_default();
        let is_event = |line: &&str| GATEWAY_EVENTS.iter().any(|event| line.contains(event));
        match log.lines().filter(is_event).rfind(|line| line.contains(node)) {
            Some(line) if line.contains(CONNECTED) => Ok(()),
            last => Err(format!("the gateway is not connected to {node}: {last:?}")),
        }
    }

    /// The proxy's exit status and log, if it exited on its own.
    pub fn ended(&self) -> Option<String> {
        let mut proxy = self.proxy.lock();
        let proxy = proxy.as_mut()?;
        proxy.ended().map(|status| format!("{status}: {}", proxy.log()))
    }
}
