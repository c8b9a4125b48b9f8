//! The changes of all tables since a checkpoint.
//!
//! The maps are persistent: a clone takes constant time, and later changes do not affect it.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use super::filtered_map::{FILTER_BYTES_PER_KEY, FilteredMap};
use super::key::SHARED_OVERHEAD_BYTES;
use super::{Key, Table};

/// The memory of one entry of either map, in a node that is two thirds full.
const ENTRY_BYTES: usize = 3 * size_of::<Key>() + FILTER_BYTES_PER_KEY;

/// The layers above one base.
#[derive(Clone, Default)]
pub(crate) struct Layers {
    pub(crate) active: Arc<Layer>,
    pub(crate) frozen: Option<Arc<Layer>>,
}

/// The changes of each table, by its slot.
#[derive(Clone, Default)]
pub(crate) struct Layer(Vec<Option<Changes>>);

/// The changes of one table. Its tombstones hide only keys of lower levels.
#[derive(Clone)]
pub(super) struct Changes {
    pub(super) table: Table,
    pub(super) puts: FilteredMap<Arc<[u8]>>,
    /// Each reaches from a deleted key up to the next key of the lower levels that remains, if any.
    /// Adjacent deletes thus share one, and a scan skips them all with one seek.
    tombstones: OrdMap<Key, Option<Key>>,
    bytes: usize,
}

/// A range of deleted keys.
#[derive(Clone, Copy)]
pub(super) struct Tombstone<'l> {
    pub(super) start: &'l [u8],
    /// The first key that it does not cover.
    pub(super) end: Option<&'l [u8]>,
}

impl Layer {
    /// The memory that the changes take.
    pub(crate) fn bytes(&self) -> usize {
        self.tables().map(|changes| changes.bytes).sum()
    }

    /// Returns the changes of each table that has some.
    pub(super) fn tables(&self) -> impl Iterator<Item = &Changes> {
        self.0.iter().flatten()
    }

    pub(super) fn changes(&self, table: Table) -> Option<&Changes> {
        self.0.get(table.slot)?.as_ref()
    }

    pub(super) fn changes_mut(&mut self, table: Table) -> &mut Changes {
        if self.0.len() <= table.slot {
            self.0.resize(table.slot + 1, None);
        }
        self.0.get_mut(table.slot).expect("the slot exists").get_or_insert_with(|| Changes {
            table,
            puts: FilteredMap::default(),
            tombstones: OrdMap::new(),
            bytes: 0,
        })
    }
}

impl Changes {
    pub(super) fn put(&mut self, key: &[u8], value: Arc<[u8]>) {
        self.bytes += put_bytes(key, &value);
        if let Some(old) = self.puts.insert(key, value) {
            self.bytes -= put_bytes(key, &old);
        }
    }

    /// Undoes this layer's put of `key`. Returns whether it had one.
    pub(super) fn remove_put(&mut self, key: &[u8]) -> bool {
        let Some(old) = self.puts.remove(key) else { return false };
        self.bytes -= put_bytes(key, &old);
        true
    }

    /// Hides a visible `key` of the lower levels, in which `next` follows it.
    pub(super) fn hide(&mut self, key: &[u8], next: Option<Key>) {
        let before = self.tombstones.get_prev(key).filter(|(_, end)| end.as_deref() == Some(key));
        let start = before.map_or_else(|| key.into(), |(start, _)| start.clone());

        let mut end = next;
        if let Some(next) = &end
            && let Some(later_end) = self.tombstones.remove(next)
        {
            self.bytes -= tombstone_bytes(next);
            end = later_end;
        }

        let bytes = tombstone_bytes(&start);
        if self.tombstones.insert(start, end).is_none() {
            self.bytes += bytes;
        }
    }

    /// Returns the tombstone that covers `key`.
    pub(super) fn tombstone_at(&self, key: &[u8]) -> Option<Tombstone<'_>> {
        let before = self.tombstones.get_prev(key).map(Tombstone::new);
        before.filter(|tombstone| !tombstone.is_before(key))
    }

    /// Returns the tombstone that covers `key`, or else the next one.
    pub(super) fn tombstone_from(&self, key: &[u8]) -> Option<Tombstone<'_>> {
        self.tombstone_at(key).or_else(|| self.tombstones.get_next(key).map(Tombstone::new))
    }

    pub(super) fn tombstones(&self) -> impl Iterator<Item = Tombstone<'_>> {
        self.tombstones.iter().map(Tombstone::new)
    }
}

impl<'l> Tombstone<'l> {
    fn new((start, end): (&'l Key, &'l Option<Key>)) -> Self {
        Self { start, end: end.as_deref() }
    }

    pub(super) fn is_before(self, key: &[u8]) -> bool {
        self.end.is_some_and(|end| end <= key)
    }

    pub(super) fn bounds(self) -> (Bound<&'l [u8]>, Bound<&'l [u8]>) {
        (Bound::Included(self.start), self.end.map_or(Bound::Unbounded, Bound::Excluded))
    }
}

fn put_bytes(key: &[u8], value: &[u8]) -> usize {
    ENTRY_BYTES + Key::heap_bytes(key) + SHARED_OVERHEAD_BYTES + value.len()
}

/// Assumes that both ends are equally long.
fn tombstone_bytes(start: &[u8]) -> usize {
    ENTRY_BYTES + 2 * Key::heap_bytes(start)
}
