//! Takes one backup in each period, and then deletes the expired ones.
//!
//! The destination is the only state. If it lacks a backup of the current [period](periods), the
//! node waits for its [`turn`], looks again, and [`upload`]s one. Nodes that share a destination
//! thus take one backup between them, and each node with its own directory fills that.
//!
//! All times come from the cluster's clock, which also dates the backups, so that a minority of
//! wrong clocks changes nothing.

pub(crate) mod periods;
pub(super) mod space;
pub(crate) mod turn;
mod upload;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use api::schedule::{NodeBackups, StoredBackup};
use api::service::{Check, RequestError, Topic};
use api::status::Diagnostics;
use api::timeline::RestoredAs;
use api::{ClusterId, GroupId};
use archive::log::Catalogue;
use archive::{
    Destination, ErrorKind, Overview, Policies, Policy, Recipient, Retention, STALL_TIMEOUT,
    StoreOptions, Stored,
};
use failpoints::InjectedBug;
use node::Node;
use raft::group::view::Cluster;

use self::periods::{Periods, millis};
use self::turn::Job;
use super::continuous::Archiving;
use crate::{Control, reports};

/// The delay after the first failure. It doubles, up to one period.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(10);

/// How often a node checks whether a conflict between the nodes' policies has ended.
const CONFLICT_INTERVAL: Duration = Duration::from_secs(10);

/// How often a waiting node reads the clock, which may jump, and its own readiness.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a stopping node waits for its backup to finish or to clean up.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// Opens a destination. It may block, and runs for each attempt, so that credentials can change.
pub type Connect = Arc<dyn Fn() -> Result<Arc<dyn Destination>, archive::Error> + Send + Sync>;

/// When a node takes backups, and where it keeps them.
pub struct Schedule {
    /// The destination's name in reports.
    pub to: String,
    /// Opens the destination.
    pub connect: Connect,
    /// When backups are due.
    pub periods: Periods,
    /// Which backups are kept, or `None` for all.
    pub retention: Option<Retention>,
    /// The keys to encrypt to. Without any, backups are not encrypted.
    pub recipients: Vec<Recipient>,
    /// Whether the logs are archived too.
    pub is_continuous: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ScheduleError {
    #[error("cannot read the cluster's data: {0}")]
    Cluster(#[from] RequestError),
    #[error(transparent)]
    Destination(#[from] archive::Error),
    #[error("the backup is complete, but expired ones cannot be deleted: {0}")]
    Retention(archive::Error),
    #[error("{0} encrypts the backups in this destination, so set backup.recipients here too")]
    Unencrypted(String),
    #[error(
        "this cluster is a copy, and the destination has the backups of cluster {0}; unset \
         backup.to, or give the copy a destination of its own"
    )]
    Copy(ClusterId),
    #[error("cannot read the destination's credentials or CA within {STALL_TIMEOUT:?}")]
    Connect,
    #[error(transparent)]
    Download(#[from] backup::DownloadError<RequestError>),
    #[error("the node is stopping")]
    Stopping,
}

impl ScheduleError {
    fn is_full(&self) -> bool {
        matches!(self, Self::Destination(error) if error.kind() == ErrorKind::Full)
    }
}

/// A node's schedule, and the outcome of its attempts.
pub(crate) struct Scheduler {
    pub(super) schedule: Schedule,
    pub(super) started: Instant,
    pub(super) archiving: watch::Sender<Archiving>,
    status: watch::Sender<NodeBackups>,
    stop: CancellationToken,
}

impl Control {
    /// Takes backups until `stop` completes. Call it at most once, and let it return before the
    /// node stops, so that it can remove an unfinished file.
    pub async fn run_backups(&self, schedule: Schedule, stop: impl Future<Output = ()>) {
        let scheduler = self.scheduler.get_or_init(|| Scheduler::new(&self.node, schedule));
        tokio::select! {
            biased;
            () = scheduler.stop_after(stop) => {}
            never = Box::pin(scheduler.run(self)) => match never {},
            never = Box::pin(scheduler.archive(self)), if scheduler.schedule.is_continuous => {
                match never {}
            }
        }
    }
}

impl Scheduler {
    fn new(node: &Node, schedule: Schedule) -> Self {
        let mut status = NodeBackups::default();
        status.name.clone_from(&node.options.name);
        status.to.clone_from(&schedule.to);
        status.every_ms = millis(schedule.periods.every);
        Self {
            schedule,
            started: Instant::now(),
            archiving: watch::Sender::default(),
            status: watch::Sender::new(status),
            stop: CancellationToken::new(),
        }
    }

    /// Returns what the node reports about its backups.
    pub(crate) fn status(&self, control: &Control) -> NodeBackups {
        let node = &control.node;
        let mut status = self.status.borrow().clone();
        let age = match &status.last {
            Some(last) => Duration::from_millis(now_ms(node).saturating_sub(last.taken_ms)),
            None => self.started.elapsed(),
        };
        status.overdue = self.schedule.periods.is_overdue(age);
        status.continuous = self.schedule.is_continuous.then(|| self.continuous_status(control));
        status
    }

    async fn stop_after(&self, signal: impl Future<Output = ()>) {
        signal.await;
        self.stop.cancel();
        let mut status = self.status.subscribe();
        drop(timeout(STOP_TIMEOUT, status.wait_for(|status| !status.running)).await);
    }

    async fn run(&self, control: &Control) -> Infallible {
        let node = &control.node;
        let mut retry_delay = RETRY_DELAY_MIN;
        loop {
            let cluster = wait_until_serving(node).await;
            let result = Box::pin(self.attempt(control, &cluster)).await;
            self.record(result.as_ref().err());
            // Only the next backup may try to delete files again (Y6).
            if matches!(result, Ok(()) | Err(ScheduleError::Retention(_))) {
                retry_delay = RETRY_DELAY_MIN;
                Box::pin(self.wait_until_due(node, &cluster)).await;
            } else {
                sleep(retry_delay.min(self.schedule.periods.every)).await;
                retry_delay = retry_delay.saturating_mul(2);
            }
        }
    }

    async fn wait_until_due(&self, node: &Node, cluster: &Cluster) {
        let mut checked_at = Instant::now();
        sleep(POLL_INTERVAL).await;
        while !self.is_due(node) {
            let has_conflicts = !self.status.borrow().conflicts.is_empty();
            if has_conflicts && checked_at.elapsed() >= CONFLICT_INTERVAL {
                if let Ok(to) = self.connect(cluster).await {
                    let _next_attempt_reports_errors = self.policies(node, cluster, &*to).await;
                }
                checked_at = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Takes a backup, unless the destination has one of the current period.
    async fn attempt(&self, control: &Control, cluster: &Cluster) -> Result<(), ScheduleError> {
        let node = &control.node;
        let to = self.connect(cluster).await?;
        // A node that cannot even list its destination must not make the others wait.
        self.refresh(node, cluster, &*to).await?;
        let policies = self.policies(node, cluster, &*to).await?;
        if !self.is_due(node) {
            return Ok(());
        }
        require_same_encryption(&policies)?;

        let _turn = control.tickets.wait_for_turn(Job::Backup, node, cluster).await;
        let before = self.refresh(node, cluster, &*to).await?;
        if !self.is_due(node) {
            return Ok(());
        }

        match (self.back_up(control, &to, &before).await, before.newest) {
            (Ok(new), _) => {
                self.prune(node, cluster, &*to, &new).await.map_err(ScheduleError::Retention)
            }
            // A shorter retention must take effect without a new backup, or none would ever fit.
            (Err(error), Some(newest)) if error.is_full() => {
                let _less_urgent = self.prune(node, cluster, &*to, &newest).await;
                Err(error)
            }
            (Err(error), _) => Err(error),
        }
    }

    async fn back_up(
        &self,
        control: &Control,
        to: &Arc<dyn Destination>,
        before: &Overview,
    ) -> Result<Stored, ScheduleError> {
        space::admit_backup(&control.node, &**to, before).await?;

        self.status.send_modify(|status| status.running = true);
        let started = Instant::now();
        let options =
            StoreOptions { recipients: self.schedule.recipients.clone(), scheduled: true };
        let stored = upload::run(control, Arc::clone(to), &options, &self.stop).await?;
        tracing::info!(
            file = %to.location().join(&stored.key),
            rows = stored.record.summary.rows,
            bytes = stored.record.file_bytes,
            took = ?started.elapsed(),
            "stored and verified a scheduled backup"
        );
        self.status.send_modify(|status| {
            status.last = Some(describe(&stored));
            status.kept += 1;
        });
        Ok(stored)
    }

    /// Deletes the backups and logs that have expired for every node of the destination (Y6).
    async fn prune(
        &self,
        node: &Node,
        cluster: &Cluster,
        to: &dyn Destination,
        newest: &Stored,
    ) -> Result<(), archive::Error> {
        // The new backups may have the wrong replica's rows, so the old ones are needed.
        if replicas_differ(node).await {
            tracing::warn!("keeping all expired backups, because replicas differ");
            return Ok(());
        }

        if let Some(retention) = self.policies(node, cluster, to).await?.retention() {
            let kept = retention.apply(to, newest).await?;
            self.status.send_modify(|status| status.kept = kept);
            if self.schedule.is_continuous {
                let mut horizon_ms = retention.horizon_ms(to, newest).await?;
                if InjectedBug::BaseDeletedEarly.is_active() {
                    horizon_ms = u64::MAX;
                }
                Catalogue::list(to, cluster.id).await?.prune(to, horizon_ms).await?;
            }
        }
        Ok(())
    }

    /// Publishes this node's policy, and updates the status from those of the others.
    pub(super) async fn policies(
        &self,
        node: &Node,
        cluster: &Cluster,
        to: &dyn Destination,
    ) -> Result<Policies, archive::Error> {
        let members = cluster.view().nodes.values().map(|member| member.name.clone()).collect();
        let own = Policy::new(self.schedule.retention, &self.schedule.recipients);
        let policies = own.exchange(to, cluster.id, &node.options.name, &members).await?;
        self.status.send_modify(|status| status.conflicts = policies.conflicts());
        Ok(policies)
    }

    /// Opens the destination. A copy often has its original's settings, and must leave its
    /// destination alone.
    pub(super) async fn connect(
        &self,
        cluster: &Cluster,
    ) -> Result<Arc<dyn Destination>, ScheduleError> {
        let connect = Arc::clone(&self.schedule.connect);
        let to = match timeout(STALL_TIMEOUT, disk::blocking::run(move || connect())).await {
            Ok(Ok(connected)) => connected?,
            _ => return Err(ScheduleError::Connect),
        };

        if cluster.topology().restored_as == Some(RestoredAs::Copy) {
            let clusters = archive::clusters(&*to).await?;
            if let Some(other) = clusters.into_iter().find(|id| *id != cluster.id) {
                return Err(ScheduleError::Copy(other));
            }
        }
        Ok(to)
    }

    /// Updates the status from the destination. Backups that are dated after the current period do
    /// not count, or clocks that were once ahead would suspend the schedule.
    async fn refresh(
        &self,
        node: &Node,
        cluster: &Cluster,
        to: &dyn Destination,
    ) -> Result<Overview, ScheduleError> {
        let period = self.schedule.periods.containing(now_ms(node));
        let overview = archive::overview(to, cluster.id, period.end).await?;
        self.status.send_modify(|status| {
            status.last = overview.newest.as_ref().map(describe);
            status.kept = overview.backups;
        });
        Ok(overview)
    }

    /// Whether the node knows no backup of the current period.
    fn is_due(&self, node: &Node) -> bool {
        let period = self.schedule.periods.containing(now_ms(node));
        self.status.borrow().last.as_ref().is_none_or(|last| !period.contains(&last.taken_ms))
    }

    /// Records the end of an attempt.
    fn record(&self, error: Option<&ScheduleError>) {
        if let Some(error) = error {
            tracing::warn!(to = self.schedule.to, %error, "a scheduled backup failed");
        }
        self.status.send_modify(|status| {
            status.running = false;
            status.failures += u64::from(error.is_some());
            status.lacks_space = error.is_some_and(ScheduleError::is_full);
            status.error = error.map(ToString::to_string);
        });
    }
}

/// Fails if this node would store plain files beside those that another one encrypts.
pub(super) fn require_same_encryption(policies: &Policies) -> Result<(), ScheduleError> {
    match policies.missing_encryption() {
        Some(other) => Err(ScheduleError::Unencrypted(other.to_owned())),
        None => Ok(()),
    }
}

/// Waits until the node has caught up with its cluster, and no restore is running. Other readiness
/// checks may fail: a node with a full disk still takes backups.
pub(super) async fn wait_until_serving(node: &Node) -> Arc<Cluster> {
    let is_caught_up = |check: &Check| check.name == Check::CAUGHT_UP && check.failure.is_none();
    loop {
        if let Ok(cluster) = node.cluster()
            && node.readiness().iter().any(is_caught_up)
        {
            return cluster;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether this node, or any that it reaches, has found replicas that differ.
async fn replicas_differ(node: &Node) -> bool {
    let peers = reports::collect(node, Topic::Status).await;
    let parsed = peers.iter().filter_map(|peer| serde_json::from_slice(peer.body.as_ref()?).ok());
    parsed.chain([node.diagnostics()]).any(|found: Diagnostics| found.replicas_differ())
}

/// Returns the time that a backup would be dated with.
pub(super) fn now_ms(node: &Node) -> u64 {
    let meta = node.member.get().and_then(|cluster| cluster.group(GroupId::META).ok());
    meta.map_or_else(|| node.wall_ms(), |meta| meta.clock_ms())
}

fn describe(stored: &Stored) -> StoredBackup {
    let mut backup = StoredBackup::default();
    backup.name = stored.name().to_owned();
    backup.taken_ms = stored.taken_ms();
    backup.rows = stored.record.summary.rows;
    backup.file_bytes = stored.record.file_bytes;
    backup.encrypted = stored.is_encrypted();
    backup
}
