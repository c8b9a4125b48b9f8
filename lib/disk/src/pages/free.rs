//! Checks LMDB's free list, which records the pages that each transaction freed.

use super::census::Census;
use super::damage::{Damage, expect};
use super::field::u64_at;
use super::meta::{Meta, NO_PAGE};

const ID_BYTES: usize = 8;

/// The state of the check while it walks the free list.
pub(super) struct FreeList {
    /// The newest transaction, which wrote the last record.
    transaction: u64,
    /// The previous root page, which the newest transaction must have freed. `None` once found.
    root_before: Option<u64>,
    /// Collects the free pages, if it is set.
    pub(super) pages: Option<Vec<u64>>,
}

impl FreeList {
    pub(super) fn new(newest: &Meta, older: &Meta) -> Self {
        let root = older.main.root;
        let root_before = Some(root).filter(|_| newest.follows(older) && root != NO_PAGE);
        Self { transaction: newest.transaction, root_before, pages: None }
    }

    /// Checks the record of transaction `key`: a count, then page numbers in descending order.
    pub(super) fn record(
        &mut self,
        key: u64,
        ids: &[u8],
        census: &mut Census,
    ) -> Result<(), Damage> {
        let bad = |what: String| Damage::File(format!("free pages of transaction {key}: {what}"));
        if key == 0 || key > self.transaction {
            return Err(bad(format!("the newest transaction is {}", self.transaction)));
        }
        if ids.len() < ID_BYTES || !ids.len().is_multiple_of(ID_BYTES) {
            return Err(bad(format!("invalid record length {}", ids.len())));
        }

        let count = u64_at(ids, 0);
        let capacity = ids.len() / ID_BYTES - 1;
        let count = usize::try_from(count).ok().filter(|count| *count <= capacity);
        let Some(count) = count else { return Err(bad("the count is too large".to_owned())) };

        let mut above = u64::MAX;
        for index in 1..=count {
            let page = u64_at(ids, index * ID_BYTES);
            expect(page < above && page > 1, page, || format!("out of order in free list {key}"))?;
            above = page;

            if key == self.transaction && self.root_before == Some(page) {
                self.root_before = None;
            }
            census.free(page)?;
            if let Some(pages) = &mut self.pages {
                pages.push(page);
            }
        }
        Ok(())
    }

    /// Checks that the other meta page belongs to the previous transaction (B4).
    pub(super) fn finish(&self) -> Result<(), Damage> {
        match self.root_before {
            // Every commit writes a new root and frees the old one.
            Some(root) => Err(Damage::Page {
                number: (self.transaction + 1) % 2,
                what: format!(
                    "root {root} was not freed by transaction {}, so this meta page does not \
                     belong to the previous transaction",
                    self.transaction
                ),
            }),
            None => Ok(()),
        }
    }
}
