//! Incrementally verifies the log of a running node.
//!
//! A pass reads everything once, in steps: the journal, the pages of the environment, the rows of
//! the small tables, the entries of all groups. Each step has its own read transaction, so the
//! writer can reuse freed pages between steps. A damaged journal is rewritten from memory. Other
//! damage is a fault like any other: the log stops (W6).
//!
//! Records are read through the page cache, so the page check also compares that with the device.
//! If only the device is damaged, the file is rewritten from the cache. Otherwise the node would
//! have to join again, and two such nodes would cost their groups the majority.
//!
//! # Limits
//!
//! A step reads either [`STEP_RECORDS`] entries or all pages. Purging keeps the page count small.

use std::ops::ControlFlow;
use std::sync::Arc;

use api::GroupId;
use disk::{Fault, device};

use crate::fact;
use crate::identity;
use crate::key::{self, Fact, Key};
use crate::record;
use crate::stop::Stop;
use crate::store::{Store, Table};
use crate::wal::Wal;

/// Entries read in one step.
pub const STEP_RECORDS: u64 = 4_096;

/// The progress of a scrub pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    at: At,
    /// Whether a data file that is damaged only on the device is rewritten.
    may_rewrite: bool,
    /// The damage that the last step has repaired.
    repaired: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum At {
    /// The journal comes next.
    #[default]
    Journal,
    /// The pages of the environment come next.
    Pages,
    /// The small tables come next.
    Facts,
    /// The entries after this one come next.
    Entries(Option<(GroupId, u64)>),
    /// Everything was read.
    End,
}

impl Pass {
    /// Begins a pass that rewrites a data file which is damaged only on the device. The default
    /// pass treats that as a fault.
    pub fn repairing() -> Self {
        Self { may_rewrite: true, ..Self::default() }
    }

    /// Whether everything was read.
    pub fn is_over(&self) -> bool {
        self.at == At::End
    }

    /// Describes the damage that the last step has repaired, if there was any.
    pub fn take_repaired(&mut self) -> Option<String> {
        self.repaired.take()
    }
}

impl Wal {
    /// Estimates the number of steps in a pass.
    pub fn scrub_steps(&self) -> u64 {
        // Assumes at least 64 bytes per record, so this is usually an overestimate.
        let bytes = self.shared().store.usage().unwrap_or_default().used_bytes;
        3 + bytes / (STEP_RECORDS * 64)
    }

    /// Takes the next step of a pass. Returns how many records it read. A transport error does not
    /// stop the log, and the next call repeats the step.
    ///
    /// Blocks on the disk.
    pub fn scrub(&self, pass: &mut Pass) -> Result<u64, Stop> {
        let shared = self.shared();
        if let Some(stop) = shared.queue.stopped() {
            return Err(stop);
        }
        step(&*shared.store, pass).map_err(|fault| match shared.queue.stopped() {
            // An error caused by closing the log during the step is not a fault.
            Some(Stop::Closed) => Stop::Closed,
            _ if fault.is_transport_error() => Stop::Faulted(Arc::new(fault)),
            _ => shared.fail(fault.advise(identity::ADVICE)),
        })
    }
}

fn step(store: &dyn Store, pass: &mut Pass) -> Result<u64, Fault> {
    let (read, next) = match pass.at {
        At::Journal => {
            if store.scrub_journal(&device::read)? {
                pass.repaired = Some("a sector of its journal was damaged".to_owned());
            }
            (0, At::Pages)
        }
        At::Pages => {
            match store.check_pages() {
                Err(damage) if damage.is_mismatch() && pass.may_rewrite => {
                    rewrite(store)?;
                    pass.repaired = Some(damage.without_advice());
                }
                checked => checked?,
            }
            (0, At::Facts)
        }
        At::Facts => (check_facts(store)?, At::Entries(None)),
        At::Entries(last) => {
            let (read, last) = check_entries(store, last)?;
            (read, last.map_or(At::End, |last| At::Entries(Some(last))))
        }
        At::End => (0, At::End),
    };
    pass.at = next;
    Ok(read)
}

/// Replaces the data file with a copy from the page cache.
fn rewrite(store: &dyn Store) -> Result<(), Fault> {
    // It may be the cache that is damaged.
    let mut records = Pass { at: At::Facts, ..Pass::default() };
    while !records.is_over() {
        step(store, &mut records)?;
    }

    // A copy that does not fit on the disk changes nothing, and the check then fails again.
    store.shrink()?;
    store.check_pages()
}

/// Checks the tables `system` and `groups`. Returns the number of facts read.
fn check_facts(store: &dyn Store) -> Result<u64, Fault> {
    identity::read(store)?;
    let mut read = 0;
    let from = Key::fact(GroupId(0), Fact::Vote);
    store.scan(Table::Groups, &from, &Key::MAX, &mut |key, record| {
        read += 1;
        let name = key.escape_ascii();
        key::parse_fact(key).ok_or_else(|| corrupt(store, format!("unknown key {name}")))?;
        record::unseal(key, record).map_err(|bad| corrupt(store, format!("fact {name}: {bad}")))?;
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(read)
}

/// Checks the entries after `last`. Returns their number, and the last one if there may be more.
fn check_entries(
    store: &dyn Store,
    last: Option<(GroupId, u64)>,
) -> Result<(u64, Option<(GroupId, u64)>), Fault> {
    let from = last.map_or(Key::entry(GroupId(0), 0), |(gid, index)| match index.checked_add(1) {
        Some(next) => Key::entry(gid, next),
        None => Key::entry(GroupId(gid.0.saturating_add(1)), 0),
    });

    let mut read = 0;
    let mut previous = last;
    let mut gaps = Vec::new();
    store.scan(Table::Log, &from, &Key::MAX, &mut |key, record| {
        read += 1;
        let (gid, index) = key::parse_entry(key)
            .ok_or_else(|| corrupt(store, format!("unknown key {}", key.escape_ascii())))?;
        record::unseal(key, record)
            .map_err(|bad| corrupt(store, format!("group {gid}: entry {index}: {bad}")))?;

        let before = previous.filter(|(group, _)| *group == gid).map(|(_, before)| before);
        if before.is_some_and(|before| before.checked_add(1) != Some(index)) {
            gaps.push((gid, index));
        }
        previous = Some((gid, index));
        Ok(if read == STEP_RECORDS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;

    for (gid, index) in gaps {
        expect_purged(store, gid, index)?;
    }
    Ok((read, previous.filter(|_| read == STEP_RECORDS)))
}

/// Checks that the entries missing before `index` were purged (W4). A purge is recorded before its
/// first entry is deleted.
fn expect_purged(store: &dyn Store, gid: GroupId, index: u64) -> Result<(), Fault> {
    let purged = fact::purged_index(store, gid)?;
    // The whole log may have been deleted since.
    let is_gone = store.get(Table::Log, &Key::entry(gid, index))?.is_none();
    if is_gone || purged.is_some_and(|purged| purged.saturating_add(1) >= index) {
        return Ok(());
    }
    let what = format!("group {gid}: entries before {index} are missing (last purged: {purged:?})");
    Err(corrupt(store, what))
}

fn corrupt(store: &dyn Store, what: String) -> Fault {
    Fault::corrupt("scrub log", store.path(), what)
}
