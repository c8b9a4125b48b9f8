//! Tests of batching, and of the errors that callers get when they time out.

use std::sync::atomic::{AtomicBool, AtomicUsize};

use api::action::{Action, LeaseOp};
use api::row::LeaseId;
use api::{CollectionId, Fingerprint, Header, Outcome, RequestClass, RequestId, ShardId, Verdict};
use tokio::sync::Semaphore;

use super::*;
use crate::group::batching::LINGER_MIN;
use crate::group::pipeline::BLOCKED_MAX;

/// Commands of at least this length count as growing the state.
const GROWING_BYTES: usize = 100;

/// A fake log that waits for a permit, and then returns each command's length as its version.
struct Log {
    gate: Arc<Semaphore>,
    leads: AtomicBool,
    disk_full: AtomicBool,
    batches: Mutex<Vec<(usize, bool)>>,
    submitted: AtomicUsize,
}

impl Log {
    fn new(permits: usize) -> Arc<Self> {
        Arc::new(Self {
            gate: Arc::new(Semaphore::new(permits)),
            leads: AtomicBool::new(true),
            disk_full: AtomicBool::new(false),
            batches: Mutex::default(),
            submitted: AtomicUsize::new(0),
        })
    }
}

impl Propose for Log {
    fn propose(
        &self,
        commands: Vec<Bytes>,
        may_forward: bool,
        _: Instant,
    ) -> BoxFuture<'static, Result<Vec<CommandResult>, Unavailable>> {
        if self.disk_full.load(Ordering::SeqCst) && self.grows_state(&commands) {
            let error = Unavailable::DiskFull { free_bytes: 1, reserve_bytes: 2 };
            return Box::pin(async { Err(error) });
        }
        self.batches.lock().push((commands.len(), may_forward));
        self.submitted.fetch_add(commands.len(), Ordering::SeqCst);
        let gate = Arc::clone(&self.gate);
        Box::pin(async move {
            gate.acquire().await.unwrap().forget();
            let result = |command: &Bytes| CommandResult::Executed {
                outcome: Outcome::bare(Verdict::Done, command.len() as u64),
                replay: false,
            };
            Ok(commands.iter().map(result).collect())
        })
    }

    fn leads(&self) -> bool {
        self.leads.load(Ordering::SeqCst)
    }

    fn grows_state(&self, commands: &[Bytes]) -> bool {
        commands.iter().any(|command| command.len() >= GROWING_BYTES)
    }

    fn distance(&self) -> Duration {
        Duration::ZERO
    }
}

fn writer(log: &Arc<Log>) -> Arc<Writer> {
    Writer::new(GroupId(1), log.clone())
}

const SECOND: Duration = Duration::from_secs(1);

fn command(bytes: usize) -> Vec<Bytes> {
    vec![Bytes::from(vec![0; bytes])]
}

fn version(results: &[CommandResult]) -> u64 {
    match results {
        [CommandResult::Executed { outcome, .. }] => outcome.number,
        other => panic!("{other:?}"),
    }
}

async fn until(what: impl Fn() -> bool) {
    while !what() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn each_caller_gets_its_own_result() {
    let log = Log::new(1000);
    let writer = writer(&log);
    let calls = (1..=100).map(|bytes| {
        let writer = Arc::clone(&writer);
        tokio::spawn(async move {
            (bytes, writer.write(command(bytes), Origin::Here, SECOND).await.unwrap())
        })
    });
    for call in futures::future::join_all(calls).await {
        let (bytes, results) = call.unwrap();
        assert_eq!(version(&results), bytes as u64);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_write_that_had_enough_time_stays_unresolved() {
    let writer = writer(&Log::new(0));
    for (timeout, unresolved) in [(SECOND / 100, 0..0), (SECOND, 0..1)] {
        writer.write(command(1), Origin::Here, timeout).await.unwrap_err();
        assert_eq!(writer.unresolved(), unresolved);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_is_remembered_for_as_long_as_its_write_waited() {
    let writer = writer(&Log::new(0));
    writer.record_timeout(5 * SECOND);
    writer.record_timeout(SECOND / 100);

    tokio::time::advance(4 * SECOND).await;
    assert_eq!(writer.recent_timeout(), 5 * SECOND);
    tokio::time::advance(SECOND).await;
    assert_eq!(writer.recent_timeout(), Duration::ZERO);
}

#[tokio::test]
async fn queued_writes_join_the_next_batch() {
    let log = Log::new(0);
    let writer = writer(&log);
    let calls: Vec<_> = (0..50)
        .map(|_| {
            let writer = Arc::clone(&writer);
            tokio::spawn(async move { writer.write(command(1), Origin::Here, SECOND).await })
        })
        .collect();
    until(|| writer.writes.queue.lock().waiting.len() == 49).await;
    assert_eq!(writer.pending(), 49);
    log.gate.add_permits(2);
    for call in calls {
        call.await.unwrap().unwrap();
    }
    assert_eq!(*log.batches.lock(), [(1, true), (49, true)]);
    assert_eq!((writer.pending(), writer.failed.get()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_batch_lingers_until_the_last_ones_clients_are_back() {
    let log = Log::new(100);
    let writer = writer(&log);
    let write = || writer.write(command(1), Origin::Here, SECOND);
    let crowd = || futures::future::join_all((0..10).map(|_| write()));
    crowd().await;
    let start = Instant::now();
    crowd().await;
    assert_eq!(start.elapsed(), Duration::ZERO, "all were back");
    write().await.unwrap();
    assert_eq!(start.elapsed(), LINGER_MIN, "nine were not");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_command_that_expires_was_not_proposed_and_a_taken_one_is_unknown() {
    let log = Log::new(0);
    let writer = writer(&log);
    let first = {
        let writer = Arc::clone(&writer);
        tokio::spawn(async move { writer.write(command(1), Origin::Here, SECOND).await })
    };
    until(|| log.submitted.load(Ordering::SeqCst) == 1).await;
    let second = writer.write(command(1), Origin::Here, SECOND / 2).await;
    assert!(matches!(second, Err(Unavailable::Expired { .. })), "{second:?}");
    assert!(matches!(first.await.unwrap(), Err(Unavailable::Unknown { .. })));
    log.gate.add_permits(10);
    writer.write(command(7), Origin::Here, 10 * SECOND).await.unwrap();
    assert_eq!(log.submitted.load(Ordering::SeqCst), 2, "the expired command was never sent");
}

#[tokio::test]
async fn callers_that_go_away_leave_the_slot_free() {
    let log = Log::new(0);
    let writer = writer(&log);
    for _ in 0..20 {
        let writer = Arc::clone(&writer);
        let call =
            tokio::spawn(async move { writer.write(command(1), Origin::Here, SECOND).await });
        tokio::task::yield_now().await;
        call.abort();
    }
    log.gate.add_permits(1000);
    let results = writer.write(command(3), Origin::Here, SECOND).await.unwrap();
    assert_eq!(version(&results), 3);
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_a_result_does_not_block_the_next_one_forever() {
    let log = Log::new(0);
    let writer = writer(&log);
    let stuck = {
        let writer = Arc::clone(&writer);
        tokio::spawn(async move { writer.write(command(1), Origin::Here, 9 * SECOND).await })
    };
    until(|| log.submitted.load(Ordering::SeqCst) == 1).await;
    let next = {
        let writer = Arc::clone(&writer);
        tokio::spawn(async move { writer.write(command(1), Origin::Here, 9 * SECOND).await })
    };
    tokio::time::sleep(BLOCKED_MAX + SECOND).await;
    assert_eq!(log.submitted.load(Ordering::SeqCst), 2);
    log.gate.add_permits(2);
    stuck.await.unwrap().unwrap();
    next.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_full_queue_is_busy_and_proposes_nothing_of_it() {
    let log = Log::new(0);
    let writer = writer(&log);
    let big = QUEUE_BYTES_MAX / 2;
    let mut calls = Vec::new();
    for waiting in 0..3 {
        let writer_ = Arc::clone(&writer);
        calls.push(tokio::spawn(
            async move { writer_.write(command(big), Origin::Here, SECOND).await },
        ));
        until(|| writer.writes.queue.lock().waiting.len() == waiting || waiting == 0).await;
        until(|| log.submitted.load(Ordering::SeqCst) == 1).await;
    }
    until(|| writer.writes.queue.lock().waiting.len() == 2).await;
    let rejected = writer.write(command(big), Origin::Here, SECOND).await;
    assert!(matches!(rejected, Err(Unavailable::Busy { .. })), "{rejected:?}");
    log.gate.add_permits(1000);
    for call in calls {
        call.await.unwrap().unwrap();
    }
    assert_eq!(log.submitted.load(Ordering::SeqCst), 3);
}

#[tokio::test]
async fn forwarded_commands_are_rejected_by_a_node_that_does_not_lead() {
    let log = Log::new(1000);
    log.leads.store(false, Ordering::SeqCst);
    let writer = writer(&log);
    let rejected = writer.write(command(1), Origin::Peer, SECOND).await;
    assert!(matches!(rejected, Err(Unavailable::NotLeader { .. })), "{rejected:?}");
    assert_eq!(log.submitted.load(Ordering::SeqCst), 0);
    writer.write(command(1), Origin::Here, SECOND).await.unwrap();
    assert_eq!(*log.batches.lock(), [(1, true)]);
}

#[tokio::test]
async fn deletes_are_not_rejected_together_with_growing_writes() {
    let log = Log::new(0);
    let writer = writer(&log);
    let write = |bytes| {
        let writer = Arc::clone(&writer);
        tokio::spawn(async move { writer.write(command(bytes), Origin::Here, SECOND).await })
    };
    let first = write(1);
    until(|| log.submitted.load(Ordering::SeqCst) == 1).await;
    let (growing, deletes) = (write(GROWING_BYTES), write(2));
    until(|| writer.pending() == 2).await;
    log.disk_full.store(true, Ordering::SeqCst);
    log.gate.add_permits(1000);
    first.await.unwrap().unwrap();
    let rejected = growing.await.unwrap();
    assert!(matches!(rejected, Err(Unavailable::DiskFull { .. })), "{rejected:?}");
    assert_eq!(version(&deletes.await.unwrap().unwrap()), 2);
    assert_eq!(*log.batches.lock(), [(1, true), (1, true)]);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_admits_the_operator_and_does_not_delay_a_renewal() {
    let log = Log::new(0);
    let writer = writer(&log);
    let start = |commands, origin| {
        let writer = Arc::clone(&writer);
        tokio::spawn(async move { writer.write(commands, origin, SECOND).await })
    };
    let header = Header {
        id: RequestId([1; 16]),
        class: RequestClass::Internal,
        issued_at_ms: 1,
        fingerprint: Fingerprint(2),
        shard: ShardId(3),
        collection: CollectionId(4),
    };
    let lease = |op: fn(LeaseId) -> LeaseOp| {
        vec![
            Command { header, action: Action::Lease(op(LeaseId::new(7).unwrap())), author: None }
                .encode(),
        ]
    };
    let admitted = [
        start(command(1), Origin::Here),
        start(command(QUEUE_BYTES_MAX), Origin::Here),
        start(command(1), Origin::Operator),
        start(lease(LeaseOp::Renew), Origin::Here),
    ];
    let rejected = start(lease(LeaseOp::Revoke), Origin::Here);
    tokio::time::sleep(SECOND / 10).await;
    assert!(matches!(rejected.await.unwrap(), Err(Unavailable::Busy { .. })));
    assert_eq!(log.submitted.load(Ordering::SeqCst), 2);
    log.gate.add_permits(admitted.len());
    for call in admitted {
        call.await.unwrap().unwrap();
    }
}
