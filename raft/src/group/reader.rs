//! Batches linearizable reads into rounds that obtain a read index.
//!
//! This is ReadIndex (Raft thesis, 6.4). The leader records its commit index and confirms with a
//! majority that it still leads. Any replica that has applied that index may then serve the read.
//! A reader that arrives during a round waits for the *next* one, because the round in flight may
//! miss a write that was acknowledged after it began. The `pipeline` decides when that one starts.
//!
//! # Invariants
//!
//! * R1: a reader gets its index from a round that started after the reader arrived.
//! * R2: a round runs in a spawned task and has its own timeout, so one reader's deadline does not
//!   end it for the others.
//!
//! # Limits
//!
//! At most [`READERS_MAX`] readers wait. Further ones are rejected as busy.

use std::sync::Arc;
use std::time::Duration;

use failpoints::InjectedBug;
use failpoints::bounds::or_tiny;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use api::limits::READERS_MAX;
use api::{GroupId, Unavailable};
use runtime::meter::DurationHistogram;

use super::batching::GroupCommit;
use super::pipeline::{Pipeline, Size};
use super::read_index::ReadIndex;
use crate::transport::BoxFuture;

/// The next round lingers only if the last one served at least this many readers.
const LINGER_FROM: usize = 4;

/// The timeout of a round, which is longer than that of any of its steps. Its readers then retry.
const ROUND_MAX: Duration = Duration::from_secs(2);

/// The round trips that a follower's round may take: one to the leader, and two each for the
/// leader's round in flight and its next, which may wait for a heartbeat in flight.
pub const ROUND_TRIPS: u32 = 5;

/// Obtains the read index for a round.
pub trait Confirm: Send + Sync + 'static {
    /// Gets the read index from the local openraft instance, or from the leader. `may_forward` is
    /// false if the round includes a request from another node.
    fn confirm(&self, may_forward: bool) -> BoxFuture<'static, Result<ReadIndex, Unavailable>>;

    /// Returns how much a timeout must add per round trip.
    fn round_trip(&self) -> Duration;

    /// Returns the round trip that a round has to wait for; zero on a local network.
    fn distance(&self) -> Duration;
}

/// One group's read rounds on one node.
pub struct Reader {
    group: GroupId,
    confirmer: Arc<dyn Confirm>,
    queue: Mutex<ReadQueue>,
    pipeline: Pipeline,
    /// How long readers waited for their index.
    pub(crate) waits: DurationHistogram,
}

type Waiter = oneshot::Sender<Result<ReadIndex, Unavailable>>;

#[derive(Default)]
struct ReadQueue {
    waiting: Vec<Waiter>,
    /// Whether a waiting reader came from another node, in which case the round must not be
    /// forwarded.
    for_peer: bool,
    has_task: bool,
}

impl Reader {
    /// Creates a reader with an empty queue.
    pub fn new(group: GroupId, confirmer: Arc<dyn Confirm>) -> Arc<Self> {
        Arc::new(Self {
            group,
            confirmer,
            queue: Mutex::default(),
            pipeline: Pipeline::new(GroupCommit::new(LINGER_FROM)),
            waits: DurationHistogram::default(),
        })
    }

    /// Returns a read index that covers every write acknowledged before this call.
    pub async fn read_index(
        self: &Arc<Self>,
        for_peer: bool,
        timeout: Duration,
    ) -> Result<ReadIndex, Unavailable> {
        let since = Instant::now();
        let (done, response) = oneshot::channel();
        let start = {
            let mut queue = self.queue.lock();
            if queue.waiting.len() >= or_tiny(READERS_MAX, 6) {
                return Err(Unavailable::Busy { group: self.group });
            }
            queue.waiting.push(done);
            self.pipeline.group_commit.set_queued(queue.waiting.len());
            queue.for_peer |= for_peer;
            !std::mem::replace(&mut queue.has_task, true)
        };

        if start {
            // Rounds run in their own task, so that one reader's deadline ends none of them (R2).
            tokio::spawn(Arc::clone(self).run());
        }

        let expired = Unavailable::Expired { group: self.group, waited: timeout };
        let response = tokio::time::timeout(timeout, response).await;
        self.waits.record(since.elapsed());
        match response {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(expired),
        }
    }

    /// Starts rounds until the queue is empty.
    async fn run(self: Arc<Self>) {
        loop {
            let (readers, for_peer) = {
                let mut queue = self.queue.lock();
                if queue.waiting.is_empty() {
                    queue.has_task = false;
                    return;
                }
                self.pipeline.group_commit.set_queued(0);
                (std::mem::take(&mut queue.waiting), std::mem::take(&mut queue.for_peer))
            };
            let size = Size { requests: readers.len(), bytes: 0 };
            let round = Arc::clone(&self).round(readers, for_peer);
            self.pipeline.start(round, size, self.confirmer.distance()).await;
        }
    }

    async fn round(self: Arc<Self>, mut readers: Vec<Waiter>, for_peer: bool) {
        let limit = ROUND_MAX + ROUND_TRIPS * self.confirmer.round_trip();
        let result = tokio::time::timeout(limit, self.confirmer.confirm(!for_peer)).await;
        let result = result.unwrap_or(Err(Unavailable::NoLeader { group: self.group }));
        if InjectedBug::JoinRoundInFlight.is_active() {
            readers.append(&mut self.queue.lock().waiting);
        }
        for reader in readers {
            let _gone = reader.send(result.clone());
        }
    }
}

#[cfg(test)]
mod tests;
