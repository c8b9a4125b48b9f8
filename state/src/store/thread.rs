//! The state thread, which applies entries to the overlay and decides when a checkpoint starts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use std::{mem, thread};

use api::{CommandResults, GroupId};
use disk::fault::OrFault;
use disk::{Environment, Fault};
use failpoints::{CrashPoint, InjectedBug};
use openraft::EntryPayload;
use tokio::sync::{mpsc, oneshot};

use super::checkpoint::Checkpoint;
use super::gate::Commit;
use super::shrink::Compacted;
use super::{Applied, Driver, Entry, PERIOD, Shared, open};
use crate::format::system::{self, AppliedPosition};
use crate::machine::Machine;
use crate::overlay::{Finished, Layer, Memtable, RwTxn, Spill};
use crate::read::view::View;
use crate::rows::table::RowTable;
use crate::snapshot::install::Prepared;

/// A callback that receives one list of results per entry.
pub(crate) type ResultsCallback = Box<dyn FnOnce(Vec<CommandResults>) + Send>;

/// A message to the state thread.
pub(crate) enum Message {
    /// Apply entries.
    Apply(Apply),
    /// Replace the environment with this data file.
    Install {
        /// The verified data file.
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
    /// Write a last checkpoint, close the environment, and end the thread.
    Close {
        /// Notified when the environment is closed.
        done: Done,
    },
}

/// Entries to apply.
pub(crate) struct Apply {
    /// The entries, in log order.
    pub entries: Vec<Entry>,
    /// Receives the results of the entries, if a caller waits for them.
    pub on_results: Option<ResultsCallback>,
    /// Whether these entries, and all before them, must become visible.
    pub publish: bool,
    /// Starts a checkpoint, unless one is running or this index is durable.
    pub checkpoint: Option<u64>,
    /// Notified when the entries are applied, and also visible if `publish` is set.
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

/// Owns everything that is needed to change a group's state.
pub(super) struct StateWorker {
    shared: Arc<Shared>,
    machine: Machine,
    rows: RowTable,
    active: Arc<Layer>,
    /// The last applied entry, which may not be published yet.
    position: AppliedPosition,
    /// Whether a message has ended halfway, so that the machine no longer matches the layers.
    is_interrupted: bool,
    /// The period of the last timestamp that was applied since the store was opened.
    period: Option<u128>,
    /// Waits for a view of the last applied entry, which has begun a period.
    period_waiter: Option<oneshot::Sender<View>>,
}

impl StateWorker {
    pub(super) fn new(shared: Arc<Shared>, machine: Machine, rows: RowTable) -> Self {
        let position = shared.position.lock().clone();
        let active = Arc::default();
        Self {
            shared,
            machine,
            rows,
            active,
            position,
            is_interrupted: false,
            period: None,
            period_waiter: None,
        }
    }

    /// Starts a thread that executes messages until the store is closed or every handle is dropped.
    pub(super) fn spawn(mut self, mut inbox: mpsc::Receiver<Message>) -> Result<(), Fault> {
        let path = self.shared.folder.path().to_owned();
        thread::Builder::new()
            .name(format!("state-{}", self.shared.options.group))
            .spawn(move || {
                while let Some(message) = inbox.blocking_recv() {
                    let is_last = matches!(message, Message::Close { .. });
                    self.execute(message);
                    if is_last {
                        return;
                    }
                }
                // This ends a checkpoint that waits.
                self.shared.health.close();
            })
            .or_fault("start state thread", &path)?;
        Ok(())
    }

    pub(super) fn execute(&mut self, message: Message) {
        match message {
            Message::Apply(mut apply) => {
                let applied = self.guarded(|state| state.apply(&mut apply));
                apply.done.send(applied);
            }
            Message::Install { prepared, mut done } => {
                done.send(self.guarded(|state| state.install(*prepared)));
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
    fn guarded(&mut self, work: impl FnOnce(&mut Self) -> Result<(), Fault>) -> Result<(), Fault> {
        let shared = Arc::clone(&self.shared);
        shared.health.check()?;
        // Created here, so that a panic is recorded before the waiting caller wakes.
        let _panic_guard = shared.health.panic_guard();
        work(self).inspect_err(|fault| {
            self.is_interrupted = true;
            if fault.is_disk_full() {
                // The next start needs what the failed transaction has taken.
                let _reported_below =
                    shared.gate.environment().and_then(|environment| environment.trim());
            }
            shared.health.fail_unless_closing(fault);
        })
    }

    /// Applies entries. A layer that reaches its limit is frozen between two of them (G1).
    fn apply(&mut self, message: &mut Apply) -> Result<(), Fault> {
        let started = Instant::now();
        let shared = Arc::clone(&self.shared);
        let environment = shared.gate.environment()?;
        let advance = || shared.work.advance();
        let wants_checkpoint = self.wants_checkpoint(message.checkpoint)?;
        if message.entries.is_empty() && !wants_checkpoint && self.is_published() {
            return Ok(());
        }
        if let Some(last) = message.entries.last().filter(|_| InjectedBug::AppliedApart.is_active())
        {
            let mut txn = RwTxn::direct(&environment)?;
            system::write_applied(&self.rows.tables, &mut txn, &last.log_id)?;
            txn.commit().or_fault("commit position", environment.path())?;
        }

        let mut txn = self.begin(&shared, &environment, &advance)?;
        let mut results = Vec::with_capacity(message.entries.len());
        let mut is_full = false;
        for entry in &message.entries {
            if is_full || self.period_waiter.is_some() {
                self.end(txn, is_full)?;
                txn = self.begin(&shared, &environment, &advance)?;
            }
            results.push(self.apply_entry(&mut txn, entry)?);
            is_full = self.machine.is_full(&self.rows, &txn)?;
        }
        shared.steps.reach(CrashPoint::StateApplied)?;

        // These entries are durable on a majority, so clients need not wait for this node's disk.
        // Only a caller of the meta group looks up its result in the published state.
        if let Some(on_results) = message.on_results.take_if(|_| !self.is_meta()) {
            on_results(mem::take(&mut results));
        }
        let ends_layer = is_full || wants_checkpoint;
        if ends_layer || message.publish || txn.is_direct() || self.period_waiter.is_some() {
            self.end(txn, ends_layer)?;
        } else if let Finished::Layer(active) = txn.finish() {
            self.active = active;
        }
        if let Some(on_results) = message.on_results.take() {
            on_results(results);
        }
        shared.meter.apply.record(started.elapsed());
        Ok(())
    }

    /// Whether a checkpoint should start now to make the index `goal` durable.
    fn wants_checkpoint(&self, goal: Option<u64>) -> Result<bool, Fault> {
        if goal.is_none() {
            return Ok(false);
        }
        if self.shared.options.driver == Driver::Inline {
            self.shared.finish_checkpoint()?;
        }
        if self.shared.gate.frozen()?.is_some() {
            return Ok(false);
        }
        self.shared.finish_checkpoint()?;
        Ok(goal > self.shared.durable_index())
    }

    fn is_meta(&self) -> bool {
        self.shared.options.group == GroupId::META
    }

    fn is_published(&self) -> bool {
        self.shared.position.lock().last == self.position.last
    }

    /// Continues the active layer, under the current limits.
    fn begin<'e>(
        &mut self,
        shared: &'e Shared,
        environment: &'e Environment,
        on_change: &'e dyn Fn(),
    ) -> Result<RwTxn<'e>, Fault> {
        self.rows.limits = shared.limits();
        let direct = || Ok(RwTxn::direct(environment)?.with_memtable(shared.gate.memtable()?));
        // The node acts on the meta state, so a crash must not undo what was visible (G9).
        if self.is_meta() {
            return direct();
        }

        let read = shared.gate.view()?.txn.with_active(mem::take(&mut self.active));
        let begin = Box::new(move || {
            let ready = shared.finish_checkpoint().and_then(|()| shared.release_freed_pages());
            ready.inspect_err(|fault| shared.health.fail_unless_closing(fault))?;
            direct()
        });
        let layer_bytes_max = self.rows.limits.layer_bytes;
        Ok(RwTxn::layered(read, Spill { layer_bytes_max, begin, on_change }))
    }

    fn apply_entry(&mut self, txn: &mut RwTxn<'_>, entry: &Entry) -> Result<CommandResults, Fault> {
        let results = self.machine.apply_entry(&mut self.rows, txn, entry, &mut self.position)?;
        if self.begins_period(entry) {
            self.period_waiter = self.shared.period_waiter.lock().take();
        }

        let history_bytes = mem::take(&mut self.rows.history_bytes);
        self.shared.history_bytes.fetch_add(history_bytes, Ordering::Relaxed);
        self.shared.replay.push(entry);
        self.shared.work.advance();
        Ok(results)
    }

    /// Only the log decides this, because a replica that differs may have another group time.
    fn begins_period(&mut self, entry: &Entry) -> bool {
        let EntryPayload::Normal(payload) = &entry.payload else { return false };
        let period = payload.time_ms().map(|time_ms| u128::from(time_ms) / PERIOD.as_millis());
        let previous = mem::replace(&mut self.period, period);
        previous.is_some() && period > previous
    }

    /// Publishes the applied entries. With `ends_layer`, also starts their checkpoint.
    fn end(&mut self, mut txn: RwTxn<'_>, ends_layer: bool) -> Result<(), Fault> {
        let last = self.position.last.expect("entries were applied");
        system::write_applied(&self.rows.tables, &mut txn, &last)?;
        if self.position.membership != self.shared.position.lock().membership {
            system::write_membership(&self.rows.tables, &mut txn, &self.position.membership)?;
        }
        self.rows.prepare_views(&mut txn)?;

        let mut dirty_bytes = 0;
        if ends_layer || txn.is_direct() {
            dirty_bytes = self.machine.dirty_bytes(&self.rows, &txn)?;
            self.machine.dedup.written_bytes = 0;
            self.rows.write_back(&mut txn)?;
        }

        self.active = match txn.finish() {
            Finished::Layer(active) => active,
            Finished::Direct(txn, memtable) => return self.commit(txn, memtable, dirty_bytes),
        };
        self.shared.gate.publish(Arc::clone(&self.active), self.rows.frozen())?;
        self.publish();
        if ends_layer { self.freeze(dirty_bytes) } else { Ok(()) }
    }

    /// Starts the checkpoint of the published layer. Waits while the previous one is running.
    fn freeze(&mut self, dirty_bytes: usize) -> Result<(), Fault> {
        self.shared.finish_checkpoint()?;
        self.active = Arc::default();
        let layer = self.shared.gate.freeze()?;
        self.shared.steps.reach(CrashPoint::LayerFrozen)?;
        let position = self.position.clone();
        if InjectedBug::PurgeBeforeCheckpoint.is_active() {
            self.shared.checkpointer.durable.send_replace(position.clone());
        }
        self.shared.start_checkpoint(Checkpoint { layer, position, dirty_bytes })
    }

    /// Commits a direct transaction, which is a checkpoint too.
    fn commit(
        &mut self,
        txn: heed::RwTxn<'_>,
        memtable: Arc<Memtable>,
        dirty_bytes: usize,
    ) -> Result<(), Fault> {
        self.shared.wait_for_log(&self.position)?;
        let rows = Some(self.rows.frozen());
        self.shared.gate.announce(Commit {
            id: txn.id(),
            memtable: Arc::clone(&memtable),
            rows,
        })?;
        self.shared.commit(txn, dirty_bytes)?;
        self.continue_in(self.shared.gate.environment()?, memtable)?;
        self.publish();
        Ok(())
    }

    fn install(&mut self, prepared: Prepared) -> Result<(), Fault> {
        assert!(
            prepared.position.last > self.position.last,
            "a snapshot must be ahead of the state"
        );
        self.shared.cancel_checkpoint()?;
        // The copy of a running shrink cannot follow across a snapshot.
        self.shared.replay.stop();

        let (environment, tables) =
            open::replace(&self.shared.folder, &self.shared.options, &prepared)?;
        let txn = tables.load(&environment)?;
        self.rows = RowTable::load(&tables, &txn)?;
        self.position = prepared.position;
        // Readers need not wait for the index of request ids, which can take seconds.
        self.continue_in(environment, Arc::clone(txn.memtable()))?;
        self.shared.data_files.add();
        if !InjectedBug::InstallByHalves.is_active() {
            self.machine.reload(&tables, &txn)?;
        }
        self.shared.steps.reach(CrashPoint::StateReopened)?;

        self.publish();
        self.shared.snapshots.prune()
    }

    /// Continues in a compacted copy that has applied the same entries (G6).
    fn switch(&mut self, compacted: Compacted) -> Result<(), Fault> {
        assert_eq!(compacted.position, self.position, "G6: the copy must have caught up");
        self.shared.wait_for_log(&self.position)?;
        self.shared.cancel_checkpoint()?;

        let environment = compacted.replacement.install()?;
        self.rows = compacted.rows;
        // The rest of the machine does not refer to the file, and keeps its subscribers.
        self.machine.dedup = compacted.machine.dedup;
        self.continue_in(environment, compacted.memtable)?;
        self.shared.data_files.add();
        self.publish();
        Ok(())
    }

    /// Drops the layers, because the last commit of `environment` has every applied entry.
    fn continue_in(
        &mut self,
        environment: Environment,
        memtable: Arc<Memtable>,
    ) -> Result<(), Fault> {
        self.active = Arc::default();
        self.shared.gate.reset(environment, memtable, self.rows.frozen())?;
        self.shared.checkpointer.durable.send_replace(self.position.clone());
        Ok(())
    }

    /// Publishes the state machine's effects first, and then the position (G3).
    fn publish(&mut self) {
        if let Some(meta) = &self.machine.meta {
            meta.publish();
        }
        let last = self.position.last;
        self.shared.position.lock().clone_from(&self.position);
        self.shared.prepared.lock().take_if(|prepared| prepared.position.last <= last);
        let group_time_ms = self.machine.time.millis();
        self.shared.applied.send_replace(Applied { last, group_time_ms });

        if let Some(waiter) = self.period_waiter.take()
            && let Ok(view) = self.shared.gate.view()
        {
            let _timed_out = waiter.send(view);
        }
    }

    fn close(&mut self) -> Result<(), Fault> {
        let shared = Arc::clone(&self.shared);
        let path = shared.folder.path().display();
        shared.health.close();
        if let Err(fault) = self.write_last_checkpoint() {
            tracing::warn!(%path, %fault, "no last checkpoint; the next start replays the log");
        }

        let environment = shared.gate.close().filter(|_| !shared.health.has_failed());
        environment.iter().for_each(Environment::interrupt_checks);
        // Views may outlive the store. That is safe, because nothing writes any more.
        if !environment.ok_or_else(|| shared.health.gone())?.close(shared.options.drain_timeout) {
            tracing::warn!(%path, "state closed while views are open");
        }
        if shared.health.has_failed() { Err(shared.health.gone()) } else { Ok(()) }
    }

    fn write_last_checkpoint(&mut self) -> Result<(), Fault> {
        let shared = Arc::clone(&self.shared);
        shared.finish_checkpoint()?;
        if self.is_interrupted || shared.health.has_failed() {
            return Err(shared.health.gone());
        }
        if self.position.last > shared.checkpointer.durable.borrow().last {
            let environment = shared.gate.environment()?;
            let txn = self.begin(&shared, &environment, &|| ())?;
            self.end(txn, true)?;
        }
        shared.finish_checkpoint()
    }
}
