//! The nemesis: injects one fault, and then heals it.
//!
//! Each fault verifies that it took effect, and returns an error otherwise. Afterwards it undoes
//! its changes, and stopped nodes are restarted.

mod connections;
mod directories;
mod disks;
mod links;
mod load;
mod maps;
mod nodes;
mod processes;
mod proxy;

use std::time::{Duration, Instant};

use oracle::{Fault, Line};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use tokio::time::sleep;

use crate::faults::Kind;
use crate::plan::{NODES, Planned};
use crate::testbed::Stand;

/// How long a node may take until it serves again.
const READY_MAX: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The fault's target, or the reason why the fault had no observed effect.
type Struck = Result<String, String>;

impl Stand {
    /// Injects a fault and its concurrent fault, and records both.
    ///
    /// # Errors
    ///
    /// If the main fault had no observed effect. The plan does not require the concurrent fault,
    /// because the main fault may have killed its node.
    pub async fn strike(&self, planned: &Planned) -> Struck {
        // Refresh the overview, because victims are chosen by the current placement.
        self.statuses().await;
        let companion = async {
            let kind = planned.beside.filter(|beside| beside.is_companion())?;
            let beside = Planned { kind, beside: None, seed: !planned.seed, ..*planned };
            self.timed(&beside).await.ok()
        };
        let (struck, _) = tokio::join!(self.timed(planned), companion);
        self.members().for_each(|member| member.expect_nothing());
        self.mend();
        struck
    }

    async fn timed(&self, planned: &Planned) -> Struck {
        let begin_ns = self.stage.now_ns();
        let struck = Box::pin(self.do_strike(planned)).await;
        self.stage.recorder.note(Line::Fault(Fault {
            kind: planned.kind.name().to_owned(),
            target: struck.clone().unwrap_or_default(),
            begin_ns,
            end_ns: Some(self.stage.now_ns()),
            installed: struck.is_ok(),
        }));
        struck
    }

    async fn do_strike(&self, planned: &Planned) -> Struck {
        let Planned { kind, hold, seed, .. } = *planned;
        let dice = &mut SmallRng::seed_from_u64(seed);
        match kind {
            Kind::KillLeader => self.kill(&[self.some_leader(dice).await?], hold).await,
            Kind::KillFollower => self.kill(&[self.some_follower(dice).await?], hold).await,
            Kind::KillTwo => self.kill(&self.minority(dice), hold).await,
            Kind::KillAll => self.kill(&self.some(dice, NODES), hold / 4).await,
            Kind::KillStarting => self.kill_starting(dice).await,
            Kind::Restart => self.restart(&self.some(dice, 1), hold / 2).await,
            Kind::RollingRestart => self.restart(&self.some(dice, NODES), hold / 10).await,
            Kind::PauseLeader => self.pause(&[self.some_leader(dice).await?], hold).await,
            Kind::PauseFollower => self.pause(&[self.some_follower(dice).await?], hold).await,
            Kind::PauseTwo => self.pause(&self.minority(dice), hold).await,
            Kind::Strobe => self.strobe(dice, hold).await,
            Kind::IsolateLeader => self.isolate(self.some_leader(dice).await?, hold).await,
            Kind::CutOff => self.cut_off(dice, hold).await,
            Kind::Halves => self.split(&[2, 3], dice, hold).await,
            Kind::Splinters => self.split(&[2, 2, 1], dice, hold).await,
            Kind::Bridge => self.bridge(dice, hold).await,
            Kind::Ring => self.ring(dice, hold).await,
            Kind::Mute => self.mute(self.some_leader(dice).await?, hold).await,
            Kind::Deaf => self.deafen(self.some_leader(dice).await?, hold).await,
            Kind::Reset => self.reset(dice, hold).await,
            Kind::Flap => self.flap(dice, hold).await,
            Kind::Loss => self.lose(dice, hold).await,
            Kind::ThinLine => self.thin(dice, hold).await,
            Kind::Delay => self.delay(dice, hold).await,
            Kind::Distance => self.distance(dice, hold).await,
            Kind::Reorder => self.reorder(dice, hold).await,
            Kind::SlowDisk => self.slow_disk(dice, hold).await,
            Kind::BrokenDisk => self.break_disk(dice).await,
            Kind::FullDisk => self.fill_disk(dice, hold).await,
            Kind::DiskEnd => self.end_disk(dice).await,
            Kind::FullMap => self.fill_map(dice, hold).await,
            Kind::Starve => self.starve(dice, hold).await,
            Kind::Hogs => self.let_hogs_in(hold).await,
            Kind::Memory => self.take_memory(dice, hold).await,
            Kind::Flood => self.flood(dice, hold).await,
            Kind::Slowloris => self.drip(dice, hold).await,
            Kind::Clock => self.skew(dice, hold).await,
            Kind::OldCopy => self.put_back_an_old_copy(dice, hold).await,
            Kind::LostDisk => self.lose_disks(dice).await,
            Kind::Vanish => self.vanish(dice, hold).await,
            Kind::FewFiles => self.leave_few_files(dice, hold).await,
            Kind::KillProxy => self.kill_proxy(hold).await,
            Kind::PauseProxy => self.pause_proxy(hold).await,
            Kind::Join | Kind::Drain | Kind::RemoveDrained | Kind::RemoveDead | Kind::Wipe => {
                self.change_nodes(planned, dice).await
            }
        }
    }

    fn some(&self, dice: &mut SmallRng, count: usize) -> Vec<usize> {
        self.others(dice, &[]).into_iter().take(count).collect()
    }

    /// Two nodes without which every group has a majority, or else one.
    fn minority(&self, dice: &mut SmallRng) -> Vec<usize> {
        let first = self.one(dice);
        let mut pairs = self.others(dice, &[first]).into_iter().map(|second| vec![first, second]);
        pairs.find(|pair| self.is_minority(pair)).unwrap_or_else(|| vec![first])
    }

    /// Picks a node that receives client writes. Many faults would have no effect on other nodes.
    fn one(&self, dice: &mut SmallRng) -> usize {
        self.some_voter(self.some_group(dice), dice)
    }

    fn some_voter(&self, gid: u32, dice: &mut SmallRng) -> usize {
        self.voters(gid).choose(dice).copied().unwrap_or_default()
    }

    fn some_group(&self, dice: &mut SmallRng) -> u32 {
        self.owners().choose(dice).copied().unwrap_or_default()
    }

    async fn some_leader(&self, dice: &mut SmallRng) -> Result<usize, String> {
        self.leader(self.some_group(dice)).await
    }

    async fn some_follower(&self, dice: &mut SmallRng) -> Result<usize, String> {
        let gid = self.some_group(dice);
        let leader = self.leader(gid).await?;
        Ok(self.voters(gid).into_iter().filter(|n| *n != leader).choose(dice).unwrap_or(leader))
    }

    /// Waits until a healed node is ready, and records a violation if it is not in time.
    async fn until_ready_again(&self, n: usize) -> Result<(), String> {
        let node = &self.member(n).node;
        let start = Instant::now();
        while !node.client.is_ready().await {
            if start.elapsed() > READY_MAX {
                let what = format!("{} is not ready again after {READY_MAX:?}", node.name);
                self.stage.violated(what.clone());
                return Err(what);
            }
            sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    fn names(&self, nodes: &[usize]) -> String {
        let names: Vec<_> = nodes.iter().map(|&n| self.member(n).node.name.as_str()).collect();
        names.join(" ")
    }
}
