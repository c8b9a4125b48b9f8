//! The nodes, clients and links of one run, advanced tick by tick.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::health::{self, EndpointResponse, Report};
use api::{GroupId, ShardSet};
use oracle::{Exit, Line};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use state::MetaState;
use turmoil::Sim;

use crate::client::{Client, Stage};
use crate::disk::Backup;
use crate::net::Up;
use crate::node::SimNode;
use crate::plan::{Plan, TICK};
use crate::remedies::Remedies;
use crate::watch::Watch;
use crate::wire::Wire;

/// How long a node that stopped by itself stays down.
pub const DOWN: Duration = Duration::from_millis(500);

/// How often node status is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How health reports that a leader has contradicted a committed entry.
const LOSS_PROBLEM: &str = "acknowledged writes may be lost";

/// Longer than any run. Runs detect stalls with their own timeouts.
const SIMULATION_MAX: Duration = Duration::from_secs(86_400);

/// The simulated cluster that a run executes on.
pub struct Testbed<'a> {
    /// The plan of the run.
    pub plan: &'a Plan,
    /// The nodes' data directory, which differs between processes.
    data: String,
    /// The hosts and the links between them.
    pub sim: Sim<'a>,
    /// The nodes, up or down.
    pub nodes: Vec<Arc<SimNode>>,
    /// What the clients share.
    pub stage: Arc<Stage>,
    /// The violations found so far.
    pub violations: Vec<String>,
    /// Whether the simulation ended early, because a host failed or a wait timed out.
    pub ended: bool,
    /// The source of random choices during the run.
    pub rng: SmallRng,
    /// Whether a disk has dropped synced writes.
    pub has_dropped_writes: bool,
    watch: Watch,
    remedies: Remedies,
    /// The shards that each group has owned at some time.
    owned: BTreeMap<GroupId, ShardSet>,
    /// The nodes that are down, and when they come back.
    down: BTreeMap<usize, Duration>,
    /// The nodes that were not added yet, or are gone for good. Nothing starts them.
    absent: BTreeSet<usize>,
}

impl<'a> Testbed<'a> {
    /// Creates the nodes, in the empty directory `data`, and the clients.
    pub fn new(plan: &'a Plan, data: &Path) -> Self {
        let names: Vec<String> =
            (0..plan.syncs.len()).map(|n| format!("rdb_replica_{n}")).collect();
        let mut sim = turmoil::Builder::new()
            .rng_seed(plan.seed)
            .tick_duration(TICK)
            .simulation_duration(SIMULATION_MAX)
            .min_message_latency(plan.latency.0)
            .max_message_latency(plan.latency.1)
            .tcp_capacity(1 << 16)
            .enable_random_order()
            .build();
        failpoints::bounds::set_tiny(plan.has_tiny_bounds);
        plan.distance.preempt_proposals(plan.seed);
        let mut rng = SmallRng::seed_from_u64(plan.seed ^ 0x5eed);
        let initial_members: Vec<String> =
            names.iter().take(plan.initial_members).cloned().collect();
        let mut nodes = Vec::new();
        let (up, wire) = (Up::default(), Wire::new(plan.seed));
        for (name, sync) in names.iter().zip(&plan.syncs) {
            let (its_data, settings) = (data.join(name), plan.settings.clone());
            let node = Arc::new(SimNode::new(
                (name, &initial_members),
                (up.clone(), wire.clone()),
                its_data,
                settings,
                rng.random(),
            ));
            node.disk.set_sync(*sync);
            node.disk.set_machine(nodes.len() % plan.machines);
            node.set_zone(plan.zones.get(nodes.len()).copied());
            let hosted = Arc::clone(&node);
            sim.host(name.as_str(), move || Arc::clone(&hosted).run());
            nodes.push(node);
        }
        names.iter().skip(plan.initial_members).for_each(|name| sim.crash(name.as_str()));
        for (node, skew_ms) in nodes.iter().zip(&plan.skews_ms) {
            node.set_skew_ms(*skew_ms);
        }
        let stage = Arc::new(Stage::new(names, (up, wire), plan.load.clone()));
        for n in 0..plan.clients {
            let client = Client::new(Arc::clone(&stage), rng.random());
            sim.client(client_name(n), client.run());
        }
        let testbed = Self {
            plan,
            data: data.display().to_string(),
            sim,
            nodes,
            stage,
            violations: Vec::new(),
            ended: false,
            rng,
            has_dropped_writes: false,
            watch: Watch::default(),
            remedies: Remedies::default(),
            owned: BTreeMap::new(),
            down: BTreeMap::new(),
            absent: (plan.initial_members..plan.syncs.len()).collect(),
        };
        testbed.distant_links(|sim, a, b| sim.set_link_latency(a, b, plan.distance.round_trip / 2));
        testbed
    }

    /// Sets the maximum latency on top of the distance. `None` restores the planned latency.
    pub fn set_delay(&self, most: Option<Duration>) {
        self.sim.set_max_message_latency(most.unwrap_or(self.plan.latency.1));
        let far = self.plan.distance.round_trip / 2 + most.unwrap_or_default();
        self.distant_links(|sim, a, b| sim.set_link_max_message_latency(a, b, far));
    }

    fn distant_links(&self, change: impl Fn(&Sim<'a>, &str, &str)) {
        for far in 0..self.plan.distance.nodes {
            self.links(&[far], &Vec::from_iter(far + 1..self.nodes.len()), &change);
        }
    }

    /// One tick. Returns whether all clients are done.
    pub fn step(&mut self) -> bool {
        if self.ended {
            return true;
        }
        let done = match self.sim.step() {
            Ok(done) => done,
            Err(error) => {
                self.violations.push(format!("a host ended: {error}"));
                self.ended = true;
                true
            }
        };
        self.watch.check(self.sim.elapsed(), &self.nodes, &self.stage.trace);
        if self.is_time_to_poll() {
            self.record_owners();
            self.remedies.check(self.sim.elapsed(), &self.nodes, &self.stage.trace);
        }
        for n in 0..self.nodes.len() {
            self.handle_fatal(n);
            if self.down.get(&n).is_some_and(|back| *back <= self.sim.elapsed()) {
                self.start(n);
            }
        }
        done
    }

    fn record_owners(&mut self) {
        for (gid, shards) in self.meta().owners() {
            let owned = self.owned.entry(gid).or_default();
            *owned = owned.iter().chain(shards.iter()).collect();
        }
    }

    /// Lets time pass, unless the simulation has ended.
    pub fn pass(&mut self, time: Duration) {
        let end = self.sim.elapsed() + time;
        while self.sim.elapsed() < end && !self.ended {
            self.step();
        }
    }

    /// Crashes a node that reported a fatal error, and schedules its restart.
    fn handle_fatal(&mut self, n: usize) {
        let Some(node) = self.nodes.get(n) else { return };
        let Some(why) = node.take_fatal() else { return };
        let how = format!("{why:?}").replace(&self.data, "");
        let follows_loss = self.has_dropped_writes && how.contains("has diverged");
        let exit = Exit {
            node: node.name.clone(),
            at_ns: nanos(self.sim.elapsed()),
            explained: node.disk.broke(&how) || follows_loss,
            how,
        };
        self.stage.record(Line::Exit(exit));
        let back = self.sim.elapsed() + DOWN;
        self.crash(n, back);
    }

    /// Takes the node down until `back`, or later if it stays down already.
    pub fn crash(&mut self, n: usize, back: Duration) {
        let Some(node) = self.nodes.get(n) else { return };
        self.stage.trace.add_event(self.sim.elapsed(), &node.name, "goes down");
        // What the node releases here is dropped together with the host's tasks.
        node.dies();
        self.sim.crash(node.name.as_str());
        self.watch.forget(&node.name);
        let down = self.down.entry(n).or_insert(back);
        *down = back.max(*down);
    }

    /// Starts the node again.
    pub fn start(&mut self, n: usize) {
        self.down.remove(&n);
        let Some(node) = self.nodes.get(n).filter(|_| !self.absent.contains(&n)) else { return };
        self.stage.trace.add_event(self.sim.elapsed(), &node.name, "comes up");
        self.sim.bounce(node.name.as_str());
    }

    /// Starts an absent node, which knows these others.
    pub fn add(&mut self, n: usize, seeds: &[usize]) {
        self.node(n).set_seeds(seeds.iter().map(|seed| self.node(*seed).name.clone()).collect());
        self.absent.remove(&n);
        self.start(n);
    }

    /// Takes the node down for good.
    pub fn discard(&mut self, n: usize) {
        self.crash(n, Duration::ZERO);
        self.absent.insert(n);
    }

    /// The node dies, and comes back with an empty directory.
    pub fn wipe(&mut self, n: usize) {
        self.crash(n, Duration::ZERO);
        self.stage.trace.add_event(self.sim.elapsed(), &self.node(n).name, "is wiped");
        self.node(n).restore(&Backup::default());
    }

    /// The nodes that should be in the cluster, up or down.
    pub fn present(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|n| !self.absent.contains(n)).collect()
    }

    /// The node of this number.
    pub fn node(&self, n: usize) -> &SimNode {
        self.nodes.get(n).expect("plans and scenarios name only their own nodes")
    }

    /// The newest view of the meta group that any node has.
    pub fn meta(&self) -> Arc<MetaState> {
        let views = self.nodes.iter().filter_map(|node| node.meta());
        views.max_by_key(|meta| (meta.config, meta.topology.version)).unwrap_or_default()
    }

    /// Merges the statuses of the running nodes, as `/v1/health` does.
    pub fn health(&self) -> Report {
        let responses = self.nodes.iter().filter_map(|node| {
            Some(EndpointResponse {
                endpoint: node.name.clone(),
                status: Ok(node.status()?),
                diagnostics: node.diagnostics()?,
            })
        });
        Report::from_responses(responses.collect())
    }

    /// Whether health says that acknowledged writes may be lost.
    pub fn reports_loss(&self) -> bool {
        health::problems(&self.health()).iter().any(|problem| problem.what.contains(LOSS_PROBLEM))
    }

    /// Returns the groups in which health says that acknowledged writes may be lost.
    fn groups_with_losses(&self) -> BTreeSet<GroupId> {
        let group_of = |folder: &str| folder.rsplit('-').nth(1)?.parse().ok().map(GroupId);
        self.health().lost_writes.iter().filter_map(|(_, folder)| group_of(folder)).collect()
    }

    /// Returns the shards that those groups have owned. A loss in the meta group can affect any.
    pub fn shards_with_losses(&self) -> ShardSet {
        let groups = self.groups_with_losses();
        let is_affected = |gid| groups.contains(gid) || groups.contains(&GroupId::META);
        let affected = self.owned.iter().filter(|(gid, _)| is_affected(*gid));
        affected.flat_map(|(_, shards)| shards.iter()).collect()
    }

    /// Whether expensive checks should run in this tick.
    pub fn is_time_to_poll(&self) -> bool {
        self.sim.elapsed().as_millis().is_multiple_of(POLL_INTERVAL.as_millis())
    }

    /// Starts every node that is down.
    pub fn start_all(&mut self) {
        for n in self.down.keys().copied().collect::<Vec<_>>() {
            self.start(n);
        }
    }

    /// Takes all violations, including those of the per-tick checks.
    pub fn take_violations(&mut self) -> Vec<String> {
        let mut violations = self.watch.violations().to_vec();
        violations.extend(self.remedies.violations.iter().cloned());
        violations.extend(self.watch.contradictions_outside(&self.groups_with_losses()));
        if self.reports_loss() && !self.has_dropped_writes {
            violations.push(format!("no disk dropped a write, but health says: {LOSS_PROBLEM}"));
        }
        violations.append(&mut self.violations);
        violations
    }

    /// Does something to every link from one of `from` to one of `to`.
    pub fn links(&self, from: &[usize], to: &[usize], change: impl Fn(&Sim<'a>, &str, &str)) {
        for one in from.iter().filter_map(|n| self.nodes.get(*n)) {
            for other in to.iter().filter_map(|n| self.nodes.get(*n)) {
                change(&self.sim, &one.name, &other.name);
            }
        }
    }

    /// Does something to every link between a node and a client.
    pub fn client_links(&self, n: usize, change: impl Fn(&Sim<'a>, &str, &str)) {
        let Some(node) = self.nodes.get(n) else { return };
        for client in 0..self.plan.clients {
            change(&self.sim, &node.name, &client_name(client));
        }
    }

    /// Reduces the node's free disk space so far that no reusable pages make up for it.
    pub fn fill_disk(&self, n: usize) {
        let free_bytes = self.plan.settings.disk_reserve_bytes / 8;
        self.with(n, |node| node.disk.set_free_bytes(Some(free_bytes)));
    }

    /// Restores the node's free disk space.
    pub fn empty_disk(&self, n: usize) {
        self.with(n, |node| node.disk.set_free_bytes(None));
    }

    /// Does something to a node.
    pub fn with(&self, n: usize, change: impl FnOnce(&SimNode)) {
        if let Some(node) = self.nodes.get(n) {
            change(node);
        }
    }
}

fn client_name(n: usize) -> String {
    format!("client-{n}")
}

/// Whole nanoseconds.
pub fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
