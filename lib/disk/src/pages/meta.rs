//! Parses and checks the two meta pages, which locate the trees of the newest transaction.
//!
//! Transaction N writes meta page N mod 2, so the two pages belong to consecutive transactions.
//! The free list confirms this: the newest transaction must have freed the previous one's root.

#![expect(clippy::host_endian_bytes, reason = "LMDB files use native byte order")]

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::damage::{Damage, expect};
use super::field::{put, u16_at, u32_at, u64_at};
use super::source::HEADER_BYTES;
use crate::read;

const FLAG: u16 = 0x08;
const MAGIC: u32 = 0xBEEF_C0DE;
const VERSION: u32 = 1;

/// The flag for integer keys, which the free list uses.
const NUMBER_KEYS: u16 = 0x08;

/// The root page number of an empty tree.
pub(super) const NO_PAGE: u64 = u64::MAX;

/// The size of a tree descriptor.
pub(super) const TREE_BYTES: usize = 48;

/// Where a tree descriptor has its root.
pub(super) const ROOT_AT: usize = 40;

/// The deepest tree that LMDB can traverse.
const DEPTH_MAX: u16 = 32;

/// The size of the used part of a meta page.
const META_BYTES: usize = HEADER_BYTES + 136;

/// Where a meta page has its last page, which the transaction id follows.
const LAST_PAGE_AT: usize = 40 + 2 * TREE_BYTES;

/// No machine can map more than this, so a larger map size is corrupt.
const MAP_BYTES_MAX: u64 = 1 << 47;

const PAGE_BYTES_MIN: usize = 1 << 12;
const PAGE_BYTES_MAX: usize = 1 << 15;

/// A tree descriptor: the root page and the expected counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tree {
    pub pad: u32,
    pub flags: u16,
    pub depth: u16,
    pub branches: u64,
    pub leaves: u64,
    pub overflows: u64,
    pub entries: u64,
    pub root: u64,
}

impl Tree {
    const EMPTY: Self = Self {
        pad: 0,
        flags: 0,
        depth: 0,
        branches: 0,
        leaves: 0,
        overflows: 0,
        entries: 0,
        root: NO_PAGE,
    };

    /// Parses a descriptor that is stored on page `number`.
    pub(super) fn read(bytes: &[u8], number: u64) -> Result<Self, Damage> {
        let tree = Self {
            pad: u32_at(bytes, 0),
            flags: u16_at(bytes, 4),
            depth: u16_at(bytes, 6),
            branches: u64_at(bytes, 8),
            leaves: u64_at(bytes, 16),
            overflows: u64_at(bytes, 24),
            entries: u64_at(bytes, 32),
            root: u64_at(bytes, ROOT_AT),
        };
        let depth = tree.depth;
        expect(depth <= DEPTH_MAX, number, || format!("invalid tree depth {depth}"))?;
        let is_empty = tree.root == NO_PAGE;
        expect(is_empty == (depth == 0), number, || {
            format!("tree depth {depth} does not match root page {}", tree.root)
        })?;
        Ok(tree)
    }

    fn to_bytes(self) -> Vec<u8> {
        let counts = [self.branches, self.leaves, self.overflows, self.entries, self.root];
        let counts = counts.map(u64::to_ne_bytes);
        let shape = [self.flags, self.depth].map(u16::to_ne_bytes);
        [&self.pad.to_ne_bytes(), shape.as_flattened(), counts.as_flattened()].concat()
    }

    /// The number of the tree's pages.
    pub(super) fn pages(&self) -> u64 {
        self.branches.saturating_add(self.leaves).saturating_add(self.overflows)
    }

    /// Checks that the tree has plain byte keys, as all tables and the table of tables do.
    pub(super) fn expect_plain(&self, number: u64) -> Result<(), Damage> {
        let Self { pad, flags, .. } = *self;
        expect(pad == 0 && flags == 0, number, || format!("invalid table flags {flags:#x}/{pad}"))
    }
}

/// One meta page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Meta {
    pub page_bytes: usize,
    pub map_bytes: u64,
    pub free: Tree,
    pub main: Tree,
    pub last_page: u64,
    pub transaction: u64,
}

impl Meta {
    fn read(page: &[u8], number: u64) -> Result<Self, Damage> {
        let own = u64_at(page, 0);
        expect(own == number, number, || format!("header has page number {own}"))?;
        let header = (u16_at(page, 8), u16_at(page, 10), u32_at(page, 12));
        expect(header == (0, FLAG, 0), number, || format!("invalid meta header {header:x?}"))?;

        let magic = u32_at(page, 16);
        let version = u32_at(page, 20);
        expect(magic == MAGIC, number, || format!("invalid magic number {magic:#x}"))?;
        expect(version == VERSION, number, || format!("unsupported LMDB format {version}"))?;

        let address = u64_at(page, 24);
        expect(address == 0, number, || format!("unexpected map address {address:#x}"))?;

        let tree = |at: usize| Tree::read(page.get(at..).unwrap_or_default(), number);
        Ok(Self {
            page_bytes: page.len(),
            map_bytes: u64_at(page, 32),
            free: tree(40)?,
            main: tree(40 + TREE_BYTES)?,
            last_page: u64_at(page, LAST_PAGE_AT),
            transaction: u64_at(page, LAST_PAGE_AT + 8),
        })
    }

    /// Returns the meta pages of a damaged file that can be parsed, whatever their size.
    pub(super) fn readable(file: &File) -> Vec<Self> {
        let read = |page_bytes: usize, number: u64| {
            let mut page = vec![0; page_bytes];
            read::exact_at(file, page.get_mut(..META_BYTES)?, number * page_bytes as u64).ok()?;
            Self::read(&page, number).ok().filter(|_| page_size(&page) == Some(page_bytes))
        };
        let sizes = (PAGE_BYTES_MIN.ilog2()..=PAGE_BYTES_MAX.ilog2()).map(|bits| 1 << bits);
        sizes.flat_map(|page_bytes| [read(page_bytes, 0), read(page_bytes, 1)]).flatten().collect()
    }

    /// Checks what must hold for the meta page that LMDB will use. The other page is exempt,
    /// because it may be left over from a failed commit.
    pub(super) fn expect_usable(&self) -> Result<(), Damage> {
        let number = self.transaction % 2;
        self.main.expect_plain(number)?;
        let flags = self.free.flags;
        expect(flags == NUMBER_KEYS, number, || format!("invalid free list flags {flags:#x}"))?;
        let map = self.map_bytes;
        let page_bytes = self.page_bytes as u64;
        let known = map.is_multiple_of(page_bytes) && map <= MAP_BYTES_MAX;
        expect(known, number, || format!("invalid map size {map}"))?;
        let pages = map / page_bytes;
        let last = self.last_page;
        expect((1..pages).contains(&last), number, || format!("bad last page {last} of {pages}"))
    }

    /// Writes the last page and the transaction id to this meta page, and syncs them. Both lie in
    /// one sector.
    pub(super) fn write_position(&self, file: &File) -> io::Result<()> {
        let fields = [self.last_page, self.transaction].map(u64::to_ne_bytes);
        let page_start = self.transaction % 2 * self.page_bytes as u64;
        file.write_all_at(fields.as_flattened(), page_start + LAST_PAGE_AT as u64)?;
        file.sync_data()
    }

    /// Returns both meta pages of a compacted copy, in which the main tree ends at `last_page`.
    pub(super) fn for_copy(&self, last_page: u64) -> Vec<u8> {
        // The free list's descriptor also holds the page size.
        let free = Tree { pad: self.free.pad, flags: self.free.flags, ..Tree::EMPTY };
        let new = Self { free, main: Tree::EMPTY, last_page: 1, transaction: 0, ..*self };

        let root = if self.main.root == NO_PAGE { NO_PAGE } else { last_page };
        let filled = Self { main: Tree { root, ..self.main }, last_page, transaction: 1, ..new };
        [new.to_page(), filled.to_page()].concat()
    }

    fn to_page(&self) -> Vec<u8> {
        let mut page = vec![0; self.page_bytes];
        put(&mut page, 0, &(self.transaction % 2).to_ne_bytes());
        put(&mut page, 10, &FLAG.to_ne_bytes());
        put(&mut page, 16, &MAGIC.to_ne_bytes());
        put(&mut page, 20, &VERSION.to_ne_bytes());
        put(&mut page, 32, &self.map_bytes.to_ne_bytes());
        put(&mut page, 40, &self.free.to_bytes());
        put(&mut page, 40 + TREE_BYTES, &self.main.to_bytes());
        put(&mut page, LAST_PAGE_AT, &self.last_page.to_ne_bytes());
        put(&mut page, LAST_PAGE_AT + 8, &self.transaction.to_ne_bytes());
        page
    }

    /// Whether this transaction came right after `older`.
    pub(super) fn follows(&self, older: &Self) -> bool {
        older.transaction.checked_add(1) == Some(self.transaction)
    }
}

/// Both meta pages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Metas([Meta; 2]);

impl Metas {
    pub(super) fn read(file: &File) -> Result<Self, Damage> {
        Self::read_with(|into, offset| read::exact_at(file, into, offset))
    }

    /// Reads the pages with a function that fills a buffer from an offset of the file.
    pub(super) fn read_with(
        read_at: impl Fn(&mut [u8], u64) -> io::Result<()>,
    ) -> Result<Self, Damage> {
        let mut start = [0; META_BYTES];
        read_at(&mut start, 0).map_err(short)?;
        let page_bytes = page_bytes(&start)?;
        let mut page = vec![0; page_bytes];
        let mut read = |number: u64| {
            read_at(&mut page, number * page_bytes as u64).map_err(short)?;
            let stored = page_size(&page);
            expect(stored == Some(page_bytes), number, || "inconsistent page size".to_owned())?;
            Meta::read(&page, number)
        };
        Ok(Self([read(0)?, read(1)?]))
    }

    /// Returns the meta page that LMDB considers the newest.
    pub(super) fn newest(&self) -> &Meta {
        let Self([even, odd]) = self;
        if even.transaction < odd.transaction { odd } else { even }
    }

    /// Returns the newest meta page and the previous one (B4). In a file that was never written
    /// to, both belong to transaction 0.
    pub(super) fn in_order(&self) -> Result<(&Meta, &Meta), Damage> {
        let Self([even, odd]) = self;
        let (own, newest, older) =
            if even.transaction < odd.transaction { (1, odd, even) } else { (0, even, odd) };
        let last = newest.transaction;
        let before = older.transaction;
        let is_new = (last, before) == (0, 0);
        expect(is_new || newest.follows(older), own, || {
            format!("transactions {last} and {before} are not consecutive")
        })?;
        expect(last % 2 == own, own, || format!("transaction {last} is on the wrong meta page"))?;
        newest.expect_usable()?;
        Ok((newest, older))
    }

    /// Returns the meta page of `transaction`, and the other one.
    pub(super) fn for_transaction(&self, transaction: u64) -> Result<(&Meta, &Meta), Damage> {
        let Self([even, odd]) = self;
        let (own, other) = if transaction.is_multiple_of(2) { (even, odd) } else { (odd, even) };
        expect(own.transaction == transaction, transaction % 2, || {
            format!("found transaction {}, expected {transaction}", own.transaction)
        })?;
        own.expect_usable()?;
        Ok((own, other))
    }
}

/// Reads and validates the file's page size, which is stored on the first page.
fn page_bytes(start: &[u8]) -> Result<usize, Damage> {
    let known = page_size(start)
        .filter(|bytes| bytes.is_power_of_two())
        .filter(|bytes| (PAGE_BYTES_MIN..=PAGE_BYTES_MAX).contains(bytes));
    known.ok_or_else(|| Damage::Page { number: 0, what: "invalid page size".to_owned() })
}

fn page_size(page: &[u8]) -> Option<usize> {
    usize::try_from(u32_at(page, 40)).ok()
}

fn short(error: io::Error) -> Damage {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        return Damage::File("the file is shorter than two meta pages".to_owned());
    }
    Damage::Io(error)
}
