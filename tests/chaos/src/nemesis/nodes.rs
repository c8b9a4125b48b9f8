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

use super::Injected;
use super::directories::put_back;
use crate::faults::Kind;
use crate::member::REMOVED;
use crate::plan::{GUEST, Planned};
use crate::testbed::Testbed;

/// `cluster.replace_after` while a dead node is to be replaced.
const REPLACE_AFTER_MS: u64 = 3_000;
/// The longest that a leader stays down: long enough for a successor to continue its work.
const AWAY_MAX: Duration = Duration::from_secs(3);
/// Short, because some changes consist of one brief step.
const POLL_INTERVAL: Duration = Duration::from_millis(15);

/// A leader failure that is injected in the middle of a membership change.
struct LeaderFault<'a> {
    testbed: &'a Testbed,
    planned: &'a Planned,
    rng: &'a mut SmallRng,
    /// A change finished without the failure, so the next change gets it at the first opportunity.
    is_late: bool,
    injected: Option<Injected>,
}

impl Testbed {
    pub(super) async fn change_nodes(&self, planned: &Planned, rng: &mut SmallRng) -> Injected {
        let n = self.one(rng);
        let mut leader_fault =
            LeaderFault { testbed: self, planned, rng, is_late: false, injected: None };
        let changed = async {
            self.until_stable().await?;
            match planned.kind {
                Kind::Join => self.replace_dead(n, &mut leader_fault).await,
                Kind::Drain => self.drain_and_undrain(n, &mut leader_fault).await,
                Kind::RemoveDrained => self.drain_and_remove(n, &mut leader_fault).await,
                Kind::RemoveDead => self.kill_and_remove(n, &mut leader_fault).await,
                Kind::Wipe => self.wipe(n, &mut leader_fault).await,
                other => unreachable!("{other:?} changes no nodes"),
            }
        };
        let name = self.names(&[n]);
        if let Err(why) = changed.await {
            self.context.violated(format!("{} of {name}: {why}", planned.kind.name()));
            // Count the fault as injected: another attempt would only time out again.
            return Ok(format!("{name} NOT FINISHED: {why}"));
        }
        let leader =
            leader_fault.injected.ok_or("the change finished before a leader failed")??;
        Ok(format!("{name}; {leader}"))
    }

    async fn replace_dead(
        &self,
        n: usize,
        leader_fault: &mut LeaderFault<'_>,
    ) -> Result<(), String> {
        let member = self.member(n);
        let usual = self.overview().settings.replace_after_ms;
        self.replace_after(Some(REPLACE_AFTER_MS)).await?;
        self.join(GUEST).await?;
        self.kill(&[n], Duration::ZERO).await?;
        let is_replaced = |overview: &Overview| {
            let dead = overview.node(&member.node.name);
            dead.is_some_and(|dead| dead.replicas.iter().all(|held| held.role != Role::Voter))
        };
        leader_fault.during(self.until("the dead node's replacement", is_replaced)).await?;
        self.replace_after(usual).await?;
        member.start(&self.sandbox);
        self.until_stable().await?;
        leader_fault.during(self.drain(GUEST)).await?;
        self.remove_drained(GUEST).await?;
        self.until_stable().await
    }

    async fn drain_and_undrain(
        &self,
        n: usize,
        leader_fault: &mut LeaderFault<'_>,
    ) -> Result<(), String> {
        leader_fault.during(self.drain(n)).await?;
        leader_fault.during(self.undrain(n)).await
    }

    /// Drains and removes a node, and restarts it from a copy in which it is still a voter.
    async fn drain_and_remove(
        &self,
        n: usize,
        leader_fault: &mut LeaderFault<'_>,
    ) -> Result<(), String> {
        let member = self.member(n);
        let (data, copy) = (&member.node.data, member.disk.join("copy"));
        let describe = |error: io::Error| format!("{}: {error}", data.display());
        self.kill(&[n], Duration::ZERO).await?;
        copy_directory(data, &copy).map_err(describe)?;
        member.start(&self.sandbox);
        self.until_stable().await?;
        self.drain(n).await?;
        leader_fault.during(self.remove_drained(n)).await?;
        put_back(data, &copy).map_err(describe)?;
        self.bring_back_removed(n).await?;
        leader_fault.during(self.join(n)).await
    }

    async fn kill_and_remove(
        &self,
        n: usize,
        leader_fault: &mut LeaderFault<'_>,
    ) -> Result<(), String> {
        self.kill(&[n], Duration::ZERO).await?;
        leader_fault.during(self.remove(n)).await?;
        self.bring_back_removed(n).await?;
        leader_fault.during(self.join(n)).await
    }

    /// Replaces the volumes of two nodes in turn, and waits only for readiness in between, as an
    /// orchestrator does. With three replicas, being ready too early costs a group its majority.
    async fn wipe(&self, n: usize, leader_fault: &mut LeaderFault<'_>) -> Result<(), String> {
        let groups = self.owners().into_iter().map(|gid| self.voters(gid));
        let mut partners = groups.filter(|voters| voters.contains(&n)).flatten();
        let next = partners.find(|other| *other != n).unwrap_or(n);
        for victim in [n, next] {
            self.kill(&[victim], Duration::ZERO).await?;
            leader_fault.during(self.replace_volume(victim)).await?;
        }
        self.until_stable().await
    }

    /// Starts a node that does not know that it was removed. It must exit without deleting the
    /// replica of any existing group.
    async fn bring_back_removed(&self, n: usize) -> Result<(), String> {
        let member = self.member(n);
        let before = member.stored_groups();
        member.expect(&[REMOVED]);
        member.start(&self.sandbox);
        self.until_ended_removed(n).await?;
        let deleted = &before - &member.stored_groups();
        match self.groups().into_iter().find(|gid| deleted.contains(gid)) {
            None => Ok(()),
            Some(gid) => Err(format!("the removed node deleted its replica of group {gid}")),
        }
    }
}

impl LeaderFault<'_> {
    /// Runs a change. Unless a leader has already failed, fails one temporarily while steps remain.
    async fn during<T>(&mut self, change: impl Future<Output = T>) -> T {
        let is_over = Cell::new(false);
        let change = async {
            let changed = change.await;
            is_over.set(true);
            changed
        };
        let leader_fault = async {
            while self.injected.is_none() && !is_over.get() {
                self.injected = self.try_now().await;
                sleep(POLL_INTERVAL).await;
            }
            self.is_late = true;
        };
        tokio::join!(Box::pin(change), leader_fault).0
    }

    /// Possibly fails the leader of the meta group or of a group with a pending step. The fewer
    /// steps remain, the higher the probability.
    async fn try_now(&mut self) -> Option<Injected> {
        let Self { testbed, planned, .. } = *self;
        let statuses = testbed.statuses().await;
        let steps = testbed.overview().steps;
        let step = steps.choose(self.rng)?;
        if !self.is_late && self.rng.random_range(0..steps.len()) > 1 {
            return None;
        }
        let gid = if self.rng.random_range(0..3) == 0 { 0 } else { step.gid };
        let leads = |status: &Status| status.leader(gid) == Some(&status.node);
        let n = statuses.iter().position(|status| status.as_ref().is_some_and(leads))?;
        let (how, away) = (planned.beside?, planned.hold.min(AWAY_MAX));
        let begin_ns = testbed.context.now_ns();
        let injected = match how {
            Kind::KillLeader => testbed.kill(&[n], away).await,
            _ => testbed.pause(&[n], away).await,
        };
        testbed.member(n).start(&testbed.sandbox);
        testbed.context.recorder.note(Line::Fault(Fault {
            kind: format!("{}/{}", how.name(), planned.kind.name()),
            target: testbed.names(&[n]),
            begin_ns,
            end_ns: Some(testbed.context.now_ns()),
            installed: injected.is_ok(),
        }));
        Some(injected.map(|name| format!("{name} led group {gid}, steps left: {}", steps.len())))
    }
}
