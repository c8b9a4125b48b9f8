//! Implements openraft's log storage for one group.
//!
//! Every call takes effect in memory, where readers see it, and is then queued for the writer,
//! with no await in between. Calls that must be durable on return then wait for the writer.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use api::GroupId;
use failpoints::{CrashPoint, InjectedBug};
use openraft::alias::{LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftTypeConfig};
use tokio::sync::oneshot;

use crate::codec::Codec;
use crate::fact;
use crate::flushed::{Flushed, Reached};
use crate::group::Group;
use crate::key::Fact;
use crate::queue::{Done, Op, Permit};
use crate::reader::LogReader;
use crate::record;
use crate::stop::Stop;
use crate::store::{Change, Table};
use crate::tail::SizedEntry;

/// The bytes that an operation without entries counts against the queue's limit.
const OP_BYTES: usize = 64;

/// The durable log and vote of one group. It has a single owner, and any number of readers.
pub struct Log<C: RaftTypeConfig, K> {
    pub(crate) group: Arc<Group<C, K>>,
}

impl<C, K> Log<C, K>
where
    C: RaftTypeConfig<Entry: Clone>,
    K: Codec<C>,
{
    /// Returns the id of the log's group.
    pub fn gid(&self) -> GroupId {
        self.group.owner.gid
    }

    /// Returns a new reader of this log.
    pub fn reader(&self) -> LogReader<C, K> {
        LogReader { group: Arc::clone(&self.group) }
    }

    /// Returns a handle to this log's watermark.
    pub fn flushed(&self) -> Flushed {
        self.group.owner.watermark.clone()
    }

    async fn reserve(&self, bytes: usize) -> Result<Permit, Stop> {
        self.group.inner.shared.queue.reserve(bytes).await
    }

    fn op(&self, changes: Vec<Change>, permit: Permit) -> Op {
        let owner = Arc::clone(&self.group.owner);
        Op { changes, bytes: OP_BYTES, permit: Some(permit), ..Op::empty(owner) }
    }

    fn push(&self, op: Op) {
        self.group.inner.shared.queue.push(op);
    }

    /// Pushes the operation and waits until it is durable.
    async fn push_and_wait(&self, op: Op) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        let notify: Done = Box::new(move |result| {
            // The caller may have been cancelled, which does not affect the operation.
            let _gone = done.send(result);
        });
        self.push(Op { done: Some(notify), ..op });
        // The callback is only dropped without a result if the writer panicked.
        let stopped = |_dropped| self.group.inner.shared.queue.stopped().unwrap_or(Stop::Closed);
        durable.await.map_err(stopped)?
    }

    /// Encodes an entry. Returns the entry with its size for the tail, and the write to store it.
    fn seal(&self, entry: C::Entry) -> (SizedEntry<C::Entry>, Change) {
        let codec = &self.group.codec;
        let key = self.group.entry_key(entry.index());
        let record =
            record::seal(&key, codec.size(&entry), |body| codec.encode_entry(&entry, body));
        (SizedEntry { bytes: record.len(), entry }, Change::Put { table: Table::Log, key, record })
    }
}

impl<C, K> RaftLogStorage<C> for Log<C, K>
where
    C: RaftTypeConfig<Entry: Clone>,
    K: Codec<C>,
{
    type LogReader = LogReader<C, K>;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        let span = self.group.span.read();
        Ok(LogState { last_purged_log_id: span.purged.clone(), last_log_id: span.last.clone() })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.reader()
    }

    /// Returns once the vote, and every operation accepted before it, is durable.
    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
        let permit = self.reserve(OP_BYTES).await?;
        let change = fact::save_vote(self.gid(), &self.group.codec, vote);
        self.group.span.write().set_vote(vote.clone());
        let op = self.op(vec![change], permit);
        CrashPoint::VoteSaving.reached();
        if InjectedBug::VoteBeforeSync.is_active() {
            self.push(op);
            return Ok(());
        }
        self.push_and_wait(op).await?;
        CrashPoint::VoteSaved.reached();
        Ok(())
    }

    /// Never waits and never causes a sync: the record is piggybacked on the next batch of any
    /// group, no earlier than the entry it names. A crash may lose the newest ones; a restarted
    /// replica then learns the commit index from its leader, as it would without this record.
    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        if self.group.span.write().commit(&committed) {
            let gid = self.gid();
            let change = fact::save_log_id(gid, &self.group.codec, Fact::Committed, &committed);
            self.group.inner.shared.queue.piggyback(gid, change);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<C>>> {
        Ok(self.group.span.read().committed.clone())
    }

    /// Returns once the entries are readable, and runs the callback once they are durable. Only
    /// waits if the queue is full.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (entries, changes): (Vec<_>, _) =
            entries.into_iter().map(|entry| self.seal(entry)).unzip();
        let bytes = OP_BYTES + entries.iter().map(|sized| sized.bytes).sum::<usize>();
        let permit = self.reserve(bytes).await?;
        self.group.appended_bytes.fetch_add(bytes as u64, Ordering::Relaxed);

        let last = entries.last().map(|sized| sized.entry.index());
        let epoch = self.group.accept(entries);
        let reached = last.map(|index| Reached { epoch, index: Some(index) });
        let done: Done = Box::new(move |result| callback.io_completed(result));
        self.push(Op { bytes, reached, done: Some(done), ..self.op(changes, permit) });
        Ok(())
    }

    /// Returns once the truncation is durable. Otherwise a crash could bring the entries back after
    /// the state machine has applied their replacements.
    async fn truncate_after(&mut self, last_log_id: Option<LogIdOf<C>>) -> io::Result<()> {
        let permit = self.reserve(OP_BYTES).await?;
        let cut = self.group.cut(last_log_id.as_ref());
        let Some((from, reached)) = cut else { return Ok(()) };
        let from = self.group.entry_key(from);
        let to = self.group.entry_key(u64::MAX);
        let change = Change::Delete { table: Table::Log, from, to };
        let op = Op { reached: Some(reached), ..self.op(vec![change], permit) };
        CrashPoint::TailCutting.reached();
        self.push_and_wait(op).await?;
        CrashPoint::TailCut.reached();
        Ok(())
    }

    /// Returns without waiting for the disk. The purged log id is durable before the first entry is
    /// deleted, so a crash can only leave entries that are never read. They are deleted when the
    /// group is opened again.
    async fn purge(&mut self, log_id: LogIdOf<C>) -> io::Result<()> {
        let permit = self.reserve(OP_BYTES).await?;
        let change = fact::save_log_id(self.gid(), &self.group.codec, Fact::Purged, &log_id);
        let Some((sweep, reached)) = self.group.purge(log_id) else { return Ok(()) };
        self.push(Op { reached: Some(reached), sweep, ..self.op(vec![change], permit) });
        Ok(())
    }
}
