//! A working copy of one group's state, onto which logs are replayed.
//!
//! A log is replayed to its end, including entries not known to be committed, because the lost
//! nodes may have acknowledged any of them.

use disk::Fault;
use disk::fault::OrFault;
use state::Store;
use state::inspect::Damage;
use state::membership::LogId;
use state::store::Entry;

use super::log::Log;

/// The state of one group, as recovered from one survivor.
pub(super) struct Replica {
    /// The survivor's name.
    pub(super) node: String,
    pub(super) store: Store,
    pub(super) damage: Damage,
}

impl Replica {
    pub(super) fn last(&self) -> Option<LogId> {
        self.store.position().0
    }

    /// The entry up to which the replica knows all of its group's shards.
    pub(super) fn reached(&self) -> Option<LogId> {
        if self.damage.is_unreliable { None } else { self.last() }
    }

    /// Applies entries until the log ends, or damage in the log or the state is in the way.
    pub(super) fn replay(&mut self, log: &Log) -> Result<(), Fault> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.or_fault("start replay", self.store.directory())?;
        let apply = |entries: Vec<Entry>| {
            runtime.block_on(async {
                self.store.apply_soon(entries).await?;
                self.store.settle().await
            })
        };

        loop {
            let entries = log.entries(self.store.group(), self.store.position().0)?;
            if entries.is_empty() {
                return Ok(());
            }
            if self.damage.is_harmless() {
                apply(entries)?;
                continue;
            }
            for entry in entries {
                if !self.damage.admit(&self.store.view()?, &entry)? {
                    return Ok(());
                }
                apply(vec![entry])?;
            }
        }
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        let _only_a_copy = self.store.close();
    }
}
