//! Reads ahead for scans whose pages are close together in the file.
//!
//! States are mapped without the kernel's read-ahead, because most access is random. A scan of rows
//! that are not in the page cache would then wait for the disk once for each page. Rows that were
//! written together are usually close together in the file, so a long scan that stays within one
//! block of the map asks the kernel for the whole block.
//!
//! A block also holds the other rows that were written at that time. A scan of the expiry index
//! therefore loads the rows of a bulk write just before they are deleted.
//!
//! # Limits
//!
//! Short scans, and scans whose leaves are scattered, still read one page at a time.

use nix::libc::{MADV_WILLNEED, madvise};

/// The unit of read-ahead. It is a multiple of every page size.
const BLOCK_BYTES: usize = 512 << 10;

/// A scan that visits fewer pages would use too little of a block.
const SCAN_PAGES_MIN: u32 = 8;

/// The pages of a scattered scan rarely fall into one block this many times in a row.
const BLOCK_PAGES_MIN: u32 = 3;

/// Follows one scan through a memory map.
#[derive(Debug)]
pub struct ReadAhead {
    /// The size of a page of memory, which is a power of two.
    page_bytes: usize,
    /// The address of the current page.
    page: usize,
    /// The pages that the scan has visited.
    scan_pages: u32,
    /// The pages that it has visited since it entered the current block.
    block_pages: u32,
    /// The address of the block that was requested last.
    requested: usize,
}

impl Default for ReadAhead {
    fn default() -> Self {
        let page_bytes = platform::machine::page_bytes();
        Self { page_bytes, page: 0, scan_pages: 0, block_pages: 0, requested: 0 }
    }
}

impl ReadAhead {
    /// Records that the scan has reached `row`, and may start to load the pages around it.
    #[inline]
    pub fn visit(&mut self, row: &[u8]) {
        if let Some(block) = self.block_to_load(row.as_ptr().addr()) {
            let block = row.as_ptr().with_addr(block).cast_mut().cast();
            #[expect(unsafe_code, reason = "no dependency has a safe wrapper for this system call")]
            // SAFETY: this advice changes neither memory nor mappings. It is therefore harmless if
            // the block is partly unmapped, or if the row is in a dirty page on the heap.
            let _advisory = unsafe { madvise(block, BLOCK_BYTES, MADV_WILLNEED) };
        }
    }

    #[inline]
    fn block_to_load(&mut self, address: usize) -> Option<usize> {
        let page = address & !(self.page_bytes - 1);
        let block = address - address % BLOCK_BYTES;
        if page == self.page {
            return None;
        }
        if self.page - self.page % BLOCK_BYTES != block {
            self.block_pages = 0;
        }
        self.page = page;
        self.scan_pages = self.scan_pages.saturating_add(1);
        self.block_pages = self.block_pages.saturating_add(1);
        let is_dense = self.scan_pages >= SCAN_PAGES_MIN && self.block_pages >= BLOCK_PAGES_MIN;
        (is_dense && std::mem::replace(&mut self.requested, block) != block).then_some(block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans two rows on each of these pages. Returns the numbers of the requested blocks.
    fn loaded(pages: impl IntoIterator<Item = usize>) -> Vec<usize> {
        const MAP: usize = 1 << 30;
        const PAGE_BYTES: usize = 4 << 10;
        let mut scan = ReadAhead { page_bytes: PAGE_BYTES, ..ReadAhead::default() };
        let rows = pages.into_iter().flat_map(|page| [4_000, 10].map(|at| page * PAGE_BYTES + at));
        let blocks = rows.filter_map(|row| scan.block_to_load(MAP + row));
        blocks.map(|block| (block - MAP) / BLOCK_BYTES).collect()
    }

    #[test]
    fn a_long_scan_requests_each_of_its_blocks_once() {
        assert_eq!(loaded(0..300), [0, 1, 2]);
        assert_eq!(loaded((0..300).rev().step_by(10)), [1, 0]);
        assert_eq!(loaded((0..20).chain([9_000]).chain(20..40)), [0]);
    }

    #[test]
    fn a_short_or_scattered_scan_requests_nothing() {
        assert_eq!(loaded(0..7), [0; 0]);
        assert_eq!(loaded((0..100).flat_map(|run| [run * 1_000, run * 1_000 + 1])), [0; 0]);
    }
}
