//! The state thread, which is the only writer of a group's state.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use api::{CommandResults, GroupId};
use disk::fault::OrFault;
use disk::{Environment, Fault};
use failpoints::{CrashPoint, InjectedBug};
use heed::RwTxn;
use tokio::sync::{mpsc, oneshot};

use super::recovery::{self, OpenError};
use super::shrink::Compacted;
use super::{Applied, Entry, Shared, open};
use crate::format::system::{self, AppliedPosition};
use crate::machine::Machine;
use crate::read::view::begin_read;
use crate::rows::table::{Limits, RowTable};
use crate::snapshot::install::{self, Prepared};

/// How long the thread waits for the log before it checks whether to stop, and logs a warning.
const LOG_TIMEOUT: Duration = Duration::from_secs(5);

/// A transaction is committed early once it has written this much history. The backlog counts only
/// the bytes of commands, and a small command can replace a large row.
const UNCOMMITTED_WORK_MAX: u64 = 16 << 20;

/// A callback that receives one list of results per entry.
pub(crate) type ResultsCallback = Box<dyn FnOnce(Vec<CommandResults>) + Send>;

/// A message to the state thread.
pub(crate) enum Message {
    /// Apply entries.
    Apply(Apply),
    /// Replace the environment with this data file.
    Install {
        /// The verified data file, whose snapshot is already stored.
        prepared: Box<Prepared>,
        /// Notified when the new state is visible.
        done: Done,
    },
    /// Continue in a compacted copy of the environment.
    Switch {
        /// The copy, which lacks only the entries in the replay queue.
        compacted: Box<Compacted>,
        /// Notified when the copy is in use, or was abandoned.
        done: Done,
    },
    /// Sync and close the environment, and end the thread.
    Close {
        /// Notified when the marker is written.
        done: Done,
    },
}

/// Entries to apply in one transaction.
pub(crate) struct Apply {
    /// The entries, in log order.
    pub entries: Vec<Entry>,
    /// Receives the results of the entries, if a caller waits for them.
    pub on_results: Option<ResultsCallback>,
    /// Whether these entries, and all before them, must become visible. If not, the transaction may
    /// stay open for later entries.
    pub commit: bool,
    /// Notified when the entries are applied, and also visible if `commit` is set.
    pub done: Done,
}

/// Reports the result of a message, once.
pub(crate) struct Done(Option<oneshot::Sender<Result<(), Fault>>>);

impl Done {
    pub(crate) fn new() -> (Self, oneshot::Receiver<Result<(), Fault>>) {
        let (sender, receiver) = oneshot::channel();
        (Self(Some(sender)), receiver)
    }

    fn send(&mut self, result: Result<(), Fault>) {
        if let Some(sender) = self.0.take() {
            // The receiver may be gone if the group is stopping.
            let _ignored = sender.send(result);
        }
    }
}

/// The receiving side of the state thread's queue.
pub(super) struct Inbox {
    receiver: mpsc::Receiver<Message>,
    /// A message that ended the open transaction, and is executed next.
    put_back: Option<Message>,
}

impl Inbox {
    pub(super) fn new(receiver: mpsc::Receiver<Message>) -> Self {
        Self { receiver, put_back: None }
    }

    /// Waits for the next message. Returns `None` once every handle of the store is dropped.
    fn take(&mut self) -> Option<Message> {
        self.put_back.take().or_else(|| self.receiver.blocking_recv())
    }
}

/// Owns everything that is needed to change a group's state.
pub(super) struct StateWorker {
    shared: Arc<Shared>,
    machine: Machine,
    rows: RowTable,
    position: AppliedPosition,
}

impl StateWorker {
    pub(super) fn new(shared: Arc<Shared>, machine: Machine, rows: RowTable) -> Self {
        let position = shared.position.lock().clone();
        Self { shared, machine, rows, position }
    }

    /// Starts a thread that executes messages until the store is closed or every handle is dropped.
    pub(super) fn spawn(mut self, mut inbox: Inbox) -> Result<(), Fault> {
        let path = self.shared.folder.path().to_owned();
        thread::Builder::new()
            .name(format!("state-{}", self.shared.options.group))
            .spawn(move || {
                while let Some(message) = inbox.take() {
                    let is_last = matches!(message, Message::Close { .. });
                    self.execute(message, Some(&mut inbox));
                    if is_last {
                        return;
                    }
                }
            })
            .or_fault("start state thread", &path)?;
        Ok(())
    }

    /// Executes one message, and any later ones from `inbox` that join its transaction.
    pub(super) fn execute(&mut self, message: Message, inbox: Option<&mut Inbox>) {
        match message {
            Message::Apply(mut apply) => {
                let applied = self.guarded(|state| state.apply(&mut apply, inbox));
                let applied = applied.and_then(|a| a.ok_or_else(|| self.shared.health.gone()));
                apply.done.send(applied);
            }
            Message::Install { prepared, mut done } => {
                done.send(self.guarded(|state| state.install(&prepared)));
            }
            Message::Switch { mut compacted, mut done } => {
                // Until the switch, an error concerns only the copy, and is not a fault.
                let caught_up = compacted.replay(&self.shared);
                done.send(caught_up.and_then(|_| self.guarded(|state| state.switch(*compacted))));
            }
            Message::Close { mut done } => done.send(self.close()),
        }
        self.shared.work.advance();
    }

    /// Runs `work` unless the store has failed, and records a fault if `work` returns one (G4).
    fn guarded<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, Fault>) -> Result<T, Fault> {
        if self.shared.health.has_failed() {
            return Err(self.shared.health.gone());
        }
        // Created here, so that a panic is recorded before the waiting caller wakes.
        let _panic_guard = PanicGuard(self.shared.clone());
        let result = work(self);
        result.inspect_err(|fault| self.shared.health.fail(fault))
    }

    /// Applies entries in one transaction (G1). The transaction stays open for later messages until
    /// one requests a commit, so that pages are written only once. Leaves the last of these
    /// messages in `message`. A transaction that reaches its memory limit is committed between two
    /// entries. Returns `None` if the store was closed first.
    fn apply(
        &mut self,
        message: &mut Apply,
        mut inbox: Option<&mut Inbox>,
    ) -> Result<Option<()>, Fault> {
        // A close may have aborted the last transaction. The machine is ahead of the tables
        // then, and later entries must not be applied without the lost ones.
        if self.shared.health.is_closing() {
            return Ok(None);
        }
        let Some(last) = message.entries.last().map(|entry| entry.log_id) else {
            return Ok(Some(()));
        };
        let started = Instant::now();
        let mut idle = Duration::ZERO;
        let environment = self.shared.gate.environment()?;
        let mut txn = self.begin(&environment)?;
        if InjectedBug::AppliedApart.is_active() {
            system::write_applied(&self.rows.tables, &mut txn, &last)?;
            self.end(txn)?;
            txn = self.begin(&environment)?;
        }
        let mut position = self.position.clone();
        let for_meta = loop {
            let mut results = Vec::with_capacity(message.entries.len());
            for entry in &message.entries {
                let has_entries = position.last != self.position.last;
                if has_entries && self.rows.is_full(&txn, self.machine.dedup.written_bytes)? {
                    let Some(()) = self.commit(txn, position.clone())? else { return Ok(None) };
                    txn = self.begin(&environment)?;
                }
                results.push(self.apply_entry(&mut txn, entry, &mut position)?);
            }
            self.shared.steps.reach(CrashPoint::StateApplied)?;
            // The meta group responds after the commit, because the caller then looks up the result
            // in the meta state.
            if self.shared.options.group == GroupId::META {
                break results;
            }
            // These entries are durable on a majority, so clients need not wait for this node's
            // disk. Readers wait for the applied position.
            if let Some(on_results) = message.on_results.take() {
                on_results(results);
            }
            let stays_open = !message.commit && self.rows.work < UNCOMMITTED_WORK_MAX;
            let Some(inbox) = inbox.as_deref_mut().filter(|_| stays_open) else {
                break Vec::new();
            };
            message.done.send(Ok(()));
            let waiting = Instant::now();
            let next = inbox.take();
            idle += waiting.elapsed();
            match next {
                Some(Message::Apply(more)) => *message = more,
                // The store was dropped. The log still has these entries.
                None => return Ok(None),
                other => {
                    inbox.put_back = other;
                    break Vec::new();
                }
            }
        };
        let committed = self.commit(txn, position)?;
        if let (Some(()), Some(on_results)) = (committed, message.on_results.take()) {
            on_results(for_meta);
        }
        self.shared.meter.apply.record(started.elapsed() - idle);
        Ok(committed)
    }

    /// Begins a transaction, under the current memory limit.
    fn begin<'e>(&mut self, environment: &'e Environment) -> Result<RwTxn<'e>, Fault> {
        self.rows.limits = Limits::of(self.shared.memory_bytes.load(Ordering::Relaxed));
        self.machine.dedup.written_bytes = 0;
        environment.heed().write_txn().or_fault("begin write", environment.path())
    }

    /// Commits a transaction and publishes its position. Returns `None` if the store was closed
    /// first. Fails if a fault has occurred since the transaction began (G4).
    fn commit(
        &mut self,
        mut txn: RwTxn<'_>,
        position: AppliedPosition,
    ) -> Result<Option<()>, Fault> {
        if self.shared.health.has_failed() {
            return Err(self.shared.health.gone());
        }
        let last = position.last.expect("entries were applied");
        self.rows.write_back(&mut txn).inspect_err(|fault| self.write_failed(fault))?;
        system::write_applied(&self.rows.tables, &mut txn, &last)?;
        if position.membership != self.position.membership {
            system::write_membership(&self.rows.tables, &mut txn, &position.membership)?;
        }
        if !self.log_is_flushed(last.index) {
            return Ok(None);
        }
        {
            let _no_copy_begins = self.shared.snapshots.committing.lock();
            self.end(txn)?;
        }
        self.shared.steps.reach(CrashPoint::StateCommitted)?;
        self.publish(position);
        Ok(Some(()))
    }

    /// Commits a transaction to LMDB. New views see its rows from then on.
    fn end(&self, txn: RwTxn<'_>) -> Result<(), Fault> {
        self.shared.gate.announce(txn.id(), self.rows.frozen());
        let started = Instant::now();
        let committed = self.shared.options.flush.commit(txn, self.shared.folder.path());
        self.shared.meter.commit.record(started.elapsed());
        self.shared.work.advance();
        committed.inspect_err(|fault| self.write_failed(fault))
    }

    fn write_failed(&self, fault: &Fault) {
        recovery::write_failed(&self.shared.folder, fault);
    }

    fn apply_entry(
        &mut self,
        txn: &mut RwTxn<'_>,
        entry: &Entry,
        position: &mut AppliedPosition,
    ) -> Result<CommandResults, Fault> {
        // A large entry makes LMDB write pages before the commit.
        let results = self.machine.apply_entry(&mut self.rows, txn, entry, position);
        let results = results.inspect_err(|fault| self.write_failed(fault))?;
        let history_bytes = std::mem::take(&mut self.rows.history_bytes);
        self.shared.history_bytes.fetch_add(history_bytes, Ordering::Relaxed);
        self.shared.replay.push(entry);
        self.shared.work.advance();
        Ok(results)
    }

    /// Waits until the log has flushed `index`, so that no entry is committed that the log could
    /// lose (G2). Returns `false` if the store is closed first.
    fn log_is_flushed(&self, index: u64) -> bool {
        while !self.shared.options.log.wait_until(index, LOG_TIMEOUT) {
            if self.shared.health.is_closing() {
                return false;
            }
            let group = self.shared.options.group;
            tracing::warn!(%group, index, "state commit is waiting for the log to be flushed");
        }
        true
    }

    fn install(&mut self, prepared: &Prepared) -> Result<(), Fault> {
        assert!(
            prepared.position.last > self.position.last,
            "a snapshot must be ahead of the state"
        );
        let shared = self.shared.clone();
        let path = shared.folder.path();
        {
            let _no_copy_is_running = shared.snapshots.copying.lock();
            let Some(environment) = shared.gate.take() else { return Err(shared.health.gone()) };
            let timeout = shared.options.drain_timeout;
            if !environment.close(timeout) || !Environment::wait_until_closed(path, timeout) {
                shared.gate.close();
                let error = io::Error::other("timed out waiting for open views");
                return Err(Fault::io("drain views", path, error));
            }
        }
        let position = self.swap(prepared).inspect_err(|_| drop(shared.gate.close()))?;
        // The copy of a running shrink cannot follow across a snapshot.
        shared.replay.stop();
        self.publish(position);
        shared.snapshots.prune()
    }

    /// Continues in a compacted copy that has applied the same entries (G6).
    fn switch(&mut self, compacted: Compacted) -> Result<(), Fault> {
        assert_eq!(compacted.position, self.position, "G6: the copy must have caught up");
        let environment = compacted.replacement.install()?;
        self.rows = compacted.rows;
        // The rest of the machine does not refer to the file, and keeps its subscribers.
        self.machine.dedup = compacted.machine.dedup;
        self.shared.gate.reopen(environment, self.rows.frozen());
        Ok(())
    }

    /// Replaces the closed environment and opens the gate again.
    fn swap(&mut self, prepared: &Prepared) -> Result<AppliedPosition, Fault> {
        let Shared { folder, options, gate, steps, .. } = &*self.shared;
        steps.reach(CrashPoint::StateClosed)?;
        install::replace(&self.shared.install_context(), prepared)?;
        // Readers are waiting, and the file was verified when it was prepared, so skip a second
        // check.
        let opened = open::open_environment(folder, options, Environment::open_checked);
        let (environment, tables, position) = opened.map_err(|error| match error {
            OpenError::Fault(fault) => fault,
            other => Fault::corrupt("reopen state", folder.path(), other.to_string()),
        })?;
        assert_eq!(position, prepared.position, "the opened file must be the prepared one");
        let txn = begin_read(&environment)?;
        self.rows = RowTable::load(&tables, &txn)?;
        // Readers need not wait for the index of request ids, which can take seconds.
        gate.reopen(environment, self.rows.frozen());
        if !InjectedBug::InstallByHalves.is_active() {
            self.machine.reload(&tables, &txn)?;
        }
        steps.reach(CrashPoint::StateReopened)?;
        Ok(position)
    }

    /// Publishes the state machine's effects first, and then the position (G3).
    fn publish(&mut self, position: AppliedPosition) {
        assert!(position.last >= self.position.last, "the applied position went back");
        if let Some(meta) = &self.machine.meta {
            meta.publish();
        }
        let last = position.last;
        self.shared.position.lock().clone_from(&position);
        self.position = position;
        self.shared.prepared.lock().take_if(|prepared| prepared.position.last <= last);
        let group_time_ms = self.machine.time.millis();
        self.shared.applied.send_replace(Applied { last, group_time_ms });
    }

    fn close(&mut self) -> Result<(), Fault> {
        let shared = self.shared.clone();
        shared.health.close();
        let Some(environment) = shared.gate.close() else { return Err(shared.health.gone()) };
        if shared.health.has_failed() {
            return Err(shared.health.gone());
        }
        let synced = shared.options.flush.sync(&environment);
        synced.inspect_err(|fault| recovery::write_failed(&shared.folder, fault))?;
        shared.steps.reach(CrashPoint::StateSynced)?;
        // Views may outlive the store. That is safe, because nothing writes any more.
        let path = shared.folder.path().display();
        if !environment.close(shared.options.drain_timeout) {
            tracing::warn!(%path, "state closed while views are open");
        }
        recovery::leave(&shared.folder, &shared.options.marker())?;
        shared.steps.reach(CrashPoint::StateMarkedClean)
    }
}

/// A guard that reports a panic of the state thread to the store's owner.
struct PanicGuard(Arc<Shared>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if thread::panicking() {
            let path = self.0.folder.path();
            self.0.gate.close();
            self.0.health.fail(&Fault::corrupt("run state thread", path, "the thread panicked"));
        }
    }
}
