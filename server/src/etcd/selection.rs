//! Filters, sorts and limits the keys of a range, as a `RangeRequest` asks.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use api::row::KeyRange;
use api::txn::RangeRead;
use api::wire::etcd::range_request::{SortOrder, SortTarget};
use api::wire::etcd::{KeyValue, RangeRequest};
use bytes::Bytes;

use super::error::{Error, INVALID_SORT};
use super::keys;

/// A validated `RangeRequest`.
#[derive(Clone, Debug)]
pub(super) struct Selection {
    pub(super) range: KeyRange,
    pub(super) revision: Option<u64>,
    /// The most keys in the response.
    pub(super) limit: usize,
    pub(super) count_only: bool,
    keys_only: bool,
    target: SortTarget,
    is_descending: bool,
    modified: RangeInclusive<i64>,
    created: RangeInclusive<i64>,
}

const ANY_REVISION: RangeInclusive<i64> = 0..=i64::MAX;

impl Selection {
    pub(super) fn new(request: RangeRequest) -> Result<Self, Error> {
        let range = keys::range(request.key, request.range_end)?;
        let (Ok(target), Ok(order)) =
            (SortTarget::try_from(request.sort_target), SortOrder::try_from(request.sort_order))
        else {
            return Err(Error::invalid(INVALID_SORT));
        };
        let between = |min, max| min..=if max == 0 { i64::MAX } else { max };
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        let selection = Self {
            range,
            revision: u64::try_from(request.revision).ok().filter(|revision| *revision > 0),
            limit: limit.unwrap_or(usize::MAX),
            count_only: request.count_only,
            keys_only: request.keys_only,
            target,
            is_descending: order == SortOrder::Descend,
            modified: between(request.min_mod_revision, request.max_mod_revision),
            created: between(request.min_create_revision, request.max_create_revision),
        };
        Ok(if selection.count_only { selection.without_keys() } else { selection })
    }

    fn without_keys(self) -> Self {
        Self {
            limit: 0,
            keys_only: true,
            is_descending: false,
            target: SortTarget::Key,
            modified: ANY_REVISION,
            created: ANY_REVISION,
            ..self
        }
    }

    /// Whether the response has another order than the store, so that all keys must be read first.
    pub(super) fn is_sorted(&self) -> bool {
        self.target != SortTarget::Key || self.is_descending
    }

    /// Whether it leaves out keys by their revisions.
    pub(super) fn is_filtered(&self) -> bool {
        self.modified != ANY_REVISION || self.created != ANY_REVISION
    }

    /// The read of the range that finds its next `wanted` keys, but returns at most `rows_max`.
    pub(super) fn read(&self, wanted: usize, rows_max: usize) -> RangeRead {
        let rows =
            if self.is_filtered() || self.is_sorted() { rows_max } else { wanted.min(rows_max) };
        RangeRead {
            range: self.range.clone(),
            revision: self.revision,
            limit: u32::try_from(rows).unwrap_or(u32::MAX),
            keys_only: self.keys_only && self.target != SortTarget::Value,
        }
    }

    /// Whether a key passes the filters.
    pub(super) fn passes(&self, pair: &KeyValue) -> bool {
        self.modified.contains(&pair.mod_revision) && self.created.contains(&pair.create_revision)
    }

    /// Sorts the keys, and applies the limit. Returns whether that removed any.
    pub(super) fn keep_first(&self, pairs: &mut Vec<KeyValue>) -> bool {
        if self.is_sorted() {
            pairs.sort_by(
                |a, b| if self.is_descending { self.order(b, a) } else { self.order(a, b) },
            );
        }
        let is_cut = pairs.len() > self.limit;
        pairs.truncate(self.limit);
        is_cut
    }

    /// Removes the values that were read only to sort by them.
    pub(super) fn strip(&self, pairs: &mut [KeyValue]) {
        if self.keys_only {
            pairs.iter_mut().for_each(|pair| pair.value = Bytes::new());
        }
    }

    fn order(&self, a: &KeyValue, b: &KeyValue) -> Ordering {
        match self.target {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        }
    }
}
