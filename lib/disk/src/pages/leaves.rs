//! Loads the leaves that lookups are about to need, all at once.
//!
//! A lookup through LMDB waits for its leaf, so a batch of them would wait for the disk many times.
//! This follows the branches itself, and only requests the leaves.

use std::fs::File;

use heed::types::Bytes;
use heed::{Database, RoTxn};

use super::damage::Damage;
use super::meta::{NO_PAGE, TREE_BYTES, Tree};
use super::page::Page;
use super::source::Source;
use crate::Environment;
use crate::fault::{Fault, OrFault};

/// Loads leaves of the tables of one environment.
#[derive(Debug)]
pub struct LeafLoader {
    file: File,
    page_bytes: usize,
    /// The descriptor of each table, by its name.
    tables: Database<Bytes, Bytes>,
}

/// A page, and the sorted keys that belong below it.
type Visit<'k> = (u64, &'k [&'k [u8]]);

impl LeafLoader {
    /// Creates a loader, which keeps the data file open.
    pub fn new(environment: &Environment, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let heed = environment.heed();
        let path = environment.path();
        let tables = heed.open_database(txn, None).or_fault("open tables", path)?;
        Ok(Self {
            file: environment.data_file()?,
            page_bytes: heed.stat().page_size as usize,
            tables: tables.expect("every environment has a list of tables"),
        })
    }

    /// Starts to load the leaves of `table` in which `txn` would look for these keys.
    pub fn load(&self, txn: &RoTxn<'_>, table: &str, mut keys: Vec<&[u8]>) {
        let described = self.tables.get(txn, table.as_bytes()).ok().flatten();
        let described = described.filter(|described| described.len() == TREE_BYTES);
        let Some(described) = described.filter(|_| !keys.is_empty()) else { return };

        keys.sort_unstable();
        let _left_to_the_lookups =
            Tree::read(described, 0).and_then(|tree| self.descend(&tree, &keys));
    }

    fn descend(&self, tree: &Tree, keys: &[&[u8]]) -> Result<(), Damage> {
        let source = Source::new(&self.file, self.page_bytes, None)?;
        let numbers = |level: &[Visit<'_>]| Vec::from_iter(level.iter().map(|visit| visit.0));

        let mut level = Vec::from_iter((tree.root != NO_PAGE).then_some((tree.root, keys)));
        let mut buffer = Vec::new();
        for levels in (2..=tree.depth).rev() {
            let mut below = Vec::new();
            for (branch, (_, keys)) in source.read(&numbers(&level), &mut buffer)?.iter().zip(level)
            {
                branch.expect_levels(levels)?;
                distribute(branch, keys, &mut below);
            }
            level = below;
        }

        source.request(&numbers(&level));
        Ok(())
    }
}

/// Adds the children of `branch` that some of the keys belong to.
fn distribute<'k>(branch: &Page<'_>, mut keys: &'k [&'k [u8]], children: &mut Vec<Visit<'k>>) {
    for index in (0..branch.nodes).rev() {
        // LMDB ignores the key of the first node.
        let first = if index == 0 { &[] } else { branch.key(index) };
        let (lower, own) = keys.split_at(keys.partition_point(|key| *key < first));
        children.extend((!own.is_empty()).then(|| (branch.child(index), own)));
        keys = lower;
    }
}
