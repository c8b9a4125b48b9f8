//! Applies the steps of a bulk load.
//!
//! The first step raises the collection's revision above the source's, and marks it as loading.
//! Rows are then stored with their own revisions and without history, so the first revision that
//! clients can read is the one that has them all.
//!
//! # Invariants
//!
//! * LOAD-1: a collection that is loading serves no read and applies no other command of a client.

use std::collections::BTreeSet;

use api::limits::LEASES_MAX;
use api::load::Load;
use api::row::{LeaseId, Row};
use api::{Outcome, RowKind, Verdict};
use disk::Fault;

use super::lease::Bindings;
use super::mutation::{Mutation, NewRow};
use crate::format::system_rows::{LeaseRecord, Metadata};

impl Mutation<'_, '_> {
    /// Applies one step, or none of it. `Mismatch` means that it does not fit the steps before it.
    pub(super) fn load(&mut self, step: &Load) -> Result<Outcome, Fault> {
        let metadata = self.metadata.unwrap_or_default();
        let outcome = match (step, metadata.loading) {
            (Load::Begin { .. }, true) => Outcome::bare(Verdict::Loading, 0),
            (Load::Begin { revision }, false) => self.begin_load(metadata, *revision)?,
            (_, false) => mismatch(),
            (Load::Leases(leases), true) => self.load_leases(leases)?,
            (Load::Rows(rows), true) => self.load_rows(rows)?,
            (Load::Finish { rows, leases }, true) => {
                self.finish_load(metadata, (*rows, *leases))?
            }
        };
        self.finish().map(|_| outcome)
    }

    fn begin_load(&mut self, metadata: Metadata, source: u64) -> Result<Outcome, Fault> {
        // A collection that was written has its newest change, unless that was discarded.
        if metadata.trimmed == metadata.revision {
            return Ok(Outcome::bare(Verdict::Conflict, 0));
        }
        for kind in [RowKind::User, RowKind::Change, RowKind::Lease] {
            if self.count(kind)? > 0 {
                return Ok(Outcome::bare(Verdict::Conflict, 0));
            }
        }
        // A watcher of the source may resume at its revision. One of the empty collection may not.
        let revision = (source + 1).max(metadata.revision + 2);
        self.advance_sequence(revision)?;
        self.metadata = Some(Metadata { loading: true, ..Metadata::starting_at(revision) });
        Ok(done())
    }

    fn load_leases(&mut self, leases: &[(LeaseId, u64)]) -> Result<Outcome, Fault> {
        if self.count(RowKind::Lease)? + leases.len() as u64 > LEASES_MAX {
            return Ok(Outcome::bare(Verdict::TooLarge, 0));
        }
        let mut seen = BTreeSet::new();
        for (id, _) in leases {
            if !seen.insert(id) || self.reader().lease(*id)?.is_some() {
                return Ok(mismatch());
            }
        }
        for (id, ttl_ms) in leases {
            self.restart_lease(*id, LeaseRecord::new(*ttl_ms, String::new()))?;
        }
        self.add_work(super::work::work(leases.len() as u64, 0));
        Ok(done())
    }

    fn load_rows(&mut self, rows: &[Row]) -> Result<Outcome, Fault> {
        let mut seen = BTreeSet::new();
        let mut bindings = Bindings::default();
        for row in rows {
            let is_new =
                seen.insert(&row.key) && self.reader().get(RowKind::User, &row.key)?.is_none();
            if !is_new || row.version >= self.revision() {
                return Ok(mismatch());
            }
            let new = NewRow { value: row.value.clone(), expiry_ms: None, lease: row.lease() };
            if let Err(verdict) = bindings.add(self.reader(), &row.key, None, &new)? {
                return Ok(Outcome::bare(verdict, row.lease().map_or(0, LeaseId::get)));
            }
        }

        // There is no rollback, so no row is stored until all have passed.
        for row in rows {
            self.insert(row)?;
            self.add_work(super::work::work(1, row.bytes() as u64));
        }
        Ok(done())
    }

    fn finish_load(&mut self, metadata: Metadata, expected: (u64, u64)) -> Result<Outcome, Fault> {
        if (self.count(RowKind::User)?, self.count(RowKind::Lease)?) != expected {
            return Ok(mismatch());
        }
        let leases: Vec<_> = self.reader().leases(None)?.collect::<Result<_, _>>()?;
        for (id, lease) in leases {
            self.restart_lease(id, lease)?;
        }
        self.metadata = Some(Metadata { loading: false, ..metadata });
        Ok(done())
    }
}

fn done() -> Outcome {
    Outcome::bare(Verdict::Done, 0)
}

fn mismatch() -> Outcome {
    Outcome::bare(Verdict::Mismatch, 0)
}
