//! Archives the logs of all groups, so that a restore can reach any instant.
//!
//! One node at a time is the *archiver*. It keeps its turn until it fails, and the next one
//! continues from the last segment in the destination, which is the only state. Writes never wait
//! for it: the logs only keep their entries for it, and only while their disks allow.
//!
//! * `round`: stores the new entries as a segment.
//! * `base`: stores a copy of all states, from which a replay starts.
//! * `source`: gets entries and states from the replicas.

mod base;
mod round;
pub(super) mod source;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use api::schedule::ContinuousBackup;
use api::wire::peer;
use api::{GroupId, NodeId, version};
use archive::Destination;
use archive::log::{self, GroupEnds, Segment};
use raft::group::view::Cluster;

use super::client;
use super::schedule::periods::millis;
use super::schedule::turn::Job;
use super::schedule::{
    ScheduleError, Scheduler, now_ms, require_same_encryption, wait_until_serving,
};
use crate::Control;

/// The time from the start of one round to that of the next, and the pause after a failure.
const PERIOD: Duration = Duration::from_secs(5);

/// How often the archiver checks that the destination still has the files that it builds on.
const CHECK_PERIOD: Duration = Duration::from_secs(60);

/// The age from which a recovery point is reported as a problem.
const BEHIND_AFTER: Duration = Duration::from_secs(60);

/// After this many rounds without some group, another node tries, which may reach it.
const INCOMPLETE_ROUNDS_MAX: u32 = 3;

/// How long a round waits for the other nodes to hear of it. They also hear of the next one.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
enum ArchiveError {
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    #[error(transparent)]
    Destination(#[from] archive::Error),
    #[error("it starts once the upgrade is finished; see `rdbctl cluster finish-upgrade`")]
    UpgradePending,
    #[error("cannot read group {0}: {1}")]
    Group(GroupId, String),
    #[error("group {0} has purged entries that were not archived")]
    Purged(GroupId),
    #[error("the clocks were set back")]
    ClockSetBack,
    #[error("files of the log have vanished from the destination; check what deletes them")]
    FilesVanished,
    #[error("this node's disk is low")]
    LowDisk,
    #[error("cannot store a base: {0}")]
    Base(Box<Self>),
}

/// The time before which all acknowledged writes are archived, as this node has last heard it.
#[derive(Default)]
pub(crate) struct RecoveryPoint(AtomicU64);

/// What this node itself does for the archive.
#[derive(Default)]
pub(super) struct Archiving {
    has_turn: bool,
    /// The last failure, and the cluster's time then.
    error: Option<(String, u64)>,
    /// Why the last base of this turn has failed.
    base_error: Option<String>,
    /// The pause after the last base, which grows from turn to turn while this node's bases fail.
    base_delay: Duration,
}

/// One turn of this node.
struct Archiver<'a> {
    control: &'a Control,
    scheduler: &'a Scheduler,
    cluster: &'a Cluster,
    to: Arc<dyn Destination>,
    /// Starts the next round early, because a base waits for it.
    hurry: Notify,
}

/// The end of the series that is being extended.
#[derive(Clone)]
struct Series {
    head: Segment,
    groups: GroupEnds,
    /// When its last base became ready, and that base's size.
    base: Option<(u64, u64)>,
    /// The size of the segments since that base.
    segment_bytes: u64,
    /// When the last round began that had all groups.
    complete_at: Option<Instant>,
}

impl RecoveryPoint {
    /// Takes note of a round, so that the logs can be purged up to its end.
    pub(super) fn record(&self, cluster: &Cluster, progress: &peer::ArchiveProgress) {
        if progress.time_ms > 0 {
            self.0.store(progress.time_ms, Ordering::Relaxed);
        }
        let logs = progress.logs.iter().map(|log| (GroupId(log.group), log.next));
        cluster.unarchived.send_modify(|kept| *kept = kept.take().and(Some(logs.collect())));
    }
}

impl Scheduler {
    pub(super) fn continuous_status(&self, control: &Control) -> ContinuousBackup {
        let time_ms = Some(control.recovery_point.0.load(Ordering::Relaxed)).filter(|ms| *ms > 0);
        let age_ms = match time_ms {
            Some(time_ms) => now_ms(&control.node).saturating_sub(time_ms),
            None => millis(self.started.elapsed()),
        };
        let archiving = self.archiving.borrow();
        let error = archiving.error.as_ref().filter(|(_, failed_ms)| Some(*failed_ms) > time_ms);

        let mut status = ContinuousBackup::default();
        status.recovery_point_ms = time_ms;
        status.behind = age_ms > millis(BEHIND_AFTER);
        status.archiving = archiving.has_turn;
        status.error = error.map(|(text, _)| text).or(archiving.base_error.as_ref()).cloned();
        status
    }

    /// Archives the logs whenever it is this node's turn.
    pub(super) async fn archive(&self, control: &Control) -> Infallible {
        loop {
            let cluster = wait_until_serving(&control.node).await;
            let Err(error) = self.take_turn(control, &cluster).await;
            drop(cluster);

            let text = error.to_string();
            let error = Some((text.clone(), now_ms(&control.node)));
            let base_delay = self.archiving.borrow().base_delay;
            let idle = Archiving { has_turn: false, error, base_error: None, base_delay };
            let before = self.archiving.send_replace(idle);
            if before.error.is_none_or(|(last, _)| last != text) {
                tracing::warn!(to = self.schedule.to, error = text, "cannot archive the logs");
            }
            sleep(PERIOD).await;
        }
    }

    async fn find_log(
        &self,
        to: &dyn Destination,
        cluster: &Cluster,
    ) -> Result<log::Resumed, archive::Error> {
        log::resume(to, cluster.id, &self.schedule.recipients).await
    }

    async fn take_turn(
        &self,
        control: &Control,
        cluster: &Cluster,
    ) -> Result<Infallible, ArchiveError> {
        if cluster.topology().cluster_version < version::CONTINUOUS_BACKUP {
            return Err(ArchiveError::UpgradePending);
        }
        cluster.unarchived.send_modify(|kept| *kept = kept.take().or(Some(BTreeMap::new())));

        // A node that cannot even read its destination must not make the others wait.
        let node = &control.node;
        self.policies(node, cluster, &*self.connect(cluster).await?).await?;
        let _turn = control.tickets.wait_for_turn(Job::Archiving, node, cluster).await;

        // The credentials and the others' settings may have changed during the wait.
        let to = self.connect(cluster).await?;
        let resumed = self.find_log(&*to, cluster).await?;
        require_same_encryption(&self.policies(node, cluster, &*to).await?)?;
        self.archiving.send_modify(|archiving| archiving.has_turn = true);

        let archiver = Archiver { control, scheduler: self, cluster, to, hurry: Notify::new() };
        let log::Resumed { series: mut number, head, base, segment_bytes } = resumed;
        let mut resumed = head.map(|(head, groups)| Series {
            head,
            groups,
            base,
            segment_bytes,
            complete_at: None,
        });
        loop {
            let series = if let Some(series) = resumed.take() {
                series
            } else {
                number += 1;
                archiver.begin_series(number).await?
            };

            match archiver.extend(series).await {
                Err(why @ (ArchiveError::Purged(_) | ArchiveError::ClockSetBack)) => {
                    tracing::warn!(%why, "the continuous backup has a gap, and starts anew");
                }
                failed => return failed,
            }
        }
    }
}

impl Archiver<'_> {
    /// Stores segments and bases until one of them fails.
    async fn extend(&self, series: Series) -> Result<Infallible, ArchiveError> {
        let series = watch::Sender::new(series);
        tokio::select! {
            biased;
            failed = Box::pin(self.run_rounds(&series)) => failed,
            error = Box::pin(self.run_bases(&series)) => Err(error),
            failed = Box::pin(self.run_checks(&series)) => failed,
        }
    }

    /// Ends the turn if the recovery point can no longer be restored. The next turn starts from
    /// what is left, and so stores a new base.
    async fn run_checks(&self, series: &watch::Sender<Series>) -> Result<Infallible, ArchiveError> {
        loop {
            sleep(CHECK_PERIOD).await;
            let Series { head, base, .. } = series.borrow().clone();
            let found = self.scheduler.find_log(&*self.to, self.cluster).await?;

            let has_head = found
                .head
                .is_some_and(|(last, _)| (last.series, last.to_ms) >= (head.series, head.to_ms));
            if !has_head || (base.is_some() && found.base.is_none()) {
                return Err(ArchiveError::FilesVanished);
            }
        }
    }

    async fn run_rounds(&self, series: &watch::Sender<Series>) -> Result<Infallible, ArchiveError> {
        let mut incomplete_rounds = 0;
        loop {
            let began = Instant::now();
            let began_ms = now_ms(&self.control.node);
            let before = series.borrow().clone();
            let round = self.round(before.head, &before.groups).await?;

            let is_complete = round.missing.is_none();
            series.send_modify(|series| {
                series.head = round.head;
                series.groups.clone_from(&round.groups);
                series.segment_bytes += round.bytes;
                series.complete_at = is_complete.then_some(began).or(series.complete_at);
            });
            let is_restorable = is_complete && before.base.is_some();
            self.report(&round.groups, is_restorable.then_some(began_ms)).await;

            incomplete_rounds = if is_complete { 0 } else { incomplete_rounds + 1 };
            if let Some(error) =
                round.missing.filter(|_| incomplete_rounds >= INCOMPLETE_ROUNDS_MAX)
            {
                return Err(error);
            }
            let _is_due = timeout_at(began + PERIOD, self.hurry.notified()).await;
        }
    }

    /// Tells all nodes how far the logs are archived, and any new recovery point.
    async fn report(&self, groups: &GroupEnds, time_ms: Option<u64>) {
        let logs =
            groups.iter().map(|(gid, end)| peer::ArchivedLog { group: gid.0, next: end.next });
        let progress = peer::ArchiveProgress {
            route: None,
            logs: logs.collect(),
            time_ms: time_ms.unwrap_or(0),
        };
        self.control.recovery_point.record(self.cluster, &progress);

        let tell = async |node: NodeId| {
            let route = Some(self.cluster.route(GroupId::META, node));
            let mut client = client(self.cluster, node, |peer| &peer.read)?;
            client.archived(peer::ArchiveProgress { route, ..progress.clone() }).await
        };
        let calls: Vec<_> = self.cluster.view().peers.keys().copied().map(tell).collect();
        let _best_effort = timeout(REPORT_TIMEOUT, join_all(calls)).await;
    }
}
