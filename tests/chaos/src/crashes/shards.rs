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

use super::{Doomed, LOOK_EVERY, Reaper, TRIES};
use crate::context::COLLECTION;
use crate::crash_case::{Moment, Scene};
use crate::member::ABORTED;
use crate::plan::NODES;
use crate::scan_checker::{Census, by_keys};
use crate::scenario::Role;

/// Idle shards that move with the busy ones, so that each direction takes several moves.
const IDLE_SHARDS: u16 = 96;

/// Runs the resharding scenarios.
pub(super) struct Relay<'r, 'a, S> {
    reaper: &'r mut Reaper<'a, S>,
    missing: Vec<Moment>,
    doomed: Vec<Doomed>,
}

impl<'r, 'a, S: Fn(&str)> Relay<'r, 'a, S> {
    pub(super) fn new(reaper: &'r mut Reaper<'a, S>, moments: &[Moment]) -> Self {
        Self { reaper, missing: moments.to_vec(), doomed: Vec::new() }
    }

    /// Runs the scenarios that keep the rows, and then disarms all nodes.
    pub(super) async fn reshard(&mut self) -> Result<(), String> {
        if !self.lacks(&[Scene::Abort, Scene::Move, Scene::Grow, Scene::Shrink]) {
            return Ok(());
        }
        let stand = self.reaper.stand;
        stand.until_settled().await?;
        let mut census = Census::write(stand, SmallRng::from_rng(&mut self.reaper.dice)).await?;
        let played = tokio::select! {
            played = self.scenes() => played,
            never = census.run() => match never {},
        };
        let spared = Vec::from_iter(self.doomed.drain(..).map(|doomed| doomed.role.n));
        self.reaper.revive(&spared).await;
        played
    }

    async fn scenes(&mut self) -> Result<(), String> {
        let stand = self.reaper.stand;
        if self.lacks(&[Scene::Abort]) {
            self.abort().await?;
        }
        for _ in 0..2 * TRIES {
            if self.lacks(&[Scene::Move]) {
                let idle = ShardSet::from_iter((0..IDLE_SHARDS).map(ShardId));
                let shards = stand.stage.rota.shards() | idle;
                let pins = stand.owners().into_iter().map(|to| AdminOp::Pin { shards, to });
                self.play(Scene::Move, pins.collect()).await?;
            }
            if self.lacks(&[Scene::Grow, Scene::Shrink]) {
                let gid = *stand.owners().first().ok_or("no group has shards")?;
                self.play(Scene::Grow, vec![AdminOp::AddGroup { replicas: None }]).await?;
                self.play(Scene::Shrink, vec![AdminOp::RemoveGroup { gid, last: None }]).await?;
            }
        }
        Ok(())
    }

    async fn play(&mut self, scene: Scene, orders: Vec<AdminOp>) -> Result<(), String> {
        let stand = self.reaper.stand;
        self.restart(scene, 0..NODES).await;
        let work = async {
            for order in &orders {
                stand.carry_out(order).await?;
            }
            stand.until_settled().await
        };
        self.watch(scene, work).await
    }

    /// Crashes the target's only node at the last part of a move, and keeps it down until the
    /// source gives up. After its restart, the node must process the abort.
    async fn abort(&mut self) -> Result<(), String> {
        let (stand, scene) = (self.reaper.stand, Scene::Abort);
        stand.carry_out(&AdminOp::AddGroup { replicas: Some(1) }).await?;
        let gid = stand.groups().pop().unwrap_or_default();
        let n = stand.voters(gid).pop().ok_or("the new group has no voter")?;
        let _ran = stand.member(n).kill().await;
        self.restart(scene, (0..NODES).filter(|other| *other != n)).await;
        let moment = Moment { scene, point: CrashPoint::MoveComplete };
        stand.start_to_die(Role { n, moment, visit: 1 });
        let pin = AdminOp::Pin { shards: stand.stage.rota.shards(), to: gid };
        let is_given_up = |now: &Overview| {
            !now.transfers.iter().any(|it| it.to == gid && it.stage == Stage::Copying)
        };
        let fail = async {
            stand.give(&pin).await?;
            stand.until("the target to crash", |_| stand.member(n).has_ended(ABORTED)).await?;
            stand.until("an abort", is_given_up).await
        };
        let failed = self.watch(scene, fail).await;
        self.launch(n, Some(Moment { scene, point: CrashPoint::MoveCancelled }));
        failed?;
        let go_on = async {
            stand.carry_out(&pin).await?;
            stand.carry_out(&AdminOp::RemoveGroup { gid, last: None }).await?;
            stand.until_settled().await
        };
        self.watch(scene, go_on).await
    }

    /// Removes all groups and adds a new one while a row is being written. That row's versions must
    /// keep increasing, and the clients' rows must be gone.
    pub(super) async fn close(&mut self) -> Result<(), String> {
        if !self.lacks(&[Scene::Close]) {
            return Ok(());
        }
        let (stand, version, is_over) = (self.reaper.stand, Cell::new(None), Cell::new(false));
        self.restart(Scene::Close, 0..NODES).await;
        let write = async || {
            let new = stand.insist(&Command::put_key("close", "k", "v")).await?.version();
            match version.replace(new) {
                old if old < new => Ok(()),
                old => Err(format!("version {new:?} follows {old:?}")),
            }
        };
        let load = async {
            while !is_over.get() {
                write().await?;
                sleep(LOOK_EVERY).await;
            }
            write().await
        };
        let replace = async {
            stand.until_at_rest().await?;
            stand.until("a write", |_| version.get().is_some()).await?;
            let cluster = stand.member(0).node.status().await?.cluster_id;
            for gid in stand.owners() {
                stand.give(&AdminOp::RemoveGroup { gid, last: Some(cluster.clone()) }).await?;
            }
            stand.until("the removal of all data groups", |now| now.groups.len() == 1).await?;
            stand.carry_out(&AdminOp::AddGroup { replicas: None }).await?;
            is_over.set(true);
            stand.until_settled().await
        };
        self.watch(Scene::Close, async { tokio::try_join!(load, replace).map(drop) }).await?;
        match stand.scan(by_keys(COLLECTION)).await?.len() {
            0 => Ok(()),
            rows => Err(format!("{rows} rows have outlived the last group")),
        }
    }

    fn lacks(&self, scenes: &[Scene]) -> bool {
        self.missing.iter().any(|moment| scenes.contains(&moment.scene))
    }

    /// Chooses a missing case. Every data group leader reaches all steps of a move, so nodes can
    /// get different steps. Any other case is certain to be hit only if all nodes have it.
    fn choose(&mut self, scene: Scene) -> Option<Moment> {
        let mut missing = self.missing.iter().copied().filter(|moment| moment.scene == scene);
        let is_step = |it: &Moment| scene == Scene::Move && it.point != CrashPoint::MoveBegun;
        missing.clone().filter(is_step).choose(&mut self.reaper.dice).or_else(|| missing.next())
    }

    fn launch(&mut self, n: usize, moment: Option<Moment>) {
        self.doomed.extend(self.reaper.launch(n, moment));
    }

    async fn restart(&mut self, scene: Scene, nodes: impl Iterator<Item = usize>) {
        self.doomed.clear();
        for n in nodes {
            let _ran = self.reaper.stand.member(n).kill().await;
            let moment = self.choose(scene);
            self.launch(n, moment);
        }
    }

    /// Runs `work`, and restarts nodes that crash in the meantime.
    async fn watch(
        &mut self,
        scene: Scene,
        work: impl Future<Output = Result<(), String>>,
    ) -> Result<(), String> {
        let (start, mut what) = (Instant::now(), scene.name().to_owned());
        let done = tokio::select! {
            done = Box::pin(work) => done,
            never = self.restart_the_dead(scene, &mut what) => match never {},
        };
        (self.reaper.say)(&format!("{what}, {:.1?} in all", start.elapsed()));
        done.map_err(|why| format!("{what}: {why}"))
    }

    async fn restart_the_dead(&mut self, scene: Scene, told: &mut String) -> Infallible {
        loop {
            for doomed in std::mem::take(&mut self.doomed) {
                let Role { n, moment, .. } = doomed.role;
                if self.reaper.stand.member(n).has_ended(ABORTED) && self.reaper.bury(&doomed) {
                    told.push_str(&format!(", {} of {n}", moment.point.name()));
                    self.missing.retain(|missing| *missing != moment);
                    let next = self.choose(scene);
                    self.launch(n, next);
                } else {
                    self.doomed.push(doomed);
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }
}
