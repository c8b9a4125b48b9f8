//! Collects log entries, so that many share one LMDB transaction.
//!
//! A transaction writes every page that it touches, so a large one costs less per entry. Entries
//! are applied in an open transaction: immediately on a leader, which must respond to clients, and
//! every [`APPLY_INTERVAL`] on a follower. The transaction is committed when a reader needs it,
//! when it grows large, or when its time limit expires.
//!
//! # Invariants
//!
//! * G5: entries are applied in log order, whether or not a caller waits for them.
//!
//! # Limits
//!
//! At most [`PENDING_BYTES_MAX`] are uncommitted, so that a reader never waits long.
//!
//! # Not here
//!
//! The backlog is not durable. After a restart, pending entries are replayed from the log.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::{CommandResults, GroupId};
use disk::Fault;
use openraft::EntryPayload;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::thread::{Apply, Done, Message, ResultsCallback};
use super::{Entry, Store};

/// The longest time that a transaction stays open on a follower. In a busy group, most written
/// pages then hold several changed rows.
const FOLLOWER_COMMIT_MAX: Duration = Duration::from_secs(4);

/// The longest time that a transaction stays open on a leader. It is shorter, because clients wait
/// for their responses during the commit.
const LEADER_COMMIT_MAX: Duration = Duration::from_millis(300);

/// How often a follower applies pending entries. Applying several seconds of work at once would
/// starve other threads.
pub(super) const APPLY_INTERVAL: Duration = Duration::from_millis(50);

/// The payload size that forces a commit: about forty thousand small writes.
const PENDING_BYTES_MAX: usize = 8 << 20;

/// A payload of the map size divided by this number also forces a commit. A small command changes
/// several pages, and the changed pages need space next to the old ones.
const MAP_PARTS: usize = 2048;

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

/// The entries received since the last commit was requested.
#[derive(Default)]
struct Pending {
    /// The entries that have not been sent to the state thread yet.
    entries: Vec<Entry>,
    /// The index of the first uncommitted entry, whether or not it was sent.
    first: Option<u64>,
    /// The payload bytes of all uncommitted entries.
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
        let push = |pending: &mut Pending| self.push(pending, entries, LEADER_COMMIT_MAX);
        self.submit(Some(Box::new(on_results)), push).await
    }

    /// Queues entries whose results no caller waits for, and applies them soon.
    pub async fn apply_soon(&self, entries: Vec<Entry>) -> Result<(), Fault> {
        self.shared.health.check()?;
        let is_due = self.push(&mut self.backlog.pending.lock(), entries, self.follower_delay());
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

    /// While callers wait for the state thread, returns a number that changes with each entry or
    /// commit that it finishes.
    pub fn progress(&self) -> Option<u64> {
        self.shared.work.progress()
    }

    /// Applies and commits all received entries, and waits until they are visible.
    pub async fn settle(&self) -> Result<(), Fault> {
        self.submit(None, |_| true).await
    }

    /// Adds entries. Returns whether to commit now; if not, a timer is running.
    fn push(&self, pending: &mut Pending, entries: Vec<Entry>, delay: Duration) -> bool {
        pending.first = pending.first.or(entries.first().map(|entry| entry.log_id.index));
        pending.bytes += entries.iter().map(payload_bytes).sum::<usize>();
        pending.entries.extend(entries);
        // A reader that has caught up will probably want the next entry too.
        let wanted = self.backlog.wanted.load(Ordering::Acquire) + 1;
        let bytes_max = PENDING_BYTES_MAX.min(self.shared.options.map_bytes / MAP_PARTS);
        let is_due = pending.bytes >= bytes_max
            || pending.first.is_some_and(|first| first <= wanted)
            // This node itself waits for the meta group's decisions.
            || self.group() == GroupId::META;
        if !is_due && !std::mem::replace(&mut pending.has_timer, true) {
            tokio::spawn(self.clone().commit_within(delay));
        }
        is_due
    }

    async fn commit_within(self, delay: Duration) {
        let end = Instant::now() + delay;
        let mut is_due = false;
        // Release a closed store immediately, so that its files can be deleted.
        while !is_due && !self.shared.health.is_closing() {
            let next = end.min(Instant::now() + APPLY_INTERVAL);
            let reader_arrived =
                timeout_at(next, self.backlog.reader_arrived.notified()).await.is_ok();
            is_due = reader_arrived || next == end;
            let has_work = {
                let mut pending = self.backlog.pending.lock();
                pending.has_timer = !is_due;
                if is_due { pending.first.is_some() } else { !pending.entries.is_empty() }
            };
            if has_work {
                // A fault is reported to the store's owner, and to the next caller.
                let _reported = self.submit(None, |_| is_due).await;
            }
        }
    }

    /// Returns how long a follower delays a commit. The delay is at least half of
    /// [`FOLLOWER_COMMIT_MAX`], and varies by node and group, because these commits are slow and
    /// must not coincide on all nodes.
    fn follower_delay(&self) -> Duration {
        let [chance, ..] = self.shared.options.incarnation.0;
        let share = (u32::from(chance) + 89 * (self.group().0 % 256)) % 256;
        FOLLOWER_COMMIT_MAX / 2 + FOLLOWER_COMMIT_MAX / 2 * share / 256
    }

    /// Sends the pending entries to the state thread, and waits until it has processed them and all
    /// earlier messages. `prepare` may add entries, and returns whether to commit.
    async fn submit(
        &self,
        on_results: Option<ResultsCallback>,
        prepare: impl FnOnce(&mut Pending) -> bool,
    ) -> Result<(), Fault> {
        let _pending = self.shared.work.begin();
        let last = || last_index(&self.backlog.pending.lock().entries);
        self.mailbox.wait_for_disk(last, &self.shared).await?;
        let slot = self.mailbox.reserve(&self.shared).await?;
        let (done, applied) = Done::new();
        {
            let mut pending = self.backlog.pending.lock();
            let commit = prepare(&mut pending);
            if commit {
                (pending.first, pending.bytes) = (None, 0);
            }
            let entries = std::mem::take(&mut pending.entries);
            slot.send(Message::Apply(Apply { entries, on_results, commit, done }));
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
