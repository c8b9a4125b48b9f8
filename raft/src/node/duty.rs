//! Duty: work that a group's leader does beside clients' requests.
//!
//! A duty looks at replicated state, takes the one step that is missing, and looks again. So the
//! next leader goes on where this one stops, and every step must be harmless if it is repeated.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use api::service::RequestError;
use api::{CommandResults, Content, Payload, Unavailable};
use disk::Fault;

use crate::membership::view::Cluster;
use crate::node::group::Group;

/// How often a leader looks although nothing has changed: some steps are due after a time.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long it waits after a step failed, at first. The wait doubles up to [`LOOK_EVERY`].
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// The longest rest. A step that took much longer did not wait for its own work.
const REST_MAX: Duration = Duration::from_secs(1);

/// Takes steps whenever this node leads the group. A step returns whether there may be another.
/// Then the duty rests for `rest_percent` of the step's time, so that slow steps are rare.
pub(crate) async fn perform<F: Future<Output = Result<bool, RequestError>>>(
    cluster: &Cluster,
    group: &Group,
    rest_percent: u32,
    step: impl Fn() -> F,
) {
    let Ok(mut views) = cluster.watch_meta() else { return };
    let (mut leadership, mut retry) = (group.leadership.clone(), RETRY_PAUSE);
    while leadership.wait_for(|now| now.leader == Some(cluster.me)).await.is_ok() {
        views.mark_unchanged();
        let begun = Instant::now();
        let more = Box::pin(step()).await;
        let pause = if more.is_ok() { LOOK_EVERY } else { retry };
        retry = if more.is_ok() { RETRY_PAUSE } else { LOOK_EVERY.min(retry * 2) };
        match more {
            Ok(true) => {
                rest(begun, rest_percent).await;
                continue;
            }
            Ok(false) => {}
            Err(failure) => tracing::debug!(group = %group.gid, %failure, "a step has to wait"),
        }
        tokio::select! {
            biased;
            Ok(()) = views.changed() => {}
            Ok(()) = leadership.changed() => retry = RETRY_PAUSE,
            () = sleep(pause) => {}
        }
    }
}

/// Rests for so many percent of the time since `begun`.
pub(crate) async fn rest(begun: Instant, percent: u32) {
    sleep(REST_MAX.min(begun.elapsed() * percent / 100)).await;
}

impl Group {
    /// Reads the state. After a fault the step ends; the scrubber or a reader ends the process.
    pub(crate) fn look<T>(
        &self,
        read: impl FnOnce(&state::View) -> Result<T, Fault>,
    ) -> Result<T, Unavailable> {
        self.store.view().and_then(|state| read(&state)).map_err(|fault| self.broken(&fault))
    }

    /// Puts a step into the log, and waits until it is applied.
    pub(crate) async fn propose(&self, content: Content) -> Result<CommandResults, Unavailable> {
        let _under_way = self.proposals.read().await;
        let payload = Payload::encode(self.stamp_ms(content.earliest_ms()), &content);
        drop(content);
        self.handle.propose(self.gid, payload, Arc::clone(&self.commits)).await
    }

    /// The same, and until the next look finds what it came to.
    pub(crate) async fn take_step(&self, content: Content) -> Result<CommandResults, Unavailable> {
        let answers = self.propose(content).await?;
        self.store.settle().await.map_err(|fault| self.broken(&fault))?;
        Ok(answers)
    }

    /// Waits until a look finds all that the group committed before the call.
    pub(crate) async fn catch_up(&self, patience: Duration) -> Result<(), Unavailable> {
        let read = self.reader.read_index(false, patience).await?;
        self.wait_applied(read, Instant::now() + patience).await
    }

    fn broken(&self, fault: &Fault) -> Unavailable {
        if !self.is_closed() {
            tracing::error!(group = %self.gid, %fault, "cannot read the group's state");
        }
        Unavailable::Stopping
    }
}
