//! Limits how many test clusters run at once, and assigns their ports.
//!
//! Nodes mostly wait, so two cores can run twenty of them. A slot is a locked file in the system's
//! temporary directory. It therefore works within and across test processes, and the system
//! releases it when its holder exits.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use nix::fcntl::{Flock, FlockArg};

use crate::ports::is_free;

const SLOTS: u16 = 4;
const PORTS_START: u16 = 21_000;
const PORTS_PER_SLOT: u16 = 1_000;
// The https ports of a cluster, then its peer ports.
const PORTS_PER_CLUSTER: u16 = 40;
const PEER_PORTS_OFFSET: u16 = 20;
const PAUSE: Duration = Duration::from_millis(50);
const WAIT_MAX: Duration = Duration::from_secs(1800);

/// The permission to run one cluster, until it is dropped.
#[derive(Debug)]
pub struct Slot {
    /// The port of node 0 for clients; node N listens N above.
    pub https_port: u16,
    /// The port of node 0 for nodes; node N listens N above.
    pub peer_port: u16,
    _held: Vec<Flock<File>>,
}

impl Slot {
    /// Waits for a slot. A cluster that is `alone` takes all of them.
    pub async fn take(alone: bool) -> Self {
        let waited = tokio::time::timeout(WAIT_MAX, take(alone)).await;
        let (first, held) = waited.expect("a slot gets free within half an hour");
        let (https_port, peer_port) = free_ports(first);
        Self { https_port, peer_port, _held: held }
    }
}

/// Callers queue on the `turn` lock. Otherwise a caller that needs all slots could starve.
async fn take(alone: bool) -> (u16, Vec<Flock<File>>) {
    let _turn = lock("turn").await;
    if alone {
        let mut held = Vec::new();
        for slot in 0..SLOTS {
            held.push(lock(&slot.to_string()).await);
        }
        return (0, held);
    }
    loop {
        for slot in 0..SLOTS {
            if let Some(held) = try_lock(&slot.to_string()) {
                return (slot, vec![held]);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Waits for a lock that all test processes of this machine share.
pub(crate) async fn lock(name: &str) -> Flock<File> {
    loop {
        match try_lock(name) {
            Some(held) => return held,
            None => tokio::time::sleep(PAUSE).await,
        }
    }
}

fn try_lock(name: &str) -> Option<Flock<File>> {
    let path: PathBuf = std::env::temp_dir().join(format!("rdb-tests-slot-{name}"));
    // Another user may own the file, and a lock needs only read access.
    let file = File::open(&path).or_else(|_| File::create(&path));
    let file = file.unwrap_or_else(|error| panic!("open {}: {error}", path.display()));
    Flock::lock(file, FlockArg::LockExclusiveNonblock).ok()
}

/// Finds unused ports in this slot. They are chosen at random, so that an old client's last packets
/// are unlikely to reach a new cluster.
fn free_ports(slot: u16) -> (u16, u16) {
    let blocks = PORTS_PER_SLOT / PORTS_PER_CLUSTER;
    let start: u16 = rand::random_range(0..blocks);
    for block in 0..blocks {
        let base =
            PORTS_START + slot * PORTS_PER_SLOT + (start + block) % blocks * PORTS_PER_CLUSTER;
        if (base..base + PORTS_PER_CLUSTER).all(is_free) {
            return (base, base + PEER_PORTS_OFFSET);
        }
    }
    panic!("no {PORTS_PER_CLUSTER} free ports between {PORTS_START} and the ephemeral ones");
}
