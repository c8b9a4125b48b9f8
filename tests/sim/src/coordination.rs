//! Runs the oracle's workload of TTLs, transactions, watches, leases and locks.
//!
//! All of its clients share one simulated host. Each request has a connection of its own to a
//! random node, where [`adapter`] performs it.

pub mod adapter;

use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api::cluster::AdminOp;
use api::collection::Layout;
use api::limits::CLOCK_LEAD_MAX;
use api::{GroupId, ShardSet};
use oracle::coordination::client::Driver;
use oracle::coordination::protocol::{Clocks, Request, Response};
use oracle::coordination::workload::{self, HASHED, KEYS, ORDERED};
use oracle::{Line, Recorder};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot::{self, Receiver};
use tokio::time::{sleep, timeout};

use self::adapter::Envelope;
use crate::client::{Stage, now_ns};
use crate::faults::Fault;
use crate::frontend;
use crate::node::{CLIENT_PORT, millis};
use crate::plan::Plan;
use crate::testbed::Testbed;

/// How long a client keeps waiting after the request timeout.
const GRACE: Duration = Duration::from_millis(500);

/// The workload's access to the simulated cluster.
pub struct SimDriver {
    stage: Arc<Stage>,
    rng: RefCell<SmallRng>,
}

/// Starts the workload with these writers. The receiver gets a value when it has ended. Its
/// failure ends the simulation.
pub fn spawn(
    testbed: &mut Testbed<'_>,
    clocks: Clocks,
    writers: impl AsyncFnOnce(&SimDriver) + 'static,
) -> Receiver<()> {
    let rng = RefCell::new(SmallRng::seed_from_u64(testbed.plan.seed ^ 0xc00d));
    let driver = SimDriver { stage: Arc::clone(&testbed.stage), rng };
    let (sender, ended) = oneshot::channel();
    testbed.sim.client("coordination", async move {
        workload::run(&driver, clocks, writers(&driver)).await?;
        let _awaited_or_not = sender.send(());
        Ok(())
    });
    ended
}

/// How far the plan's wrong clocks can move group time. A majority of them can move it anywhere.
pub fn clocks(plan: &Plan) -> Clocks {
    let jumps = |n| plan.faults.iter().any(|it| matches!(it.fault, Fault::Clock(at, _) if at == n));
    let wrong = plan.skews_ms.iter().enumerate().filter(|(n, ms)| **ms != 0 || jumps(*n)).count();
    let voters = plan.settings.cluster.replicas.unwrap_or(plan.initial_members);
    let lead_ms = if wrong == 0 { 0 } else { millis(CLOCK_LEAD_MAX) };
    Clocks { skew_ms: (2 * wrong < voters).then_some(lead_ms) }
}

/// Asks a random node to move the ordered collection and one hashed key to a random group.
pub fn move_shards(testbed: &mut Testbed<'_>) {
    let key = KEYS.choose(&mut testbed.rng).copied().unwrap_or_default();
    let shards =
        [Layout::Ordered.shard(ORDERED, b""), Layout::Hashed.shard(HASHED, key.as_bytes())];
    let to = GroupId(testbed.rng.random_range(1..=testbed.plan.settings.groups));
    let n = testbed.rng.random_range(0..testbed.nodes.len());
    if testbed.node(n).overview().is_some() {
        testbed.node(n).administer(AdminOp::Pin { shards: ShardSet::from_iter(shards), to: to.0 });
    }
}

impl Driver for SimDriver {
    fn recorder(&self) -> &Recorder {
        &self.stage.recorder
    }

    fn record(&self, line: Line) {
        self.stage.record(line);
    }

    fn now_ns(&self) -> u64 {
        now_ns()
    }

    fn roll(&self, bound: u64) -> u64 {
        self.rng.borrow_mut().random_range(0..bound)
    }

    fn sleep(&self, ms: u64) -> impl Future<Output = ()> {
        sleep(Duration::from_millis(ms))
    }

    async fn send(&self, collection: &str, request: &Request, id: &str) -> Response {
        let node = self.stage.nodes.choose(&mut *self.rng.borrow_mut()).map_or("", String::as_str);
        let mut stream = match self.stage.up.connect(node, CLIENT_PORT).await {
            Ok(stream) => stream,
            Err(error) => return Response::NotApplied(error.to_string()),
        };
        let (collection, id, limit) =
            (collection.to_owned(), id.to_owned(), self.stage.load.timeout);
        let envelope =
            Envelope { collection, request: request.clone(), id, timeout_ms: millis(limit) };
        let exchange = async {
            frontend::write(&mut stream, &envelope).await?;
            frontend::read(&mut stream).await
        };
        let watch_ms = if let Request::Watch { for_ms, .. } = request { *for_ms } else { 0 };
        let response = timeout(limit + GRACE + Duration::from_millis(watch_ms), exchange).await;
        let response = response.unwrap_or_else(|late| Err(io::Error::other(late)));
        response.unwrap_or_else(|error| Response::Unknown(error.to_string()))
    }
}
