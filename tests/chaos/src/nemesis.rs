//! The nemesis: injects one fault, and then heals it.
//!
//! Each fault verifies that it took effect, and returns an error otherwise. Afterwards it undoes
//! its changes, and stopped nodes are restarted.

mod connections;
mod directories;
mod disks;
mod dns;
mod lasting;
mod links;
mod load;
mod maps;
mod nodes;
mod outage;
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
use crate::testbed::Testbed;

/// How long a node may take until it serves again.
const READY_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The fault's target, or the reason why the fault had no observed effect.
type Injected = Result<String, String>;

impl Testbed {
    /// Injects a fault and its concurrent fault, and records both.
    ///
    /// # Errors
    ///
    /// If the main fault had no observed effect. The plan does not require the concurrent fault,
    /// because the main fault may have killed its node.
    pub async fn inject(&self, planned: &Planned) -> Injected {
        // Refresh the overview, because victims are chosen by the current placement.
        self.statuses().await;
        let companion = async {
            let kind = planned.beside.filter(|beside| beside.is_companion())?;
            let beside = Planned { kind, beside: None, seed: !planned.seed, ..*planned };
            self.timed(&beside).await.ok()
        };
        let (injected, _) = tokio::join!(self.timed(planned), companion);
        self.members().for_each(|member| member.expect_nothing());
        self.start_stopped();
        injected
    }

    async fn timed(&self, planned: &Planned) -> Injected {
        let begin_ns = self.context.now_ns();
        let injected = Box::pin(self.inject_kind(planned)).await;
        self.context.recorder.note(Line::Fault(Fault {
            kind: planned.kind.name().to_owned(),
            target: injected.clone().unwrap_or_default(),
            begin_ns,
            end_ns: Some(self.context.now_ns()),
            installed: injected.is_ok(),
        }));
        injected
    }

    async fn inject_kind(&self, planned: &Planned) -> Injected {
        let Planned { kind, hold, seed, .. } = *planned;
        let rng = &mut SmallRng::seed_from_u64(seed);
        match kind {
            Kind::KillLeader => self.kill(&[self.some_leader(rng).await?], hold).await,
            Kind::KillFollower => self.kill(&[self.some_follower(rng).await?], hold).await,
            Kind::KillTwo => self.kill(&self.minority(rng), hold).await,
            Kind::KillAll => self.kill(&self.some(rng, NODES), hold / 4).await,
            Kind::KillStarting => self.kill_starting(rng).await,
            Kind::Restart => self.restart(&self.some(rng, 1), hold / 2).await,
            Kind::RollingRestart => self.restart(&self.some(rng, NODES), hold / 10).await,
            Kind::PauseLeader => self.pause(&[self.some_leader(rng).await?], hold).await,
            Kind::PauseFollower => self.pause(&[self.some_follower(rng).await?], hold).await,
            Kind::PauseTwo => self.pause(&self.minority(rng), hold).await,
            Kind::Strobe => self.strobe(rng, hold).await,
            Kind::IsolateLeader => self.isolate(self.some_leader(rng).await?, hold).await,
            Kind::CutOff => self.cut_off(rng, hold).await,
            Kind::Halves => self.split(&[2, 3], rng, hold).await,
            Kind::Splinters => self.split(&[2, 2, 1], rng, hold).await,
            Kind::Bridge => self.bridge(rng, hold).await,
            Kind::Ring => self.ring(rng, hold).await,
            Kind::Mute => self.mute(self.some_leader(rng).await?, hold).await,
            Kind::Deaf => self.deafen(self.some_leader(rng).await?, hold).await,
            Kind::Reset => self.reset(rng, hold).await,
            Kind::Flap => self.flap(rng, hold).await,
            Kind::Loss => self.lose(rng, hold).await,
            Kind::ThinLine => self.thin(rng, hold).await,
            Kind::Delay => self.delay(rng, hold).await,
            Kind::Distance => self.distance(rng, hold).await,
            Kind::Reorder => self.reorder(rng, hold).await,
            Kind::DeadNameServer => self.silence_name_server(rng, hold).await,
            Kind::NoDns => self.stop_dns(rng, hold).await,
            Kind::SilentAddress => self.list_silent_address(rng, hold).await,
            Kind::SlowDisk => self.slow_disk(rng, hold).await,
            Kind::BrokenDisk => self.break_disk(rng).await,
            Kind::FullDisk => self.fill_disk(rng, hold).await,
            Kind::DiskEnd => self.end_disk(rng, hold).await,
            Kind::Damage => self.damage_state(rng).await,
            Kind::FullMap => self.fill_map(rng, hold).await,
            Kind::Starve => self.starve(rng, hold).await,
            Kind::Hogs => self.let_hogs_in(hold).await,
            Kind::Memory => self.take_memory(rng, hold).await,
            Kind::Flood => self.flood(rng, hold).await,
            Kind::Slowloris => self.drip(rng, hold).await,
            Kind::Clock => self.skew(rng, hold).await,
            Kind::OldCopy => self.put_back_an_old_copy(rng, hold).await,
            Kind::LostDisk => self.lose_disks(rng).await,
            Kind::Vanish => self.vanish(rng, hold).await,
            Kind::FewFiles => self.leave_few_files(rng, hold).await,
            Kind::KillProxy => self.kill_proxy(hold).await,
            Kind::PauseProxy => self.pause_proxy(hold).await,
            Kind::Join | Kind::Drain | Kind::RemoveDrained | Kind::RemoveDead | Kind::Wipe => {
                self.change_nodes(planned, rng).await
            }
        }
    }

    fn some(&self, rng: &mut SmallRng, count: usize) -> Vec<usize> {
        self.others(rng, &[]).into_iter().take(count).collect()
    }

    /// Two nodes without which every group has a majority, or else one.
    fn minority(&self, rng: &mut SmallRng) -> Vec<usize> {
        let first = self.one(rng);
        let mut pairs = self.others(rng, &[first]).into_iter().map(|second| vec![first, second]);
        pairs.find(|pair| self.is_minority(pair)).unwrap_or_else(|| vec![first])
    }

    /// Picks a node that receives client writes. Many faults would have no effect on other nodes.
    fn one(&self, rng: &mut SmallRng) -> usize {
        self.some_voter(self.some_group(rng), rng)
    }

    fn some_voter(&self, gid: u32, rng: &mut SmallRng) -> usize {
        self.voters(gid).choose(rng).copied().unwrap_or_default()
    }

    fn some_group(&self, rng: &mut SmallRng) -> u32 {
        self.owners().choose(rng).copied().unwrap_or_default()
    }

    async fn some_leader(&self, rng: &mut SmallRng) -> Result<usize, String> {
        self.leader(self.some_group(rng)).await
    }

    async fn some_follower(&self, rng: &mut SmallRng) -> Result<usize, String> {
        let gid = self.some_group(rng);
        let leader = self.leader(gid).await?;
        Ok(self.voters(gid).into_iter().filter(|n| *n != leader).choose(rng).unwrap_or(leader))
    }

    /// Waits until a healed node is ready, and records a violation if it is not in time.
    pub(crate) async fn until_ready_again(&self, n: usize) -> Result<(), String> {
        let node = &self.member(n).node;
        let start = Instant::now();
        while !node.client.is_ready().await {
            if start.elapsed() > READY_MAX {
                let what = format!("{} is not ready again after {READY_MAX:?}", node.name);
                self.context.violated(what.clone());
                return Err(what);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn names(&self, nodes: &[usize]) -> String {
        let names: Vec<_> = nodes.iter().map(|&n| self.member(n).node.name.as_str()).collect();
        names.join(" ")
    }
}
