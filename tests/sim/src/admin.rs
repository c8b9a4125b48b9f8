//! Retries an admin operation on random nodes until the cluster accepts it.

use std::fmt;
use std::time::Duration;

use api::cluster::{AdminRequest, Plan};
use api::service::RequestError;
use rand::seq::IndexedRandom;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

use crate::node::AdminResult;
use crate::testbed::Testbed;

/// The delay before a retry.
const AGAIN: Duration = Duration::from_millis(300);

/// An admin operation in progress.
pub struct PendingOp {
    request: AdminRequest,
    again: Duration,
    response: Option<Receiver<AdminResult>>,
    plan: Option<Plan>,
    failure: Option<RequestError>,
}

impl PendingOp {
    /// Creates an operation that has not been sent yet.
    pub fn new(request: AdminRequest) -> Self {
        Self { request, again: Duration::ZERO, response: None, plan: None, failure: None }
    }

    /// Sends the operation to one of `nodes` if an attempt is due. Returns whether the cluster has
    /// accepted it.
    pub fn poll(&mut self, testbed: &mut Testbed<'_>, nodes: &[usize]) -> bool {
        let now = testbed.sim.elapsed();
        if let Some(response) = self.response.as_mut().map(Receiver::try_recv) {
            match response {
                Ok(Ok(plan)) => self.plan = Some(plan),
                Ok(Err(failure)) => self.failure = Some(failure),
                Err(TryRecvError::Closed) => {}
                Err(TryRecvError::Empty) => return false,
            }
            testbed.stage.trace.add_event(now, "operator", &*self);
            (self.response, self.again) = (None, now + AGAIN);
        }
        if self.plan.is_none()
            && now >= self.again
            && let Some(n) = nodes.choose(&mut testbed.rng)
            && testbed.node(*n).overview().is_some()
        {
            self.response = Some(testbed.node(*n).administer(self.request.clone()));
        }
        self.plan.is_some()
    }

    /// Whether any node reports the operation as complete.
    pub fn is_done(&self, testbed: &Testbed<'_>) -> bool {
        let mut overviews = testbed.nodes.iter().filter_map(|node| node.overview());
        self.plan
            .as_ref()
            .is_some_and(|plan| overviews.any(|it| it.has_done(self.request.op(), plan)))
    }
}

impl fmt::Display for PendingOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.plan {
            Some(plan) => write!(f, "{:?} has not completed: {plan:?}", self.request),
            None => write!(f, "{:?} is not taken: {:?}", self.request, self.failure),
        }
    }
}
