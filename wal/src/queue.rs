//! The queue of operations that wait for the writer.
//!
//! All groups share one FIFO queue, bounded in operations and in bytes. A caller first awaits a
//! [`Permit`]. It then changes memory and pushes without another await, so an operation that
//! has taken effect in memory cannot be overtaken or cancelled.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::flushed::{Flushed, Reached};
use crate::options::Options;
use crate::stop::Stop;
use crate::store::Change;

/// The waiting operations of all groups.
pub(crate) struct Queue {
    state: Mutex<QueueState>,
    arrived: Condvar,
    ops: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    queue_bytes: usize,
    batch_ops: usize,
    batch_bytes: usize,
}

/// Ownership of one group's log. The group cannot be reopened while a log, a reader or a queued
/// operation holds it.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(crate) gid: GroupId,
    pub(crate) watermark: Flushed,
}

/// A queued write for one group, with its completion callback.
pub(crate) struct Op {
    pub(crate) owner: Arc<Owner>,
    pub(crate) changes: Vec<Change>,
    /// The encoded size of the changes.
    pub(crate) bytes: usize,
    /// The group's watermark once this operation is durable.
    pub(crate) reached: Option<Reached>,
    /// Purged entries to delete later, in slices.
    pub(crate) sweep: Option<RangeInclusive<u64>>,
    /// Ends the deletion of purged entries, because their indices will be used again.
    pub(crate) ends_sweep: bool,
    pub(crate) done: Option<Done>,
    /// Held until the operation finishes, which bounds the memory of queued operations.
    pub(crate) permit: Option<Permit>,
}

/// A callback that the writer calls once with the result of an operation.
pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Reserved queue capacity for one operation.
pub(crate) struct Permit {
    _op: OwnedSemaphorePermit,
    _bytes: OwnedSemaphorePermit,
}

/// A write that joins the next batch but never causes one.
struct Piggyback {
    change: Change,
    /// The number of operations pushed before this write. It must not be durable before they are.
    after: u64,
}

#[derive(Default)]
struct QueueState {
    ops: VecDeque<Op>,
    piggybacked: BTreeMap<GroupId, Piggyback>,
    pushed: u64,
    taken: u64,
    written: u64,
    phase: Phase,
}

#[derive(Default)]
enum Phase {
    #[default]
    Open,
    /// Queued operations are still written, but new ones are rejected.
    Closing,
    Stopped(Stop),
}

/// The result of [`Queue::take`].
pub(crate) enum Taken {
    /// Operations in order, and the writes piggybacked on them.
    Batch(Vec<Op>, Vec<Change>),
    /// The queue is empty.
    Nothing,
    /// The queue is closed and empty. These piggybacked writes go with the shutdown marker.
    Closing(Vec<Change>),
    /// The queue has stopped. These operations must fail without being written.
    Stopped(Stop, Vec<Op>),
}

impl Queue {
    pub(crate) fn new(options: &Options) -> Self {
        // A semaphore hands out at most a u32 of permits at once.
        let queue_bytes = options.queue_bytes.clamp(1, u32::MAX as usize);
        Self {
            state: Mutex::default(),
            arrived: Condvar::new(),
            ops: Arc::new(Semaphore::new(options.queue_ops.clamp(1, Semaphore::MAX_PERMITS))),
            bytes: Arc::new(Semaphore::new(queue_bytes)),
            queue_bytes,
            batch_ops: options.batch_ops.max(1),
            batch_bytes: options.batch_bytes.max(1),
        }
    }

    /// Waits until the queue has space for an operation of this size. One that is larger than
    /// the whole queue waits until the queue is empty.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<Permit, Stop> {
        let bytes = u32::try_from(bytes.clamp(1, self.queue_bytes)).unwrap_or(u32::MAX);
        let stopped = |_closed| self.stopped().unwrap_or(Stop::Closed);
        let op = Arc::clone(&self.ops).acquire_owned().await.map_err(stopped)?;
        let bytes = Arc::clone(&self.bytes).acquire_many_owned(bytes).await.map_err(stopped)?;
        Ok(Permit { _op: op, _bytes: bytes })
    }

    /// Enqueues the operation. If the queue is closing or stopped, the operation fails immediately.
    pub(crate) fn push(&self, op: Op) {
        let mut state = self.state.lock();
        if let Phase::Open = state.phase {
            state.ops.push_back(op);
            state.pushed += 1;
            drop(state);
            self.arrived.notify_one();
            return;
        }
        let stop = state.phase.stop().unwrap_or(Stop::Closed);
        drop(state);
        op.finish(Err(stop.into()));
    }

    /// Adds a write to the first batch that leaves no earlier operation behind (W9). A later
    /// piggybacked write of the same group replaces it.
    pub(crate) fn piggyback(&self, gid: GroupId, change: Change) {
        let mut state = self.state.lock();
        let after = state.pushed;
        state.piggybacked.insert(gid, Piggyback { change, after });
    }

    /// Waits for one operation, and then for at most `timeout` until `many` are queued.
    pub(crate) fn gather(&self, many: usize, timeout: Duration) {
        let mut state = self.state.lock();
        let fewer = |many| {
            move |state: &mut QueueState| {
                matches!(state.phase, Phase::Open) && state.ops.len() < many
            }
        };
        self.arrived.wait_while(&mut state, fewer(1));
        let _late = self.arrived.wait_while_for(&mut state, fewer(many), timeout);
    }

    /// Records that the last batch is written. Returns the number of queued operations.
    pub(crate) fn finish_batch(&self) -> usize {
        let mut state = self.state.lock();
        state.written = state.taken;
        state.ops.len()
    }

    /// Returns the number of written operations, if others are queued or being written.
    pub(crate) fn progress(&self) -> Option<u64> {
        let state = self.state.lock();
        (state.pushed > state.written).then_some(state.written)
    }

    /// Takes the next batch, in order. If `wait` is set, blocks while the queue is open and empty.
    pub(crate) fn take(&self, wait: bool) -> Taken {
        let mut state = self.state.lock();
        loop {
            match &state.phase {
                Phase::Stopped(stop) => {
                    let stop = stop.clone();
                    return Taken::Stopped(stop, mem::take(&mut state.ops).into());
                }
                Phase::Open | Phase::Closing if !state.ops.is_empty() => {
                    let ops = self.drain(&mut state);
                    return Taken::Batch(ops, state.take_piggybacked());
                }
                Phase::Closing => return Taken::Closing(state.take_piggybacked()),
                Phase::Open if wait => self.arrived.wait(&mut state),
                Phase::Open => return Taken::Nothing,
            }
        }
    }

    fn drain(&self, state: &mut QueueState) -> Vec<Op> {
        let mut bytes = 0;
        let mut fits = 0;
        for op in state.ops.iter().take(self.batch_ops) {
            bytes += op.bytes;
            if fits > 0 && bytes > self.batch_bytes {
                break;
            }
            fits += 1;
        }
        assert!(fits > 0, "a non-empty queue yields a non-empty batch");
        state.taken += fits as u64;
        state.ops.drain(..fits).collect()
    }

    /// Rejects new operations from now on. Queued operations are still written.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        if let Phase::Open = state.phase {
            state.phase = Phase::Closing;
        }
        drop(state);
        self.wake();
    }

    /// Rejects new operations and stops writing queued ones. Returns whether this call was the
    /// first to stop the queue.
    pub(crate) fn stop(&self, stop: Stop) -> bool {
        let mut state = self.state.lock();
        let first = !matches!(state.phase, Phase::Stopped(_));
        if first {
            state.phase = Phase::Stopped(stop);
        }
        drop(state);
        self.wake();
        first
    }

    /// Returns why the queue rejects operations, or `None` if it is open.
    pub(crate) fn stopped(&self) -> Option<Stop> {
        self.state.lock().phase.stop()
    }

    fn wake(&self) {
        self.ops.close();
        self.bytes.close();
        self.arrived.notify_all();
    }
}

impl QueueState {
    /// Takes the piggybacked writes whose preceding operations have all been taken.
    fn take_piggybacked(&mut self) -> Vec<Change> {
        let taken = self.taken;
        let ready = self.piggybacked.extract_if(.., |_, write| write.after <= taken);
        ready.map(|(_, write)| write.change).collect()
    }
}

impl Phase {
    fn stop(&self) -> Option<Stop> {
        match self {
            Self::Open => None,
            Self::Closing => Some(Stop::Closed),
            Self::Stopped(stop) => Some(stop.clone()),
        }
    }
}

impl Op {
    /// Creates an operation without changes or a callback.
    pub(crate) fn empty(owner: Arc<Owner>) -> Self {
        let changes = Vec::new();
        Self {
            owner,
            changes,
            bytes: 0,
            reached: None,
            sweep: None,
            ends_sweep: false,
            done: None,
            permit: None,
        }
    }

    /// Releases the permit and runs the callback.
    pub(crate) fn finish(self, result: io::Result<()>) {
        // Release these first, so that the notified caller can reopen the group immediately.
        drop((self.permit, self.owner));
        if let Some(done) = self.done {
            done(result);
        }
    }
}

#[cfg(test)]
mod tests;
