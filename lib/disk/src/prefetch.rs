//! Tells a reader of scattered rows when to have the next ones loaded in parallel.
//!
//! Such rows are anywhere in the file, so [`ReadAhead`](crate::ReadAhead) cannot predict them. Each
//! request is a system call, so a reader makes them only after it has had to wait for the disk.

use nix::libc::{MADV_WILLNEED, madvise};
use platform::page_cache;

/// The reader's page faults are counted once for this many rows.
const SAMPLE_ROWS: u32 = 16;

/// How many batches are loaded after a fault. They hide whether the rows are still on the disk.
const BATCHES_AFTER_MISS: u32 = 32;

/// Follows one reader of a memory map.
#[derive(Debug, Default)]
pub struct Prefetch {
    rows: u32,
    /// The page faults of the thread at the last sample.
    misses: Option<i64>,
    batches_left: u32,
}

impl Prefetch {
    /// Records that the reader has reached a scattered row which was not requested. Returns whether
    /// it should request a batch of the next rows.
    #[inline]
    pub fn is_due(&mut self) -> bool {
        if self.batches_left > 0 {
            self.batches_left -= 1;
            return true;
        }

        self.rows = self.rows.wrapping_add(1);
        if !self.rows.is_multiple_of(SAMPLE_ROWS) {
            return false;
        }

        let misses = page_cache::misses();
        let has_waited = self.misses.replace(misses).is_some_and(|before| before != misses);
        if has_waited {
            self.batches_left = BATCHES_AFTER_MISS;
        }
        has_waited
    }

    /// Starts to load the pages that a long `row` has to itself, and does not wait for them.
    pub fn load(row: &[u8]) {
        let page_bytes = platform::machine::page_bytes();
        if row.len() >= page_bytes / 2 {
            let page = row.as_ptr().map_addr(|address| address & !(page_bytes - 1));
            let bytes = row.as_ptr_range().end.addr() - page.addr();
            #[expect(unsafe_code, reason = "no dependency has a safe wrapper for this system call")]
            // SAFETY: this advice changes neither memory nor mappings.
            let _advisory = unsafe { madvise(page.cast_mut().cast(), bytes, MADV_WILLNEED) };
        }
    }
}
