//! Crashes leaders while shards move and groups are added or removed.
//!
//! The plan cannot control which node leads, so every node is armed. A crashed node restarts with a
//! case that is still missing, and the cluster must finish the work on its own.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Instant;

use api::cluster::{AdminOp, Overview, Stage};
use api::{ShardId, ShardSet};
use failpoints::CrashPoint;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use tests::Command;
use tokio::time::sleep;

use super::{Armed, Crasher, POLL_INTERVAL, TRIES};
use crate::context::COLLECTION;
use crate::crash_case::{CrashCase, Scenario};
use crate::member::ABORTED;
use crate::plan::NODES;
use crate::scan_checker::{ScanChecker, by_keys};
use crate::scenario::Trigger;

/// Idle shards that move with the busy ones, so that each direction takes several moves.
const IDLE_SHARDS: u16 = 96;

/// Runs the resharding scenarios.
pub(super) struct ReshardCrasher<'r, 'a, S> {
    crasher: &'r mut Crasher<'a, S>,
    missing: Vec<CrashCase>,
    armed: Vec<Armed>,
}

impl<'r, 'a, S: Fn(&str)> ReshardCrasher<'r, 'a, S> {
    pub(super) fn new(crasher: &'r mut Crasher<'a, S>, cases: &[CrashCase]) -> Self {
        Self { crasher, missing: cases.to_vec(), armed: Vec::new() }
    }

    /// Runs the scenarios that keep the rows, and then disarms all nodes.
    pub(super) async fn reshard(&mut self) -> Result<(), String> {
        if !self.lacks(&[Scenario::Abort, Scenario::Move, Scenario::Grow, Scenario::Shrink]) {
            return Ok(());
        }
        let testbed = self.crasher.testbed;
        testbed.until_settled().await?;
        let mut scan_checker =
            ScanChecker::write(testbed, SmallRng::from_rng(&mut self.crasher.rng)).await?;
        let played = tokio::select! {
            played = self.scenarios() => played,
            never = scan_checker.run() => match never {},
        };
        let spared = Vec::from_iter(self.armed.drain(..).map(|armed| armed.trigger.n));
        self.crasher.disarm(&spared).await;
        played
    }

    async fn scenarios(&mut self) -> Result<(), String> {
        let testbed = self.crasher.testbed;
        if self.lacks(&[Scenario::Abort]) {
            self.abort().await?;
        }
        for _ in 0..2 * TRIES {
            if self.lacks(&[Scenario::Move]) {
                let idle = ShardSet::from_iter((0..IDLE_SHARDS).map(ShardId));
                let shards = testbed.context.key_pool.shards() | idle;
                let pins = testbed.owners().into_iter().map(|to| AdminOp::Pin { shards, to });
                self.run_scenario(Scenario::Move, pins.collect()).await?;
            }
            if self.lacks(&[Scenario::Grow, Scenario::Shrink]) {
                let gid = *testbed.owners().first().ok_or("no group has shards")?;
                self.run_scenario(Scenario::Grow, vec![AdminOp::AddGroup { replicas: None }])
                    .await?;
                self.run_scenario(Scenario::Shrink, vec![AdminOp::RemoveGroup { gid, last: None }])
                    .await?;
            }
        }
        Ok(())
    }

    async fn run_scenario(&mut self, scenario: Scenario, ops: Vec<AdminOp>) -> Result<(), String> {
        let testbed = self.crasher.testbed;
        self.restart(scenario, 0..NODES).await;
        let work = async {
            for op in &ops {
                testbed.execute(op).await?;
            }
            testbed.until_settled().await
        };
        self.watch(scenario, work).await
    }

    /// Crashes the target's only node at the last part of a move, and keeps it down until the
    /// source gives up. After its restart, the node must process the abort.
    async fn abort(&mut self) -> Result<(), String> {
        let (testbed, scenario) = (self.crasher.testbed, Scenario::Abort);
        testbed.execute(&AdminOp::AddGroup { replicas: Some(1) }).await?;
        let gid = testbed.groups().pop().unwrap_or_default();
        let n = testbed.voters(gid).pop().ok_or("the new group has no voter")?;
        let _ran = testbed.member(n).kill().await;
        self.restart(scenario, (0..NODES).filter(|other| *other != n)).await;
        let case = CrashCase { scenario, point: CrashPoint::MoveComplete };
        testbed.arm_and_start(Trigger { n, case, visit: 1 });
        let pin = AdminOp::Pin { shards: testbed.context.key_pool.shards(), to: gid };
        let is_given_up = |now: &Overview| {
            !now.transfers.iter().any(|it| it.to == gid && it.stage == Stage::Copying)
        };
        let fail = async {
            testbed.submit(&pin).await?;
            testbed.until("the target to crash", |_| testbed.member(n).has_ended(ABORTED)).await?;
            testbed.until("an abort", is_given_up).await
        };
        let failed = self.watch(scenario, fail).await;
        self.launch(n, Some(CrashCase { scenario, point: CrashPoint::MoveCancelled }));
        failed?;
        let go_on = async {
            testbed.execute(&pin).await?;
            testbed.execute(&AdminOp::RemoveGroup { gid, last: None }).await?;
            testbed.until_settled().await
        };
        self.watch(scenario, go_on).await
    }

    /// Removes all groups and adds a new one while a row is being written. That row's versions must
    /// keep increasing, and the clients' rows must be gone.
    pub(super) async fn close(&mut self) -> Result<(), String> {
        if !self.lacks(&[Scenario::Close]) {
            return Ok(());
        }
        let (testbed, version, is_over) = (self.crasher.testbed, Cell::new(None), Cell::new(false));
        self.restart(Scenario::Close, 0..NODES).await;
        let write = async || {
            let new =
                testbed.send_with_retry(&Command::put_key("close", "k", "v")).await?.version();
            match version.replace(new) {
                old if old < new => Ok(()),
                old => Err(format!("version {new:?} follows {old:?}")),
            }
        };
        let load = async {
            while !is_over.get() {
                write().await?;
                sleep(POLL_INTERVAL).await;
            }
            write().await
        };
        let replace = async {
            testbed.until_stable().await?;
            testbed.until("a write", |_| version.get().is_some()).await?;
            let cluster = testbed.member(0).node.status().await?.cluster_id;
            for gid in testbed.owners() {
                testbed.submit(&AdminOp::RemoveGroup { gid, last: Some(cluster.clone()) }).await?;
            }
            testbed.until("the removal of all data groups", |now| now.groups.len() == 1).await?;
            testbed.execute(&AdminOp::AddGroup { replicas: None }).await?;
            is_over.set(true);
            testbed.until_settled().await
        };
        self.watch(Scenario::Close, async { tokio::try_join!(load, replace).map(drop) }).await?;
        match testbed.scan(by_keys(COLLECTION)).await?.len() {
            0 => Ok(()),
            rows => Err(format!("{rows} rows have outlived the last group")),
        }
    }

    fn lacks(&self, scenarios: &[Scenario]) -> bool {
        self.missing.iter().any(|case| scenarios.contains(&case.scenario))
    }

    /// Chooses a missing case. Every data group leader reaches all steps of a move, so nodes can
    /// get different steps. Any other case is certain to be hit only if all nodes have it.
    fn choose(&mut self, scenario: Scenario) -> Option<CrashCase> {
        let mut missing = self.missing.iter().copied().filter(|case| case.scenario == scenario);
        let is_step =
            |it: &CrashCase| scenario == Scenario::Move && it.point != CrashPoint::MoveBegun;
        missing.clone().filter(is_step).choose(&mut self.crasher.rng).or_else(|| missing.next())
    }

    fn launch(&mut self, n: usize, case: Option<CrashCase>) {
        self.armed.extend(self.crasher.launch(n, case));
    }

    async fn restart(&mut self, scenario: Scenario, nodes: impl Iterator<Item = usize>) {
        self.armed.clear();
        for n in nodes {
            let _ran = self.crasher.testbed.member(n).kill().await;
            let case = self.choose(scenario);
            self.launch(n, case);
        }
    }

    /// Runs `work`, and restarts nodes that crash in the meantime.
    async fn watch(
        &mut self,
        scenario: Scenario,
        work: impl Future<Output = Result<(), String>>,
    ) -> Result<(), String> {
        let (start, mut what) = (Instant::now(), scenario.name().to_owned());
        let done = tokio::select! {
            done = Box::pin(work) => done,
            never = self.restart_crashed(scenario, &mut what) => match never {},
        };
        (self.crasher.progress)(&format!("{what}, {:.1?} in all", start.elapsed()));
        done.map_err(|why| format!("{what}: {why}"))
    }

    async fn restart_crashed(&mut self, scenario: Scenario, summary: &mut String) -> Infallible {
        loop {
            for armed in std::mem::take(&mut self.armed) {
                let Trigger { n, case, .. } = armed.trigger;
                if self.crasher.testbed.member(n).has_ended(ABORTED)
                    && self.crasher.record_crash(&armed)
                {
                    summary.push_str(&format!(", {} of {n}", case.point.name()));
                    self.missing.retain(|missing| *missing != case);
                    let next = self.choose(scenario);
                    self.launch(n, next);
                } else {
                    self.armed.push(armed);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
