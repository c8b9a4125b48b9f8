//! Faults that kill, restart or pause nodes.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time::sleep;

use super::Injected;
use crate::testbed::Testbed;

const STOP_MAX: Duration = Duration::from_secs(20);
const STROBE: Duration = Duration::from_millis(50);
pub(super) const PAUSED_MAX: Duration = Duration::from_secs(2);

impl Testbed {
    pub(super) async fn kill(&self, nodes: &[usize], hold: Duration) -> Injected {
        let killed = nodes.iter().map(|&n| self.member(n).kill());
        let killed = futures::future::join_all(killed).await;
        sleep(hold).await;
        match killed.iter().all(|killed| *killed) {
            true => Ok(self.names(nodes)),
            false => Err("a node was not running, or survived the kill".to_owned()),
        }
    }

    /// Kills a node repeatedly just after it starts. Recovery must tolerate interruption.
    pub(super) async fn kill_starting(&self, rng: &mut SmallRng) -> Injected {
        let n = self.one(rng);
        let member = self.member(n);
        let mut killed = member.kill().await;
        for _ in 0..rng.random_range(3..=6) {
            member.start(&self.sandbox);
            sleep(Duration::from_millis(rng.random_range(1..500))).await;
            killed &= member.kill().await;
        }
        match killed {
            true => Ok(self.names(&[n])),
            false => Err("the node had already exited".to_owned()),
        }
    }

    /// Restarts the nodes one at a time, waiting until each is ready again.
    pub(crate) async fn restart(&self, nodes: &[usize], down: Duration) -> Injected {
        for &n in nodes {
            let member = self.member(n);
            if !member.terminate(STOP_MAX).await {
                let what = format!("{} did not stop", member.node.name);
                self.context.violated(what.clone());
                return Err(what);
            }
            sleep(down).await;
            member.start(&self.sandbox);
            self.until_ready_again(n).await?;
        }
        Ok(self.names(nodes))
    }

    pub(super) async fn pause(&self, nodes: &[usize], hold: Duration) -> Injected {
        nodes.iter().for_each(|&n| self.member(n).signal(Signal::SIGSTOP));
        let start = Instant::now();
        let still = || nodes.iter().all(|&n| self.member(n).is_paused());
        while !still() && start.elapsed() < PAUSED_MAX {
            sleep(Duration::from_millis(5)).await;
        }
        let paused = still();
        sleep(hold).await;
        nodes.iter().for_each(|&n| self.member(n).signal(Signal::SIGCONT));
        match paused {
            true => Ok(self.names(nodes)),
            false => Err("a node did not pause".to_owned()),
        }
    }

    pub(super) async fn strobe(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let member = self.member(n);
        let (start, mut seen) = (Instant::now(), false);
        while start.elapsed() < hold {
            member.signal(Signal::SIGSTOP);
            sleep(STROBE).await;
            seen |= member.is_paused();
            member.signal(Signal::SIGCONT);
            sleep(STROBE).await;
        }
        match seen {
            true => Ok(self.names(&[n])),
            false => Err("the node was never seen paused".to_owned()),
        }
    }
}
