//! Checks the tables of one transaction, in the order that the caller needs them in.

use super::Summary;
use super::census::Census;
use super::damage::Damage;
use super::free::FreeList;
use super::meta::{Meta, Tree};
use super::source::Source;
use super::tree::{self, Leaves, VisitRow};

/// The damage that a [`TableCheck`] has found.
#[derive(Debug)]
pub struct DamagedTable(pub(super) Damage);

/// A page check that is under way. LMDB may read a table as soon as that is checked.
pub struct TableCheck<'c> {
    source: &'c Source<'c>,
    census: Census,
    /// The tables that are not checked yet, with their names.
    unchecked: Vec<(Vec<u8>, Tree)>,
    rows: u64,
}

impl<'c> TableCheck<'c> {
    /// Checks the free list and the list of tables.
    pub(super) fn begin(
        source: &'c Source<'c>,
        meta: &Meta,
        free: &mut FreeList,
    ) -> Result<Self, Damage> {
        let mut census = Census::new(source.pages(), meta.last_page)?;
        tree::walk(source, &mut census, &meta.free, Leaves::Free(free))?;

        let mut unchecked = Vec::new();
        tree::walk(source, &mut census, &meta.main, Leaves::Tables(&mut unchecked))?;
        Ok(Self { source, census, unchecked, rows: 0 })
    }

    /// Checks a table, and passes its rows to `visit` meanwhile, so that they are read only once.
    /// Does nothing if there is no such table, or if it was checked before.
    pub fn check(&mut self, name: &str, visit: &mut VisitRow<'_>) -> Result<(), DamagedTable> {
        let named = self.unchecked.extract_if(.., |(own, _)| own == name.as_bytes()).next();
        let Some((_, tree)) = named else { return Ok(()) };
        self.walk(&tree, visit).map_err(DamagedTable)
    }

    /// Checks the remaining tables, and that each page is accounted for.
    pub(super) fn finish(mut self) -> Result<Summary, Damage> {
        for (_, tree) in std::mem::take(&mut self.unchecked) {
            self.walk(&tree, &mut |_, _| {})?;
        }
        let (used, free) = self.census.finish()?;
        Ok(Summary { used, free, rows: self.rows })
    }

    fn walk(&mut self, tree: &Tree, visit: &mut VisitRow<'_>) -> Result<(), Damage> {
        let mut visit = |key: &[u8], value: &[u8]| visit(key, value);
        tree::walk(self.source, &mut self.census, tree, Leaves::Rows(&mut visit))?;
        self.rows += tree.entries;
        Ok(())
    }
}
