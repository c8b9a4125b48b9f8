//! Writes a compacted copy of a data file, which has no free pages.
//!
//! LMDB's own copy reads one page at a time through the map, cannot be stopped, and leaves old data
//! in the unused bytes of its pages. This one reads [ahead](super::lookahead), and writes zeros
//! there. Each page follows the pages that it refers to, so a check reads the copy in order.

#![expect(clippy::host_endian_bytes, reason = "LMDB files use native byte order")]

use std::io::{self, Read, Write};

use super::census::Census;
use super::damage::{Damage, expect};
use super::field::put;
use super::meta::{Meta, NO_PAGE, Tree};
use super::page::{FLAGS_AT, Page, Value};
use super::source::{HEADER_BYTES, OVERFLOW, Source};
use super::tree::{self, Leaves};

/// The number of the first page that follows the meta pages.
const FIRST_PAGE: u64 = 2;

struct Copier<'c> {
    source: &'c Source<'c>,
    to: &'c mut dyn Write,
    /// The number of the next page of the copy.
    next: u64,
    /// The number of pages that the copy must have.
    pages: u64,
    /// Whether the current page is part of a table, and not of the list of tables.
    is_in_table: bool,
    page: Vec<u8>,
    value: Vec<u8>,
}

/// Copies the transaction of `meta`. Calls `on_start` with the copy's length before it writes.
pub(super) fn write(
    source: &Source<'_>,
    meta: &Meta,
    on_start: &mut dyn FnMut(u64),
    to: &mut dyn Write,
) -> Result<(), Damage> {
    let mut census = Census::new(source.pages(), meta.last_page)?;
    let mut tables = Vec::new();
    tree::walk(source, &mut census, &meta.main, Leaves::Tables(&mut tables))?;

    let sizes = tables.iter().map(|(_, tree)| tree.pages());
    let pages = sizes.fold(FIRST_PAGE + meta.main.pages(), u64::saturating_add);
    if pages > source.pages() {
        return Err(Damage::File(format!("the tables have {pages} pages, more than the file")));
    }
    on_start(pages * meta.page_bytes as u64);
    to.write_all(&meta.for_copy(pages - 1)).map_err(Damage::Io)?;

    let mut copier = Copier {
        source,
        to,
        next: FIRST_PAGE,
        pages,
        is_in_table: false,
        page: vec![0; meta.page_bytes],
        value: Vec::new(),
    };
    copier.copy_tree(&meta.main)?;
    if copier.next < pages {
        return Err(Damage::File(format!("expected {pages} pages, but counted {}", copier.next)));
    }
    copier.to.flush().map_err(Damage::Io)
}

impl Copier<'_> {
    /// Returns the new root.
    fn copy_tree(&mut self, tree: &Tree) -> Result<u64, Damage> {
        if tree.root == NO_PAGE {
            return Ok(NO_PAGE);
        }
        let roots = self.copy_subtrees(&[tree.root], tree.depth)?;
        Ok(roots.into_iter().flatten().next().expect("each subtree has a new number"))
    }

    /// Copies subtrees that have this many levels, and returns their new numbers.
    fn copy_subtrees(&mut self, numbers: &[u64], levels: u16) -> Result<Vec<Option<u64>>, Damage> {
        let mut buffer = Vec::new();
        let mut copies = Vec::new();
        for page in self.source.read(numbers, &mut buffer)? {
            page.expect_levels(levels)?;
            let targets = if page.is_branch {
                self.copy_subtrees(&page.children(), levels - 1)?
            } else {
                let values = (0..page.nodes).map(|index| self.copy_value(&page, index));
                values.collect::<Result<_, _>>()?
            };

            let number = self.allocate(1, page.number)?;
            self.page.fill(0);
            page.write_moved(number, &targets, &mut self.page);
            self.to.write_all(&self.page).map_err(Damage::Io)?;
            copies.push(Some(number));
        }
        Ok(copies)
    }

    /// Copies the pages of a leaf's value, if it has any, and returns the new way to them.
    fn copy_value(&mut self, leaf: &Page<'_>, index: usize) -> Result<Option<u64>, Damage> {
        match leaf.leaf(index).1 {
            Value::Plain(_) => Ok(None),
            Value::Overflow { page, bytes } => self.copy_overflow(page, bytes).map(Some),
            Value::Tree(described) => {
                // A damaged node could make a table its own descendant.
                expect(!self.is_in_table, leaf.number, || format!("node {index} is a table"))?;
                self.is_in_table = true;
                let root = self.copy_tree(&Tree::read(described, leaf.number)?)?;
                self.is_in_table = false;
                Ok(Some(root))
            }
        }
    }

    fn copy_overflow(&mut self, first: u64, bytes: usize) -> Result<u64, Damage> {
        let mut buffer = std::mem::take(&mut self.value);
        let overflow = self.source.read_overflow(first, bytes, &mut buffer)?;
        let number = self.allocate(overflow.pages, first)?;

        let pages = u32::try_from(overflow.pages).expect("the count is from a header");
        let mut header = [0; HEADER_BYTES];
        put(&mut header, 0, &number.to_ne_bytes());
        put(&mut header, FLAGS_AT, &OVERFLOW.to_ne_bytes());
        put(&mut header, FLAGS_AT + 2, &pages.to_ne_bytes());

        let unused_bytes = overflow.pages * self.page.len() as u64 - (HEADER_BYTES + bytes) as u64;
        self.to.write_all(&header).map_err(Damage::Io)?;
        self.to.write_all(overflow.value).map_err(Damage::Io)?;
        io::copy(&mut io::repeat(0).take(unused_bytes), self.to).map_err(Damage::Io)?;

        self.value = buffer;
        Ok(number)
    }

    /// Returns the first of the next `count` page numbers, for the pages from `original` on.
    fn allocate(&mut self, count: u64, original: u64) -> Result<u64, Damage> {
        let first = self.next;
        self.next += count;
        expect(self.next <= self.pages, original, || "its tree has too many pages".to_owned())?;
        Ok(first)
    }
}
