//! Adds, drains and removes nodes, and inspects group memberships.

use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use api::cluster::{AdminOp, AdminRequest, NodeState, WarningCode};
use oracle::workload::{self, Action};
use raft::consensus::StoredMembership;

use crate::admin::PendingOp;
use crate::clerk::Clerk;
use crate::scene::writing::{COMMIT_MAX, ROW};
use crate::scene::{Checked, ScenarioError, Scene, ensure};
use crate::testbed::Testbed;
use crate::{quiescence, run};

/// How long a change of members may take. A wiped node waits up to ten seconds for its name.
pub const CHANGE_MAX: Duration = Duration::from_secs(30);

/// The timeout of a read that may be impossible to serve.
const READ_MAX: Duration = Duration::from_millis(500);

/// Returns the first of `nodes` that is not in `but`.
pub fn one_of(nodes: &[usize], but: &[usize]) -> Checked<usize> {
    let found = nodes.iter().copied().find(|n| !but.contains(n));
    found.ok_or_else(|| ScenarioError(format!("{nodes:?} has no node but {but:?}")))
}

/// The rows of [`Scene::under_load`].
pub fn load_rows() -> Vec<String> {
    (0..8).map(|n| workload::key(n, &n.to_string())).collect()
}

impl Scene<'_, '_> {
    /// Starts a node that is not in the cluster, with one other as its seed.
    pub fn add(&mut self, n: usize, seed: usize) {
        self.testbed.add(n, &[seed]);
        self.down.remove(&n);
        self.update_connected();
    }

    /// Takes the node down permanently.
    pub fn discard(&mut self, n: usize) {
        self.testbed.discard(n);
        self.update_connected();
    }

    /// The node's name.
    pub fn name(&self, n: usize) -> String {
        self.testbed.node(n).name.clone()
    }

    /// Sends an admin operation, and returns in the tick in which it is accepted.
    pub fn administer(&mut self, request: impl Into<AdminRequest>) -> Checked<PendingOp> {
        let mut pending = PendingOp::new(request.into());
        let nodes = self.connected();
        let deadline = self.testbed.sim.elapsed() + CHANGE_MAX;
        while !pending.poll(self.testbed, &nodes) {
            ensure(self.testbed.sim.elapsed() < deadline, || pending.to_string())?;
            self.tick()?;
        }
        Ok(pending)
    }

    /// Sends an admin operation, and waits until it is complete.
    pub fn execute(&mut self, request: impl Into<AdminRequest>) -> Checked {
        let pending = self.administer(request)?;
        self.poll(|testbed| {
            pending.is_done(testbed).then_some(()).ok_or_else(|| pending.to_string())
        })
    }

    /// Removes a drained node, which must stop by itself.
    pub fn remove(&mut self, n: usize) -> Checked {
        self.execute(AdminOp::Remove(self.name(n)))?;
        self.await_removal(n)
    }

    /// Waits until the node has stopped because it is removed.
    pub fn await_removal(&mut self, n: usize) -> Checked {
        self.until(CHANGE_MAX, "a removed node stops", |scene| scene.testbed.node(n).is_removed())?;
        self.discard(n);
        Ok(())
    }

    /// Waits until the connected nodes reach [`quiescence`].
    pub fn quiesce(&mut self) -> Checked {
        let nodes = self.connected();
        self.poll(|testbed| quiescence::check(testbed, &nodes))
    }

    /// Waits until node `at` shows node `n` in this state.
    pub fn shows(&mut self, at: usize, n: usize, state: NodeState) -> Checked {
        let name = self.name(n);
        self.poll(|testbed| {
            let shown = testbed.node(at).overview().and_then(|it| Some(it.node(&name)?.state));
            (shown == Some(state)).then_some(()).ok_or(format!("{n} is {shown:?}, not {state}"))
        })
    }

    /// Waits until the node's status has this warning.
    pub fn warns(&mut self, n: usize, code: WarningCode) -> Checked {
        self.poll(|testbed| {
            let overview = testbed.node(n).status().and_then(|status| status.cluster);
            let warnings = overview.unwrap_or_default().warnings;
            let found = warnings.iter().any(|warning| warning.code == code);
            found.then_some(()).ok_or(format!("{n} warns of {warnings:?}, not of {code}"))
        })
    }

    /// Waits until `check` succeeds. It runs only every few ticks, so it may be expensive.
    pub fn poll(&mut self, check: impl FnMut(&mut Testbed<'_>) -> Result<(), String>) -> Checked {
        run::poll(self.testbed, check);
        ensure(!self.testbed.ended, || "the simulation ended".to_owned())
    }

    /// Runs `play` while a client reads and writes through the connected nodes.
    pub fn under_load(&mut self, play: fn(&mut Self) -> Checked) -> Checked {
        self.under_load_of(1, &load_rows(), play)
    }

    /// Runs `play` while `clients` clients read and write `rows`.
    pub fn under_load_of(
        &mut self,
        clients: u64,
        rows: &[String],
        play: fn(&mut Self) -> Checked,
    ) -> Checked {
        let clerks = Vec::from_iter((0..clients).map(|n| {
            self.clerks += 1;
            super::spawn_clerk(
                self.testbed,
                self.clerks,
                self.testbed.plan.seed ^ n,
                self.connected.clone(),
            )
        }));
        clerks.iter().for_each(|clerk| clerk.work(rows.to_vec()));
        play(self)?;
        clerks.iter().for_each(Clerk::stop);
        self.until(CHANGE_MAX, "the clients stop", |_| clerks.iter().all(Clerk::is_idle)).map(drop)
    }

    /// Reads the scenario's row through one node. Returns whether the read succeeded.
    pub fn reads(&mut self, n: usize) -> Checked<bool> {
        let read = self.runner.submit(n, ROW, Action::Get, READ_MAX);
        self.until(COMMIT_MAX, "the read ends", |_| read.get().is_some())?;
        Ok(read.is_done())
    }

    /// Checks that the node serves a write and a read.
    pub fn serves(&mut self, n: usize) -> Checked {
        let written = self.submit_for(n, COMMIT_MAX);
        self.all_done(&[written], COMMIT_MAX)?;
        let read = self.runner.submit(n, ROW, Action::Get, COMMIT_MAX);
        self.all_done(&[read], COMMIT_MAX)
    }

    /// Checks that the node serves neither a write nor a read.
    pub fn rejects(&mut self, n: usize) -> Checked {
        let written = self.submit_for(n, READ_MAX);
        let read = self.reads(n)?;
        self.until(COMMIT_MAX, "the write ends", |_| written.get().is_some())?;
        ensure(!read && !written.is_done(), || format!("{n} serves without a majority"))
    }

    /// The connected nodes with a replica of the data group.
    pub fn holders(&self) -> Vec<usize> {
        self.connected().into_iter().filter(|n| self.replica(*n).is_some()).collect()
    }

    /// The node that leads the group in the newest term that any connected node has.
    pub fn newest_leader(&self, gid: GroupId) -> Option<usize> {
        let claims = self.connected().into_iter().filter_map(|n| {
            let (now, id) = (*self.testbed.node(n).replica(gid)?.leadership.borrow(), self.id(n));
            Some((now.term, now.leader, (now.leader == id).then_some(n)))
        });
        claims.max()?.2
    }

    /// Waits until the group has a leader, and returns it.
    pub fn leader_of(&mut self, gid: GroupId) -> Checked<usize> {
        self.until(COMMIT_MAX, "a node leads", |scene| scene.newest_leader(gid).is_some())?;
        one_of(self.newest_leader(gid).as_slice(), &[])
    }

    /// The last membership in the node's log of the group; an empty one without a replica.
    pub fn membership(&self, n: usize, gid: GroupId) -> Arc<StoredMembership> {
        let replica = self.testbed.node(n).replica(gid);
        replica.map(|group| group.handle.metrics().membership_config).unwrap_or_default()
    }

    /// The running nodes that are voters in node `n`'s membership of the group.
    pub fn voters(&self, n: usize, gid: GroupId) -> Vec<usize> {
        let membership = self.membership(n, gid);
        let votes = |n: &usize| membership.voter_ids().any(|id| Some(id) == self.id(*n));
        (0..self.size()).filter(votes).collect()
    }
}
