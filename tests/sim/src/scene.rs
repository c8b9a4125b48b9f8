//! The API that scenarios use to control and inspect their cluster.
//!
//! Scenarios refer to nodes by number, and to data group 1 unless they name another group.
//! Simulated time passes only while a scenario waits.

pub mod calls;
pub mod group;
pub mod members;
pub mod moves;
pub mod network;
pub mod probe;
pub mod writing;
pub mod zones;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use api::service::RequestError;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::clerk::{self, Clerk};
use crate::client::Reach;
use crate::scenario::SNAPSHOT_LOG_BYTES;
use crate::testbed::Testbed;
use crate::{quiescence, run};

/// The timeout for bootstrapping an empty cluster.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(15);

/// Never reached, so a crashed node stays down until the scenario starts it.
const FOR_EVER: Duration = Duration::from_secs(1 << 40);

/// Why a scenario failed.
#[derive(Debug)]
pub struct ScenarioError(String);

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<RequestError> for ScenarioError {
    fn from(failure: RequestError) -> Self {
        Self(format!("a call failed: {failure}"))
    }
}

impl From<&str> for ScenarioError {
    fn from(why: &str) -> Self {
        Self(why.to_owned())
    }
}

impl From<String> for ScenarioError {
    fn from(why: String) -> Self {
        Self(why)
    }
}

/// The result of a scenario or of one of its steps.
pub type Checked<T = ()> = Result<T, ScenarioError>;

/// Fails the scenario with the message from `otherwise` unless `holds` is true.
pub fn ensure(holds: bool, otherwise: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(ScenarioError(otherwise())) }
}

/// Fails the scenario unless `found` equals `expected`.
pub fn same<T: fmt::Debug + PartialEq>(what: &str, found: T, expected: T) -> Checked {
    quiescence::same(what, found, expected).map_err(ScenarioError)
}

/// The cluster and clients of a running scenario.
pub struct Scene<'s, 'p> {
    /// Nodes, links and clients.
    pub testbed: &'s mut Testbed<'p>,
    /// The source of the scenario's random choices.
    pub rng: SmallRng,
    /// Nodes that are isolated from all other nodes.
    cut: BTreeSet<usize>,
    /// Nodes that are down.
    down: BTreeSet<usize>,
    /// The nodes that are up and connected.
    connected: Reach,
    /// The clerk for the scenario's sequential requests.
    own: Clerk,
    /// The clerk for requests that must not wait for earlier ones.
    runner: Clerk,
    clerks: usize,
    tokens: usize,
}

impl<'s, 'p> Scene<'s, 'p> {
    /// Creates the scene and its two built-in clerks.
    pub fn new(testbed: &'s mut Testbed<'p>) -> Self {
        let connected = Reach::default();
        *connected.lock() = testbed.present();
        let mut rng = SmallRng::seed_from_u64(testbed.plan.seed ^ 0x5ce0e);
        let own = spawn_clerk(testbed, 0, rng.random(), connected.clone());
        let runner = spawn_clerk(testbed, 1, rng.random(), connected.clone());
        Self {
            testbed,
            rng,
            cut: BTreeSet::new(),
            down: BTreeSet::new(),
            connected,
            own,
            runner,
            clerks: 1,
            tokens: 0,
        }
    }

    /// Waits until the cluster is bootstrapped and quiescent.
    pub fn bootstrap(&mut self) -> Checked {
        self.until(BOOTSTRAP_TIMEOUT, "the cluster is bootstrapped", |scene| {
            run::are_equal(scene.testbed) == Some(true)
        })?;
        self.quiesce()
    }

    /// Heals all faults, waits for the clients to end, and checks the final state.
    pub fn end(mut self) {
        self.reliable();
        self.heal();
        (0..self.size()).for_each(|n| self.testbed.empty_disk(n));
        self.start_all();
        // A clerk ends when its handle is dropped.
        let Self { testbed, own, runner, .. } = self;
        drop((own, runner));
        run::settle(testbed);
        let keys: Vec<String> = testbed.stage.recorder.keys().into_iter().collect();
        run::read_back(testbed, &keys);
    }

    /// Returns the clerk for requests that must not wait for earlier ones.
    pub fn runner(&self) -> &Clerk {
        &self.runner
    }

    /// Whether nodes take snapshots by themselves.
    pub fn takes_snapshots(&self) -> bool {
        self.testbed.plan.settings.snapshot_log_bytes == SNAPSHOT_LOG_BYTES
    }

    /// How many nodes there are, with those that start later.
    pub fn size(&self) -> usize {
        self.testbed.nodes.len()
    }

    /// Lets time pass.
    pub fn pass(&mut self, time: Duration) -> Checked {
        self.testbed.pass(time);
        ensure(!self.testbed.ended, || "the simulation ended".to_owned())
    }

    /// Lets a random number of milliseconds pass.
    pub fn pass_some(&mut self, ms: std::ops::Range<u64>) -> Checked {
        let ms = self.rng.random_range(ms);
        self.pass(Duration::from_millis(ms))
    }

    /// Waits up to `most` for a condition, and returns how long it took.
    pub fn until(
        &mut self,
        most: Duration,
        what: &str,
        is_so: impl Fn(&Self) -> bool,
    ) -> Checked<Duration> {
        let start = self.testbed.sim.elapsed();
        while !is_so(self) {
            let waited = self.testbed.sim.elapsed() - start;
            ensure(waited < most, || format!("timed out after {most:?}, waiting for: {what}"))?;
            self.tick()?;
        }
        Ok(self.testbed.sim.elapsed() - start)
    }

    fn tick(&mut self) -> Checked {
        self.testbed.step();
        ensure(!self.testbed.ended, || "the simulation ended".to_owned())
    }

    /// Adds a client that tries the nodes in `reach` in turn.
    pub fn clerk(&mut self, reach: impl IntoIterator<Item = usize>) -> Clerk {
        let targets = Reach::default();
        targets.lock().extend(reach);
        self.clerks += 1;
        spawn_clerk(self.testbed, self.clerks, self.rng.random(), targets)
    }

    /// Adds `count` clients that use all nodes.
    pub fn clerks(&mut self, count: usize) -> Vec<Clerk> {
        (0..count).map(|_| self.clerk(0..self.size())).collect()
    }

    fn update_connected(&self) {
        let is_there = |n: &usize| !self.cut.contains(n) && !self.down.contains(n);
        *self.connected.lock() = self.testbed.present().into_iter().filter(is_there).collect();
    }

    /// The nodes that are up and connected.
    pub fn connected(&self) -> Vec<usize> {
        self.connected.lock().clone()
    }

    /// All nodes but these.
    pub fn all_but(&self, these: &[usize]) -> Vec<usize> {
        (0..self.size()).filter(|n| !these.contains(n)).collect()
    }

    /// The node that comes `by` after this one, in a circle.
    pub fn after(&self, n: usize, by: usize) -> usize {
        (n + by) % self.size()
    }
}

fn spawn_clerk(testbed: &mut Testbed<'_>, number: usize, seed: u64, reach: Reach) -> Clerk {
    let (clerk, worker) = clerk::create(&testbed.stage, seed, reach);
    testbed.sim.client(format!("clerk-{number}"), worker.run());
    clerk
}
