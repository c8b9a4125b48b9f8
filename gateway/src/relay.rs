//! Relay: from the first node that is asked to the answer.

use std::sync::Arc;
use std::time::Duration;

use api::budget::MemoryBudget;
use certificates::Reloading;
use hyper::Request;
use linger::Arriving;
use rustls::ClientConfig;
use tokio::time::{Instant, sleep};

use crate::answer::Answer;
use crate::asked::{self, PendingRequest};
use crate::link::{Attempt, Node};
use crate::nodes::Nodes;
use crate::refusal::{self, Refusal};

/// Bytes of requests and answers in memory at once.
const BYTES_IN_FLIGHT: usize = 256 << 20;

/// How long other nodes are asked after the first. Nodes know a name for longer.
const REPEATED_FOR: Duration = Duration::from_secs(10);

/// So many nodes may be gone with a request on them: two may die at once, and one that ends
/// whoever gets it must not reach them all.
const LOSSES_MAX: u32 = 3;

/// How long no node may be there, or ready.
const UNREACHABLE_MAX: Duration = Duration::from_secs(5);

/// After every node was asked once, and then each time.
const PAUSE: Duration = Duration::from_millis(50);

/// What refuses everything for now, and what it calls that: to a request, and to a call over
/// gRPC.
const ERRORS: [&str; 2] = ["rdb-error", "rdb-code"];
const UNAVAILABLE: [&[u8]; 2] = [b"not_ready", b"stopping"];

/// Passes requests on.
#[derive(Debug)]
pub(crate) struct Relay {
    nodes: Nodes,
    budget: MemoryBudget,
}

impl Relay {
    pub(crate) fn to(nodes: Vec<Node>, tls: &Arc<Reloading<ClientConfig>>) -> Self {
        let budget = MemoryBudget::new(BYTES_IN_FLIGHT);
        Self { nodes: Nodes::connect(nodes, tls, &budget), budget }
    }

    /// The answer to a request, by whomever.
    pub(crate) async fn answer(&self, request: Request<Arriving>) -> Answer {
        let is_grpc = asked::is_grpc(request.uri());
        let answered = match PendingRequest::receive(request, &self.budget).await {
            Ok(mut asked) => self.ask(&mut asked).await,
            Err(refused) => Err(refused),
        };
        answered.unwrap_or_else(|refused| refused.answer(is_grpc))
    }

    async fn ask(&self, asked: &mut PendingRequest) -> Result<Answer, Refusal> {
        let start = Instant::now();
        let mut index = self.nodes.leader();
        let mut attempts = 0;
        // What is to be said if no other node does better.
        let mut last = Err(refusal::UNREACHABLE);
        let mut losses = 0;
        while asked.can_be_sent() {
            let attempt = match self.nodes.from(index) {
                Some((found, link)) => {
                    index = found + 1;
                    link.ask(asked).await
                }
                None => Attempt::Unsent,
            };
            match attempt {
                Attempt::Answer(answer) if !is_unavailable(&answer) => {
                    self.nodes.note_leader(answer.headers());
                    return Ok(answer);
                }
                Attempt::Answer(refused) => last = Ok(refused),
                Attempt::TooLong => return Err(refusal::TOO_LONG),
                Attempt::Unsent => {}
                Attempt::Lost => {
                    asked.may_have_run();
                    losses += 1;
                    last = Err(refusal::LOST);
                }
                Attempt::Late => return Err(refusal::LATE),
            }
            let patience = if losses > 0 { REPEATED_FOR } else { UNREACHABLE_MAX };
            if losses == LOSSES_MAX || start.elapsed() > patience {
                break;
            }
            attempts += 1;
            if attempts % self.nodes.count() == 0 {
                sleep(PAUSE).await;
            }
        }
        last
    }
}

/// Whether another node may serve what this one does not: it has just come up, or stops.
fn is_unavailable(answer: &Answer) -> bool {
    let mut errors = ERRORS.into_iter().filter_map(|error| answer.headers().get(error));
    errors.any(|error| UNAVAILABLE.contains(&error.as_bytes()))
}
