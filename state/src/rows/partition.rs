//! Reads one collection's rows in one shard, including its system rows.
//!
//! The state thread and views both read through [`PartitionReader`], so a transaction is evaluated
//! by the same code whether it writes or not.

use std::ops::Bound;

use api::codec::Malformed;
use api::encode::Encode;
use api::limits::KEY_BYTES_MAX;
use api::row::{self, KeyRange};
use api::{CollectionId, RowKind};
use bytes::Bytes;
use disk::Fault;
use disk::fault::OrFault;

use super::interrupt::Interrupt;
use super::scan::Rows;
use super::table::RowTable;
use crate::format::change::{Change, Effect};
use crate::format::key::{self, Partition};
use crate::format::row::Row;
use crate::overlay::RoTxn;

/// Reads a partition in one LMDB transaction.
#[derive(Clone, Copy)]
pub(crate) struct PartitionReader<'t> {
    pub(crate) rows: &'t RowTable,
    pub(crate) txn: &'t RoTxn<'t>,
    pub(crate) partition: Partition,
    /// Ends all ranges early. The state thread never has one.
    pub(crate) interrupt: Option<&'t Interrupt>,
}

/// A key without the partition's prefix, and its row.
pub(crate) type Keyed<'t> = (&'t [u8], Row<'t>);

impl<'t> PartitionReader<'t> {
    /// The row of this kind under `key`.
    pub(crate) fn get(self, kind: RowKind, key: &[u8]) -> Result<Option<Row<'t>>, Fault> {
        if kind == RowKind::User && key.len() > KEY_BYTES_MAX {
            return Ok(None);
        }
        self.rows.get(self.txn, &key::row(self.partition.shard, self.id(kind), key))
    }

    /// The changes from `start` up to `end` in the change log.
    pub(crate) fn changes(
        self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> Result<impl Iterator<Item = Result<Change<'t>, Fault>> + use<'t>, Fault> {
        let rows = self.range(RowKind::Change, start, end)?;
        Ok(rows.map(move |found| self.open_change(found?)))
    }

    pub(crate) fn open_change<'c>(self, (key, row): Keyed<'c>) -> Result<Change<'c>, Fault> {
        Change::parse(key, row.value).ok_or_else(|| self.corrupt("a change is malformed"))
    }

    pub(crate) fn effect_of(self, change: &Change<'_>) -> Result<Effect, Fault> {
        change.effect().map_err(|error| self.corrupt(&error.to_string()))
    }

    /// The rows of this kind from `start` up to `end`, in order.
    pub(crate) fn range(
        self,
        kind: RowKind,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> Result<impl Iterator<Item = Result<Keyed<'t>, Fault>> + use<'t>, Fault> {
        let id = self.id(kind);
        let path = self.rows.tables.path();
        let rows = self.stored(kind, start, end)?;
        let rows = rows.take_while(move |found| match (self.interrupt, found) {
            (Some(interrupt), Ok((key, stored))) => interrupt.allows_row(key.len() + stored.len()),
            _ => true,
        });

        Ok(rows.map(move |found| {
            let (row_key, stored) = found.or_fault("read rows", path)?;
            let key = key::without_prefix(row_key);
            let row = Row::open(id, key, stored);
            Ok((key, row.map_err(|what| crate::format::row::broken(row_key, what, path))?))
        }))
    }

    /// The first row of this kind at or after `start`.
    pub(crate) fn first(self, kind: RowKind, start: &[u8]) -> Result<Option<Keyed<'t>>, Fault> {
        self.range(kind, start, None)?.next().transpose()
    }

    /// The current user rows in `range`, in order.
    pub(crate) fn user_rows(
        self,
        range: &KeyRange,
    ) -> Result<impl Iterator<Item = Result<Keyed<'t>, Fault>> + use<'t>, Fault> {
        self.range(RowKind::User, &range.start, range.end.as_deref())
    }

    /// The current user keys in `range`, in order. Only the rows at its ends are verified.
    pub(crate) fn user_keys(
        self,
        range: &KeyRange,
    ) -> Result<impl Iterator<Item = Result<&'t [u8], Fault>> + use<'t>, Fault> {
        let path = self.rows.tables.path();
        let keys = self.stored(RowKind::User, &range.start, range.end.as_deref())?.keys();
        let keys = keys.take_while(move |found| match (self.interrupt, found) {
            (Some(interrupt), Ok(row_key)) => interrupt.allows_row(row_key.len()),
            _ => true,
        });
        Ok(keys.map(move |found| found.map(key::without_prefix).or_fault("read keys", path)))
    }

    /// Decodes the value of a system row.
    pub(crate) fn decode<T: Encode>(self, row: &Row<'_>) -> Result<T, Fault> {
        T::from_bytes(Bytes::copy_from_slice(row.value))
            .map_err(|error: Malformed| self.corrupt(&error.to_string()))
    }

    /// The fault for system rows that do not fit each other or the user rows.
    pub(crate) fn corrupt(self, what: &str) -> Fault {
        let Partition { shard, collection } = self.partition;
        let what = format!("collection {collection} in shard {shard}: {what}");
        Fault::corrupt("read system row", self.rows.tables.path(), what)
    }

    /// Splits the number off the front of a system row's key.
    pub(crate) fn split_number(self, key: &[u8]) -> Result<(u64, &[u8]), Fault> {
        let (number, rest) = key.split_first_chunk().ok_or_else(|| self.corrupt("short key"))?;
        Ok((u64::from_be_bytes(*number), rest))
    }

    /// The encoded rows of this kind from `start` up to `end`, which are not verified.
    pub(crate) fn stored(
        self,
        kind: RowKind,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> Result<Rows<'t>, Fault> {
        let prefix = key::prefix(self.partition.shard, self.id(kind));
        let first = [&prefix, start].concat();
        let past = match end {
            Some(end) => [&prefix, end.max(start)].concat(),
            None => row::past_prefix(&prefix).expect("a shard number is not all ones"),
        };
        let bounds = (Bound::Included(&first[..]), Bound::Excluded(&past[..]));
        self.rows.range(self.txn, &bounds).or_fault("read rows", self.rows.tables.path())
    }

    fn id(self, kind: RowKind) -> CollectionId {
        self.partition.collection.with_kind(kind)
    }
}

/// The key of a system row that starts with a number: a version, an expiry time or a lease id.
pub(crate) fn numbered(number: u64, rest: &[u8]) -> Vec<u8> {
    [&number.to_be_bytes(), rest].concat()
}
