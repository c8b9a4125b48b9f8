//! The liveness phase: a leader half works until the other nodes have shown that they serve.

use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::SmallRng;
use tests::Command;
use tokio::time::sleep;

use super::{Injected, POLL_INTERVAL};
use crate::faults::Kind;
use crate::rules::{Action, Direction, Rule, cut};
use crate::sandbox;
use crate::testbed::Testbed;
use crate::tracer::Syncs;

/// Several times the promised outage, because the machine is busy. The simulation checks the time.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// How long all requests must succeed in a row.
const SERVED_FOR: Duration = Duration::from_secs(8);

/// Longer than the phase.
const HUNG_FOR: Duration = Duration::from_secs(600);

/// More than fits into one packet.
const VALUE_BYTES: usize = 3_000;

impl Testbed {
    /// Gives a leader the lasting fault that `seed` selects. Fails unless the other nodes serve
    /// despite it, and the leader returns afterwards.
    pub async fn outlast(&self, seed: u64) -> Injected {
        let offered = sandbox::kinds();
        if ![Kind::IsolateLeader, Kind::SlowDisk].iter().all(|kind| offered.contains(kind)) {
            return Ok("skipped, because it needs root, nft and strace".to_owned());
        }

        self.start_stopped();
        self.wait_serving(OUTAGE_MAX).await?;
        let rng = &mut SmallRng::seed_from_u64(seed);
        let n = self.some_leader(rng).await?;
        if !self.is_minority(&[n]) {
            return Ok("skipped, because a group has no other voter".to_owned());
        }

        let peers = self.addresses_but(&[n]);
        let rule = |direction, action| vec![Rule { direction, peers: peers.clone(), action }];
        let mut tracer = None;
        let (kind, rules) = match seed % 4 {
            0 => ("a wrong MTU", rule(Direction::In, Action::DropLarge)),
            1 => ("no inbound connections", rule(Direction::In, Action::DropDialed)),
            2 => ("no peers", cut(&peers)),
            _ => {
                tracer = Some(self.trace(n, Syncs::Late(HUNG_FOR)).await?);
                ("a hung disk", Vec::new())
            }
        };
        self.sandbox.set_rules(n, &rules)?;
        let outage = self.outage_of(&self.others(rng, &[n])).await;
        self.sandbox.set_rules(n, &[])?;
        drop(tracer);

        let fault = format!("{} with {kind}", self.names(&[n]));
        let outage = outage.map_err(|why| format!("{fault} stops the others: {why}"))?;
        self.until_ready_again(n).await?;
        if outage.is_zero() {
            return Ok(format!("{fault}: no request failed"));
        }
        Ok(format!("{fault}: the last error came after {outage:.1?}"))
    }

    /// Writes and reads through these nodes until all serve steadily. Returns when one last failed.
    async fn outage_of(&self, nodes: &[usize]) -> Result<Duration, String> {
        let start = Instant::now();
        let value = "v".repeat(VALUE_BYTES);
        let mut outage = Duration::ZERO;
        for (number, n) in nodes.iter().cycle().enumerate() {
            let node = &self.member(*n).node;
            let key = number.to_string();
            let put = Command::put_key("lasting", &key, &value);
            for command in [put, Command::get_key("lasting", &key)] {
                let reply = node.send(&command).await;
                if !reply.as_ref().is_ok_and(|response| response.status == 200) {
                    outage = start.elapsed();
                }
                if outage > OUTAGE_MAX {
                    return Err(format!("{} responds with {reply:?}", node.name));
                }
            }
            if start.elapsed() > outage + SERVED_FOR {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(outage)
    }
}
