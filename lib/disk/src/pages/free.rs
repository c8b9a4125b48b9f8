//! Free: the records of the pages that each transaction gave back.

use super::census::Census;
use super::damage::{Damage, expect};
use super::field::u64_at;
use super::meta::{Meta, NO_PAGE};

const ID_BYTES: usize = 8;

/// The list, as it is read.
pub(super) struct FreeList {
    /// The newest transaction, which wrote the last record.
    transaction: u64,
    /// The root that the newest transaction must have given back.
    root_before: Option<u64>,
}

impl FreeList {
    pub(super) fn new(newest: &Meta, older: &Meta) -> Self {
        let root = older.main.root;
        let root_before = Some(root).filter(|_| newest.follows(older) && root != NO_PAGE);
        Self { transaction: newest.transaction, root_before }
    }

    /// Takes the record of `key`: how many, then the pages, the last one first.
    pub(super) fn record(
        &mut self,
        key: u64,
        ids: &[u8],
        census: &mut Census,
    ) -> Result<(), Damage> {
        let bad = |what: String| Damage::File(format!("free pages of transaction {key}: {what}"));
        if key == 0 || key > self.transaction {
            return Err(bad(format!("the newest is {}", self.transaction)));
        }
        if ids.len() < ID_BYTES || !ids.len().is_multiple_of(ID_BYTES) {
            return Err(bad(format!("{} bytes", ids.len())));
        }
        let count = u64_at(ids, 0);
        let room = ids.len() / ID_BYTES - 1;
        let count = usize::try_from(count).ok().filter(|count| *count <= room);
        let Some(count) = count else { return Err(bad("more than its record holds".to_owned())) };
        let mut above = u64::MAX;
        for index in 1..=count {
            let page = u64_at(ids, index * ID_BYTES);
            expect(page < above && page > 1, page, || format!("free out of order, in {key}"))?;
            above = page;
            if key == self.transaction && self.root_before == Some(page) {
                self.root_before = None;
            }
            census.free(page)?;
        }
        Ok(())
    }

    /// B4: the other meta page is of the transaction before.
    pub(super) fn finish(self) -> Result<(), Damage> {
        match self.root_before {
            // Every commit writes a new root and gives the old one back.
            Some(root) => Err(Damage::Page {
                number: (self.transaction + 1) % 2,
                what: format!(
                    "its root {root} was not given back by transaction {}: it is not of the \
                     transaction before",
                    self.transaction
                ),
            }),
            None => Ok(()),
        }
    }
}
