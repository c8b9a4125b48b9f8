//! The liveness phase: a leader half works until the other nodes have shown that they serve.

use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::Injected;
use super::outage::{self, OUTAGE_MAX};
use crate::faults::Kind;
use crate::rules::{Action, Direction, Rule, cut};
use crate::sandbox;
use crate::testbed::Testbed;
use crate::tracer::Syncs;

/// How long all requests must succeed in a row.
const SERVED_FOR: Duration = Duration::from_secs(8);

/// Longer than the phase.
const HUNG_FOR: Duration = Duration::from_secs(600);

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
        let others = self.clients_of(&self.others(rng, &[n]));
        let outage = outage::measure(&others, SERVED_FOR).await;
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
}
