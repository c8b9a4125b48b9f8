//! Tests of how readers are assigned to rounds.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Semaphore;

use super::*;
use crate::group::batching::LINGER_MIN;

/// A fake leader that returns each round's number as its read index.
struct Leader {
    gate: Arc<Semaphore>,
    rounds: AtomicU64,
}

impl Leader {
    fn new(permits: usize) -> Arc<Self> {
        Arc::new(Self { gate: Arc::new(Semaphore::new(permits)), rounds: AtomicU64::new(0) })
    }
}

impl Confirm for Leader {
    fn confirm(&self, _: bool) -> BoxFuture<'static, Result<ReadIndex, Unavailable>> {
        let round = self.rounds.fetch_add(1, Ordering::SeqCst) + 1;
        let gate = Arc::clone(&self.gate);
        Box::pin(async move {
            gate.acquire().await.unwrap().forget();
            Ok(in_round(round))
        })
    }

    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }

    fn distance(&self) -> Duration {
        Duration::ZERO
    }
}

fn in_round(index: u64) -> ReadIndex {
    state::membership::log_id(1, api::NodeId(1), index).into()
}

const SECOND: Duration = Duration::from_secs(1);

async fn until(what: impl Fn() -> bool) {
    while !what() {
        tokio::task::yield_now().await;
    }
}

fn read(reader: &Arc<Reader>) -> tokio::task::JoinHandle<Result<ReadIndex, Unavailable>> {
    let reader = Arc::clone(reader);
    tokio::spawn(async move { reader.read_index(false, SECOND).await })
}

#[tokio::test]
async fn a_reader_that_arrives_during_a_round_waits_for_the_next_one() {
    let leader = Leader::new(0);
    let reader = Reader::new(GroupId(1), leader.clone());
    let first = read(&reader);
    until(|| leader.rounds.load(Ordering::SeqCst) == 1).await;
    let later: Vec<_> = (0..10).map(|_| read(&reader)).collect();
    until(|| reader.queue.lock().waiting.len() == 10).await;
    leader.gate.add_permits(2);
    assert_eq!(first.await.unwrap(), Ok(in_round(1)));
    for read in later {
        assert_eq!(read.await.unwrap(), Ok(in_round(2)));
    }
    assert_eq!(leader.rounds.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn readers_that_go_away_leave_the_gate_open() {
    let leader = Leader::new(0);
    let reader = Reader::new(GroupId(1), leader.clone());
    for _ in 0..20 {
        let call = read(&reader);
        tokio::task::yield_now().await;
        call.abort();
    }
    leader.gate.add_permits(100);
    assert!(reader.read_index(false, SECOND).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_round_without_a_response_ends_and_the_next_one_runs() {
    let leader = Leader::new(0);
    let reader = Reader::new(GroupId(1), leader.clone());
    assert!(matches!(reader.read_index(false, SECOND).await, Err(Unavailable::Expired { .. })));
    leader.gate.add_permits(100);
    assert!(reader.read_index(false, 10 * SECOND).await.is_ok());
}

/// The first reader starts the round, and may have the shortest timeout of all.
#[tokio::test(start_paused = true)]
async fn one_readers_timeout_does_not_end_the_round_for_others() {
    let leader = Leader::new(0);
    let reader = Reader::new(GroupId(1), leader.clone());
    let hasty = reader.read_index(false, SECOND / 1000);
    let patient = async {
        until(|| leader.rounds.load(Ordering::SeqCst) == 1).await;
        reader.read_index(false, 5 * SECOND).await
    };
    let release = async {
        tokio::time::sleep(SECOND).await;
        leader.gate.add_permits(2);
    };
    let (hasty, patient, ()) = tokio::join!(hasty, patient, release);
    assert!(matches!(hasty, Err(Unavailable::Expired { .. })));
    assert_eq!(patient, Ok(in_round(2)));
}

#[tokio::test(start_paused = true)]
async fn a_round_lingers_until_the_last_ones_readers_are_back() {
    let leader = Leader::new(100);
    let reader = Reader::new(GroupId(1), leader.clone());
    let crowd = || futures::future::join_all((0..10).map(|_| read(&reader)));
    crowd().await;
    let start = Instant::now();
    crowd().await;
    assert_eq!(start.elapsed(), Duration::ZERO, "all were back");
    let one = read(&reader).await.unwrap();
    assert!(one.is_ok() && start.elapsed() >= LINGER_MIN, "nine were not");
}
