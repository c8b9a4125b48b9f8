//! The retry loop: tries one node after another until a request gets a response.

use std::sync::Arc;
use std::time::Duration;

use api::service::ErrorCode;
use api::wire::error::Format;
use api::wire::headers::STALLED;
use api::wire::{etcd, is_endless};
use certificates::Reloading;
use hyper::Request;
use hyper::header::HeaderName;
use linger::Arriving;
use runtime::budget::MemoryBudget;
use rustls::ClientConfig;
use tokio::time::{Instant, sleep};

use crate::error::{self, GatewayError};
use crate::link::{Attempt, DELAYED};
use crate::nodes::Nodes;
use crate::request::{self, PendingRequest};
use crate::response::HttpResponse;

/// The memory budget for all buffered requests and responses.
const BYTES_IN_FLIGHT: usize = 256 << 20;

/// How long a lost request is retried. Nodes remember its id for longer.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a request may be lost with its node. Two nodes may die at once, but a request that
/// crashes its node must not reach them all.
const LOSSES_MAX: u32 = 3;

/// How long a request waits while no node is connected and ready.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause after each round over all nodes.
const PAUSE: Duration = Duration::from_millis(50);

/// The headers with the error code (HTTP, gRPC).
const ERRORS: [HeaderName; 2] = [error::ERROR, error::GRPC_ERROR];

/// The rejections that apply nothing, and that another node may not have. Rate limits, shares and
/// overload are not among them: a retry would get around the former, and add to the latter.
const NODE_SPECIFIC: [ErrorCode; 4] =
    [ErrorCode::NotReady, ErrorCode::Stopping, ErrorCode::ProxyClock, ErrorCode::AuthOutdated];

/// The codes with which a node fails a request after waiting.
const STUCK: [ErrorCode; 4] =
    [ErrorCode::NoLeader, ErrorCode::Timeout, ErrorCode::OutcomeUnknown, ErrorCode::ShardMoving];

/// Forwards requests to the nodes.
#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) nodes: Nodes,
    budget: MemoryBudget,
}

impl Relay {
    pub(crate) fn new(tls: Arc<Reloading<ClientConfig>>) -> Self {
        let budget = MemoryBudget::new(BYTES_IN_FLIGHT);
        Self { nodes: Nodes::new(tls, budget.clone()), budget }
    }

    /// Returns a node's response to the request, or the gateway's own error.
    pub(crate) async fn handle(&self, request: Request<Arriving>) -> HttpResponse {
        let is_grpc = request::is_grpc(request.uri());
        let is_etcd = etcd::is_route(request.uri().path());
        let format = Format::for_request(request.uri().path(), request.headers());
        let is_watch = is_endless(request.method(), request.uri());
        let result = match PendingRequest::receive(request, &self.budget).await {
            Ok(_) if is_watch => Err(error::WATCH),
            Ok(mut pending) => self.forward(&mut pending).await,
            Err(error) => Err(error),
        };
        result.unwrap_or_else(|error| match (is_etcd, is_grpc) {
            (false, false) => error.http(format),
            (false, true) => error.grpc(),
            (true, false) => error.for_etcd().etcd_json(),
            (true, true) => error.for_etcd().grpc(),
        })
    }

    async fn forward(&self, pending: &mut PendingRequest) -> Result<HttpResponse, GatewayError> {
        let start = Instant::now();
        let mut index = self.nodes.leader();
        let mut attempts = 0;
        // The result to return if no later attempt succeeds.
        let mut last = Err(error::UNREACHABLE);
        let mut losses = 0;

        while pending.can_be_sent() {
            match self.attempt(pending, &mut index).await {
                // Without a better node, a retry would only double the client's wait.
                Attempt::Response(response) if is_stuck(&response) && self.nodes.any_serves() => {
                    if response.headers().get(error::APPLIED).is_none_or(|applied| applied != "no")
                    {
                        pending.mark_repeat();
                    }
                    losses += 1;
                    last = Ok(response);
                }
                Attempt::Response(response) if !has_code(&response, &NODE_SPECIFIC) => {
                    self.nodes.record_leader(response.headers());
                    return Ok(response);
                }
                Attempt::Response(response) => last = Ok(response),
                Attempt::TooLong { succeeded: true } => return Err(error::RESULTS_TOO_LONG),
                Attempt::TooLong { succeeded: false } => return Err(error::TOO_LONG),
                Attempt::Unsent => {}
                Attempt::Lost => {
                    pending.mark_repeat();
                    losses += 1;
                    last = Err(error::LOST);
                }
                Attempt::TimedOut => return Err(error::TIMED_OUT),
            }

            let timeout = if losses > 0 { RETRY_TIMEOUT } else { UNREACHABLE_TIMEOUT };
            if losses == LOSSES_MAX || start.elapsed() > timeout {
                break;
            }

            attempts += 1;
            if attempts >= self.nodes.count() {
                attempts = 0;
                sleep(PAUSE).await;
            }
        }
        last
    }

    /// Sends the request to the best node from `index` on, and advances `index` past that node.
    async fn attempt(&self, pending: &mut PendingRequest, index: &mut usize) -> Attempt {
        let Some((found, link)) = self.nodes.from(*index) else { return Attempt::Unsent };
        *index = found + 1;

        // The id waits for the first connected node, because that has told the time.
        pending.ensure_id(|| self.nodes.time_ms());
        if let Some(timeline) = self.nodes.timeline.get() {
            pending.raise_timeline(timeline);
        }

        let sent_at = Instant::now();
        let attempt = link.send(pending, || self.nodes.another_serves(&link)).await;
        // If no other node serves, the cluster has failed the request, and not this node.
        if let Some(reason) = reason_to_avoid(&attempt, sent_at.elapsed())
            && self.nodes.another_serves(&link)
        {
            link.avoid(reason);
        }
        attempt
    }
}

/// Says what went wrong, if the attempt's node or the path to it may be the cause.
fn reason_to_avoid(attempt: &Attempt, took: Duration) -> Option<&'static str> {
    match attempt {
        Attempt::Lost | Attempt::TimedOut => Some("a request got no response"),
        Attempt::Response(response) if has_code(response, &NODE_SPECIFIC) => {
            Some("it rejected a request")
        }
        // A sound node, too, misses a client's deadline if that is very short.
        Attempt::Response(response) if has_code(response, &STUCK) && took >= DELAYED => {
            Some("a request timed out")
        }
        Attempt::Response(_) | Attempt::TooLong { .. } | Attempt::Unsent => None,
    }
}

/// Whether the request failed because its node is stalled.
fn is_stuck(response: &HttpResponse) -> bool {
    response.headers().contains_key(STALLED) && has_code(response, &STUCK)
}

fn has_code(response: &HttpResponse, codes: &[ErrorCode]) -> bool {
    let mut errors = ERRORS.into_iter().filter_map(|error| response.headers().get(error));
    errors.any(|error| codes.iter().any(|code| error == code.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_counts_against_a_node_only_if_it_had_time() {
        let mut response = HttpResponse::default();
        response.headers_mut().insert(error::ERROR, "outcome_unknown".try_into().unwrap());
        let attempt = Attempt::Response(response);

        assert_eq!(reason_to_avoid(&attempt, Duration::from_millis(10)), None);
        assert_eq!(reason_to_avoid(&attempt, DELAYED), Some("a request timed out"));
    }
}
