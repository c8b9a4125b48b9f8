//! A clock that runs only while the cluster's machine does, for tests of how long something takes.
//!
//! The clock ticks after each probe, which syncs a file and gets a response from the nodes. On an
//! idle machine it keeps real time. If the disk stalls, or the nodes or the test get no CPU, it
//! waits with them. A limit on this clock thus limits how many probes may overtake an event.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::fs::File;
use tokio::io::{AsyncSeekExt, AsyncWriteExt};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval};

use crate::{Client, Cluster};

/// The time that one probe counts for, and the interval between probes.
const TICK: Duration = Duration::from_millis(50);

/// Ticks until it is dropped.
#[derive(Debug)]
pub struct ProbeClock {
    /// The real time of each tick, in order. The lock shares them with the task.
    ticks: Arc<Mutex<Vec<Instant>>>,
    task: JoinHandle<()>,
}

impl ProbeClock {
    /// Starts the clock, with connections of its own to the cluster's nodes.
    pub async fn start(cluster: &Cluster) -> Self {
        let path = cluster.root().join("clock-probe");
        let mut file = File::create(path).await.expect("the directory is ours");
        let clients: Vec<_> =
            (0..cluster.nodes.len()).map(|index| cluster.another_client(index)).collect();
        // The first probe also connects, which would delay the first tick.
        probe_nodes(&clients).await;

        let ticks = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&ticks);
        let task = tokio::spawn(async move {
            let mut schedule = interval(TICK);
            schedule.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                schedule.tick().await;
                let (synced, ()) = tokio::join!(probe_disk(&mut file), probe_nodes(&clients));
                synced.expect("the disk works");
                recorded.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
            }
        });
        Self { ticks, task }
    }

    /// Returns the time that this clock counted between two instants.
    pub fn between(&self, from: Instant, to: Instant) -> Duration {
        assert!(!self.task.is_finished(), "the clock has stopped, so it would meet any limit");
        let ticks = self.ticks.lock().unwrap_or_else(PoisonError::into_inner);
        let before = |instant: Instant| ticks.partition_point(|tick| *tick < instant);

        // The first tick ends an interval that began before `from`.
        let intervals = before(to).saturating_sub(before(from) + 1);
        TICK * u32::try_from(intervals).expect("no test runs for years")
    }

    /// Returns the time that this clock has counted since an instant.
    pub fn since(&self, from: Instant) -> Duration {
        self.between(from, Instant::now())
    }
}

impl Drop for ProbeClock {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn probe_disk(file: &mut File) -> std::io::Result<()> {
    file.rewind().await?;
    file.write_all(b"probe").await?;
    file.sync_data().await
}

/// Waits until all nodes but one have responded or refused the connection. The node under test
/// must not be able to hide a delay by stopping the clock.
async fn probe_nodes(clients: &[Client]) {
    let mut probes = JoinSet::new();
    for client in clients {
        let client = client.clone();
        probes.spawn(async move {
            let _may_be_down = client.request("GET", "/livez", "").await;
        });
    }

    while probes.len() > 1 {
        probes.join_next().await;
    }
    // The last request ends by its own timeout. Canceling it would reset a stream at every tick.
    probes.detach_all();
}
