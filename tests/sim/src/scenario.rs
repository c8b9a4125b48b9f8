//! A named, scripted run with its own assertions.
//!
//! The seed only varies link and sync latencies, the script's random choices, and the nodes'
//! timers. The per-tick invariants and the history are checked as in any other run.

use std::path::Path;
use std::time::Duration;

use api::cluster;
use raft::Timers;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::client::Load;
use crate::distance::Distance;
use crate::node::Settings;
use crate::plan::Plan;
use crate::run::{self, RunResult};
use crate::scenarios;
use crate::scene::{Checked, Scene};
use crate::testbed::Testbed;

/// The log size that triggers a snapshot, in scenarios with snapshots.
pub const SNAPSHOT_LOG_BYTES: u64 = 1_000;

/// The timeout of a client's attempt at one node.
const TURN: Duration = Duration::from_secs(1);

/// A scripted run.
#[derive(Debug)]
pub struct Scenario {
    /// The name that `--scenario` takes.
    pub name: &'static str,
    /// The one-line summary that `--list-scenarios` prints.
    pub description: &'static str,
    /// The number of initial members.
    pub nodes: usize,
    /// The number of nodes that may join later.
    pub joiners: usize,
    /// How many replicas a group has.
    pub replicas: usize,
    /// How many data groups there are.
    pub groups: u32,
    /// Whether nodes take snapshots by themselves.
    pub snapshots: bool,
    /// The free space that a disk needs for writes.
    pub disk_reserve_bytes: u64,
    /// How many machines its nodes are on.
    pub machines: usize,
    /// The zones, which are assigned to the nodes in turn.
    pub zones: &'static [&'static str],
    /// Which nodes are far from the others.
    pub distance: Distance,
    /// Whether the script starts before the cluster is bootstrapped.
    pub before_bootstrap: bool,
    /// Whether tables, queues and memory budgets are tiny.
    pub has_tiny_bounds: bool,
    /// The script.
    pub play: fn(&mut Scene<'_, '_>) -> Checked,
}

/// Returns all scenarios.
pub fn all() -> impl Iterator<Item = &'static Scenario> {
    scenarios::ALL.iter().flat_map(|some| some.iter())
}

/// Finds a scenario by name.
pub fn find(name: &str) -> Option<&'static Scenario> {
    all().find(|scenario| scenario.name == name)
}

impl Scenario {
    /// Creates a scenario without snapshots, with one data group that is on every node.
    pub const fn new(
        name: &'static str,
        nodes: usize,
        play: fn(&mut Scene<'_, '_>) -> Checked,
    ) -> Self {
        Self {
            name,
            description: "",
            nodes,
            joiners: 0,
            replicas: nodes,
            groups: 1,
            snapshots: false,
            disk_reserve_bytes: 1 << 20,
            machines: 1,
            zones: &[],
            distance: Distance::NONE,
            before_bootstrap: false,
            has_tiny_bounds: false,
            play,
        }
    }

    /// Three data groups with one replica each, on a node of its own, and a node without any.
    pub const fn lone(name: &'static str, play: fn(&mut Scene<'_, '_>) -> Checked) -> Self {
        Self::new(name, 4, play).with_groups(3).with_replicas(1)
    }

    /// Two data groups on three nodes.
    pub const fn pair(name: &'static str, play: fn(&mut Scene<'_, '_>) -> Checked) -> Self {
        Self::new(name, 3, play).with_groups(2)
    }

    /// Sets the description, which every scenario must have.
    #[must_use]
    pub const fn about(self, description: &'static str) -> Self {
        Self { description, ..self }
    }

    /// Makes nodes take a snapshot after every [`SNAPSHOT_LOG_BYTES`] of log.
    #[must_use]
    pub const fn with_snapshots(self) -> Self {
        Self { snapshots: true, ..self }
    }

    /// Sets the free space that a disk needs for writes.
    #[must_use]
    pub const fn with_disk_reserve(self, disk_reserve_bytes: u64) -> Self {
        Self { disk_reserve_bytes, ..self }
    }

    /// Makes tables, queues and memory budgets tiny.
    #[must_use]
    pub const fn with_tiny_bounds(self) -> Self {
        Self { has_tiny_bounds: true, ..self }
    }

    /// Adds nodes that start later.
    #[must_use]
    pub const fn with_joiners(self, joiners: usize) -> Self {
        Self { joiners, ..self }
    }

    /// Sets the number of replicas per group.
    #[must_use]
    pub const fn with_replicas(self, replicas: usize) -> Self {
        Self { replicas, ..self }
    }

    /// Sets the number of data groups.
    #[must_use]
    pub const fn with_groups(self, groups: u32) -> Self {
        Self { groups, ..self }
    }

    /// Sets the number of machines.
    #[must_use]
    pub const fn with_machines(self, machines: usize) -> Self {
        Self { machines, ..self }
    }

    /// Assigns these zones to the nodes in turn.
    #[must_use]
    pub const fn with_zones(self, zones: &'static [&'static str]) -> Self {
        Self { zones, ..self }
    }

    /// Puts the first `nodes` nodes `round_trip` away from all others.
    #[must_use]
    pub const fn with_distance(self, nodes: usize, round_trip: Duration) -> Self {
        Self { distance: Distance { nodes, round_trip }, ..self }
    }

    /// Starts the script before the cluster has bootstrapped and served a write.
    #[must_use]
    pub const fn before_bootstrap(self) -> Self {
        Self { before_bootstrap: true, ..self }
    }

    /// Runs the scenario in the empty directory `data`.
    pub fn run(&self, seed: u64, data: &Path) -> RunResult {
        disk::blocking::inline_on_this_thread();
        raft::consensus::runtime::seed_this_thread(seed);
        let plan = self.plan(seed);
        let mut testbed = Testbed::new(&plan, data);
        if let Err(broken) = self.perform(Scene::new(&mut testbed)) {
            let at = testbed.sim.elapsed();
            testbed.violations.push(format!("{} at {at:?}: {broken}", self.name));
        }
        run::into_result(testbed)
    }

    fn perform(&self, mut scene: Scene<'_, '_>) -> Checked {
        if !self.before_bootstrap {
            scene.bootstrap()?;
            scene.agree(scene.holders().len())?;
        }
        (self.play)(&mut scene)?;
        scene.end();
        Ok(())
    }

    fn plan(&self, seed: u64) -> Plan {
        let mut rng = SmallRng::seed_from_u64(seed);
        let ms = Duration::from_millis;
        let snapshot_log_bytes = if self.snapshots { SNAPSHOT_LOG_BYTES } else { 1 << 40 };
        let local = Timers { heartbeat: ms(100), election_min: ms(300), election_max: ms(600) };
        let settings = Settings {
            groups: self.groups,
            cluster: cluster::Settings { replicas: Some(self.replicas), replace_after_ms: None },
            timers: if self.distance == Distance::NONE { local } else { self.distance.timers() },
            snapshot_log_bytes,
            // Logs stay as short as that, however large the state is.
            snapshot_log_bytes_max: snapshot_log_bytes * u64::from(self.groups + 1),
            log_keep_entries: 0,
            disk_reserve_bytes: self.disk_reserve_bytes,
            disk_floor_bytes: self.disk_reserve_bytes / 32,
        };
        // Scripts choose the requests, so only the timeout matters.
        let timeout = TURN + 4 * self.distance.round_trip;
        let load = Load { keys: 1, key_requests: 1, pause: Duration::ZERO, timeout };
        let least = Duration::from_micros(rng.random_range(50..=500));
        Plan {
            seed,
            run: Duration::ZERO,
            settings,
            load,
            clients: 0,
            latency: (least, least + ms(rng.random_range(1..=3))),
            distance: self.distance,
            syncs: (0..self.nodes + self.joiners).map(|_| ms(rng.random_range(0..=4))).collect(),
            initial_members: self.nodes,
            machines: self.machines,
            zones: self.zones.iter().copied().cycle().take(self.nodes + self.joiners).collect(),
            changes: Vec::new(),
            faults: Vec::new(),
            skews_ms: Vec::new(),
            ops_min: 1,
            coordinates: false,
            has_tiny_bounds: self.has_tiny_bounds,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn scenario_names_are_unique() {
        let names: BTreeSet<_> = all().map(|scenario| scenario.name).collect();
        assert_eq!(names.len(), all().count());
    }

    #[test]
    fn every_scenario_has_a_one_line_description() {
        for Scenario { name, description, .. } in all() {
            assert_eq!(description.lines().count(), 1, "{name} needs a one-line description");
        }
    }
}
