//! Verifies a state on several threads, while a start or an install waits for it.
//!
//! The threads take turns at ranges of whole partitions. They only find out whether there is a
//! problem. If so, [`View::verify`] describes it.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use disk::fault::OrFault;
use disk::{Environment, Fault};

use super::{RowTotals, VerifyReport, scan_rows, verify_other_tables, verify_totals};
use crate::data::verify_system::HistoryCheck;
use crate::format::key::KeyBounds;
use crate::overlay::RoTxn;
use crate::read::view::View;

/// The most threads, each of which has a read transaction.
pub(crate) const THREADS_MAX: u32 = 8;

/// A state gets one thread for each this many bytes.
const THREAD_BYTES: u64 = 16 << 20;

/// Enough ranges to keep all threads busy, although they differ in size.
const RANGES_MAX: u64 = 256;

/// The ranges of rows, and the index of the first that no thread has taken.
struct Ranges<'v> {
    bounds: Vec<KeyBounds<'v>>,
    next: AtomicUsize,
}

/// What one thread has found in its ranges.
struct Findings {
    report: VerifyReport,
    totals: RowTotals,
    history: HistoryCheck,
}

/// Does the same as [`View::expect_sound`] for a view of `environment`, which must have no writer.
pub(crate) fn expect_sound(view: &View, environment: &Environment) -> Result<(), Fault> {
    let cores = thread::available_parallelism().map_or(1, usize::from) as u64;
    let threads = (environment.used_bytes()? / THREAD_BYTES).min(cores).min(THREADS_MAX.into());
    if threads > 1 && is_sound(view, environment, threads)? {
        return Ok(());
    }
    view.expect_sound()
}

/// Whether [`View::verify`] would find no problem.
pub(crate) fn is_sound(
    view: &View,
    environment: &Environment,
    threads: u64,
) -> Result<bool, Fault> {
    let ranges = Ranges::new(view)?;
    let rows = &view.rows;
    let memtable = view.txn.memtable();
    let help = || {
        let txn = RoTxn::begin(environment)?.with_memtable(Arc::clone(memtable));
        ranges.scan(&View::new(txn, Arc::clone(rows)))
    };

    let mut report = VerifyReport::default();
    let findings: Vec<Findings> = thread::scope(|scope| {
        // The others do the work of a thread that cannot start.
        let start = |_| thread::Builder::new().name("verify".to_owned()).spawn_scoped(scope, help);
        let helpers: Vec<_> = (1..threads).flat_map(start).collect();
        let own = verify_other_tables(view, &mut report).and_then(|()| ranges.scan(view));
        let others = helpers.into_iter().map(|helper| helper.join().expect("checks do not panic"));
        others.chain([own]).collect::<Result<_, Fault>>()
    })?;

    let mut totals = RowTotals::default();
    let mut history = 0;
    for found in &findings {
        let HistoryCheck::Digest(digest) = found.history else { unreachable!("it began as one") };
        history ^= digest;
        totals.blobs += found.totals.blobs;
        totals.indexed += found.totals.indexed;
    }
    verify_totals(view, &totals, &mut report)?;
    Ok(history == 0 && report.is_sound() && findings.iter().all(|found| found.report.is_sound()))
}

impl<'v> Ranges<'v> {
    /// Splits the rows at the keys of counts. The ranges cover all keys even if those are damaged.
    fn new(view: &'v View) -> Result<Self, Fault> {
        let counts = view.tables.counts;
        let partitions = counts.len(&view.txn).or_fault("verify counts", view.path())?;
        let step = usize::try_from(partitions / RANGES_MAX + 1).unwrap_or(usize::MAX);

        let mut bounds = Vec::new();
        let mut start = Bound::Unbounded;
        for found in counts.iter(&view.txn).or_fault("verify counts", view.path())?.step_by(step) {
            let (key, _) = found.or_fault("verify counts", view.path())?;
            bounds.push((start, Bound::Excluded(key)));
            start = Bound::Included(key);
        }
        bounds.push((start, Bound::Unbounded));
        Ok(Self { bounds, next: AtomicUsize::new(0) })
    }

    /// Verifies ranges until none is left.
    fn scan(&self, view: &View) -> Result<Findings, Fault> {
        let mut report = VerifyReport::default();
        let mut totals = RowTotals::default();
        let mut history = HistoryCheck::Digest(0);
        while let Some(keys) = self.bounds.get(self.next.fetch_add(1, Ordering::Relaxed)) {
            let found = scan_rows(view, keys, &mut history, &mut report)?;
            totals.blobs += found.blobs;
            totals.indexed += found.indexed;
        }
        Ok(Findings { report, totals, history })
    }
}
