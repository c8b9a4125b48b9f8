//! Stress scenarios that combine concurrent clients, partitions, message loss and restarts.
//!
//! Each has three rounds of five seconds in which clients send requests. Depending on the scenario,
//! the partitions change about every second, messages are lost, nodes take a snapshot after every
//! kilobyte of log, and all nodes restart between rounds.

use std::time::Duration;

use crate::clerk::Clerk;
use crate::scenario::{SNAPSHOT_LOG_BYTES, Scenario};
use crate::scene::{Checked, Scene, ensure};

const CALM: Stress =
    Stress { clients: 1, rows: Rows::OneEach, loses: false, restarts: false, parts: false };
const LOSSY: Stress = Stress { clients: 5, loses: true, ..CALM };
const RESTARTED: Stress = Stress { restarts: true, ..CALM };
const PARTED: Stress = Stress { parts: true, ..CALM };
const CRASHED: Stress = Stress { clients: 5, restarts: true, ..CALM };
const EVERYTHING: Stress =
    Stress { clients: 5, loses: true, restarts: true, parts: true, rows: Rows::OneEach };
const RANDOM: Stress = Stress { clients: 15, rows: Rows::Any, ..EVERYTHING };

/// The combinations of faults.
pub const ALL: [Scenario; 19] = [
    Scenario::new("kv_basic", 5, |scene| CALM.play(scene))
        .about("One client reads and appends, without faults"),
    Scenario::new("kv_concurrent", 5, |scene| Stress { clients: 5, ..CALM }.play(scene))
        .about("Five clients read and append, without faults"),
    Scenario::new("kv_unreliable", 5, |scene| LOSSY.play(scene))
        .about("Five clients read and append over a lossy network"),
    Scenario::new("kv_unreliable_one_key", 3, one_key)
        .about("Five clients append to one row over a lossy network"),
    Scenario::new("many_partitions_one_client", 5, |scene| PARTED.play(scene))
        .about("One client, with random partitions"),
    Scenario::new("many_partitions_many_clients", 5, |scene| {
        Stress { clients: 5, ..PARTED }.play(scene)
    })
    .about("Five clients, with random partitions"),
    Scenario::new("persist_one_client", 5, |scene| RESTARTED.play(scene))
        .about("One client, with restarts of all nodes"),
    Scenario::new("persist_concurrent", 5, |scene| CRASHED.play(scene))
        .about("Five clients, with restarts of all nodes"),
    Scenario::new("persist_concurrent_unreliable", 5, |scene| {
        Stress { loses: true, ..CRASHED }.play(scene)
    })
    .about("Five clients, with restarts and message loss"),
    Scenario::new("persist_partition", 5, |scene| Stress { parts: true, ..CRASHED }.play(scene))
        .about("Five clients, with restarts and partitions"),
    Scenario::new("persist_partition_unreliable", 5, |scene| EVERYTHING.play(scene))
        .about("Five clients, with restarts, partitions and message loss"),
    Scenario::new("persist_partition_unreliable_linearizable", 7, |scene| RANDOM.play(scene))
        .about("15 clients on shared rows, with restarts, partitions and message loss"),
    Scenario::new("snapshot_recover", 5, |scene| RESTARTED.play(scene))
        .with_snapshots()
        .about("One client, with snapshots and restarts"),
    Scenario::new("snapshot_recover_many_clients", 5, |scene| {
        Stress { clients: 20, ..RESTARTED }.play(scene)
    })
    .with_snapshots()
    .about("20 clients, with snapshots and restarts"),
    Scenario::new("snapshot_unreliable", 5, |scene| LOSSY.play(scene))
        .with_snapshots()
        .about("Five clients, with snapshots and message loss"),
    Scenario::new("snapshot_unreliable_recover", 5, |scene| {
        Stress { loses: true, ..CRASHED }.play(scene)
    })
    .with_snapshots()
    .about("Five clients, with snapshots, restarts and message loss"),
    Scenario::new("snapshot_unreliable_recover_concurrent_partition", 5, |scene| {
        EVERYTHING.play(scene)
    })
    .with_snapshots()
    .about("Five clients, with snapshots, restarts, partitions and message loss"),
    Scenario::new("snapshot_unreliable_recover_concurrent_partition_linearizable", 7, |scene| {
        RANDOM.play(scene)
    })
    .with_snapshots()
    .about("15 clients on shared rows, with snapshots, restarts, partitions and loss"),
    Scenario::new("snapshot_concurrent_partition", 5, |scene| {
        Stress { clients: 5, ..PARTED }.play(scene)
    })
    .with_snapshots()
    .about("Five clients, with snapshots and partitions"),
];

const ROUNDS: usize = 3;
const ROUND: Duration = Duration::from_secs(5);

/// How long all nodes are down.
const DOWN: Duration = Duration::from_secs(1);

/// How long the last request of a round may take when nothing is in its way.
const LAST: Duration = Duration::from_secs(10);

/// What is left of a log when a snapshot was due and taken.
const LOG_BYTES_MAX: u64 = 8 * SNAPSHOT_LOG_BYTES;

/// Long enough for every node to check its log size and take a snapshot that is due.
const HOUSEKEEPING: Duration = Duration::from_secs(3);

/// Which rows clients use.
#[derive(Clone, Copy)]
enum Rows {
    /// Each client has its own row.
    OneEach,
    /// All clients share as many rows as there are clients.
    Any,
}

/// The workload and faults of a scenario.
#[derive(Clone, Copy)]
struct Stress {
    clients: usize,
    rows: Rows,
    /// Messages are lost.
    loses: bool,
    /// All nodes die and come back between rounds.
    restarts: bool,
    /// The network is partitioned.
    parts: bool,
}

impl Stress {
    fn play(self, scene: &mut Scene<'_, '_>) -> Checked {
        if self.loses {
            scene.unreliable();
        }
        let clerks = scene.clerks(self.clients);
        for _ in 0..ROUNDS {
            self.round(scene, &clerks)?;
        }
        scene.reliable();
        scene.agree_all().map(drop)
    }

    fn round(self, scene: &mut Scene<'_, '_>, clerks: &[Clerk]) -> Checked {
        for (n, clerk) in clerks.iter().enumerate() {
            clerk.work(self.rows_of(n));
        }
        let end = scene.testbed.sim.elapsed() + ROUND;
        while scene.testbed.sim.elapsed() < end {
            if self.parts {
                scene.split_anyhow();
            }
            scene.pass_some(1_000..1_200)?;
        }
        scene.heal();
        clerks.iter().for_each(Clerk::stop);
        scene.until(LAST, "every client has its last response", |_| {
            clerks.iter().all(Clerk::is_idle)
        })?;
        if self.restarts {
            scene.crash_all();
            scene.pass(DOWN)?;
            scene.start_all();
            scene.agree_all()?;
        }
        if scene.takes_snapshots() {
            scene.pass(HOUSEKEEPING)?;
            let longest = (0..scene.size()).map(|n| scene.log_bytes(n)).max();
            let is_short = longest <= Some(LOG_BYTES_MAX);
            ensure(is_short, || format!("a log holds {longest:?} bytes"))?;
        }
        Ok(())
    }

    fn rows_of(self, client: usize) -> Vec<String> {
        match self.rows {
            Rows::OneEach => vec![format!("list-{client}")],
            Rows::Any => {
                let row = |n| oracle::workload::key(n, &n.to_string());
                (0..self.clients as u64).map(row).collect()
            }
        }
    }
}

/// Five clients append to one row, ten times each.
fn one_key(scene: &mut Scene<'_, '_>) -> Checked {
    scene.unreliable();
    let clerks = scene.clerks(5);
    let mut sent = Vec::new();
    for clerk in &clerks {
        for _ in 0..10 {
            let command = scene.command();
            sent.push(clerk.settle("list-k", command));
        }
    }
    scene.all_done(&sent, Duration::from_secs(60))
}
