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

use crate::crash_case::{CrashCase, Scenario};
use crate::member::{ABORTED, ExitKind};
use crate::plan::NODES;
use crate::testbed::Testbed;

/// How long a process may take to reach its crash point.
const CRASH_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a graceful shutdown may take before the node is killed.
const STOP_MAX: Duration = Duration::from_secs(15);
/// How long a killed leader stays down.
const ELECTION: Duration = Duration::from_millis(1_500);
/// How long a leader accepts writes without followers.
const ALONE: Duration = Duration::from_millis(600);
/// How many writes the other nodes acknowledge before the old leader returns.
const ALONE_WRITES: usize = 10;
/// The pause between snapshot requests.
const SNAPSHOT_REQUEST_INTERVAL: Duration = Duration::from_millis(400);
const SNAPSHOT_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The number of entries that nodes keep behind a snapshot in crash runs.
pub const LOG_KEEP_ENTRIES: u64 = 5;

/// Specifies which node crashes, and when.
#[derive(Clone, Copy, Debug)]
pub struct Trigger {
    /// The node.
    pub n: usize,
    /// The crash point and its scenario.
    pub case: CrashCase,
    /// The visit to the crash point at which the node crashes.
    pub visit: u64,
}

impl Testbed {
    /// Runs the triggers' common scenario until all victims have crashed.
    ///
    /// # Errors
    ///
    /// If the scenario's preconditions cannot be established.
    pub async fn run_scenario(
        &self,
        triggers: &[Trigger],
        rng: &mut SmallRng,
    ) -> Result<(), String> {
        let victims: Vec<_> = triggers.iter().map(|trigger| trigger.n).collect();
        let Some(first) = triggers.first() else { return Ok(()) };
        match first.case.scenario {
            Scenario::Bootstrap
            | Scenario::Join
            | Scenario::Remove
            | Scenario::Drain
            | Scenario::Undrain
            | Scenario::Abort
            | Scenario::Move
            | Scenario::Grow
            | Scenario::Shrink
            | Scenario::Close => {
                unreachable!("these scenarios continue after a crash, so `crashes` runs them")
            }
            Scenario::Start => self.restart_armed(triggers).await,
            Scenario::PowerLoss => {
                self.stop_all(&victims).await;
                victims.iter().try_for_each(|&n| self.forge_boot(n))?;
                self.start_armed(triggers);
            }
            Scenario::Writes => {
                if rng.random() {
                    for &n in &victims {
                        let _ended = self.member(n).terminate(STOP_MAX).await;
                    }
                }
                self.restart_armed(triggers).await;
            }
            Scenario::Leading => {
                self.restart_armed(triggers).await;
                self.until_one_is_dead(&victims).await;
                return Ok(());
            }
            Scenario::Election => {
                self.restart_armed(triggers).await;
                self.depose(&victims).await;
            }
            Scenario::Truncation => self.leave_alone(*first).await?,
            Scenario::Snapshot => {
                self.restart_armed(triggers).await;
                self.until_dead(&victims, async || self.request_snapshots(&victims).await).await;
            }
            Scenario::Install => {
                self.leave_behind(&victims).await?;
                self.start_armed(triggers);
            }
            Scenario::Reclaim => {
                self.restart_armed(triggers).await;
                self.free_pages(&victims, rng).await?;
                // The files must stay free for a while, and the nodes then take turns.
                self.until_dead(&victims, async || {}).await;
            }
            Scenario::Stop => {
                self.restart_armed(triggers).await;
                self.until_ready(&victims).await;
                for &n in &victims {
                    self.member(n).expect(&[ExitKind::Code(0)]);
                    self.member(n).signal(Signal::SIGTERM);
                }
            }
        }
        self.until_dead(&victims, async || {}).await;
        Ok(())
    }

    /// Arms a stopped node and starts it.
    pub fn arm_and_start(&self, trigger: Trigger) {
        self.arm(trigger);
        self.member(trigger.n).start(&self.sandbox);
    }

    /// Arms a stopped node, so that it crashes after its next start.
    pub fn arm(&self, trigger: Trigger) {
        let member = self.member(trigger.n);
        let (point, visit) = (trigger.case.point.name(), trigger.visit);
        member.set_environment(vec![format!("RDB_CRASH_AT={point}:{visit}")]);
        member.expect(&[ABORTED]);
    }

    /// Counts a node's crashes at this point in its log.
    pub fn crashes_at(&self, n: usize, case: CrashCase) -> usize {
        self.member(n).node.log().matches(&case.point.crash_message()).count()
    }

    fn start_armed(&self, triggers: &[Trigger]) {
        triggers.iter().for_each(|trigger| self.arm_and_start(*trigger));
    }

    async fn restart_armed(&self, triggers: &[Trigger]) {
        let victims: Vec<_> = triggers.iter().map(|trigger| trigger.n).collect();
        self.stop_all(&victims).await;
        self.start_armed(triggers);
    }

    async fn stop_all(&self, nodes: &[usize]) {
        for &n in nodes {
            let _ran = self.member(n).kill().await;
        }
    }

    async fn until_dead(&self, victims: &[usize], mut nudge: impl AsyncFnMut()) {
        let start = Instant::now();
        while start.elapsed() < CRASH_TIMEOUT
            && victims.iter().any(|&n| self.member(n).is_running())
        {
            nudge().await;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until those of `nodes` that are running are ready.
    async fn until_ready(&self, nodes: &[usize]) {
        let start = Instant::now();
        for &n in nodes {
            let member = self.member(n);
            while member.is_running()
                && start.elapsed() < CRASH_TIMEOUT
                && !member.node.client.is_ready().await
            {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    async fn until_one_is_dead(&self, victims: &[usize]) {
        let start = Instant::now();
        while start.elapsed() < CRASH_TIMEOUT
            && victims.iter().all(|&n| self.member(n).is_running())
        {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Forces elections by killing and restarting each group's leader in turn.
    async fn depose(&self, victims: &[usize]) {
        self.until_ready(victims).await;
        let start = Instant::now();
        for gid in self.groups().into_iter().cycle() {
            let alive = victims.iter().any(|&n| self.member(n).is_running());
            if !alive || start.elapsed() > CRASH_TIMEOUT {
                return;
            }
            let leader = timeout(ELECTION, self.leader(gid)).await;
            let Ok(Ok(leader)) = leader else { continue };
            if !victims.contains(&leader) {
                let _ran = self.member(leader).kill().await;
                sleep(ELECTION).await;
                self.member(leader).start(&self.sandbox);
            }
        }
    }

    /// Lets a leader accept writes without followers, kills it, and restarts it armed after the
    /// other nodes have committed new entries.
    async fn leave_alone(&self, trigger: Trigger) -> Result<(), String> {
        let others: Vec<_> = (0..NODES).filter(|n| *n != trigger.n).collect();
        self.stop_all(&others).await;
        sleep(ALONE).await;
        self.stop_all(&[trigger.n]).await;
        others.iter().for_each(|&n| self.member(n).start(&self.sandbox));
        let (before, start) = (self.context.recorder.acknowledged(), Instant::now());
        while self.context.recorder.acknowledged() < before + ALONE_WRITES {
            if start.elapsed() > CRASH_TIMEOUT {
                return Err("four nodes of five acknowledge no writes".to_owned());
            }
            sleep(POLL_INTERVAL).await;
        }
        self.arm_and_start(trigger);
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
            self.request_snapshots(&others).await;
            let statuses = self.statuses().await;
            let behind = |status: &&api::status::Status| {
                let snapshot = status.group(gid).and_then(|group| group.snapshot.as_ref());
                snapshot.is_some_and(|snapshot| snapshot.index > goal)
            };
            if statuses.iter().flatten().filter(behind).count() >= others.len() {
                return Ok(());
            }
            if start.elapsed() > CRASH_TIMEOUT {
                return Err("the other nodes took no snapshots".to_owned());
            }
        }
    }

    async fn request_snapshots(&self, nodes: &[usize]) {
        for &n in nodes {
            let client = &self.member(n).node.client;
            let request = client.request("POST", "/v1/snapshots", "");
            // The caller repeats the request, so a timeout is harmless.
            let _ignored = timeout(SNAPSHOT_REQUEST_TIMEOUT, request).await;
        }
        sleep(SNAPSHOT_REQUEST_INTERVAL).await;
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
