//! Remembers the IP addresses of other nodes, for when their DNS records are stale or missing.
//!
//! They are only hints: a connection to one is verified like any other, and the loss of their file
//! costs only time.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use disk::sealed;

const FILE: &str = "addresses";

/// How often changes are saved. In a rolling restart, a node stops seconds after its peer moved.
const SAVE_INTERVAL: Duration = Duration::from_millis(500);

type IpsByName = BTreeMap<String, IpAddr>;

/// The last known IP addresses of other nodes.
pub struct KnownIps {
    path: PathBuf,
    own_address: String,
    /// The other end of the last authenticated connection with each node. Handshakes write it.
    seen: Mutex<IpsByName>,
    /// Where other nodes have seen those that this one did not reach. Hellos write it.
    reported: Mutex<IpsByName>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    /// A copy of the directory that runs under another address must not dial the original's peers.
    own_address: String,
    seen: IpsByName,
}

impl KnownIps {
    /// Loads what the node at `own_address` has saved in the directory `data`, if that is readable.
    pub fn load(data: &Path, own_address: &str) -> Self {
        let path = data.join(FILE);
        let text = sealed::read(&path).ok().flatten().unwrap_or_default();
        let stored = serde_json::from_slice::<Stored>(&text).ok();
        let stored = stored.filter(|stored| stored.own_address == own_address);
        let seen = Mutex::new(stored.map(|stored| stored.seen).unwrap_or_default());
        Self { path, own_address: own_address.to_owned(), seen, reported: Mutex::default() }
    }

    /// Records the other end of an authenticated connection.
    pub(super) fn record_seen(&self, name: &str, ip: IpAddr) {
        self.seen.lock().insert(name.to_owned(), ip.to_canonical());
    }

    /// Records where another node has seen the node `name`.
    pub(super) fn record_reported(&self, name: &str, ip: IpAddr) {
        self.reported.lock().insert(name.to_owned(), ip);
    }

    /// Forgets an address at which something other than the node `name` has responded.
    pub(super) fn forget(&self, name: &str, ip: IpAddr) {
        for ips in [&self.seen, &self.reported] {
            ips.lock().retain(|other, known| other != name || *known != ip);
        }
    }

    /// Returns where this node has last seen the node `name`.
    pub(super) fn seen(&self, name: &str) -> Option<IpAddr> {
        self.seen.lock().get(name).copied()
    }

    /// Returns the addresses to try for a node, in order.
    pub(super) fn candidates(&self, name: &str) -> Vec<IpAddr> {
        let reported = self.reported.lock().get(name).copied();
        let mut ips: Vec<_> = self.seen(name).into_iter().chain(reported).collect();
        ips.dedup();
        ips
    }

    /// Saves the addresses whenever they have changed. Never returns.
    pub async fn keep_saved(&self) {
        let mut saved = Vec::new();
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            let text = self.encode();
            if text == saved {
                continue;
            }
            saved.clone_from(&text);
            let path = self.path.clone();
            if let Ok(Err(fault)) = disk::blocking::run(move || sealed::write(&path, &text)).await {
                tracing::warn!(%fault, "cannot save the addresses of other nodes");
            }
        }
    }

    fn encode(&self) -> Vec<u8> {
        let seen = self.seen.lock().clone();
        let stored = Stored { own_address: self.own_address.clone(), seen };
        serde_json::to_vec_pretty(&stored).expect("addresses always serialize to JSON")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_addresses_are_ignored_in_a_copy_or_a_damaged_file() {
        let data = tempfile::tempdir().unwrap();
        let known = KnownIps::load(data.path(), "n0.prod:7402");
        known.record_seen("n1", "::ffff:10.0.0.1".parse().unwrap());
        sealed::write(&known.path, &known.encode()).unwrap();
        let loaded = |own_address| KnownIps::load(data.path(), own_address).seen("n1");
        assert_eq!(loaded("n0.prod:7402"), Some(IpAddr::from([10, 0, 0, 1])));
        assert_eq!(loaded("n0.test:7402"), None);
        std::fs::write(&known.path, "{").unwrap();
        assert_eq!(loaded("n0.prod:7402"), None);
    }
}
