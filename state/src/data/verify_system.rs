//! Checks that system rows and user rows agree (HISTORY-1, HISTORY-3, TTL-1 and LEASE-1).

use api::encode::Encode;
use api::row::LeaseId;
use api::{RowKind, moves};
use bytes::Bytes;
use disk::Fault;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::history::undo_key;
use crate::format::change::Change;
use crate::format::key::Partition;
use crate::format::row::Row;
use crate::format::system_rows::{LeaseRecord, Metadata};
use crate::rows::partition::{PartitionReader, numbered};

/// How the keyed changes are matched with the undo log (HISTORY-1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HistoryCheck {
    /// Both rows of a change flip the same bits of this digest, which ends at 0 if the logs match.
    Digest(u128),
    /// Each row's counterpart is looked up. That is slow, but finds the row that has none.
    Lookups,
}

impl HistoryCheck {
    /// Checks one of the two rows of a change. Returns false if the other is known to be missing.
    fn check(
        &mut self,
        partition: Partition,
        change_key: &[u8],
        look_up: impl FnOnce() -> Result<bool, Fault>,
    ) -> Result<bool, Fault> {
        let Self::Digest(digest) = self else { return look_up() };
        let Partition { shard, collection } = partition;
        let seed = u64::from(shard.0) << 32 | u64::from(collection.0);
        *digest ^= xxh3_128_with_seed(change_key, seed);
        Ok(true)
    }
}

/// Whether a row from another group or from a backup can be stored and summarized.
pub(super) fn is_well_formed(row: &moves::MovedRow) -> bool {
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
pub(super) fn problem(
    reader: PartitionReader<'_>,
    kind: Option<RowKind>,
    key: &[u8],
    row: &Row<'_>,
    history: &mut HistoryCheck,
) -> Result<Option<&'static str>, Fault> {
    let exists = |kind, key: &[u8]| reader.get(kind, key).map(|row| row.is_some());
    let user_row = || -> Result<_, Fault> {
        let (number, key) = reader.split_number(key)?;
        Ok((number, reader.get(RowKind::User, key)?.map(|row| row.attributes).unwrap_or_default()))
    };

    let (holds, otherwise) = match kind {
        None => (false, "its kind is unknown"),
        Some(RowKind::User) => {
            let expiry = row.attributes.expiry_ms;
            let lease = row.attributes.lease().map(LeaseId::get);
            let indexed =
                expiry.map_or(Ok(true), |at| exists(RowKind::Expiry, &numbered(at, key)))?;
            let listed =
                lease.map_or(Ok(true), |id| exists(RowKind::LeaseKey, &numbered(id, key)))?;
            (
                indexed && listed,
                "TTL-1, LEASE-1: it has no expiry entry, or its lease does not list it",
            )
        }
        Some(RowKind::Metadata) => {
            let metadata = Metadata::from_bytes(Bytes::copy_from_slice(row.value));
            let fits = |metadata: Metadata| {
                metadata.revision.max(metadata.compacted).max(metadata.trimmed) <= row.version
            };
            (metadata.is_ok_and(fits), "HISTORY-3: its revision is above the shard's sequence")
        }
        Some(RowKind::Change) => {
            let change = reader.open_change((key, *row))?;
            reader.effect_of(&change)?;
            if change.replaced.is_some() {
                return Ok(None);
            }
            let look_up = || exists(RowKind::Undo, &undo_key(change.key, change.version));
            let undone = history.check(reader.partition, key, look_up)?;
            (undone, "HISTORY-1: it has no undo row")
        }
        Some(RowKind::Undo) => {
            let change_key = reader.change_of_undo((key, *row))?;
            let look_up = || exists(RowKind::Change, &change_key);
            let logged = history.check(reader.partition, &change_key, look_up)?;
            (logged, "HISTORY-1: it has no change log row")
        }
        Some(RowKind::Expiry) => {
            let (expiry_ms, attributes) = user_row()?;
            (attributes.expiry_ms == Some(expiry_ms), "TTL-1: no row expires at that time")
        }
        Some(RowKind::Lease) => {
            let lease = reader.decode::<LeaseRecord>(row)?;
            let id = reader.split_number(key)?.0;
            let size = LeaseId::new(id).map(|id| bound_size(reader, id)).transpose()?;
            (size == Some((lease.rows, lease.bytes)), "LEASE-1: it miscounts its rows")
        }
        Some(RowKind::LeaseKey) => {
            let (id, attributes) = user_row()?;
            let is_bound = attributes.lease().is_some() && attributes.lease() == LeaseId::new(id);
            (
                is_bound && exists(RowKind::Lease, &numbered(id, b""))?,
                "LEASE-1: its row or lease is gone",
            )
        }
    };
    Ok((!holds).then_some(otherwise))
}

/// The number of rows that are listed under a lease, and the length of their keys and values.
fn bound_size(reader: PartitionReader<'_>, id: LeaseId) -> Result<(u64, u64), Fault> {
    reader.lease_keys(id)?.iter().try_fold((0, 0), |(rows, bytes), key| {
        let row = reader.get(RowKind::User, key)?;
        Ok((rows + 1, bytes + row.map_or(0, |row| row.counted_bytes(key))))
    })
}
