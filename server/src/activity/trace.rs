//! Collects who sent one request, what it was about, and what it cost.
//!
//! The front end and the guard share the trace, and the last of them to drop it records it. A range
//! that is read in pages thus counts once, and a request counts even if its client has left.

use std::mem;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use api::activity::Totals;
use api::limits::{COLLECTION_NAME_BYTES_MAX, PRINCIPAL_NAME_BYTES_MAX};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::top::Labels;
use super::{Activity, Keys};
use crate::metrics::requests::{CLIENT_GONE, MISMATCH, NO_OP, OK};

/// A name with its kind. Nothing else limits the name in an operator's certificate.
const PRINCIPAL_BYTES_MAX: usize = "operator:".len() + PRINCIPAL_NAME_BYTES_MAX;

/// How often a stream adds to the totals, so that an event for many watchers takes no lock.
const STREAM_INTERVAL: Duration = Duration::from_secs(1);

/// One request, or one message of a stream. Each label keeps the first value that it is given.
#[derive(Debug)]
pub(crate) struct Trace {
    activity: Arc<Activity>,
    /// Held for an update only, and rarely contended.
    record: Mutex<Record>,
}

/// What is known about a request.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) api: &'static str,
    pub(super) code: &'static str,
    pub(super) labels: Labels,
    pub(super) keys: Keys,
    pub(super) totals: Totals,
    /// The number of calls that are running, and since when there have been any.
    running: Option<(usize, Instant)>,
}

/// Adds the time until it is dropped to its request. Calls that overlap count once.
#[must_use]
pub(crate) struct CallTimer<'t> {
    trace: &'t Trace,
}

/// Counts what a stream sends, under the labels of the request that opened it.
pub(crate) struct StreamTrace {
    activity: Arc<Activity>,
    labels: Labels,
    pending: Totals,
    next_flush: Instant,
}

impl Trace {
    /// Begins a request. `api` is its label in metrics.
    pub(crate) fn begin(activity: &Arc<Activity>, api: &'static str) -> Arc<Self> {
        let record = Record { api, code: CLIENT_GONE, ..Record::default() };
        Arc::new(Self { activity: Arc::clone(activity), record: Mutex::new(record) })
    }

    pub(crate) fn set_client(&self, address: IpAddr, principal: Option<&str>) {
        let labels = &mut self.record.lock().labels;
        labels.address = Some(address);
        labels.principal = principal.map(|name| cut(name, PRINCIPAL_BYTES_MAX));
    }

    /// Says what the request does. `op` may be [`NO_OP`], and `collection` may be empty.
    pub(crate) fn describe(&self, op: &'static str, collection: &str, keys: Keys) {
        let mut record = self.record.lock();
        record.set_op(op);
        if record.labels.collection.is_none() && !collection.is_empty() {
            record.labels.collection = Some(cut(collection, COLLECTION_NAME_BYTES_MAX));
        }
        if matches!(record.keys, Keys::Unknown) {
            record.keys = keys;
        }
    }

    /// Like [`Self::describe`], and starts timing a call to the service.
    pub(crate) fn call(&self, op: &'static str, collection: &str, keys: Keys) -> CallTimer<'_> {
        self.describe(op, collection, keys);
        self.timer()
    }

    pub(crate) fn timer(&self) -> CallTimer<'_> {
        let mut record = self.record.lock();
        let (calls, _) = record.running.get_or_insert_with(|| (0, Instant::now()));
        *calls += 1;
        CallTimer { trace: self }
    }

    pub(crate) fn add_rows(&self, rows: u64) {
        self.record.lock().totals.rows += rows;
    }

    pub(crate) fn add_bytes_in(&self, bytes: usize) {
        self.record.lock().totals.bytes_in += bytes as u64;
    }

    pub(crate) fn add_bytes_out(&self, bytes: usize) {
        self.record.lock().totals.bytes_out += bytes as u64;
    }

    /// Sets the result, and the operation of a request that has made no call.
    pub(crate) fn set_result(&self, op: &'static str, code: &'static str) {
        let mut record = self.record.lock();
        record.set_op(op);
        record.code = code;
    }

    /// Returns the trace of a stream that outlives this request.
    pub(crate) fn stream(&self) -> StreamTrace {
        StreamTrace {
            activity: Arc::clone(&self.activity),
            labels: self.record.lock().labels.clone(),
            pending: Totals::default(),
            next_flush: Instant::now(),
        }
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        let record = mem::take(self.record.get_mut());
        // Probes, monitoring and admin requests have neither an operation nor a result here.
        let is_for_data = record.labels.op.is_some() || record.code != CLIENT_GONE;
        if is_for_data && record.labels.address.is_some() {
            self.activity.record(record);
        }
    }
}

impl Record {
    pub(super) fn has_failed(&self) -> bool {
        !matches!(self.code, OK | MISMATCH)
    }

    fn set_op(&mut self, op: &'static str) {
        if self.labels.op.is_none() && op != NO_OP {
            self.labels.op = Some(op);
        }
    }
}

impl Drop for CallTimer<'_> {
    fn drop(&mut self) {
        let mut record = self.trace.record.lock();
        match record.running.take() {
            Some((1, since)) => record.totals.duration_ms += since.elapsed().as_secs_f64() * 1e3,
            others => record.running = others.map(|(calls, since)| (calls - 1, since)),
        }
    }
}

impl StreamTrace {
    /// Counts one message. It may show only with a later one, or at the stream's end.
    pub(crate) fn add(&mut self, rows: usize, bytes: usize) {
        self.pending.rows += rows as u64;
        self.pending.bytes_out += bytes as u64;

        let now = Instant::now();
        if self.has_pending() && now >= self.next_flush {
            self.next_flush = now + STREAM_INTERVAL;
            self.flush();
        }
    }

    fn has_pending(&self) -> bool {
        self.pending != Totals::default()
    }

    fn flush(&mut self) {
        self.activity.top.add(self.labels.clone(), Keys::Unknown, mem::take(&mut self.pending));
    }
}

impl Drop for StreamTrace {
    fn drop(&mut self) {
        if self.has_pending() {
            self.flush();
        }
    }
}

fn cut(name: &str, bytes_max: usize) -> String {
    let (head, _) = name.split_at(name.floor_char_boundary(bytes_max));
    head.to_owned()
}
