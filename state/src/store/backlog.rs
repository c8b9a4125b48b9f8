//! Decides when log entries are applied, become visible, and become durable.
//!
//! Each of these steps costs less per entry if many share it. A leader applies entries at once,
//! because it must respond to clients, and a follower every [`APPLY_INTERVAL`]. They are visible
//! after that interval, or when a reader needs them. A checkpoint starts within
//! [`CHECKPOINT_INTERVAL`], or on request.
//!
//! # Invariants
//!
//! * G5: entries are applied in log order, whether or not a caller waits for them.
//!
//! # Limits
//!
//! At most [`PENDING_BYTES_MAX`] wait to be applied, so that a reader never waits long.
//!
//! # Not here
//!
//! The backlog is not durable. After a restart, pending entries are replayed from the log.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::{CommandResults, GroupId};
use disk::Fault;
use openraft::EntryPayload;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::thread::{Apply, Done, Message, ResultsCallback};
use super::{Entry, Store};

/// The longest time from an entry until its checkpoint starts. In a busy group, most written pages
/// then hold several changed rows.
pub(super) const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(4);

/// How often a follower applies pending entries. Applying several seconds of work at once would
/// starve other threads.
pub(super) const APPLY_INTERVAL: Duration = Duration::from_millis(50);

/// The payload size at which entries are applied without delay.
const PENDING_BYTES_MAX: usize = 2 << 20;

/// The entries of one group that are not visible yet.
#[derive(Default)]
pub(super) struct Backlog {
    /// Entries are removed and sent to the state thread under this lock, so they stay in order
    /// (G5).
    pending: Mutex<Pending>,
    /// The highest index that a reader has requested.
    wanted: AtomicU64,
    reader_arrived: Notify,
}

/// The entries received since the state thread was last told to publish.
#[derive(Default)]
struct Pending {
    /// The entries that have not been sent to the state thread yet.
    entries: Vec<Entry>,
    /// The index of the first unpublished entry, whether or not it was sent.
    first: Option<u64>,
    /// The index of the last entry that was ever received.
    last: Option<u64>,
    /// The payload bytes of `entries`.
    bytes: usize,
    has_timer: bool,
}

impl Store {
    /// Applies entries in order, and calls `on_results` with one list of results per entry.
    ///
    /// In a data group, the callback runs before the entries are visible. That is safe, because a
    /// read waits for the applied position. In the meta group, it runs after they are visible.
    ///
    /// Returns when the entries are applied, or with the store's fault.
    pub async fn apply(
        &self,
        entries: Vec<Entry>,
        on_results: impl FnOnce(Vec<CommandResults>) + Send + 'static,
    ) -> Result<(), Fault> {
        let requested = entries.len();
        let on_results = move |mut results: Vec<CommandResults>| {
            on_results(results.split_off(results.len() - requested))
        };
        let _pending = self.shared.work.begin();
        self.mailbox.wait_for_disk(|| last_index(&entries), &self.shared).await?;
        let push = |pending: &mut Pending| self.push(pending, entries);
        self.submit(Some(Box::new(on_results)), None, push).await
    }

    /// Queues entries whose results no caller waits for, and applies them soon.
    pub async fn apply_soon(&self, entries: Vec<Entry>) -> Result<(), Fault> {
        self.shared.health.check()?;
        let is_due = self.push(&mut self.backlog.pending.lock(), entries);
        if is_due {
            self.settle().await?;
        }
        Ok(())
    }

    /// Makes the entries up to `index` visible without delay, now or as soon as they arrive.
    pub fn want(&self, index: u64) {
        self.backlog.wanted.fetch_max(index, Ordering::AcqRel);
        if !self.shared.applied.borrow().covers(index) {
            self.backlog.reader_arrived.notify_one();
        }
    }

    /// Returns the highest index that was passed to [`want`](Self::want).
    pub fn wanted(&self) -> u64 {
        self.backlog.wanted.load(Ordering::Acquire)
    }

    /// While callers wait for the state thread, returns a number that changes with each entry that
    /// it finishes, and as the checkpoint advances that it may be waiting for.
    pub fn progress(&self) -> Option<u64> {
        Some(self.shared.work.progress()? + self.checkpoint_progress().unwrap_or(0))
    }

    /// While a checkpoint is being written, returns a number that changes as it advances.
    pub fn checkpoint_progress(&self) -> Option<u64> {
        self.shared.checkpointer.progress()
    }

    /// Applies all received entries, and waits until they are visible.
    pub async fn settle(&self) -> Result<(), Fault> {
        self.submit(None, None, |_| true).await
    }

    /// Applies all received entries, and waits until they are durable. Fails without stopping the
    /// store if the disk is too full for that.
    pub async fn checkpoint(&self) -> Result<(), Fault> {
        let goal = self.backlog.pending.lock().last;
        let mut durable = self.shared.checkpointer.durable.subscribe();
        while self.checkpoint_index() < goal {
            if self.shared.checkpointer.waits_for_space() {
                let full = io::ErrorKind::StorageFull.into();
                return Err(Fault::io("write checkpoint", self.directory(), full));
            }
            self.submit(None, goal, |_| true).await?;
            let _durable_or_not = timeout(APPLY_INTERVAL, durable.changed()).await;
        }
        Ok(())
    }

    /// Adds entries. Returns whether to publish them now; if not, the timer will.
    fn push(&self, pending: &mut Pending, entries: Vec<Entry>) -> bool {
        pending.first = pending.first.or(entries.first().map(|entry| entry.log_id.index));
        pending.last = last_index(&entries).or(pending.last);
        pending.bytes += entries.iter().map(payload_bytes).sum::<usize>();
        pending.entries.extend(entries);
        // This node itself waits for the meta group's decisions, which are durable once visible.
        if self.group() == GroupId::META {
            return true;
        }

        if !std::mem::replace(&mut pending.has_timer, true) {
            tokio::spawn(self.clone().run_timer());
        }
        // A reader that has caught up will probably want the next entry too.
        let wanted = self.wanted() + 1;
        pending.bytes >= PENDING_BYTES_MAX || pending.first.is_some_and(|first| first <= wanted)
    }

    /// Publishes entries and requests checkpoints, until all received entries are durable.
    async fn run_timer(self) {
        let mut goal = None;
        let mut due_at = Instant::now();
        // Release a closed store immediately, so that its files can be deleted.
        while self.shared.health.check().is_ok() {
            if self.checkpoint_index() >= goal {
                let mut pending = self.backlog.pending.lock();
                if self.checkpoint_index() >= pending.last {
                    pending.has_timer = false;
                    return;
                }
                goal = pending.last;
                due_at = Instant::now() + self.checkpoint_delay();
            }

            let _woken_or_due =
                timeout(APPLY_INTERVAL, self.backlog.reader_arrived.notified()).await;
            let checkpoint = goal.filter(|_| Instant::now() >= due_at);
            if checkpoint.is_some() || self.backlog.pending.lock().first.is_some() {
                // A fault is reported to the store's owner, and to the next caller.
                let _reported = self.submit(None, checkpoint, |_| true).await;
            }
        }
    }

    /// Returns between three quarters and all of [`CHECKPOINT_INTERVAL`]. The delay varies by node
    /// and group, because checkpoints keep the disk busy and must not coincide on all nodes.
    fn checkpoint_delay(&self) -> Duration {
        let [chance, ..] = self.shared.options.incarnation.0;
        let share = (u32::from(chance) + 89 * (self.group().0 % 256)) % 256;
        CHECKPOINT_INTERVAL - CHECKPOINT_INTERVAL / 4 * share / 256
    }

    /// Sends the pending entries to the state thread, and waits until it has processed them and all
    /// earlier messages. `prepare` may add entries, and returns whether to publish them.
    async fn submit(
        &self,
        on_results: Option<ResultsCallback>,
        checkpoint: Option<u64>,
        prepare: impl FnOnce(&mut Pending) -> bool,
    ) -> Result<(), Fault> {
        let _pending = self.shared.work.begin();
        let last = || last_index(&self.backlog.pending.lock().entries);
        self.mailbox.wait_for_disk(last, &self.shared).await?;
        let slot = self.mailbox.reserve(&self.shared).await?;

        // Taking and sending the entries under one lock keeps them in log order. The slot is
        // reserved first, because that may wait.
        let (done, applied) = Done::new();
        {
            let mut pending = self.backlog.pending.lock();
            let publish = prepare(&mut pending);
            pending.first.take_if(|_| publish);
            pending.bytes = 0;
            let entries = std::mem::take(&mut pending.entries);
            slot.send(Message::Apply(Apply { entries, on_results, publish, checkpoint, done }));
        }

        applied.await.unwrap_or_else(|_| Err(self.shared.health.gone()))
    }
}

/// Returns the size of an entry's payload. Blank and membership entries count as 0.
pub fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

fn last_index(entries: &[Entry]) -> Option<u64> {
    entries.last().map(|entry| entry.log_id.index)
}
