//! Thread: the one place that changes a group's state.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use api::{CommandResults, GroupId};
use disk::fault::OrFault;
use disk::{Environment, Fault};
use failpoints::{CrashPoint, InjectedBug};
use heed::RwTxn;
use openraft::EntryPayload;
use tokio::sync::{mpsc, oneshot};

use super::{Applied, Entry, Shared, open};
use crate::machine::Machine;
use crate::membership::StoredMembership;
use crate::recovery::{self, OpenError};
use crate::row_table::RowTable;
use crate::snapshot::install::{self, Prepared};
use crate::system::{self, Position};
use crate::view::begin_read;

/// How long the thread waits for the log before it looks whether to stop, and
/// says that it waits.
const LOG_PATIENCE: Duration = Duration::from_secs(5);

/// Receives the answers, one list per entry.
pub(crate) type HandOut = Box<dyn FnOnce(Vec<CommandResults>) + Send>;

/// What the thread is asked to do.
pub(crate) enum Order {
    /// Apply entries.
    Apply(Apply),
    /// Put this data file in the environment's place.
    Install {
        /// The checked file, whose snapshot is kept.
        prepared: Box<Prepared>,
        /// Told when the new state is visible.
        done: Done,
    },
    /// Sync, close and end.
    Close {
        /// Told when the marker is written.
        done: Done,
    },
}

/// Entries to apply in one transaction.
pub(crate) struct Apply {
    /// The entries, in log order.
    pub entries: Vec<Entry>,
    /// Takes the answers of each, if anybody waits for them.
    pub hand_out: Option<HandOut>,
    /// Whether these entries, and all before them, are to be visible. If not, the
    /// transaction may stay open for the next ones.
    pub commit: bool,
    /// Told when they are applied, and visible if they are to be.
    pub done: Done,
}

/// Reports the result of an order, once.
pub(crate) struct Done(Option<oneshot::Sender<Result<(), Fault>>>);

impl Done {
    pub(crate) fn new() -> (Self, oneshot::Receiver<Result<(), Fault>>) {
        let (sender, receiver) = oneshot::channel();
        (Self(Some(sender)), receiver)
    }

    fn tell(&mut self, result: Result<(), Fault>) {
        if let Some(sender) = self.0.take() {
            // Nobody waits any more when the group is being stopped.
            let _heard = sender.send(result);
        }
    }
}

/// Where orders come from.
pub(super) struct Inbox {
    orders: mpsc::Receiver<Order>,
    /// An order that ended the open transaction, and runs next.
    put_back: Option<Order>,
}

impl Inbox {
    pub(super) fn new(orders: mpsc::Receiver<Order>) -> Self {
        Self { orders, put_back: None }
    }

    /// Waits for the next order; `None` when every handle of the store is dropped.
    fn take(&mut self) -> Option<Order> {
        self.put_back.take().or_else(|| self.orders.blocking_recv())
    }
}

/// All that is needed to change a group's state.
pub(super) struct StateWorker {
    shared: Arc<Shared>,
    machine: Machine,
    rows: RowTable,
    position: Position,
}

impl StateWorker {
    pub(super) fn new(shared: Arc<Shared>, machine: Machine, rows: RowTable) -> Self {
        let position = shared.position.lock().clone();
        Self { shared, machine, rows, position }
    }

    /// Starts a thread that takes orders until the close, or until every handle
    /// is gone.
    pub(super) fn spawn(mut self, mut inbox: Inbox) -> Result<(), Fault> {
        let path = self.shared.folder.path().to_owned();
        thread::Builder::new()
            .name(format!("state-{}", self.shared.options.group))
            .spawn(move || {
                while let Some(order) = inbox.take() {
                    let is_last = matches!(order, Order::Close { .. });
                    self.carry_out(order, Some(&mut inbox));
                    if is_last {
                        return;
                    }
                }
            })
            .or_fault("start state thread", &path)?;
        Ok(())
    }

    /// Carries out one order, and those from the inbox that join its transaction.
    pub(super) fn carry_out(&mut self, order: Order, inbox: Option<&mut Inbox>) {
        match order {
            Order::Apply(mut apply) => {
                let applied = self.guarded(|state| state.apply(&mut apply, inbox));
                let applied = applied.and_then(|a| a.ok_or_else(|| self.shared.health.gone()));
                apply.done.tell(applied);
            }
            Order::Install { prepared, mut done } => {
                done.tell(self.guarded(|state| state.install(&prepared)));
            }
            Order::Close { mut done } => done.tell(self.close()),
        }
    }

    /// G4: does nothing after a fault, and notes the first one.
    fn guarded<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, Fault>) -> Result<T, Fault> {
        if self.shared.health.has_failed() {
            return Err(self.shared.health.gone());
        }
        // Created here, so that a panic is recorded before the waiting caller wakes.
        let _alarm = Alarm(self.shared.clone());
        let result = work(self);
        result.inspect_err(|fault| self.shared.health.fail(fault))
    }

    /// G1: applies entries in one transaction. It stays open for the following orders until one
    /// asks for a commit, so that pages are written once. Leaves the last of these in `order`.
    /// `None` if the store was closed first.
    fn apply(
        &mut self,
        order: &mut Apply,
        mut inbox: Option<&mut Inbox>,
    ) -> Result<Option<()>, Fault> {
        // A close may have aborted the last transaction. The machine is ahead of the tables
        // then, and later entries must not be applied without the lost ones.
        if self.shared.health.is_closing() {
            return Ok(None);
        }
        let Some(last) = order.entries.last().map(|entry| entry.log_id) else {
            return Ok(Some(()));
        };
        let started = Instant::now();
        let mut idle = Duration::ZERO;
        let environment = self.shared.gate.environment()?;
        let mut txn = environment.heed().write_txn().or_fault("begin write", environment.path())?;
        if InjectedBug::AppliedApart.is_active() {
            system::write_applied(&self.rows.tables, &mut txn, &last)?;
            self.end(txn)?;
            txn = environment.heed().write_txn().or_fault("begin write", environment.path())?;
        }
        let mut position = self.position.clone();
        let for_meta = loop {
            let mut answers = Vec::with_capacity(order.entries.len());
            for entry in &order.entries {
                answers.push(self.apply_entry(&mut txn, entry, &mut position)?);
            }
            self.shared.steps.reach(CrashPoint::StateApplied)?;
            // Answered after the commit: the caller looks the result up in the meta state.
            if self.shared.options.group == GroupId::META {
                break answers;
            }
            // A majority has these entries for good, so clients need not wait for this node's
            // disk; whoever reads waits for the position.
            if let Some(hand_out) = order.hand_out.take() {
                hand_out(answers);
            }
            let Some(inbox) = inbox.as_deref_mut().filter(|_| !order.commit) else {
                break Vec::new();
            };
            order.done.tell(Ok(()));
            let waiting = Instant::now();
            let came = inbox.take();
            idle += waiting.elapsed();
            match came {
                Some(Order::Apply(more)) => *order = more,
                // The store is dropped. The log still has these entries.
                None => return Ok(None),
                other => {
                    inbox.put_back = other;
                    break Vec::new();
                }
            }
        };
        let committed = self.commit(txn, position)?;
        if let (Some(()), Some(hand_out)) = (committed, order.hand_out.take()) {
            hand_out(for_meta);
        }
        self.shared.meter.apply.record(started.elapsed() - idle);
        Ok(committed)
    }

    /// Ends a transaction and publishes it; `None` if the store was closed first. There may
    /// have been a fault since it began (G4).
    fn commit(&mut self, mut txn: RwTxn<'_>, position: Position) -> Result<Option<()>, Fault> {
        if self.shared.health.has_failed() {
            return Err(self.shared.health.gone());
        }
        let last = position.last.expect("entries were applied");
        self.rows.write_back(&mut txn)?;
        system::write_applied(&self.rows.tables, &mut txn, &last)?;
        if position.membership != self.position.membership {
            system::write_membership(&self.rows.tables, &mut txn, &position.membership)?;
        }
        if !self.log_is_flushed(last.index) {
            return Ok(None);
        }
        {
            let _no_copy_begins = self.shared.shelf.committing.lock();
            self.end(txn)?;
        }
        self.shared.steps.reach(CrashPoint::StateCommitted)?;
        self.publish(position);
        Ok(Some(()))
    }

    /// Commits a transaction. Views have its rows from then on.
    fn end(&self, txn: RwTxn<'_>) -> Result<(), Fault> {
        self.shared.gate.announce(txn.id(), self.rows.frozen());
        let committed = self.shared.options.flush.commit(txn, self.shared.folder.path());
        committed.inspect_err(|fault| recovery::write_failed(&self.shared.folder, fault))
    }

    fn apply_entry(
        &mut self,
        txn: &mut RwTxn<'_>,
        entry: &Entry,
        position: &mut Position,
    ) -> Result<CommandResults, Fault> {
        let id = entry.log_id;
        assert!(Some(id) > position.last, "{id} comes after {:?}", position.last);
        position.last = Some(id);
        match &entry.payload {
            EntryPayload::Blank => Ok(CommandResults::default()),
            EntryPayload::Membership(membership) => {
                position.membership = StoredMembership::new(Some(id), membership.clone());
                Ok(CommandResults::default())
            }
            EntryPayload::Normal(payload) => {
                self.machine.apply(&mut self.rows, txn, id.index, payload)
            }
        }
    }

    /// G2: nothing is committed that the log may lose. Waits for the log;
    /// `false` if the store is closed first.
    fn log_is_flushed(&self, index: u64) -> bool {
        while !self.shared.options.log.wait_until(index, LOG_PATIENCE) {
            if self.shared.health.is_closing() {
                return false;
            }
            let group = self.shared.options.group;
            tracing::warn!(%group, index, "state waits for the log to be flushed");
        }
        true
    }

    fn install(&mut self, prepared: &Prepared) -> Result<(), Fault> {
        assert!(prepared.position.last > self.position.last, "a snapshot goes forward");
        let shared = self.shared.clone();
        let path = shared.folder.path();
        {
            let _no_copy_is_running = shared.shelf.copying.lock();
            let Some(environment) = shared.gate.take() else { return Err(shared.health.gone()) };
            if !environment.close(shared.options.drain_patience) {
                shared.gate.close();
                let error = io::Error::other("views stayed open");
                return Err(Fault::io("drain views", path, error));
            }
        }
        let position = self.swap(prepared).inspect_err(|_| drop(shared.gate.close()))?;
        self.publish(position);
        shared.shelf.prune()
    }

    /// Replaces the closed environment and opens the gate again.
    fn swap(&mut self, prepared: &Prepared) -> Result<Position, Fault> {
        let Shared { folder, options, gate, steps, .. } = &*self.shared;
        steps.reach(CrashPoint::StateClosed)?;
        install::replace(&self.shared.site(), prepared)?;
        // Views are waiting, and the file was checked when it was prepared: no second check.
        let opened = open::open_environment(folder, options, Environment::open_checked);
        let (environment, tables, position) = opened.map_err(|error| match error {
            OpenError::Fault(fault) => fault,
            other => Fault::corrupt("reopen state", folder.path(), other.to_string()),
        })?;
        assert_eq!(position, prepared.position, "the prepared file is the one that opened");
        let txn = begin_read(&environment)?;
        self.rows = RowTable::load(&tables, &txn)?;
        if !InjectedBug::InstallByHalves.is_active() {
            self.machine.reload(&tables, &txn)?;
        }
        gate.reopen(environment, self.rows.frozen());
        steps.reach(CrashPoint::StateReopened)?;
        Ok(position)
    }

    /// G3: the machine's effects first, then the position.
    fn publish(&mut self, position: Position) {
        assert!(position.last >= self.position.last, "applied never goes back");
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
        // Views may outlive the store: they only read, and no one writes any more.
        let path = shared.folder.path().display();
        if !environment.close(shared.options.drain_patience) {
            tracing::warn!(%path, "state closed while views are open");
        }
        recovery::leave(&shared.folder, &shared.options.marker())?;
        shared.steps.reach(CrashPoint::StateMarkedClean)
    }
}

/// Tells the store's owner when the thread panics.
struct Alarm(Arc<Shared>);

impl Drop for Alarm {
    fn drop(&mut self) {
        if thread::panicking() {
            let path = self.0.folder.path();
            self.0.gate.close();
            self.0.health.fail(&Fault::corrupt("run state thread", path, "it panicked"));
        }
    }
}
