//! Keeps in memory what must be known about system rows without searching every shard.
//!
//! Each write asks whether its partition records history. The leader asks which rows expire next,
//! which history is oldest, and which leases were renewed. The maps are persistent, so each view
//! gets a copy in constant time.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::encode::Encode;
use api::row::LeaseId;
use api::{CollectionId, RowKind, ShardId, ShardSet};
use bytes::Bytes;
use disk::Fault;
use disk::fault::OrFault;
use imbl::{OrdMap, OrdSet};

use super::key_index::KeyIndex;
use super::occupancy::Occupancy;
use super::partition::PartitionReader;
use super::table::RowTable;
use crate::format::change::Change;
use crate::format::counts::Counts;
use crate::format::key::Partition;
use crate::format::seal::{self, Key, Record};
use crate::format::shards::Shard;
use crate::format::system_rows::{LeaseRecord, Metadata};
use crate::format::time::TimeOffset;
use crate::overlay::RoTxn;

/// A lease is large from this many rows or bytes on. The end of a smaller one fits any reserve.
const LARGE_LEASE: LeaseSize = LeaseSize { rows: 256, bytes: 256 << 10 };

/// A summary of a group's system rows, as of one transaction.
#[derive(Clone, Default)]
pub struct Summary {
    /// The highest sequence of any shard that the group has or had. It never decreases.
    pub(crate) highest_sequence: u64,
    /// The key index of the ordered collections. Unlike the rest, all copies share it.
    pub(crate) keys: KeyIndex,
    pub(crate) occupancy: Occupancy,
    /// The time offsets of the shards, other than zero.
    time_offsets: OrdMap<ShardId, TimeOffset>,
    metadata: OrdMap<Partition, Metadata>,
    /// The first row of each change log, in shard time.
    oldest: OrdMap<Partition, OldestChange>,
    /// The earliest expiry of each partition in shard time, and the same ordered by group time.
    expiries: OrdMap<Partition, u64>,
    by_expiry: OrdSet<(u64, Partition)>,
    /// Each lease with the number of its last renewal, and the same in the order of those numbers.
    leases: OrdMap<LeaseKey, (u64, Renewal)>,
    by_renewal: OrdMap<u64, LeaseKey>,
    renewals: u64,
    large_leases: OrdMap<LeaseKey, LeaseSize>,
    /// Identifies the numbering of renewals, which starts again when the state is loaded.
    numbering: Arc<()>,
    /// Partitions and kinds whose first row must be read again before the commit.
    changed: BTreeSet<Partition>,
}

/// Names a lease within a group.
pub type LeaseKey = (ShardId, CollectionId, LeaseId);

/// The number of a lease's rows, and the length of their keys and values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaseSize {
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
}

/// The oldest change that a partition still stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OldestChange {
    /// Its version.
    pub version: u64,
    /// Its group time.
    pub time_ms: u64,
}

/// The last time that a lease's time left was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// The renewal id.
    pub id: u64,
    /// The time left then.
    pub remaining_ms: u64,
}

/// How far a caller of [`Summary::renewed`] has read.
#[derive(Debug, Default)]
pub struct RenewalCursor {
    numbering: Arc<()>,
    last: u64,
}

impl Summary {
    /// The state of a partition's history, if it records one.
    pub fn metadata(&self, partition: Partition) -> Option<Metadata> {
        self.metadata.get(&partition).copied()
    }

    /// Whether a partition has an unfinished bulk load.
    pub fn is_loading(&self, partition: Partition) -> bool {
        self.metadata.get(&partition).is_some_and(|metadata| metadata.loading)
    }

    /// The shards that the group serves.
    pub fn served(&self) -> ShardSet {
        self.occupancy.served()
    }

    /// The shards in which a collection records history.
    pub fn recorded_in(&self, collection: CollectionId) -> ShardSet {
        self.occupancy.occupied(collection.with_kind(RowKind::Metadata))
    }

    /// The partitions that record history.
    pub fn recording(&self) -> impl ExactSizeIterator<Item = (Partition, Metadata)> {
        self.metadata.iter().map(|(partition, metadata)| (*partition, *metadata))
    }

    /// The partitions that store changes, each with its oldest one.
    pub fn oldest_changes(&self) -> impl Iterator<Item = (Partition, OldestChange)> {
        self.oldest.iter().map(|(&partition, oldest)| {
            let time_ms = self.time_offset(partition.shard).to_group_time(oldest.time_ms);
            (partition, OldestChange { time_ms, ..*oldest })
        })
    }

    /// The partitions that have rows with a TTL, by the group time of their earliest expiry.
    pub fn expiries(&self) -> impl Iterator<Item = (u64, Partition)> {
        self.by_expiry.iter().copied()
    }

    /// Whether a partition may have rows with a TTL, counting changes since the last refresh.
    pub(crate) fn may_have_expiries(&self, partition: Partition) -> bool {
        let collection = partition.collection.with_kind(RowKind::Expiry);
        self.expiries.contains_key(&partition)
            || self.changed.contains(&Partition { collection, ..partition })
    }

    /// The last renewal of a lease, if it exists.
    pub fn lease(&self, key: LeaseKey) -> Option<Renewal> {
        self.leases.get(&key).map(|(_, renewal)| *renewal)
    }

    /// The number of leases.
    pub fn lease_count(&self) -> usize {
        self.leases.len()
    }

    /// The sizes of the leases whose end may need disk space.
    pub(crate) fn large_leases(&self) -> impl Iterator<Item = LeaseSize> {
        self.large_leases.values().copied()
    }

    /// The leases that were granted, renewed or moved here since the cursor's last use.
    pub fn renewed(&self, cursor: &mut RenewalCursor) -> Vec<(LeaseKey, Renewal)> {
        let last = if Arc::ptr_eq(&cursor.numbering, &self.numbering) { cursor.last } else { 0 };
        *cursor = RenewalCursor { numbering: Arc::clone(&self.numbering), last: self.renewals };
        let keys = self.by_renewal.range(last + 1..).map(|(_, key)| *key);
        keys.filter_map(|key| Some((key, self.lease(key)?))).collect()
    }

    /// Whether any collection records history in this shard.
    pub(crate) fn has_history(&self, shard: ShardId) -> bool {
        let first = Partition { shard, collection: CollectionId(0) };
        let next = self.metadata.range(first..).next();
        next.is_some_and(|(partition, _)| partition.shard == shard)
    }

    pub(crate) fn time_offset(&self, shard: ShardId) -> TimeOffset {
        self.time_offsets.get(&shard).copied().unwrap_or_default()
    }

    pub(crate) fn set_time_offset(&mut self, shard: ShardId, offset: TimeOffset) {
        let old = match offset {
            TimeOffset::ZERO => self.time_offsets.remove(&shard),
            _ => self.time_offsets.insert(shard, offset),
        };
        let first = Partition { shard, collection: CollectionId(0) };
        let last = Partition { shard, collection: CollectionId(u32::MAX) };
        for (&partition, &expiry_ms) in self.expiries.range(first..=last) {
            self.by_expiry.remove(&(old.unwrap_or_default().to_group_time(expiry_ms), partition));
            self.by_expiry.insert((offset.to_group_time(expiry_ms), partition));
        }
    }

    /// Reads the summary from the rows.
    pub(crate) fn load(rows: &RowTable, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let mut summary = Self::default();
        let path = rows.tables.path();
        for (shard, record) in Shard::read_all(&rows.tables, txn)? {
            summary.highest_sequence = summary.highest_sequence.max(record.sequence);
            summary.set_time_offset(shard, record.time_offset);
            summary.occupancy.record_shard(shard, Some(&record));
        }

        for counted in rows.tables.counts.iter(txn).or_fault(Counts::READ, path)? {
            let (key, value) = counted.or_fault(Counts::READ, path)?;
            // The seal covers the key, which would hide a shard's rows if it were damaged.
            Counts::open(key, value, path)?;
            let partition = Partition::decode(key).ok_or_else(|| seal::broken(key, path))?;
            summary.load_partition(rows, txn, partition)?;
        }

        summary.refresh(rows, txn).map(|()| summary)
    }

    /// Reads what is needed of the rows of one kind, of which the shard has some.
    fn load_partition(
        &mut self,
        rows: &RowTable,
        txn: &RoTxn<'_>,
        of_kind: Partition,
    ) -> Result<(), Fault> {
        self.occupancy.record_rows(of_kind, true);

        let partition = Partition { collection: of_kind.collection.base(), ..of_kind };
        let reader = PartitionReader { rows, txn, partition, interrupt: None };
        match of_kind.collection.kind() {
            Some(kind @ (RowKind::Metadata | RowKind::Lease)) => {
                for found in reader.range(kind, b"", None)? {
                    let (key, row) = found?;
                    let recorded = self.record(of_kind, key, Some(row.value));
                    recorded.ok_or_else(|| reader.corrupt("a system row is malformed"))?;
                }
            }
            Some(RowKind::Change | RowKind::Expiry) => {
                self.changed.insert(of_kind);
            }
            Some(RowKind::User | RowKind::Undo | RowKind::LeaseKey) | None => {}
        }
        Ok(())
    }

    /// Records that a system row was written or deleted. Returns `None` if the row is malformed.
    pub(crate) fn record(
        &mut self,
        Partition { shard, collection: id }: Partition,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Option<()> {
        let partition = Partition { shard, collection: id.base() };
        let value = || value.map(Bytes::copy_from_slice);

        match id.kind()? {
            RowKind::Metadata => {
                let old = self.metadata.remove(&partition);
                let metadata = value().map(Metadata::from_bytes).transpose().ok()?;
                self.metadata.extend(metadata.map(|metadata| (partition, metadata)));
                if indexed_revision(old).is_some() != indexed_revision(metadata).is_some() {
                    self.reset_key_index(partition);
                }
            }
            RowKind::Lease => {
                let lease = LeaseId::new(u64::from_be_bytes(key.try_into().ok()?))?;
                let record = value().map(LeaseRecord::from_bytes).transpose().ok()?;
                let size = record
                    .as_ref()
                    .map(|record| LeaseSize { rows: record.rows, bytes: record.bytes });
                self.record_lease_size((shard, id.base(), lease), size);
                let renewal = record.map(|record| Renewal {
                    id: record.renewal,
                    remaining_ms: record.remaining_ms,
                });
                self.record_lease((shard, id.base(), lease), renewal);
            }
            RowKind::Change | RowKind::Expiry => {
                self.changed.insert(Partition { shard, collection: id });
            }
            RowKind::User | RowKind::Undo | RowKind::LeaseKey => {}
        }
        Some(())
    }

    /// Records metadata of which only the revision has changed.
    pub(super) fn revise(&mut self, partition: Partition, metadata: Metadata) {
        self.metadata.insert(partition, metadata);
    }

    /// Starts a partition's key index anew, at its current revision.
    pub(super) fn reset_key_index(&self, partition: Partition) {
        self.keys.reset(partition, indexed_revision(self.metadata(partition)));
    }

    fn record_lease_size(&mut self, key: LeaseKey, size: Option<LeaseSize>) {
        let is_large =
            |size: &LeaseSize| size.rows >= LARGE_LEASE.rows || size.bytes >= LARGE_LEASE.bytes;
        if let Some(size) = size.filter(is_large) {
            self.large_leases.insert(key, size);
        } else if self.large_leases.contains_key(&key) {
            self.large_leases.remove(&key);
        }
    }

    fn record_lease(&mut self, key: LeaseKey, renewal: Option<Renewal>) {
        if self.lease(key) == renewal {
            return;
        }
        if let Some((number, _)) = self.leases.remove(&key) {
            self.by_renewal.remove(&number);
        }
        if let Some(renewal) = renewal {
            self.renewals += 1;
            self.leases.insert(key, (self.renewals, renewal));
            self.by_renewal.insert(self.renewals, key);
        }
    }

    /// Whether [`Self::refresh`] has anything to do.
    pub(crate) fn needs_refresh(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Reads the first row of each change log and expiry index that has changed.
    pub(crate) fn refresh(&mut self, rows: &RowTable, txn: &RoTxn<'_>) -> Result<(), Fault> {
        for Partition { shard, collection: id } in std::mem::take(&mut self.changed) {
            let Some(kind @ (RowKind::Change | RowKind::Expiry)) = id.kind() else { continue };
            let partition = Partition { shard, collection: id.base() };
            let reader = PartitionReader { rows, txn, partition, interrupt: None };
            let first = reader.first(kind, b"")?;
            let split = first.map(|(key, _)| reader.split_number(key)).transpose()?;
            let number = split.map(|(number, _)| number);
            if kind == RowKind::Expiry {
                let offset = self.time_offset(shard);
                let entry = |expiry_ms| (offset.to_group_time(expiry_ms), partition);
                if let Some(expiry_ms) = self.expiries.remove(&partition) {
                    self.by_expiry.remove(&entry(expiry_ms));
                }
                self.expiries.extend(number.map(|expiry_ms| (partition, expiry_ms)));
                self.by_expiry.extend(number.map(entry));
            } else if let Some(first) = first {
                let Change { version, time_ms, .. } = reader.open_change(first)?;
                self.oldest.insert(partition, OldestChange { version, time_ms });
            } else {
                self.oldest.remove(&partition);
            }
        }
        Ok(())
    }
}

/// The revision of a partition that has a key index. A bulk load bypasses the index.
fn indexed_revision(metadata: Option<Metadata>) -> Option<u64> {
    metadata
        .filter(|metadata| metadata.ordered && !metadata.loading)
        .map(|metadata| metadata.revision)
}
