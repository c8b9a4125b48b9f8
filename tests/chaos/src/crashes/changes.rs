//! Crashes nodes while one node joins, or is drained, undrained or removed.
//!
//! The subject of the change is armed with one case. All other nodes share another, because the
//! plan cannot control which of them leads. Crashed nodes are restarted, and the cluster must
//! finish the change on its own.

use std::convert::Infallible;
use std::time::Instant;

use rand::RngExt;
use rand::seq::SliceRandom;
use tokio::time::sleep;

use super::{Armed, Crasher, MARKERS, POLL_INTERVAL, TRIES};
use crate::crash_case::{CrashCase, Scenario};
use crate::member::{ABORTED, REMOVED};
use crate::plan::{GUEST, NODES};
use crate::scenario::Trigger;

impl<S: Fn(&str)> Crasher<'_, S> {
    /// Runs each scenario and its inverse until every case is hit or out of attempts.
    pub(super) async fn changes(&mut self, mut left: Vec<CrashCase>) -> Result<(), String> {
        left.shuffle(&mut self.rng);
        for _ in 0..TRIES {
            let initial_member = self.rng.random_range(0..NODES);
            let pairs = [
                (GUEST, [Scenario::Join, Scenario::Remove]),
                (initial_member, [Scenario::Drain, Scenario::Undrain]),
            ];
            for (subject, scenarios) in pairs {
                if !left.iter().any(|case| scenarios.contains(&case.scenario)) {
                    continue;
                }
                for scenario in scenarios {
                    self.change(scenario, subject, &left).await?;
                    left.retain(|case| !self.hits.contains_key(case));
                }
            }
        }
        Ok(())
    }

    async fn change(
        &mut self,
        scenario: Scenario,
        subject: usize,
        left: &[CrashCase],
    ) -> Result<(), String> {
        let (testbed, start) = (self.testbed, Instant::now());
        if scenario == Scenario::Remove {
            testbed.drain(subject).await?;
        }
        let [own, others] = [true, false].map(|own| {
            left.iter()
                .copied()
                .find(|case| case.scenario == scenario && case.is_of_the_subject() == own)
        });
        let mut armed = Vec::new();
        for n in 0..NODES.max(subject + 1) {
            let _ran = testbed.member(n).kill().await;
            testbed.member(n).set_environment(Vec::new());
            let Some(case) = (if n == subject { own } else { others }) else { continue };
            let trigger = Trigger { n, case, visit: case.visit(&mut self.rng, MARKERS) };
            testbed.arm(trigger);
            armed.push(self.track(trigger));
        }
        testbed.start_stopped();
        let change = async {
            testbed.until_stable().await?;
            match scenario {
                Scenario::Join => testbed.join(subject).await,
                Scenario::Drain => testbed.drain(subject).await,
                Scenario::Undrain => testbed.undrain(subject).await,
                _ => testbed.remove_drained(subject).await,
            }?;
            testbed.until_stable().await
        };
        let changed = tokio::select! {
            changed = change => changed,
            never = self.restart_crashed(&armed) => match never {},
        };
        let name = |case: &CrashCase| match self.hits.get(case) {
            Some(hits) => format!(", {case} on {hits}"),
            None => format!(", {case} NOT HIT"),
        };
        let names: String = own.iter().chain(&others).map(name).collect();
        let what = format!("{} of {subject}{names}", scenario.name());
        (self.progress)(&format!("{what}, {:.1?} in all", start.elapsed()));
        changed.map_err(|why| format!("{what}: {why}"))
    }

    async fn restart_crashed(&mut self, armed: &[Armed]) -> Infallible {
        loop {
            for armed in armed {
                let Trigger { n, case, .. } = armed.trigger;
                let member = self.testbed.member(n);
                if member.has_ended(ABORTED) && self.record_crash(armed) {
                    member.set_environment(Vec::new());
                    if n == GUEST && case.scenario == Scenario::Remove {
                        member.expect(&[REMOVED]);
                    }
                    member.start(&self.testbed.sandbox);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
