//! Tests the queue's bounds, its ordering, and piggybacked writes.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread;

use super::*;
use crate::key::Key;
use crate::store::Table;

fn queue(queue_ops: usize, queue_bytes: usize) -> Queue {
    Queue::new(&Options { queue_ops, queue_bytes, batch_ops: 2, ..Options::default() })
}

fn op(permit: Option<Permit>) -> Op {
    let owner = Arc::new(Owner { gid: GroupId(1), watermark: Flushed::default() });
    Op { bytes: 1, permit, ..Op::empty(owner) }
}

fn write(index: u64) -> Change {
    let key = Key::entry(GroupId(1), index);
    Change::Delete { table: Table::Log, from: key, to: key }
}

fn now<F: Future>(call: F) -> Option<F::Output> {
    match pin!(call).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

#[test]
fn a_full_queue_makes_callers_wait_until_an_operation_is_done() {
    for (queue, bytes) in [(queue(2, 1000), 1), (queue(10, 100), 50), (queue(10, 100), 1000)] {
        let first = now(queue.reserve(bytes)).unwrap().unwrap();
        let second = now(queue.reserve(bytes)).map(Result::unwrap);
        // An operation larger than the queue waits until the queue is empty.
        assert_eq!(second.is_none(), bytes == 1000);
        assert!(now(queue.reserve(bytes)).is_none());
        op(Some(first)).finish(Ok(()));
        assert!(now(queue.reserve(bytes)).is_some());
    }
}

#[test]
fn a_waiting_caller_gets_an_error_when_the_queue_stops() {
    let queue = queue(1, 1000);
    let _first = now(queue.reserve(1)).unwrap().unwrap();
    let mut second = pin!(queue.reserve(1));
    let mut context = Context::from_waker(Waker::noop());
    assert!(second.as_mut().poll(&mut context).is_pending());
    assert!(queue.stop(Stop::Closed));
    assert!(!queue.stop(Stop::Closed), "only the first stop counts");
    assert!(matches!(second.poll(&mut context), Poll::Ready(Err(Stop::Closed))));
}

#[test]
fn operations_gather_until_they_are_as_many_as_expected_or_time_is_up() {
    const LONG: Duration = Duration::from_secs(600);
    let queue = queue(10, 1000);
    queue.push(op(None));
    queue.gather(2, Duration::ZERO);
    thread::scope(|scope| {
        scope.spawn(|| queue.push(op(None)));
        queue.gather(2, LONG);
    });
    assert_eq!(queue.finish_batch(), 2);
    thread::scope(|scope| {
        scope.spawn(|| queue.close());
        queue.gather(3, LONG);
    });
}

#[test]
fn a_piggybacked_write_waits_for_all_earlier_operations() {
    let queue = queue(10, 1000);
    (0..3).for_each(|_| queue.push(op(None)));
    queue.piggyback(GroupId(1), write(7));
    let Taken::Batch(ops, piggybacked) = queue.take(false) else { panic!("a batch") };
    assert_eq!((ops.len(), piggybacked.len()), (2, 0), "the third operation is not taken yet");
    let Taken::Batch(ops, piggybacked) = queue.take(false) else { panic!("a batch") };
    assert_eq!((ops.len(), piggybacked.len()), (1, 1));
    assert!(matches!(queue.take(false), Taken::Nothing));
}

#[test]
fn closing_writes_what_waits_and_takes_nothing_new() {
    let queue = queue(10, 1000);
    queue.push(op(None));
    queue.piggyback(GroupId(1), write(7));
    queue.piggyback(GroupId(1), write(8));
    queue.close();
    queue.push(op(None));
    assert!(matches!(now(queue.reserve(1)), Some(Err(Stop::Closed))));
    let Taken::Batch(ops, piggybacked) = queue.take(true) else { panic!("a batch") };
    assert_eq!((ops.len(), piggybacked.len()), (1, 1));
    queue.piggyback(GroupId(2), write(9));
    assert!(matches!(queue.take(true), Taken::Closing(piggybacked) if piggybacked.len() == 1));
}
