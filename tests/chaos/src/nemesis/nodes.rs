//! Membership faults: nodes join, or are drained, removed or wiped, and a leader fails midway.
//!
//! Each fault ends with a stable cluster of five members that have the initial names.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use api::cluster::{Overview, Role};
use api::status::Status;
use oracle::{Fault, Line};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use tests::node::copy_directory;
use tokio::time::sleep;

use super::Struck;
use super::directories::put_back;
use crate::faults::Kind;
use crate::member::REMOVED;
use crate::plan::{GUEST, Planned};
use crate::testbed::Stand;

/// `cluster.replace_after` while a dead node is to be replaced.
const REPLACE_AFTER_MS: u64 = 3_000;
/// The longest that a leader stays down: long enough for a successor to continue its work.
const AWAY_MAX: Duration = Duration::from_secs(3);
/// Short, because some changes consist of one brief step.
const LOOK_EVERY: Duration = Duration::from_millis(15);

/// A leader failure that is injected in the middle of a membership change.
struct Upset<'a> {
    stand: &'a Stand,
    planned: &'a Planned,
    dice: &'a mut SmallRng,
    /// A change finished without the failure, so the next change gets it at the first opportunity.
    is_late: bool,
    struck: Option<Struck>,
}

impl Stand {
    pub(super) async fn change_nodes(&self, planned: &Planned, dice: &mut SmallRng) -> Struck {
        let n = self.one(dice);
        let mut upset = Upset { stand: self, planned, dice, is_late: false, struck: None };
        let changed = async {
            self.until_at_rest().await?;
            match planned.kind {
                Kind::Join => self.replace_dead(n, &mut upset).await,
                Kind::Drain => self.drain_and_undrain(n, &mut upset).await,
                Kind::RemoveDrained => self.drain_and_remove(n, &mut upset).await,
                Kind::RemoveDead => self.kill_and_remove(n, &mut upset).await,
                Kind::Wipe => self.wipe(n, &mut upset).await,
                other => unreachable!("{other:?} changes no nodes"),
            }
        };
        let name = self.names(&[n]);
        if let Err(why) = changed.await {
            self.stage.violated(format!("{} of {name}: {why}", planned.kind.name()));
            // Count the fault as injected: another attempt would only time out again.
            return Ok(format!("{name} NOT FINISHED: {why}"));
        }
        let leader = upset.struck.ok_or("the change finished before a leader failed")??;
        Ok(format!("{name}; {leader}"))
    }

    async fn replace_dead(&self, n: usize, upset: &mut Upset<'_>) -> Result<(), String> {
        let member = self.member(n);
        let usual = self.overview().settings.replace_after_ms;
        self.replace_after(Some(REPLACE_AFTER_MS)).await?;
        self.join(GUEST).await?;
        self.kill(&[n], Duration::ZERO).await?;
        let is_replaced = |overview: &Overview| {
            let dead = overview.node(&member.node.name);
            dead.is_some_and(|dead| dead.replicas.iter().all(|held| held.role != Role::Voter))
        };
        upset.during(self.until("the dead node's replacement", is_replaced)).await?;
        self.replace_after(usual).await?;
        member.start(&self.ground);
        self.until_at_rest().await?;
        upset.during(self.drain(GUEST)).await?;
        self.remove_drained(GUEST).await?;
        self.until_at_rest().await
    }

    async fn drain_and_undrain(&self, n: usize, upset: &mut Upset<'_>) -> Result<(), String> {
        upset.during(self.drain(n)).await?;
        upset.during(self.undrain(n)).await
    }

    /// Drains and removes a node, and restarts it from a copy in which it is still a voter.
    async fn drain_and_remove(&self, n: usize, upset: &mut Upset<'_>) -> Result<(), String> {
        let member = self.member(n);
        let (data, copy) = (&member.node.data, member.disk.join("copy"));
        let told = |error: io::Error| format!("{}: {error}", data.display());
        self.kill(&[n], Duration::ZERO).await?;
        copy_directory(data, &copy).map_err(told)?;
        member.start(&self.ground);
        self.until_at_rest().await?;
        self.drain(n).await?;
        upset.during(self.remove_drained(n)).await?;
        put_back(data, &copy).map_err(told)?;
        self.bring_back_removed(n).await?;
        upset.during(self.join(n)).await
    }

    async fn kill_and_remove(&self, n: usize, upset: &mut Upset<'_>) -> Result<(), String> {
        self.kill(&[n], Duration::ZERO).await?;
        upset.during(self.remove(n)).await?;
        self.bring_back_removed(n).await?;
        upset.during(self.join(n)).await
    }

    async fn wipe(&self, n: usize, upset: &mut Upset<'_>) -> Result<(), String> {
        self.kill(&[n], Duration::ZERO).await?;
        upset.during(self.join(n)).await
    }

    /// Starts a node that does not know that it was removed. It must exit without deleting the
    /// replica of any existing group.
    async fn bring_back_removed(&self, n: usize) -> Result<(), String> {
        let member = self.member(n);
        let before = member.stored_groups();
        member.expect(&[REMOVED]);
        member.start(&self.ground);
        self.until_ended_removed(n).await?;
        let deleted = &before - &member.stored_groups();
        match self.groups().into_iter().find(|gid| deleted.contains(gid)) {
            None => Ok(()),
            Some(gid) => Err(format!("the removed node deleted its replica of group {gid}")),
        }
    }
}

impl Upset<'_> {
    /// Runs a change. Unless a leader has already failed, fails one temporarily while steps remain.
    async fn during<T>(&mut self, change: impl Future<Output = T>) -> T {
        let is_over = Cell::new(false);
        let change = async {
            let changed = change.await;
            is_over.set(true);
            changed
        };
        let upset = async {
            while self.struck.is_none() && !is_over.get() {
                self.struck = self.try_now().await;
                sleep(LOOK_EVERY).await;
            }
            self.is_late = true;
        };
        tokio::join!(Box::pin(change), upset).0
    }

    /// Possibly fails the leader of the meta group or of a group with a pending step. The fewer
    /// steps remain, the higher the probability.
    async fn try_now(&mut self) -> Option<Struck> {
        let Self { stand, planned, .. } = *self;
        let statuses = stand.statuses().await;
        let steps = stand.overview().steps;
        let step = steps.choose(self.dice)?;
        if !self.is_late && self.dice.random_range(0..steps.len()) > 1 {
            return None;
        }
        let gid = if self.dice.random_range(0..3) == 0 { 0 } else { step.gid };
        let leads = |status: &Status| status.leader(gid) == Some(&status.node);
        let n = statuses.iter().position(|status| status.as_ref().is_some_and(leads))?;
        let (how, away) = (planned.beside?, planned.hold.min(AWAY_MAX));
        let begin_ns = stand.stage.now_ns();
        let struck = match how {
            Kind::KillLeader => stand.kill(&[n], away).await,
            _ => stand.pause(&[n], away).await,
        };
        stand.member(n).start(&stand.ground);
        stand.stage.recorder.note(Line::Fault(Fault {
            kind: format!("{}/{}", how.name(), planned.kind.name()),
            target: stand.names(&[n]),
            begin_ns,
            end_ns: Some(stand.stage.now_ns()),
            installed: struck.is_ok(),
        }));
        Some(struck.map(|name| format!("{name} led group {gid}, steps left: {}", steps.len())))
    }
}
