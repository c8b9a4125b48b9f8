//! Creates views, and blocks new ones while a snapshot replaces the environment.
//!
//! That wait is short, because the snapshot is unpacked and verified before the gate closes.
//!
//! A view pairs an LMDB transaction with the row table of the same transaction. LMDB makes a
//! transaction visible as soon as it commits, so the row table is registered before the commit,
//! under the transaction's id.

use std::io;
use std::path::Path;
use std::sync::Arc;

use disk::{Environment, Fault};
use parking_lot::{Condvar, Mutex};

use crate::read::view::{View, begin_read};
use crate::rows::table::RowTable;

/// Controls access to the environment.
pub(crate) struct Gate {
    path: Arc<Path>,
    state: Mutex<State>,
    changed: Condvar,
}

enum State {
    Open(Open),
    Swapping,
    Closed,
}

struct Open {
    environment: Environment,
    /// The row tables of the last transaction and of the one that may commit next, with their ids.
    versions: [(usize, Arc<RowTable>); 2],
}

impl Open {
    fn new(environment: Environment, rows: Arc<RowTable>) -> Self {
        let last = (environment.heed().info().last_txn_id, rows);
        Self { environment, versions: [last.clone(), last] }
    }
}

impl Gate {
    pub(crate) fn open(path: &Path, environment: Environment, rows: Arc<RowTable>) -> Self {
        let state = Mutex::new(State::Open(Open::new(environment, rows)));
        Self { path: path.into(), state, changed: Condvar::new() }
    }

    /// Opens a consistent view of the committed state.
    pub(crate) fn view(&self) -> Result<View, Fault> {
        loop {
            let environment = self.environment()?;
            let txn = begin_read(&environment)?;
            if let Some(rows) = self.rows_of(&environment, txn.id()) {
                return Ok(View::new(txn, rows));
            }
            // More transactions have committed, or the environment was replaced. Try again.
        }
    }

    /// Registers the row table for views of transaction `number`, which is about to commit.
    pub(crate) fn announce(&self, number: usize, rows: Arc<RowTable>) {
        let _old = {
            let mut state = self.state.lock();
            let State::Open(open) = &mut *state else { return };
            let [last, next] = &mut open.versions;
            // An earlier row table with the same id was never committed, so overwrite it.
            if next.0 != number {
                std::mem::swap(last, next);
            }
            std::mem::replace(next, (number, rows))
        };
    }

    fn rows_of(&self, environment: &Environment, number: usize) -> Option<Arc<RowTable>> {
        let state = self.state.lock();
        let State::Open(open) = &*state else { return None };
        // A compacted file counts its transactions from the start again.
        if !open.environment.is_same(environment) {
            return None;
        }
        let found = open.versions.iter().find(|(of, _)| *of == number);
        found.map(|(_, rows)| rows.clone())
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(*self.state.lock(), State::Open(_))
    }

    /// Returns the environment. It cannot close while the caller holds it.
    pub(crate) fn environment(&self) -> Result<Environment, Fault> {
        let mut state = self.state.lock();
        loop {
            match &*state {
                State::Open(open) => return Ok(open.environment.clone()),
                State::Swapping => self.changed.wait(&mut state),
                State::Closed => {
                    let error = io::Error::other("the store is closed");
                    return Err(Fault::io("use state", &*self.path, error));
                }
            }
        }
    }

    /// Takes the environment out so that it can be replaced. All callers block until
    /// [`Gate::reopen`] or [`Gate::close`].
    pub(crate) fn take(&self) -> Option<Environment> {
        let mut state = self.state.lock();
        match std::mem::replace(&mut *state, State::Swapping) {
            State::Open(open) => Some(open.environment),
            other => {
                *state = other;
                None
            }
        }
    }

    /// Installs the new environment, and wakes blocked callers. Open views keep the old one.
    pub(crate) fn reopen(&self, environment: Environment, rows: Arc<RowTable>) {
        let open = Open::new(environment, rows);
        let _old = std::mem::replace(&mut *self.state.lock(), State::Open(open));
        self.changed.notify_all();
    }

    /// Closes the gate permanently. Returns the environment, if the gate holds it.
    pub(crate) fn close(&self) -> Option<Environment> {
        let state = std::mem::replace(&mut *self.state.lock(), State::Closed);
        self.changed.notify_all();
        match state {
            State::Open(open) => Some(open.environment),
            State::Swapping | State::Closed => None,
        }
    }
}
