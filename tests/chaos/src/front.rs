//! Front: the shipped proxy before the nodes, as most users meet them.
//!
//! It runs where the clients do. It dies and stands still by the plan only; an end of
//! its own is a violation.

use std::net::{Ipv4Addr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tests::authority::{Authority, Pair};
use tests::binary;
use tests::proxy::{INSTALLED, Place, Proxy, proxy_leaf};

use crate::plan::NODES;
use crate::shell;

/// Ports that nobody is given by chance, from this one on.
const PORTS_FROM: u16 = 27_000;
/// The proxy takes two.
const PAIRS_OF_PORTS: u16 = 1_000;

/// The proxy of a run. Dropped, it is gone.
#[derive(Debug)]
pub struct Front {
    folder: PathBuf,
    port: u16,
    /// Keeps other runs from the port, also while the proxy is dead.
    _claim: UnixListener,
    ca: PathBuf,
    shows: Pair,
    nodes: [String; NODES],
    // Held to start it and to end it.
    proxy: Mutex<Option<Proxy>>,
}

impl Front {
    /// Whether this machine has a proxy.
    #[must_use]
    pub fn is_offered() -> bool {
        Path::new(INSTALLED).is_file() || shell::has("haproxy")
    }

    /// A proxy for nodes that listen there; it does not run yet.
    ///
    /// # Errors
    ///
    /// If it finds no place to listen.
    pub fn make(
        root: &Path,
        authority: &Authority,
        nodes: [String; NODES],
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
            shows: authority.issue("proxy", &proxy_leaf()),
            nodes,
            proxy: Mutex::default(),
        })
    }

    /// Where clients reach it.
    #[must_use]
    pub fn base(&self) -> String {
        format!("https://localhost:{}", self.port)
    }

    /// Starts it, if it does not run.
    pub fn open(&self) {
        let place = Place {
            folder: &self.folder,
            port: self.port,
            ca: &self.ca,
            shows: self.shows.clone(),
            nodes: self.nodes.clone(),
            binary: binary::path(),
        };
        self.proxy.lock().get_or_insert_with(|| Proxy::begin(&place));
    }

    /// Ends it without warning; whether it ran.
    pub fn kill(&self) -> bool {
        let Some(mut proxy) = self.proxy.lock().take() else { return false };
        proxy.ended().is_none()
    }

    /// Its process, while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.proxy.lock().as_ref().map(Proxy::pid)
    }

    /// How it ended by itself, if it did, and its last words.
    #[must_use]
    pub fn ended(&self) -> Option<String> {
        let mut proxy = self.proxy.lock();
        let proxy = proxy.as_mut()?;
        proxy.ended().map(|status| format!("{status}: {}", proxy.log()))
    }
}
