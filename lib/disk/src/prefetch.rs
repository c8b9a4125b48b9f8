//! Loads the scattered pages of a scan's next rows in parallel.
//!
//! A long row has pages of its own, anywhere in the file, so [`ReadAhead`](crate::ReadAhead) cannot
//! predict them. But a cursor returns the row's address without reading it. Each request is a
//! system call, so a scan makes them only while a sample of its rows is not in the page cache.

use nix::libc::{MADV_WILLNEED, c_void, madvise, mincore};

/// One long row in this many is sampled.
const SAMPLE_INTERVAL: u32 = 32;

/// After a miss, this many long rows are all sampled.
const SAMPLES_AFTER_MISS: u32 = 8;

/// Follows one scan through a memory map.
#[derive(Debug)]
pub struct Prefetch {
    page_bytes: usize,
    /// The number of long rows since the last miss.
    rows: u32,
}

impl Default for Prefetch {
    fn default() -> Self {
        Self { page_bytes: platform::machine::page_bytes(), rows: SAMPLES_AFTER_MISS }
    }
}

impl Prefetch {
    /// Records that the scan is about to read `row`. Returns whether it should load the next rows.
    #[inline]
    pub fn is_due(&mut self, row: &[u8]) -> bool {
        if !self.has_own_pages(row) {
            return false;
        }
        self.rows = self.rows.wrapping_add(1);
        let is_sample =
            self.rows <= SAMPLES_AFTER_MISS || self.rows.is_multiple_of(SAMPLE_INTERVAL);
        let is_miss = is_sample && !self.is_cached(row);
        if is_miss {
            self.rows = 0;
        }
        is_miss
    }

    /// Starts to load the pages of `row`, and does not wait for them.
    pub fn load(&self, row: &[u8]) {
        if self.has_own_pages(row) {
            let page = self.first_page(row);
            let bytes = row.as_ptr_range().end.addr() - page.addr();
            #[expect(unsafe_code, reason = "no dependency has a safe wrapper for this system call")]
            // SAFETY: this advice changes neither memory nor mappings.
            let _advisory = unsafe { madvise(page, bytes, MADV_WILLNEED) };
        }
    }

    fn has_own_pages(&self, row: &[u8]) -> bool {
        row.len() >= self.page_bytes / 2
    }

    fn first_page(&self, row: &[u8]) -> *mut c_void {
        row.as_ptr().map_addr(|address| address & !(self.page_bytes - 1)).cast_mut().cast()
    }

    /// Whether the row's first page is in memory. If the system cannot tell, it counts as cached.
    fn is_cached(&self, row: &[u8]) -> bool {
        let mut flags = 1;
        #[expect(unsafe_code, reason = "no dependency has a safe wrapper for this system call")]
        // SAFETY: the range covers one page, so the call writes one byte, which is `flags`.
        let _advisory = unsafe { mincore(self.first_page(row), 1, &raw mut flags) };
        flags & 1 == 1
    }
}
