//! The retry loop: tries one node after another until a request gets a response.

use std::sync::Arc;
use std::time::Duration;

use api::budget::MemoryBudget;
use api::wire::error::Format;
use certificates::Reloading;
use hyper::header::HeaderName;
use hyper::{Request, StatusCode};
use linger::Arriving;
use rustls::ClientConfig;
use tokio::time::{Instant, sleep};

use crate::error::{self, Refusal};
use crate::link::Attempt;
use crate::nodes::Nodes;
use crate::request::{self, PendingRequest};
use crate::response::Answer;

/// The memory budget for all buffered requests and responses.
const BYTES_IN_FLIGHT: usize = 256 << 20;

/// How long a lost request is retried. Nodes remember its id for longer.
const REPEATED_FOR: Duration = Duration::from_secs(10);

/// How often a request may be lost with its node. Two nodes may die at once, but a request that
/// crashes its node must not reach them all.
const LOSSES_MAX: u32 = 3;

/// How long a request waits while no node is connected and ready.
const UNREACHABLE_MAX: Duration = Duration::from_secs(5);

/// The pause after each round over all nodes.
const PAUSE: Duration = Duration::from_millis(50);

/// The headers with the error code (HTTP, gRPC), and the codes of a node that is not serving.
const ERRORS: [HeaderName; 2] = [error::ERROR, error::GRPC_ERROR];
const UNAVAILABLE: [&[u8]; 2] = [b"not_ready", b"stopping"];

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
    pub(crate) async fn answer(&self, request: Request<Arriving>) -> Answer {
        let is_grpc = request::is_grpc(request.uri());
        let format = Format::of(request.uri().path(), request.headers());
        let answered = match PendingRequest::receive(request, &self.budget).await {
            Ok(mut asked) => self.ask(&mut asked).await,
            Err(refused) => Err(refused),
        };
        answered
            .unwrap_or_else(|refused| if is_grpc { refused.grpc() } else { refused.http(format) })
    }

    async fn ask(&self, asked: &mut PendingRequest) -> Result<Answer, Refusal> {
        let start = Instant::now();
        let mut index = self.nodes.leader();
        let mut attempts = 0;
        // The result to return if no later attempt succeeds.
        let mut last = Err(error::UNREACHABLE);
        let mut losses = 0;
        let mut unrouted = 0;
        while asked.can_be_sent() {
            let attempt = match self.nodes.from(index) {
                Some((found, link)) => {
                    index = found + 1;
                    link.ask(asked).await
                }
                None => Attempt::Unsent,
            };
            match attempt {
                // During an upgrade, another node may have the route.
                Attempt::Answer(answer) if lacks_route(&answer) && asked.is_new_route() => {
                    last = Ok(answer);
                    unrouted += 1;
                    if unrouted >= self.nodes.count() {
                        break;
                    }
                }
                Attempt::Answer(answer) if !is_unavailable(&answer) => {
                    self.nodes.note_leader(answer.headers());
                    return Ok(answer);
                }
                Attempt::Answer(refused) => last = Ok(refused),
                Attempt::TooLong => return Err(error::TOO_LONG),
                Attempt::Unsent => {}
                Attempt::Lost => {
                    asked.may_have_run();
                    losses += 1;
                    last = Err(error::LOST);
                }
                Attempt::Late => return Err(error::LATE),
            }
            let patience = if losses > 0 { REPEATED_FOR } else { UNREACHABLE_MAX };
            if losses == LOSSES_MAX || start.elapsed() > patience {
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
}

/// Whether the node does not have the route. A 404 from an existing route has an error code.
fn lacks_route(answer: &Answer) -> bool {
    answer.status() == StatusCode::NOT_FOUND
        && !ERRORS.into_iter().any(|error| answer.headers().contains_key(error))
}

/// Whether the node is starting or stopping, so that another node may serve the request.
fn is_unavailable(answer: &Answer) -> bool {
    let mut errors = ERRORS.into_iter().filter_map(|error| answer.headers().get(error));
    errors.any(|error| UNAVAILABLE.contains(&error.as_bytes()))
}
