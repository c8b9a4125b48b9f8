//! Reduces a state to a few hashes, which are equal on all replicas at the same log index.
//!
//! Rows are covered by the digests that their counts already have, so no row is read. The scrubber
//! checks those against the rows. Whatever a replica may store in its own way is left out: request
//! ids, the placement of blobs, and which rows are still in `recent`.
//!
//! Hashes are not stored, and only those of the same release can be compared.

use std::collections::BTreeMap;
use std::ops::Bound;

use api::GroupId;
use disk::Fault;
use disk::fault::OrFault;
use xxhash_rust::xxh3::Xxh3Default;

use crate::meta;
use crate::read::view::View;

/// The hashes of a state at one log index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The index of the last applied entry.
    pub index: u64,
    /// The hash of each part of the state, by a name that operators understand.
    pub parts: BTreeMap<&'static str, u64>,
}

impl View {
    /// Hashes the state of `group`. Reads one record for each collection in each shard, or all of
    /// the meta group's state.
    pub fn digest(&self, group: GroupId) -> Result<Digest, Fault> {
        let mut hashers = BTreeMap::<_, Xxh3Default>::new();
        let mut add = |part: &'static str, key: &[u8], value: &[u8]| {
            let hasher = hashers.entry(part).or_default();
            for field in [key, value] {
                hasher.update(&(field.len() as u64).to_be_bytes());
                hasher.update(field);
            }
        };

        add("time", &[], &self.group_time_ms()?.to_be_bytes());
        if group == GroupId::META {
            meta::visit_canonical(&self.tables, &self.txn, &mut add)?;
        } else {
            self.visit_data(&mut add)?;
        }

        let parts = hashers.into_iter().map(|(part, hasher)| (part, hasher.digest()));
        Ok(Digest { index: self.applied_index()?, parts: parts.collect() })
    }

    fn visit_data(&self, visit: &mut impl FnMut(&'static str, &[u8], &[u8])) -> Result<(), Fault> {
        let tables = &self.tables;
        let parts = [("rows", tables.counts), ("shards", tables.shards), ("fences", tables.fences)];
        for (part, table) in parts {
            let records = table.range(&self.txn, &(Bound::Unbounded, Bound::Unbounded));
            for record in records.or_fault("hash state", self.path())? {
                let (key, value) = record.or_fault("hash state", self.path())?;
                visit(part, key, value);
            }
        }
        Ok(())
    }
}
