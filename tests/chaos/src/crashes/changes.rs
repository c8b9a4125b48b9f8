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

use super::{Doomed, LOOK_EVERY, MARKERS, Reaper, TRIES};
use crate::crash_case::{Moment, Scene};
use crate::member::{ABORTED, REMOVED};
use crate::plan::{GUEST, NODES};
use crate::scenario::Role;

impl<S: Fn(&str)> Reaper<'_, S> {
    /// Runs each scenario and its inverse until every case is hit or out of attempts.
    pub(super) async fn changes(&mut self, mut left: Vec<Moment>) -> Result<(), String> {
        left.shuffle(&mut self.dice);
        for _ in 0..TRIES {
            let founder = self.dice.random_range(0..NODES);
            let pairs =
                [(GUEST, [Scene::Join, Scene::Remove]), (founder, [Scene::Drain, Scene::Undrain])];
            for (subject, scenes) in pairs {
                if !left.iter().any(|moment| scenes.contains(&moment.scene)) {
                    continue;
                }
                for scene in scenes {
                    self.change(scene, subject, &left).await?;
                    left.retain(|moment| !self.hits.contains_key(moment));
                }
            }
        }
        Ok(())
    }

    async fn change(
        &mut self,
        scene: Scene,
        subject: usize,
        left: &[Moment],
    ) -> Result<(), String> {
        let (stand, start) = (self.stand, Instant::now());
        if scene == Scene::Remove {
            stand.drain(subject).await?;
        }
        let [own, others] = [true, false].map(|own| {
            left.iter()
                .copied()
                .find(|moment| moment.scene == scene && moment.is_of_the_subject() == own)
        });
        let mut doomed = Vec::new();
        for n in 0..NODES.max(subject + 1) {
            let _ran = stand.member(n).kill().await;
            stand.member(n).set_environment(Vec::new());
            let Some(moment) = (if n == subject { own } else { others }) else { continue };
            let role = Role { n, moment, visit: moment.visit(&mut self.dice, MARKERS) };
            stand.set_to_die(role);
            doomed.push(self.doom(role));
        }
        stand.mend();
        let change = async {
            stand.until_at_rest().await?;
            match scene {
                Scene::Join => stand.join(subject).await,
                Scene::Drain => stand.drain(subject).await,
                Scene::Undrain => stand.undrain(subject).await,
                _ => stand.remove_drained(subject).await,
            }?;
            stand.until_at_rest().await
        };
        let changed = tokio::select! {
            changed = change => changed,
            never = self.restart_the_dead(&doomed) => match never {},
        };
        let name = |moment: &Moment| match self.hits.get(moment) {
            Some(hits) => format!(", {moment} on {hits}"),
            None => format!(", {moment} NOT HIT"),
        };
        let names: String = own.iter().chain(&others).map(name).collect();
        let what = format!("{} of {subject}{names}", scene.name());
        (self.say)(&format!("{what}, {:.1?} in all", start.elapsed()));
        changed.map_err(|why| format!("{what}: {why}"))
    }

    async fn restart_the_dead(&mut self, doomed: &[Doomed]) -> Infallible {
        loop {
            for doomed in doomed {
                let Role { n, moment, .. } = doomed.role;
                let member = self.stand.member(n);
                if member.has_ended(ABORTED) && self.bury(doomed) {
                    member.set_environment(Vec::new());
                    if n == GUEST && moment.scene == Scene::Remove {
                        member.expect(&[REMOVED]);
                    }
                    member.start(&self.stand.ground);
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }
}
