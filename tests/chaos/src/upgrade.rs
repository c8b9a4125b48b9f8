//! Takes the cluster from the previous release to this build, back, and forward again.
//!
//! The nodes change their release one at a time, between the faults of the first two thirds of a
//! run. So faults hit every mix of the two releases. Only the DNS faults wait for the last switch,
//! because the previous release does not survive them.

use std::path::PathBuf;
use std::time::Duration;

use ::tests::binary;

use crate::plan::{NODES, Plan};
use crate::testbed::Testbed;

/// Forward, back and forward again, for each node.
const SWITCHES: usize = 3 * NODES;

/// A release that a node can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The release from which the cluster is upgraded.
    Previous,
    /// The build under test.
    This,
}

/// The restart of one node with another release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Switch {
    /// The node's index.
    pub node: usize,
    /// The release that the node runs from now on.
    pub release: Release,
}

impl Plan {
    /// Makes the nodes begin with this `rdb`, and moves the DNS faults to the end.
    pub fn upgrade_from(&mut self, previous_release: PathBuf) {
        self.previous_release = Some(previous_release);
        // That release does not know the setting.
        self.settings.archives = false;

        // The times keep their order, because they tell whether the run is behind schedule.
        let times = Vec::from_iter(self.faults.iter().map(|planned| planned.due));
        self.faults.sort_by_key(|planned| planned.kind.is_dns());
        for (planned, due) in self.faults.iter_mut().zip(times) {
            planned.due = due;
        }
    }

    /// The `rdb` of a release. In a run without an upgrade, that is always the build under test.
    pub fn program(&self, release: Release) -> PathBuf {
        match (release, &self.previous_release) {
            (Release::Previous, Some(program)) => program.clone(),
            _ => binary::path(),
        }
    }

    /// The switches that precede the fault with this index.
    pub fn switches_before(&self, fault: usize) -> Vec<Switch> {
        if self.previous_release.is_none() {
            return Vec::new();
        }

        let before_dns = self.faults.iter().take_while(|planned| !planned.kind.is_dns()).count();
        let faults_meanwhile = before_dns.min(2 * self.faults.len() / 3);
        let due = (0..SWITCHES).filter(|step| step * faults_meanwhile / SWITCHES == fault);
        let switch = |step: usize| {
            let release = if step / NODES == 1 { Release::Previous } else { Release::This };
            Switch { node: step % NODES, release }
        };
        due.map(switch).collect()
    }
}

impl Testbed {
    /// Restarts a node with another release, and waits until it is ready.
    ///
    /// # Errors
    ///
    /// If the node does not stop, or does not become ready.
    pub async fn switch(&self, plan: &Plan, switch: Switch) -> Result<String, String> {
        // A node that has just been started may not handle SIGTERM yet.
        self.until_ready_again(switch.node).await?;

        let program = plan.program(switch.release);
        self.member(switch.node).set_program(&program)?;
        let name = self.restart(&[switch.node], Duration::ZERO).await?;
        Ok(format!("{name} runs {}", program.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Kind;

    #[test]
    fn every_node_is_switched_three_times_however_few_the_faults_are() {
        for seconds in [15, 120, 3_600] {
            let mut plan = Plan::new(1, Duration::from_secs(seconds), &[Kind::KillLeader], NODES);
            plan.upgrade_from(PathBuf::from("previous"));

            let switches = (0..plan.faults.len()).flat_map(|fault| plan.switches_before(fault));
            let found = Vec::from_iter(switches.map(|switch| (switch.node, switch.release)));

            let passes = [Release::This, Release::Previous, Release::This];
            let expected = passes.iter().flat_map(|&release| (0..NODES).map(move |n| (n, release)));
            assert_eq!(found, Vec::from_iter(expected), "{seconds} s");
        }
    }

    #[test]
    fn no_dns_fault_meets_the_previous_release() {
        let all = Kind::ALL.map(|(kind, ..)| kind);
        for kinds in [all.as_slice(), &[Kind::NoDns, Kind::KillLeader], &[Kind::NoDns]] {
            let mut plan = Plan::new(1, Duration::from_secs(900), kinds, NODES);
            plan.upgrade_from(PathBuf::from("previous"));

            let first = plan.faults.iter().position(|planned| planned.kind.is_dns()).unwrap();
            let switches = (0..=first).flat_map(|fault| plan.switches_before(fault));
            assert_eq!(switches.count(), SWITCHES, "{kinds:?}");
        }
    }
}
