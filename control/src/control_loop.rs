//! The loop that runs all background work of the control plane.
//!
//! A step reads replicated state, makes the one change that is missing, and returns. It keeps no
//! progress of its own, so another node can take over at any point. For the same reason, every step
//! must be safe to repeat.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use api::service::RequestError;
use api::{GroupId, NodeId};
use state::{Applied, MetaView};

use raft::group::view::{Cluster, View};
use raft::group::{Group, Leadership};

/// How often a leader's loop runs without an event, because some steps become due with time.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often a node's loop runs without a new view, to notice new leaders and silent nodes.
pub(crate) const NODE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A leader's first backoff after a failed step. It doubles up to the poll interval.
const LEADER_BACKOFF: Duration = Duration::from_millis(5);

/// The longest pause of a throttled loop. A step that took much longer was waiting, not working.
const THROTTLE_MAX: Duration = Duration::from_secs(1);

/// What a loop does after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// There may be more to do, so run the next step.
    Again,
    /// Wait for an event or the poll interval.
    Idle,
    /// Wait for an event, because time alone brings no work.
    Parked,
}

impl Step {
    /// [`Self::Again`] after progress, and [`Self::Idle`] otherwise.
    pub(crate) fn after(progress: bool) -> Self {
        if progress { Self::Again } else { Self::Idle }
    }

    /// Runs `next` only if this step found nothing to do.
    pub(crate) async fn or_else(self, next: impl Future<Output = StepResult>) -> StepResult {
        if self == Self::Again { Ok(self) } else { next.await }
    }
}

/// The result of one step. A step that fails is retried after a backoff.
pub(crate) type StepResult = Result<Step, RequestError>;

/// Decides when steps run.
pub(crate) struct ControlLoop {
    events: Events,
    interval: Duration,
    first_backoff: Duration,
    throttle_percent: u32,
}

/// The events that wake a loop.
enum Events {
    /// Changes of the meta state and of the group's leader. The loop runs only on the leader.
    Leader {
        me: NodeId,
        group: GroupId,
        leadership: watch::Receiver<Leadership>,
        meta: Option<watch::Receiver<MetaView>>,
    },
    /// Changes of this node's view of the cluster.
    View(watch::Receiver<Arc<View>>),
    /// Entries that a replica applies, and changes of its leader. They wake only a parked loop.
    Applied {
        applied: watch::Receiver<Applied>,
        leadership: watch::Receiver<Leadership>,
        spacing: Duration,
    },
    /// No events: the loop runs only at its interval.
    Timer,
}

impl ControlLoop {
    /// A loop that runs while this node leads the group, and ends when the group stops.
    pub(crate) fn on_leader(cluster: &Cluster, group: &Group) -> Self {
        let leadership = group.leadership.clone();
        let meta = cluster.watch_meta().ok();
        let events = Events::Leader { me: cluster.me, group: group.gid, leadership, meta };
        Self { events, first_backoff: LEADER_BACKOFF, ..Self::every(LEADER_POLL_INTERVAL) }
    }

    /// A loop that runs whenever this node's view changes.
    pub(crate) fn on_view(cluster: &Cluster) -> Self {
        Self { events: Events::View(cluster.subscribe()), ..Self::every(NODE_POLL_INTERVAL) }
    }

    /// A loop that runs on every replica at this interval, and ends when the group stops. While it
    /// is parked, it runs only after the state or the leader has changed.
    pub(crate) fn on_apply(group: &Group, interval: Duration) -> Self {
        let applied = group.applied.clone();
        let leadership = group.leadership.clone();
        Self {
            events: Events::Applied { applied, leadership, spacing: interval },
            ..Self::every(interval)
        }
    }

    /// A loop that runs at this interval.
    pub(crate) fn every(interval: Duration) -> Self {
        Self { events: Events::Timer, interval, first_backoff: interval, throttle_percent: 0 }
    }

    /// Pauses between steps for this percentage of the last step's duration. Whatever makes the
    /// steps slow then also makes them rare.
    pub(crate) fn throttled(self, throttle_percent: u32) -> Self {
        Self { throttle_percent, ..self }
    }

    /// Runs `step` repeatedly.
    pub(crate) async fn run<F: Future<Output = StepResult>>(mut self, step: impl Fn() -> F) {
        let mut backoff = self.first_backoff;
        while self.events.ready().await {
            let started = Instant::now();
            let result = Box::pin(step()).await;
            let pause = match &result {
                Ok(Step::Again) => {
                    backoff = self.first_backoff;
                    throttle(started, self.throttle_percent).await;
                    continue;
                }
                Ok(Step::Idle) => self.interval,
                Ok(Step::Parked) => Duration::MAX,
                Err(error) => {
                    let group = self.events.group().map(|group| group.0);
                    tracing::debug!(group, %error, "a control step failed and will be retried");
                    backoff
                }
            };
            let leader_changed = self.events.wait(pause).await;
            let keeps_failing = result.is_err() && !leader_changed;
            backoff =
                if keeps_failing { self.interval.min(backoff * 2) } else { self.first_backoff };
        }
    }
}

impl Events {
    /// Waits until the next step may run. Returns false if it never will.
    async fn ready(&mut self) -> bool {
        match self {
            Self::Leader { me, leadership, meta: Some(meta), .. } => {
                let leads = leadership.wait_for(|now| now.leader == Some(*me)).await.is_ok();
                meta.mark_unchanged();
                leads
            }
            Self::Leader { meta: None, .. } => false,
            Self::View(views) => {
                views.mark_unchanged();
                true
            }
            Self::Applied { applied, leadership, .. } => {
                applied.mark_unchanged();
                leadership.mark_unchanged();
                leadership.has_changed().is_ok()
            }
            Self::Timer => true,
        }
    }

    /// Waits for an event, or for `timeout`. Returns whether the leader changed.
    async fn wait(&mut self, timeout: Duration) -> bool {
        match self {
            Self::Leader { leadership, meta: Some(meta), .. } => tokio::select! {
                biased;
                Ok(()) = meta.changed() => false,
                Ok(()) = leadership.changed() => true,
                () = sleep(timeout) => false,
            },
            Self::View(views) => {
                let _changed_or_due = tokio::time::timeout(timeout, views.changed()).await;
                false
            }
            Self::Applied { applied, leadership, spacing } => {
                sleep(*spacing).await;
                if timeout > *spacing {
                    tokio::select! {
                        biased;
                        Ok(()) = applied.changed() => {}
                        _ = leadership.changed() => {}
                    }
                }
                false
            }
            Self::Leader { meta: None, .. } | Self::Timer => {
                sleep(timeout).await;
                false
            }
        }
    }

    fn group(&self) -> Option<GroupId> {
        if let Self::Leader { group, .. } = self { Some(*group) } else { None }
    }
}

/// Pauses for `percent` of the time since `started`.
pub(crate) async fn throttle(started: Instant, percent: u32) {
    sleep(THROTTLE_MAX.min(started.elapsed() * percent / 100)).await;
}
