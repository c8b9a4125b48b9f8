//! Crashes whole zones, and checks what the cluster's health says about them.

use api::health;

use crate::quiescence::same;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene};

impl Scene<'_, '_> {
    /// Returns the nodes of a zone, whether they are up or down.
    pub fn nodes_in(&self, zone: &str) -> Vec<usize> {
        let present = self.testbed.present().into_iter();
        present.filter(|n| self.testbed.node(*n).zone() == Some(zone)).collect()
    }

    /// Crashes all nodes of a zone in the same tick.
    pub fn crash_zone(&mut self, zone: &str) {
        self.nodes_in(zone).into_iter().for_each(|n| self.crash(n));
    }

    /// Checks that every data group commits a write.
    pub fn all_groups_serve(&mut self) -> Checked {
        let mut writes = Vec::new();
        for gid in self.meta().groups.iter() {
            let row = self.staying_row(*gid)?;
            writes.push(self.give_to(&row));
        }
        self.all_done(&writes, COMMIT_MAX)
    }

    /// Waits until health reports that the cluster survives the loss of any one of these zones, and
    /// of no other.
    pub fn can_lose(&mut self, zones: &[&str]) -> Checked {
        self.poll(|testbed| {
            let report = testbed.health();
            let expendable = report.zones.iter().filter(|zone| zone.survives_loss);
            let names = Vec::from_iter(expendable.map(|zone| zone.name.as_str()));
            same("zones that may be lost", names.as_slice(), zones)
        })
    }

    /// Waits until health has one problem about zones for each of these texts, and no other.
    pub fn has_zone_problems(&mut self, texts: &[&str]) -> Checked {
        self.poll(|testbed| {
            let mut problems = health::problems(&testbed.health());
            problems.retain(|problem| problem.what.contains("zone"));
            let matches = problems.len() == texts.len()
                && problems.iter().zip(texts).all(|(problem, text)| problem.what.contains(text));
            matches.then_some(()).ok_or(format!("health reports {problems:?}, not {texts:?}"))
        })
    }
}
