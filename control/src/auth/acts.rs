//! Adds the administrative acts that happen outside of the meta group to its audit log.
//!
//! An act never waits for its record, so a backup or a compaction works without the meta group. A
//! record that is not known to be stored goes to the node's log instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use api::auth::audit::{Act, ActOutcome, Actor};
use api::encode::Encode;
use api::service::{Call, OutsideId, RequestError};
use api::{MetaOperation, version};
use node::Router;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;

/// How many reports may wait for the meta group. Acts are rare, so only a flood exceeds this.
const PENDING_MAX: usize = 64;

/// This node's reports.
pub(crate) struct Reports {
    pending: Arc<Semaphore>,
    /// When each principal's quiet period ends. The meta group enforces that period, and this only
    /// saves it the proposals. Locked for one lookup and update.
    quiet_until: Mutex<BTreeMap<String, Instant>>,
}

/// One act on its way to the audit log. Unless it arrives, dropping this logs it.
pub(crate) struct Report {
    actor: Arc<Actor>,
    act: Act,
    outcome: ActOutcome,
    /// The id of the act's request. A retry of that request then adds no second record.
    request_id: Option<OutsideId>,
    /// Why the record is not stored yet.
    obstacle: Option<String>,
}

impl Default for Reports {
    fn default() -> Self {
        Self { pending: Arc::new(Semaphore::new(PENDING_MAX)), quiet_until: Mutex::default() }
    }
}

impl Reports {
    /// Starts to report the act of a call that has an actor.
    pub(crate) fn start(&self, router: &Arc<Router>, call: &Call, act: Act, outcome: ActOutcome) {
        let Some(actor) = call.actor.clone().filter(|actor| self.is_due(actor, &act)) else {
            return;
        };
        let mut report = Report::new(actor, act);
        report.outcome = outcome;
        report.request_id = call.request_id;

        let Some(cluster) = router.node.groups.cluster() else { return };
        let Ok(permit) = Arc::clone(&self.pending).try_acquire_owned() else {
            report.obstacle = Some("too many records are waiting".to_owned());
            return;
        };
        let router = Arc::clone(router);
        tokio::spawn(async move {
            report.store(&router, &cluster).await;
            drop(permit);
        });
    }

    fn is_due(&self, actor: &Actor, act: &Act) -> bool {
        let Some(period) = act.quiet_period() else { return true };
        let now = Instant::now();
        let mut quiet_until = self.quiet_until.lock();
        if quiet_until.get(&actor.principal).is_some_and(|end| now < *end) {
            return false;
        }

        quiet_until.retain(|_, end| now < *end);
        quiet_until.insert(actor.principal.clone(), now + period);
        true
    }
}

impl Report {
    /// Describes an act that was done.
    pub(crate) fn new(actor: Arc<Actor>, act: Act) -> Self {
        let obstacle = Some("the node is stopping".to_owned());
        Self { actor, act, outcome: ActOutcome::Done, request_id: None, obstacle }
    }

    /// Tries to store the record, for a limited time.
    pub(crate) async fn store(mut self, router: &Router, cluster: &Cluster) {
        self.obstacle = self.propose(router, cluster).await.err().map(|error| error.to_string());
    }

    async fn propose(&self, router: &Router, cluster: &Cluster) -> Result<(), RequestError> {
        router.require_version(cluster, version::REPORTED_ACTS, INTERNAL_CALL.timeout).await?;

        // The id depends on the act, or a client could hide one by reusing an id.
        let operation = MetaOperation::Report { act: self.act.clone(), outcome: self.outcome };
        let step = String::from_utf8_lossy(&operation.to_bytes()).into_owned();
        let request_id = self.request_id.map(|id| id.for_step(&step));
        let call = Call { request_id, actor: Some(Arc::clone(&self.actor)), ..INTERNAL_CALL };
        router.meta_write(cluster, call, operation).await.map(drop)
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        let Some(why) = &self.obstacle else { return };
        let Actor { principal, address, .. } = &*self.actor;
        let (action, detail) = self.act.describe(self.outcome);
        tracing::warn!(principal, address, action, %detail, why, "the audit log may lack this act");
    }
}
