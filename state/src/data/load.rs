//! Applies the steps of a bulk load.
//!
//! The first step raises the collection's revision above the source's, and marks it as loading.
//! Rows are then stored with their own revisions and without history, so the first revision that
//! clients can read is the one that has them all. A load that follows a running source also
//! replaces and deletes rows, and raises the revision again.
//!
//! # Invariants
//!
//! * LOAD-1: a collection that is loading serves no read and applies no other command of a client.

use std::collections::{BTreeMap, BTreeSet};

use api::limits::{LEASE_TTL_MS, LEASES_MAX};
use api::load::Load;
use api::row::{LeaseId, Row};
use api::{Outcome, RowKind, Verdict};
use bytes::Bytes;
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
            (Load::Leases(leases), true) => self.load_leases(leases, false)?,
            (Load::SetLeases(leases), true) => self.load_leases(leases, true)?,
            (Load::Update { collection: Some(id), .. }, true)
                if *id != self.partition.collection =>
            {
                mismatch()
            }
            (Load::Update { revision, rows, deleted, .. }, true) => {
                self.load_changes(metadata, *revision, rows, deleted)?
            }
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
        self.restart_at((source + 1).max(metadata.revision + 2))?;
        Ok(done())
    }

    fn restart_at(&mut self, revision: u64) -> Result<(), Fault> {
        self.advance_sequence(revision)?;
        self.metadata = Some(Metadata { loading: true, ..Metadata::starting_at(revision) });
        Ok(())
    }

    fn load_leases(
        &mut self,
        leases: &[(LeaseId, u64)],
        may_exist: bool,
    ) -> Result<Outcome, Fault> {
        let mut records = BTreeMap::new();
        let mut added = 0;
        for &(id, ttl_ms) in leases {
            let old = self.reader().lease(id)?;
            added += u64::from(old.is_none());
            let record = old.unwrap_or_else(|| LeaseRecord::new(ttl_ms, String::new()));
            records.insert(id, LeaseRecord { ttl_ms, ..record });
        }

        let counted = if may_exist { added } else { leases.len() as u64 };
        if self.count(RowKind::Lease)? + counted > LEASES_MAX {
            return Ok(Outcome::bare(Verdict::TooLarge, 0));
        }
        if records.len() < leases.len() || added < counted {
            return Ok(mismatch());
        }

        // The order decides the renewal ids, which every release must assign alike.
        for (id, _) in leases {
            self.restart_lease(*id, records.remove(id).expect("no lease is repeated"))?;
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
            self.set_loaded(&row.key, Some(row))?;
            self.add_work(super::work::work(1, row.bytes() as u64));
        }
        Ok(done())
    }

    fn load_changes(
        &mut self,
        metadata: Metadata,
        source: u64,
        rows: &[Row],
        deleted: &[Bytes],
    ) -> Result<Outcome, Fault> {
        let changes = rows.iter().map(|row| (&row.key, Some(row)));
        let changes: BTreeMap<_, _> =
            changes.chain(deleted.iter().map(|key| (key, None))).collect();
        if changes.len() < rows.len() + deleted.len() || rows.iter().any(|row| row.version > source)
        {
            return Ok(mismatch());
        }

        let mut new_leases = BTreeSet::new();
        for id in rows.iter().filter_map(Row::lease) {
            new_leases.extend(self.reader().lease(id)?.is_none().then_some(id));
        }
        if let Some(rejected) = self.check_leases(rows, &new_leases)? {
            return Ok(rejected);
        }

        // There is no rollback, so nothing is stored until all has passed.
        self.restart_at(metadata.revision.max(source + 1))?;
        for id in new_leases {
            self.restart_lease(id, LeaseRecord::new(*LEASE_TTL_MS.start(), String::new()))?;
        }
        let mut unbound = BTreeSet::new();
        for (key, row) in changes {
            unbound.extend(self.set_loaded(key, row)?);
            self.add_work(super::work::work(1, row.map_or(key.len(), Row::bytes) as u64));
        }

        // A watch of the source does not report the end of a lease, so they would pile up.
        for id in unbound {
            if let Some(lease) = self.reader().lease(id)?.filter(|lease| lease.rows == 0) {
                self.set_remaining(id, lease, 0)?;
            }
        }
        Ok(done())
    }

    /// Returns why the rows cannot be bound to their leases, of which some are `new`.
    fn check_leases(
        &mut self,
        rows: &[Row],
        new: &BTreeSet<LeaseId>,
    ) -> Result<Option<Outcome>, Fault> {
        if self.count(RowKind::Lease)? + new.len() as u64 > LEASES_MAX {
            return Ok(Some(Outcome::bare(Verdict::TooLarge, 0)));
        }

        let mut bindings = Bindings::with_new(new.iter().copied());
        for row in rows {
            let Some(id) = row.lease() else { continue };
            let (slot, ()) = self.find(&row.key, |_| ())?;
            let before = slot.attributes().lease().map(|lease| (lease, slot.bytes()));
            let new = NewRow { value: row.value.clone(), expiry_ms: None, lease: Some(id) };
            if let Err(verdict) = bindings.add(self.reader(), &row.key, before, &new)? {
                return Ok(Some(Outcome::bare(verdict, id.get())));
            }
        }
        Ok(None)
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
