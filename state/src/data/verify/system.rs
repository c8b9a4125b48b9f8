//! Checks that system rows and user rows agree (HISTORY-1, HISTORY-3, TTL-1 and LEASE-1).

use api::encode::Encode;
use api::row::{Attributes, LeaseId};
use api::{RowKind, moves};
use bytes::Bytes;
use disk::Fault;

use super::ledger::{Ledger, Relation, Side};
use crate::data::history::undo_key;
use crate::format::change::Change;
use crate::format::row::Row;
use crate::format::system_rows::{LeaseRecord, Metadata};
use crate::rows::partition::{PartitionReader, numbered};

/// Whether a row from another group or from a backup can be stored and summarized.
pub(in crate::data) fn is_well_formed(row: &moves::MovedRow) -> bool {
    let value = row.value.clone();
    let is_readable = match row.place().and_then(|(_, id, key)| Some((id.kind()?, key))) {
        Some((RowKind::Metadata, _)) => Metadata::from_bytes(value).is_ok(),
        Some((RowKind::Change, key)) => {
            Change::parse(key, &value).is_some_and(|change| change.effect().is_ok())
        }
        _ => true,
    };
    let is_deleted = row.version == 0;
    row.is_well_formed() && (is_deleted || is_readable)
}

/// Returns what is wrong with one row of a shard whose rows are complete, if anything.
///
/// With a `ledger`, the row's counterparts are booked there. Otherwise they are looked up, which is
/// slow, but finds the row that has none.
pub(super) fn problem(
    reader: PartitionReader<'_>,
    kind: Option<RowKind>,
    (key, row): (&[u8], &Row<'_>),
    ledger: Option<&mut Ledger>,
) -> Result<Option<&'static str>, Fault> {
    let mut check = SystemCheck { reader, ledger };
    let (holds, otherwise) = match kind {
        None => (false, "its kind is unknown"),
        Some(RowKind::User) => (
            check.user_row(key, row)?,
            "TTL-1, LEASE-1: it has no expiry entry, or its lease does not list it",
        ),
        Some(RowKind::Metadata) => {
            let metadata = Metadata::from_bytes(Bytes::copy_from_slice(row.value));
            let fits = |metadata: Metadata| {
                metadata.revision.max(metadata.compacted).max(metadata.trimmed) <= row.version
            };
            (metadata.is_ok_and(fits), "HISTORY-3: its revision is above the shard's sequence")
        }
        Some(RowKind::Change) => (check.change(key, row)?, "HISTORY-1: it has no undo row"),
        Some(RowKind::Undo) => (check.undo(key, row)?, "HISTORY-1: it has no change log row"),
        Some(RowKind::Expiry) => (check.expiry(key)?, "TTL-1: no row expires at that time"),
        Some(RowKind::Lease) => (check.lease(key, row)?, "LEASE-1: it miscounts its rows"),
        Some(RowKind::LeaseKey) => (check.lease_key(key)?, "LEASE-1: its row or lease is gone"),
    };
    Ok((!holds).then_some(otherwise))
}

/// Checks one row against its counterparts. Each method returns false if one is known to be wrong.
struct SystemCheck<'t, 'l> {
    reader: PartitionReader<'t>,
    ledger: Option<&'l mut Ledger>,
}

impl SystemCheck<'_, '_> {
    fn user_row(&mut self, key: &[u8], row: &Row<'_>) -> Result<bool, Fault> {
        let mut holds = true;
        if let Some(expiry_ms) = row.attributes.expiry_ms {
            let entry = numbered(expiry_ms, key);
            holds &= self.book(Side::Debit, Relation::Expiry, &entry, 1)
                || self.exists(RowKind::Expiry, &entry)?;
        }

        if let Some(id) = row.attributes.lease().map(LeaseId::get) {
            let entry = numbered(id, key);
            holds &= self.book(Side::Debit, Relation::LeaseKey, &entry, 1)
                || self.exists(RowKind::LeaseKey, &entry)?;
            self.book_lease(Side::Debit, id, (1, row.counted_bytes(key)));
        }
        Ok(holds)
    }

    fn change(&mut self, key: &[u8], row: &Row<'_>) -> Result<bool, Fault> {
        let change = self.reader.open_change((key, *row))?;
        self.reader.effect_of(&change)?;
        Ok(change.replaced.is_some()
            || self.book(Side::Debit, Relation::Undo, key, 1)
            || self.exists(RowKind::Undo, &undo_key(change.key, change.version))?)
    }

    fn undo(&mut self, key: &[u8], row: &Row<'_>) -> Result<bool, Fault> {
        let change_key = self.reader.change_of_undo((key, *row))?;
        Ok(self.book(Side::Credit, Relation::Undo, &change_key, 1)
            || self.exists(RowKind::Change, &change_key)?)
    }

    fn expiry(&mut self, entry: &[u8]) -> Result<bool, Fault> {
        let (expiry_ms, key) = self.reader.split_number(entry)?;
        Ok(self.book(Side::Credit, Relation::Expiry, entry, 1)
            || self.attributes(key)?.expiry_ms == Some(expiry_ms))
    }

    fn lease(&mut self, key: &[u8], row: &Row<'_>) -> Result<bool, Fault> {
        let lease = self.reader.decode::<LeaseRecord>(row)?;
        let size = (lease.rows, lease.bytes);
        let Some(id) = LeaseId::new(self.reader.split_number(key)?.0) else { return Ok(false) };
        Ok(self.book_lease(Side::Credit, id.get(), size) || bound_size(self.reader, id)? == size)
    }

    /// In a ledger, a lease that is gone shows in the size of its rows.
    fn lease_key(&mut self, entry: &[u8]) -> Result<bool, Fault> {
        let (id, key) = self.reader.split_number(entry)?;
        if self.book(Side::Credit, Relation::LeaseKey, entry, 1) {
            return Ok(true);
        }
        let is_bound = self.attributes(key)?.lease().is_some_and(|lease| lease.get() == id);
        Ok(is_bound && self.exists(RowKind::Lease, &numbered(id, b""))?)
    }

    /// Returns whether there is a ledger, which then decides.
    fn book(&mut self, side: Side, relation: Relation, key: &[u8], amount: u64) -> bool {
        let Some(ledger) = &mut self.ledger else { return false };
        ledger.book(side, (relation, self.reader.partition, key), amount.into());
        true
    }

    fn book_lease(&mut self, side: Side, id: u64, (rows, bytes): (u64, u64)) -> bool {
        self.book(side, Relation::LeaseRows, &id.to_be_bytes(), rows)
            && self.book(side, Relation::LeaseBytes, &id.to_be_bytes(), bytes)
    }

    fn exists(&self, kind: RowKind, key: &[u8]) -> Result<bool, Fault> {
        Ok(self.reader.get(kind, key)?.is_some())
    }

    fn attributes(&self, key: &[u8]) -> Result<Attributes, Fault> {
        Ok(self.reader.get(RowKind::User, key)?.map(|row| row.attributes).unwrap_or_default())
    }
}

/// The number of rows that are listed under a lease, and the length of their keys and values.
fn bound_size(reader: PartitionReader<'_>, id: LeaseId) -> Result<(u64, u64), Fault> {
    reader.lease_keys(id)?.iter().try_fold((0, 0), |(rows, bytes), key| {
        let row = reader.get(RowKind::User, key)?;
        Ok((rows + 1, bytes + row.map_or(0, |row| row.counted_bytes(key))))
    })
}
