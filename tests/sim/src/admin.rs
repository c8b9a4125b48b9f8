//! Retries an admin operation on random nodes until the cluster accepts it.

use std::fmt;
use std::time::Duration;

use api::cluster::{AdminOp, Plan};
use api::service::RequestError;
use rand::seq::IndexedRandom;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

use crate::node::Ordered;
use crate::testbed::Stand;

/// The delay before a retry.
const AGAIN: Duration = Duration::from_millis(300);

/// An admin operation in progress.
pub struct Asking {
    order: AdminOp,
    again: Duration,
    answer: Option<Receiver<Ordered>>,
    plan: Option<Plan>,
    failure: Option<RequestError>,
}

impl Asking {
    /// Creates an operation that has not been sent yet.
    #[must_use]
    pub fn new(order: AdminOp) -> Self {
        Self { order, again: Duration::ZERO, answer: None, plan: None, failure: None }
    }

    /// Sends the operation to one of `nodes` if an attempt is due. Returns whether the cluster has
    /// accepted it.
    pub fn ask(&mut self, stand: &mut Stand<'_>, nodes: &[usize]) -> bool {
        let now = stand.sim.elapsed();
        if let Some(answer) = self.answer.as_mut().map(Receiver::try_recv) {
            match answer {
                Ok(Ok(plan)) => self.plan = Some(plan),
                Ok(Err(failure)) => self.failure = Some(failure),
                Err(TryRecvError::Closed) => {}
                Err(TryRecvError::Empty) => return false,
            }
            stand.stage.trace.add_event(now, "operator", &*self);
            (self.answer, self.again) = (None, now + AGAIN);
        }
        if self.plan.is_none()
            && now >= self.again
            && let Some(n) = nodes.choose(&mut stand.dice)
            && stand.node(*n).overview().is_some()
        {
            self.answer = Some(stand.node(*n).order(self.order.clone()));
        }
        self.plan.is_some()
    }

    /// Whether any node reports the operation as complete.
    #[must_use]
    pub fn is_done(&self, stand: &Stand<'_>) -> bool {
        let mut overviews = stand.nodes.iter().filter_map(|node| node.overview());
        self.plan.as_ref().is_some_and(|plan| overviews.any(|it| it.has_done(&self.order, plan)))
    }
}

impl fmt::Display for Asking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.plan {
            Some(plan) => write!(f, "{:?} is not carried out: {plan:?}", self.order),
            None => write!(f, "{:?} is not taken: {:?}", self.order, self.failure),
        }
    }
}
