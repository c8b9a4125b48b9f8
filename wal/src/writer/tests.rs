//! Tests the writer's batching, its completion order, and its behavior after a fault.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::flushed::{Reached, WaitResult};
use crate::options::Options;
use crate::queue::Owner;
use crate::store::{FailingStore, Failure, MemoryStore, Visit};

/// A writer without a thread, with the results of its callbacks in order.
struct Bench {
    writer: Writer,
    shared: Arc<Shared>,
    results: Arc<Mutex<Vec<String>>>,
    faults: Arc<AtomicUsize>,
}

impl Bench {
    fn new(store: impl Store, options: Options) -> Self {
        let faults = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&faults);
        let shared = Arc::new(Shared {
            store: Arc::new(store),
            queue: Queue::new(&options),
            watermarks: Mutex::default(),
            sync: DurationHistogram::default(),
            slow_syncs: Mutex::default(),
            entries: SizeHistogram::default(),
            stays_unclean: false.into(),
            on_fault: Box::new(move |_fault| {
                let _earlier = counted.fetch_add(1, Ordering::SeqCst);
            }),
        });
        let writer = Writer::new(Arc::clone(&shared), options.purge_slice);
        Self { writer, shared, results: Arc::default(), faults }
    }

    fn owner(&self, gid: u32) -> Arc<Owner> {
        let gid = GroupId(gid);
        let watermark = self.shared.watermarks.lock().entry(gid).or_default().clone();
        Arc::new(Owner { gid, watermark })
    }

    /// Pushes an entry whose callback records its result and all watermarks.
    fn push(&self, owner: &Arc<Owner>, index: u64) {
        let results = Arc::clone(&self.results);
        let shared = Arc::clone(&self.shared);
        let gid = owner.gid;
        let done = move |result: std::io::Result<()>| {
            let watermarks: Vec<_> =
                shared.watermarks.lock().values().map(|watermark| watermark.index()).collect();
            let verdict = if result.is_ok() { "ok" } else { "failed" };
            results.lock().push(format!("{gid}:{index} {verdict} {watermarks:?}"));
        };
        let key = Key::entry(gid, index);
        self.shared.queue.push(Op {
            ends_sweep: false,
            owner: Arc::clone(owner),
            changes: vec![Change::Put { table: Table::Log, key, record: Bytes::new() }],
            bytes: 10,
            reached: Some(Reached { epoch: 0, index: Some(index) }),
            sweep: None,
            done: Some(Box::new(done)),
            permit: None,
        });
    }

    fn results(&self) -> Vec<String> {
        std::mem::take(&mut self.results.lock())
    }
}

#[test]
fn callbacks_come_in_order_after_all_marks_of_their_batch() {
    let mut bench = Bench::new(MemoryStore::new(), Options { batch_ops: 3, ..Options::default() });
    let (one, two) = (bench.owner(1), bench.owner(2));
    bench.push(&one, 0);
    bench.push(&two, 0);
    bench.push(&one, 1);
    bench.push(&two, 1);
    assert_eq!(bench.writer.turn(false), Turn::Worked);
    let watermarks = "[Some(1), Some(0)]";
    assert_eq!(
        bench.results(),
        ["1:0 ok", "2:0 ok", "1:1 ok"].map(|it| format!("{it} {watermarks}"))
    );
    assert_eq!(bench.writer.turn(false), Turn::Worked);
    assert_eq!(bench.results(), ["2:1 ok [Some(1), Some(1)]"]);
    assert_eq!(bench.writer.turn(false), Turn::Idle);
    let Shared { sync, entries, .. } = &*bench.shared;
    assert_eq!((sync.read().count, entries.read().count), (2, 2));
    assert_eq!(entries.read().sum, 4.0, "three entries and one");
}

#[test]
fn arrivals_during_the_first_sync_after_a_pause_are_awaited_next_time() {
    // The second operation is still queued when the first is synced.
    let mut bench = Bench::new(MemoryStore::new(), Options { batch_ops: 1, ..Options::default() });
    let owner = bench.owner(1);
    (0..2).for_each(|index| bench.push(&owner, index));
    let mut expected_after_a_turn = || {
        assert_eq!(bench.writer.turn(false), Turn::Worked);
        bench.writer.together
    };
    assert_eq!([expected_after_a_turn(), expected_after_a_turn()], [2, 2]);
    bench.push(&owner, 2);
    assert_eq!(bench.writer.turn(false), Turn::Worked);
    assert_eq!(bench.writer.together, 1);
}

#[test]
fn a_failed_batch_fails_itself_and_all_that_follows_once() {
    for failure in [Failure::Lost, Failure::Kept] {
        let store = FailingStore::new(Arc::new(MemoryStore::new()), 2, failure);
        let mut bench = Bench::new(store, Options { batch_ops: 2, ..Options::default() });
        let owner = bench.owner(1);
        (0..5).for_each(|index| bench.push(&owner, index));
        while bench.writer.turn(false) != Turn::Over {}
        bench.push(&owner, 5);
        let verdicts = ["0 ok", "1 ok", "2 failed", "3 failed", "4 failed", "5 failed"];
        let results = verdicts.map(|verdict| format!("1:{verdict} [Some(1)]"));
        assert_eq!(bench.results(), results, "{failure:?}");
        assert_eq!(bench.faults.load(Ordering::SeqCst), 1);
        let flushed = &owner.watermark;
        assert_eq!(flushed.wait_until(2, Duration::from_secs(60)), WaitResult::Stopped);
    }
}

#[test]
fn a_batch_ends_before_the_operation_that_would_make_it_too_large() {
    let options = Options { batch_bytes: 25, ..Options::default() };
    let mut bench = Bench::new(MemoryStore::new(), options);
    let owner = bench.owner(1);
    (0..3).for_each(|index| bench.push(&owner, index));
    bench.writer.turn(false);
    assert_eq!(bench.results().len(), 2);
    bench.writer.turn(false);
    assert_eq!(bench.results().len(), 1);
}

#[test]
fn groups_take_turns_with_their_slices() {
    let store = MemoryStore::new();
    let options = Options { purge_slice: 1, ..Options::default() };
    let mut bench = Bench::new(store.clone(), options);
    for gid in [1, 2] {
        let owner = bench.owner(gid);
        (0..3).for_each(|index| bench.push(&owner, index));
        let op = Op { sweep: Some(0..=1), ..Op::empty(owner) };
        bench.shared.queue.push(op);
    }
    let left = || {
        let mut left = Vec::new();
        let (from, to) = (Key::entry(GroupId(0), 0), Key::entry(GroupId(9), 0));
        let mut visit = |key: &[u8], _record: &[u8]| {
            left.extend(crate::key::parse_entry(key).map(|(gid, index)| (gid.0, index)));
            Ok(ControlFlow::Continue(()))
        };
        store.scan(Table::Log, &from, &to, &mut visit).unwrap();
        left
    };
    bench.writer.turn(false);
    assert_eq!(left().len(), 6);
    bench.writer.turn(false);
    bench.writer.turn(false);
    assert_eq!(left(), [(1, 1), (1, 2), (2, 1), (2, 2)]);
    while bench.writer.turn(false) == Turn::Worked {}
    assert_eq!(left(), [(1, 2), (2, 2)]);
}

#[test]
fn a_panic_of_the_writer_is_a_fault_and_no_caller_hangs() {
    let bench = Bench::new(Panics, Options::default());
    let owner = bench.owner(1);
    bench.push(&owner, 0);
    let shared = Arc::clone(&bench.shared);
    let writer = thread::spawn(move || bench.writer.run());
    assert!(writer.join().is_err());
    assert!(matches!(shared.queue.stopped(), Some(Stop::Faulted(_))));
    assert_eq!(bench.faults.load(Ordering::SeqCst), 1);
    let flushed = &owner.watermark;
    assert_eq!(flushed.wait_until(0, Duration::from_secs(60)), WaitResult::Stopped);
}

/// A store that breaks an invariant.
struct Panics;

impl Store for Panics {
    fn path(&self) -> &Path {
        Path::new("(panics)")
    }

    fn apply(&self, _changes: &[Change]) -> Result<(), Fault> {
        panic!("an invariant is broken")
    }

    fn get(&self, _table: Table, _key: &Key) -> Result<Option<Bytes>, Fault> {
        Ok(None)
    }

    fn scan(&self, _: Table, _: &Key, _: &Key, _: &mut Visit<'_>) -> Result<(), Fault> {
        Ok(())
    }

    fn usage(&self) -> Result<disk::FileUsage, Fault> {
        Ok(disk::FileUsage::default())
    }

    fn close(&self, _timeout: Duration) -> bool {
        true
    }
}
