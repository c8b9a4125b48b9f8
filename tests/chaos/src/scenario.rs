//! Drives a process to its crash point.
//!
//! The victims in a serving cluster are killed and restarted with the crash point in their
//! environment. The scenario then does whatever leads to that point, until the victims have crashed
//! or a timeout expires. The caller heals the cluster.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time::{sleep, timeout};

use crate::crash_case::{Moment, Scene};
use crate::member::{ABORTED, Ending};
use crate::plan::NODES;
use crate::testbed::Stand;

/// How long a process may take to reach its crash point.
const DEATH_MAX: Duration = Duration::from_secs(25);
/// How long a graceful shutdown may take before the node is killed.
const STOP_MAX: Duration = Duration::from_secs(15);
/// How long a killed leader stays down.
const ELECTION: Duration = Duration::from_millis(1_500);
/// How long a leader accepts writes without followers.
const ALONE: Duration = Duration::from_millis(600);
/// How many writes the other nodes acknowledge before the old leader returns.
const ALONE_WRITES: usize = 10;
/// The pause between snapshot requests.
const WISH_EVERY: Duration = Duration::from_millis(400);
const WISH_MAX: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The number of entries that nodes keep behind a snapshot in crash runs.
pub const LOG_KEEP_ENTRIES: u64 = 5;

/// Specifies which node crashes, and when.
#[derive(Clone, Copy, Debug)]
pub struct Role {
    /// The node.
    pub n: usize,
    /// The crash point and its scenario.
    pub moment: Moment,
    /// The visit to the crash point at which the node crashes.
    pub visit: u64,
}

impl Stand {
    /// Runs the triggers' common scenario until all victims have crashed.
    ///
    /// # Errors
    ///
    /// If the scenario's preconditions cannot be established.
    pub async fn play(&self, roles: &[Role], dice: &mut SmallRng) -> Result<(), String> {
        let victims: Vec<_> = roles.iter().map(|role| role.n).collect();
        let Some(first) = roles.first() else { return Ok(()) };
        match first.moment.scene {
            Scene::Founding
            | Scene::Join
            | Scene::Remove
            | Scene::Drain
            | Scene::Undrain
            | Scene::Abort
            | Scene::Move
            | Scene::Grow
            | Scene::Shrink
            | Scene::Close => {
                unreachable!("these scenarios continue after a crash, so `crashes` runs them")
            }
            Scene::Start => self.restart_armed(roles).await,
            Scene::PowerLoss => {
                self.stop_all(&victims).await;
                victims.iter().try_for_each(|&n| self.forge_boot(n))?;
                self.start_armed(roles);
            }
            Scene::Writes => {
                if dice.random() {
                    for &n in &victims {
                        let _ended = self.member(n).terminate(STOP_MAX).await;
                    }
                }
                self.restart_armed(roles).await;
            }
            Scene::Leading => {
                self.restart_armed(roles).await;
                self.until_one_is_dead(&victims).await;
                return Ok(());
            }
            Scene::Election => {
                self.restart_armed(roles).await;
                self.depose(&victims).await;
            }
            Scene::Truncation => self.leave_alone(*first).await?,
            Scene::Snapshot => {
                self.restart_armed(roles).await;
                self.until_dead(&victims, async || self.wish_snapshots(&victims).await).await;
            }
            Scene::Install => {
                self.leave_behind(&victims).await?;
                self.start_armed(roles);
            }
            Scene::Stop => {
                self.restart_armed(roles).await;
                self.until_ready(&victims).await;
                for &n in &victims {
                    self.member(n).expect(&[Ending::Code(0)]);
                    self.member(n).signal(Signal::SIGTERM);
                }
            }
        }
        self.until_dead(&victims, async || {}).await;
        Ok(())
    }

    /// Arms a stopped node and starts it.
    pub fn start_to_die(&self, role: Role) {
        self.set_to_die(role);
        self.member(role.n).start(&self.ground);
    }

    /// Arms a stopped node, so that it crashes after its next start.
    pub fn set_to_die(&self, role: Role) {
        let member = self.member(role.n);
        let (point, visit) = (role.moment.point.name(), role.visit);
        member.set_environment(vec![format!("RDB_CRASH_AT={point}:{visit}")]);
        member.expect(&[ABORTED]);
    }

    /// Counts a node's crashes at this point in its log.
    #[must_use]
    pub fn deaths_at(&self, n: usize, moment: Moment) -> usize {
        self.member(n).node.log().matches(&moment.point.crash_message()).count()
    }

    fn start_armed(&self, roles: &[Role]) {
        roles.iter().for_each(|role| self.start_to_die(*role));
    }

    async fn restart_armed(&self, roles: &[Role]) {
        let victims: Vec<_> = roles.iter().map(|role| role.n).collect();
        self.stop_all(&victims).await;
        self.start_armed(roles);
    }

    async fn stop_all(&self, nodes: &[usize]) {
        for &n in nodes {
            let _ran = self.member(n).kill().await;
        }
    }

    async fn until_dead(&self, victims: &[usize], mut nudge: impl AsyncFnMut()) {
        let start = Instant::now();
        while start.elapsed() < DEATH_MAX && victims.iter().any(|&n| self.member(n).runs()) {
            nudge().await;
            sleep(LOOK_EVERY).await;
        }
    }

    /// Waits until those of `nodes` that are running are ready.
    async fn until_ready(&self, nodes: &[usize]) {
        let start = Instant::now();
        for &n in nodes {
            let member = self.member(n);
            while member.runs()
                && start.elapsed() < DEATH_MAX
                && !member.node.client.is_ready().await
            {
                sleep(LOOK_EVERY).await;
            }
        }
    }

    async fn until_one_is_dead(&self, victims: &[usize]) {
        let start = Instant::now();
        while start.elapsed() < DEATH_MAX && victims.iter().all(|&n| self.member(n).runs()) {
            sleep(LOOK_EVERY).await;
        }
    }

    /// Forces elections by killing and restarting each group's leader in turn.
    async fn depose(&self, victims: &[usize]) {
        self.until_ready(victims).await;
        let start = Instant::now();
        for gid in self.groups().into_iter().cycle() {
            let alive = victims.iter().any(|&n| self.member(n).runs());
            if !alive || start.elapsed() > DEATH_MAX {
                return;
            }
            let leader = timeout(ELECTION, self.leader(gid)).await;
            let Ok(Ok(leader)) = leader else { continue };
            if !victims.contains(&leader) {
                let _ran = self.member(leader).kill().await;
                sleep(ELECTION).await;
                self.member(leader).start(&self.ground);
            }
        }
    }

    /// Lets a leader accept writes without followers, kills it, and restarts it armed after the
    /// other nodes have committed new entries.
    async fn leave_alone(&self, role: Role) -> Result<(), String> {
        let others: Vec<_> = (0..NODES).filter(|n| *n != role.n).collect();
        self.stop_all(&others).await;
        sleep(ALONE).await;
        self.stop_all(&[role.n]).await;
        others.iter().for_each(|&n| self.member(n).start(&self.ground));
        let (before, start) = (self.stage.recorder.acknowledged(), Instant::now());
        while self.stage.recorder.acknowledged() < before + ALONE_WRITES {
            if start.elapsed() > DEATH_MAX {
                return Err("four nodes of five acknowledge no writes".to_owned());
            }
            sleep(LOOK_EVERY).await;
        }
        self.start_to_die(role);
        Ok(())
    }

    /// Keeps the victims down until the other nodes have purged the entries that they lack.
    async fn leave_behind(&self, victims: &[usize]) -> Result<(), String> {
        let others: Vec<_> = (0..NODES).filter(|n| !victims.contains(n)).collect();
        self.stop_all(victims).await;
        let gid = 1;
        let statuses = self.statuses().await;
        let groups = statuses.iter().flatten().filter_map(|status| status.group(gid));
        let committed = groups.map(|group| group.committed).max();
        let goal = committed.ok_or("no node reports group 1")? + 2 * LOG_KEEP_ENTRIES;
        let start = Instant::now();
        loop {
            self.wish_snapshots(&others).await;
            let statuses = self.statuses().await;
            let behind = |status: &&api::status::Status| {
                let snapshot = status.group(gid).and_then(|group| group.snapshot.as_ref());
                snapshot.is_some_and(|snapshot| snapshot.index > goal)
            };
            if statuses.iter().flatten().filter(behind).count() >= others.len() {
                return Ok(());
            }
            if start.elapsed() > DEATH_MAX {
                return Err("the other nodes took no snapshots".to_owned());
            }
        }
    }

    async fn wish_snapshots(&self, nodes: &[usize]) {
        for &n in nodes {
            let client = &self.member(n).node.client;
            let wish = client.request("POST", "/v1/snapshots", "");
            // The caller repeats the request, so a timeout is harmless.
            let _noted = timeout(WISH_MAX, wish).await;
        }
        sleep(WISH_EVERY).await;
    }

    /// Rewrites a node's markers to look as if its state was open during an earlier boot.
    fn forge_boot(&self, n: usize) -> Result<(), String> {
        let data = &self.member(n).node.data;
        for gid in self.member(n).stored_groups() {
            let path = data.join("state").join(gid.to_string()).join("marker");
            tests::marker::forge_boot(&path).map_err(|why| format!("{}: {why}", path.display()))?;
        }
        Ok(())
    }
}
