//! Rewrites a copy of a damaged state, so that it has only rows that pass their checksums.
//!
//! The stored digests tell which shards are intact. The result is fit for a replay and a backup,
//! but not for serving: it has no value index, and lacks the history of damaged partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use api::encode::Encode;
use api::row::LeaseId;
use api::{GroupId, RowKind, ShardId, ShardSet};
use bytes::Bytes;
use disk::fault::OrFault;
use disk::{Environment, Fault, Options, Sync};

use super::damage::{Damage, LostRows};
use crate::data::verify::{VerifyReport, verify_small_tables};
use crate::files::folder::Folder;
use crate::format::blob;
use crate::format::counts::Counts;
use crate::format::key::{self, LMDB_KEY_BYTES_MAX, Partition};
use crate::format::row::Row;
use crate::format::seal::{self, Record};
use crate::format::shards::{Ownership, Shard};
use crate::format::system_rows::LeaseRecord;
use crate::format::tables::{TABLES_MAX, Tables};
use crate::meta;
use crate::overlay::memtable::decode_record;
use crate::overlay::{Memtable, RoTxn, RwTxn};
use crate::read::view::View;
use crate::rows::partition::numbered;
use crate::store::recovery::{self, OpenError};
use crate::store::{OpenOptions, Store};

const OPERATION: &str = "salvage state";

type AllCounts = BTreeMap<Partition, Counts>;

/// One transaction that changes the tables while it reads them as they were before.
struct Rewrite<'a> {
    tables: &'a Tables,
    before: &'a RoTxn<'static>,
    txn: RwTxn<'a>,
    /// The counts of the rows that are kept.
    kept: AllCounts,
    /// The keys of the rows that were deleted.
    deleted: BTreeMap<Partition, Vec<Vec<u8>>>,
}

/// Rewrites and opens the data file in `directory`, which must be a disposable copy. Entries may be
/// applied to the store only as [`Damage::admit`] allows.
pub fn salvage(directory: &Path, options: OpenOptions) -> Result<(Store, Damage), OpenError> {
    let gaps = disk::pages::salvage(directory)?;
    let incomplete = gaps.iter().map(|gap| gap.table.as_str()).collect();

    let map_bytes = options.map_bytes;
    let unsynced = Options { map_bytes, databases: TABLES_MAX, readers: 4, sync: Sync::OnRequest };
    let environment = Environment::open_checked(directory, &unsynced)?;
    let damage = remove_damage(&environment, options.group, incomplete)?;
    let is_closed = environment.close(Duration::from_secs(1));
    assert!(is_closed, "a salvaged state has no open transactions");

    recovery::mark_durable(&Folder::new(directory), &options.marker())?;
    Ok((Store::open(directory, OpenOptions { is_verified: true, ..options })?, damage))
}

/// `incomplete` names the tables that have lost pairs.
fn remove_damage(
    environment: &Environment,
    group: GroupId,
    mut incomplete: BTreeSet<&str>,
) -> Result<Damage, Fault> {
    let path = environment.path();
    let tables = &Tables::create(environment)?;
    let before = RoTxn::begin(environment)?;
    let mut rewrite = Rewrite::begin(environment, tables, &before)?;
    incomplete.extend(rewrite.delete_broken_records().or_fault(OPERATION, path)?);
    rewrite.merge_recent().or_fault(OPERATION, path)?;
    // The map is most of a meta state, and a recovery does not use it.
    if group == GroupId::META && incomplete.contains("meta") {
        meta::clear_shard_map(tables, &mut rewrite.txn)?;
    }
    rewrite.txn.commit().or_fault(OPERATION, path)?;

    let view = View::load(environment)?.expect("the tables exist");
    let mut records = VerifyReport::default();
    verify_small_tables(&view, &mut records)?;
    let stored = Counts::read_all(tables, &view.txn)?.into_iter().collect();
    let lacks = |names: &[&str]| names.iter().any(|name| incomplete.contains(name));

    let mut damage = Damage::default();
    let mut rewrite = Rewrite::begin(environment, tables, &view.txn)?;
    let versions = rewrite.delete_broken_rows().or_fault(OPERATION, path)?;
    let lacks_rows = lacks(&["rows", "recent"]) || !rewrite.deleted.is_empty();
    rewrite.rebuild_damaged(&stored, &mut damage).or_fault(OPERATION, path)?;
    rewrite.write_counts()?;
    rewrite.freeze(&damage, lacks(&["shards"]))?;
    rewrite.txn.commit().or_fault(OPERATION, path)?;

    // Seals do not show a lost write, which leaves the sequences behind the rows (K2).
    let shards: BTreeMap<_, _> = Shard::read_all(tables, &view.txn)?.into_iter().collect();
    let mut intact =
        versions.iter().filter(|(shard, _)| (ShardSet::ALL - damage.frozen).contains(**shard));
    let is_stale =
        intact.any(|(shard, version)| shards.get(shard).is_none_or(|it| it.sequence < *version));

    // A partition that has lost both its rows and its counts would pass for an empty one.
    damage.is_unreliable = lacks(&["system", "shards"])
        || (lacks(&["counts"]) && lacks_rows)
        || (lacks(&["meta"]) && group == GroupId::META)
        || is_stale
        || !records.is_sound();
    damage.prevents_replay = damage.is_unreliable || lacks(&["dedup", "fences"]);
    Ok(damage)
}

impl<'a> Rewrite<'a> {
    fn begin(
        environment: &'a Environment,
        tables: &'a Tables,
        before: &'a RoTxn<'static>,
    ) -> Result<Self, Fault> {
        // The first rewrite merges all records itself.
        let memtable = Memtable::empty(tables.rows, tables.recent);
        let txn = RwTxn::direct(environment)?.with_memtable(memtable.into());
        Ok(Self { tables, before, txn, kept: BTreeMap::new(), deleted: BTreeMap::new() })
    }

    /// Deletes the value index, and records with a broken seal. Returns the tables of the latter.
    fn delete_broken_records(&mut self) -> heed::Result<BTreeSet<&'static str>> {
        let mut incomplete = BTreeSet::new();
        for (name, table) in self.tables.named() {
            match name {
                "rows" | "recent" => {}
                "values" | "indexed" => drop(table.delete_range(&mut self.txn, &..)?),
                _ => {
                    for record in table.iter(self.before)? {
                        let (key, value) = record?;
                        let is_blob = name == "meta" && blob::Pointer::parse(key).is_some();
                        if !is_blob && seal::open(key, value).is_none() {
                            table.delete(&mut self.txn, key)?;
                            incomplete.insert(name);
                        }
                    }
                }
            }
        }
        Ok(incomplete)
    }

    /// Moves the buffered rows to `rows` (K6). A record counts even if its seal is broken, so that
    /// a damaged row is reported, and does not give way to its previous version.
    fn merge_recent(&mut self) -> heed::Result<()> {
        let mut newest = BTreeMap::new();
        for record in self.tables.recent.iter(self.before)? {
            let body = record?.1.split_last_chunk::<8>();
            newest.extend(body.and_then(|(body, _seal)| decode_record(body)));
        }

        for (row_key, stored) in newest {
            if !stored.is_empty() && (1..=LMDB_KEY_BYTES_MAX).contains(&row_key.len()) {
                self.tables.rows.put(&mut self.txn, row_key, stored)?;
            }
        }
        self.tables.recent.delete_range(&mut self.txn, &..).map(drop)
    }

    /// Counts the other rows, and returns their highest version in each shard.
    fn delete_broken_rows(&mut self) -> heed::Result<BTreeMap<ShardId, u64>> {
        let mut versions = BTreeMap::new();
        for found in self.tables.rows.iter(self.before)? {
            let (row_key, stored) = found?;
            let Some((partition, user_key, row)) = self.open(row_key, stored) else {
                self.delete(row_key)?;
                continue;
            };
            self.kept.entry(partition).or_default().add(user_key, &row);
            let highest = versions.entry(partition.shard).or_default();
            *highest = row.version.max(*highest);
        }
        Ok(versions)
    }

    /// Rebuilds the partitions that do not match their `stored` counts, and records their losses.
    fn rebuild_damaged(&mut self, stored: &AllCounts, damage: &mut Damage) -> heed::Result<()> {
        let mut damaged = BTreeSet::new();
        let mut missing_checks = BTreeSet::new();
        for &partition in stored.keys().chain(self.kept.keys()) {
            let expected = counts_of(stored, partition);
            let found = counts_of(&self.kept, partition);
            if found != expected {
                damaged.insert(of_kind(partition, RowKind::User));
                missing_checks.insert(expected.digest.wrapping_sub(found.digest));
            }
        }

        for partition in damaged {
            let leases = of_kind(partition, RowKind::Lease);
            let has_all_leases = self.kept.get(&leases) == stored.get(&leases);
            self.delete_system_rows(partition)?;
            self.rebuild(partition, &missing_checks)?;
            damage.frozen.insert(partition.shard);

            let expected = counts_of(stored, partition);
            let kept = counts_of(&self.kept, partition);
            if kept != expected || !has_all_leases {
                let keys = self.deleted.remove(&partition).unwrap_or_default();
                let count = expected.rows.saturating_sub(kept.rows).max(keys.len() as u64);
                damage.lost.insert(partition, LostRows { count, keys });
            }
        }
        Ok(())
    }

    /// Keeps the metadata, which tells an unfinished bulk load.
    fn delete_system_rows(&mut self, partition: Partition) -> heed::Result<()> {
        use RowKind::{Change, Expiry, Lease, LeaseKey, Undo};

        for kind in [Change, Undo, Expiry, Lease, LeaseKey] {
            self.kept.remove(&of_kind(partition, kind));
            for found in self.tables.rows.prefix_iter(self.before, &prefix(partition, kind))? {
                self.tables.rows.delete(&mut self.txn, found?.0)?;
            }
        }
        Ok(())
    }

    /// Recounts a partition's user rows, and writes their expiry entries, bindings and leases,
    /// because a restored cluster needs them to agree (TTL-1, LEASE-1).
    fn rebuild(
        &mut self,
        partition: Partition,
        missing_checks: &BTreeSet<u128>,
    ) -> heed::Result<()> {
        self.kept.remove(&partition);
        let mut leases = BTreeMap::new();
        for found in
            self.tables.rows.prefix_iter(self.before, &prefix(partition, RowKind::Lease))?
        {
            let (row_key, stored) = found?;
            let Some((_, id, row)) = self.open(row_key, stored) else { continue };
            let Ok(lease) = LeaseRecord::from_bytes(Bytes::copy_from_slice(row.value)) else {
                continue;
            };
            leases.insert(id, (row.version, LeaseRecord { rows: 0, bytes: 0, ..lease }));
        }

        for found in self.tables.rows.prefix_iter(self.before, &prefix(partition, RowKind::User))? {
            let (row_key, stored) = found?;
            let Some((_, user_key, row)) = self.open(row_key, stored) else { continue };
            // A checksum does not cover the shard, so this row is missing from another one.
            if missing_checks.contains(&row.check) {
                self.delete(row_key)?;
                continue;
            }

            if let Some(id) = row.attributes.lease().map(LeaseId::get) {
                // Without its lease, the row would never be deleted.
                let Some((_, lease)) = leases.get_mut(&id.to_be_bytes()[..]) else {
                    self.delete(row_key)?;
                    continue;
                };
                lease.rows += 1;
                lease.bytes += row.counted_bytes(user_key);
                let bindings = of_kind(partition, RowKind::LeaseKey);
                self.put(bindings, &numbered(id, user_key), row.version, &[])?;
            }
            if let Some(expiry_ms) = row.attributes.expiry_ms {
                let expiries = of_kind(partition, RowKind::Expiry);
                self.put(expiries, &numbered(expiry_ms, user_key), row.version, &[])?;
            }
            self.kept.entry(partition).or_default().add(user_key, &row);
        }

        for (id, (version, lease)) in leases {
            self.put(of_kind(partition, RowKind::Lease), id, version, &lease.to_bytes())?;
        }
        Ok(())
    }

    fn write_counts(&mut self) -> Result<(), Fault> {
        let tables = self.tables;
        tables.counts.delete_range(&mut self.txn, &..).or_fault(OPERATION, tables.path())?;
        for (partition, counts) in &self.kept {
            Counts::write(tables, &mut self.txn, *partition, Some(counts))?;
        }
        Ok(())
    }

    /// Freezes the damaged shards, and with `lacks_shards` those that have rows but no record.
    fn freeze(&mut self, damage: &Damage, lacks_shards: bool) -> Result<(), Fault> {
        let with_rows = self.kept.keys().map(|partition| partition.shard).collect();
        for number in (damage.frozen | with_rows).iter() {
            let shard = match Shard::read(self.tables, self.before, number)? {
                Some(shard) if shard.is_served() && damage.frozen.contains(number) => shard,
                None if lacks_shards => Shard::default(),
                _ => continue,
            };
            let frozen = Shard { state: Ownership::Frozen, ..shard };
            Shard::write(self.tables, &mut self.txn, number, Some(&frozen))?;
        }
        Ok(())
    }

    /// Returns a row with its partition and user key, unless it is damaged.
    fn open(&self, row_key: &'a [u8], stored: &'a [u8]) -> Option<(Partition, &'a [u8], Row<'a>)> {
        let (shard, collection, user_key) = key::split(row_key)?;
        let stored = blob::resolve(self.tables.meta, self.before, stored).ok()?;
        let row = Row::open(collection, user_key, stored).ok()?;
        Some((Partition { shard, collection }, user_key, row))
    }

    fn put(&mut self, to: Partition, key: &[u8], version: u64, value: &[u8]) -> heed::Result<()> {
        let row = Row::new(to.collection, key, version, value);
        self.kept.entry(to).or_default().add(key, &row);
        let row_key = key::row(to.shard, to.collection, key);
        let bytes = row.stored_bytes();
        self.tables.rows.put_reserved(&mut self.txn, &row_key, bytes, |space| row.write_to(space))
    }

    fn delete(&mut self, row_key: &[u8]) -> heed::Result<()> {
        if let Some((shard, collection, user_key)) = key::split(row_key) {
            self.deleted
                .entry(Partition { shard, collection })
                .or_default()
                .push(user_key.to_vec());
        }
        self.tables.rows.delete(&mut self.txn, row_key).map(drop)
    }
}

fn counts_of(all: &AllCounts, partition: Partition) -> Counts {
    all.get(&partition).copied().unwrap_or_default()
}

fn of_kind(partition: Partition, kind: RowKind) -> Partition {
    Partition { collection: partition.collection.with_kind(kind), ..partition }
}

fn prefix(partition: Partition, kind: RowKind) -> [u8; key::PREFIX_BYTES] {
    key::prefix(partition.shard, partition.collection.with_kind(kind))
}
