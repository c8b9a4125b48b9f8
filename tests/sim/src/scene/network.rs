//! Injects node and link faults for scenarios.

use std::time::Duration;

use rand::RngExt;

use crate::scene::{FOR_EVER, Scene};

/// How long a message takes at most on an unreliable network.
const UNRELIABLE: Duration = Duration::from_millis(26);

/// How long it takes at most while messages are held back.
const HELD_BACK: Duration = Duration::from_millis(2_200);

/// How a node fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureMode {
    /// See [`Scene::crash`].
    Kill,
    /// See [`Scene::freeze`].
    Freeze,
}

impl Scene<'_, '_> {
    /// Crashes or freezes the node.
    pub fn strike(&mut self, n: usize, mode: FailureMode) {
        match mode {
            FailureMode::Kill => self.crash(n),
            FailureMode::Freeze => self.freeze(n),
        }
    }

    /// Undoes [`Scene::strike`].
    pub fn revive(&mut self, n: usize, mode: FailureMode) {
        match mode {
            FailureMode::Kill => self.start(n),
            FailureMode::Freeze => self.thaw(n),
        }
    }

    /// Cuts a node off from all others. Clients still reach it.
    pub fn cut(&mut self, n: usize) {
        let others = self.all_but(&[n]);
        self.testbed.links(&[n], &others, |sim, a, b| sim.partition(a, b));
        self.cut.insert(n);
        self.update_connected();
    }

    /// Connects a node with all others that are connected.
    pub fn join(&mut self, n: usize) {
        self.cut.remove(&n);
        let others: Vec<usize> =
            self.all_but(&[n]).into_iter().filter(|other| !self.cut.contains(other)).collect();
        self.testbed.links(&[n], &others, |sim, a, b| sim.repair(a, b));
        self.update_connected();
    }

    /// Lets nothing pass between two nodes.
    pub fn sever(&self, one: usize, other: usize) {
        self.testbed.links(&[one], &[other], |sim, a, b| sim.partition(a, b));
    }

    /// Cuts each of them off.
    pub fn cut_all(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|n| self.cut(*n));
    }

    /// Connects each of them.
    pub fn join_all(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|n| self.join(*n));
    }

    /// Lets nothing pass between these nodes and the others.
    pub fn split(&mut self, side: &[usize]) {
        self.heal();
        let others = self.all_but(side);
        self.testbed.links(side, &others, |sim, a, b| sim.partition(a, b));
    }

    /// Assigns each node to one of two sides at random.
    pub fn split_anyhow(&mut self) {
        let side: Vec<usize> = (0..self.size()).filter(|_| self.rng.random()).collect();
        self.split(&side);
    }

    /// Heals all partitions.
    pub fn heal(&mut self) {
        self.cut.clear();
        for n in 0..self.size() {
            self.join(n);
        }
    }

    /// Makes the network lose some messages and delay all of them.
    pub fn unreliable(&mut self) {
        self.testbed.stage.wire.set_unreliable(true);
        // This makes turmoil's mean latency half of the maximum, as in a uniform distribution.
        self.testbed.sim.set_message_latency_curve(2.0);
        self.testbed.sim.set_max_message_latency(UNRELIABLE);
    }

    /// Messages come late, some by seconds; one in three soon enough for a heartbeat.
    pub fn hold_back(&mut self) {
        self.testbed.sim.set_message_latency_curve(8.0);
        self.testbed.sim.set_max_message_latency(HELD_BACK);
    }

    /// Nothing is lost from here on.
    pub fn reliable(&mut self) {
        self.testbed.stage.wire.set_unreliable(false);
        self.testbed.sim.set_max_message_latency(self.testbed.plan.latency.1);
    }

    /// Blocks the node's messages to these nodes until it restarts.
    pub fn hold(&self, n: usize, back_from: &[usize]) {
        self.testbed.links(&[n], back_from, |_, from, to| self.testbed.stage.wire.hold(from, to));
    }

    /// Holds all messages to and from the node, as if it were frozen. Its timers keep running.
    pub fn freeze(&self, n: usize) {
        self.testbed.links(&[n], &self.all_but(&[n]), |sim, a, b| sim.hold(a, b));
    }

    /// Delivers the messages that [`Scene::freeze`] held.
    pub fn thaw(&self, n: usize) {
        self.testbed.links(&[n], &self.all_but(&[n]), |sim, a, b| sim.release(a, b));
    }

    /// Crashes the node.
    pub fn crash(&mut self, n: usize) {
        self.testbed.crash(n, FOR_EVER);
        self.down.insert(n);
        self.update_connected();
    }

    /// Starts a crashed node.
    pub fn start(&mut self, n: usize) {
        self.testbed.with(n, |node| self.testbed.stage.wire.free(&node.name));
        self.testbed.start(n);
        self.down.remove(&n);
        self.update_connected();
    }

    /// Crashes the node and starts it again at once.
    pub fn restart(&mut self, n: usize) {
        self.crash(n);
        self.start(n);
    }

    /// Crashes all nodes.
    pub fn crash_all(&mut self) {
        (0..self.size()).for_each(|n| self.crash(n));
    }

    /// Starts all crashed nodes.
    pub fn start_all(&mut self) {
        self.down.clone().into_iter().for_each(|n| self.start(n));
    }

    /// Crashes all nodes, then starts them again.
    pub fn restart_all(&mut self) {
        self.crash_all();
        self.start_all();
    }

    /// Shuts all nodes down gracefully.
    pub fn stop_all(&mut self) {
        for node in &self.testbed.nodes {
            node.stop.notify_one();
        }
    }

    /// Whether the node is up.
    pub fn is_up(&self, n: usize) -> bool {
        !self.down.contains(&n)
    }

    /// Whether the node is isolated from the others.
    pub fn is_cut(&self, n: usize) -> bool {
        self.cut.contains(&n)
    }
}
