//! Tells a reader of scattered rows when to have the next ones loaded in parallel.
//!
//! Such rows are anywhere in the file, so [`ReadAhead`](crate::ReadAhead) cannot predict them. Each
//! request is a system call, so a reader makes them only after it has had to wait for the disk.

use std::ops::Range;
use std::thread::{self, ThreadId};

use nix::libc::{MADV_WILLNEED, madvise};
use platform::machine::page_bytes;
use platform::page_cache;

/// The reader's page faults are counted once for this many rows.
const SAMPLE_ROWS: u32 = 16;

/// How many batches are loaded after a fault. They hide whether the rows are still on the disk.
const BATCHES_AFTER_MISS: u32 = 32;

/// Rows with at most this much between them are read together, which the disk does much faster.
const GAP_BYTES_MAX: usize = 8 << 10;

/// With its default settings, Linux may ignore the rest of a longer request.
const REQUEST_BYTES_MAX: usize = 128 << 10;

/// Follows one reader of a memory map.
#[derive(Debug, Default)]
pub struct Prefetch {
    rows: u32,
    /// The reader's thread at the last sample, and the page faults of that thread.
    sample: Option<(ThreadId, i64)>,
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

        let now = (thread::current().id(), page_cache::misses());
        let has_waited =
            self.sample.replace(now).is_some_and(|last| last.0 == now.0 && last != now);
        if has_waited {
            self.batches_left = BATCHES_AFTER_MISS;
        }
        has_waited
    }

    /// Starts to load the pages that long rows have to themselves, and does not wait for them.
    pub fn load<'r>(rows: impl Iterator<Item = &'r [u8]>) {
        request(rows, usize::MAX);
    }

    /// Like [`Self::load`], for the first page of each row.
    pub fn load_heads<'r>(rows: impl Iterator<Item = &'r [u8]>) {
        request(rows, 1);
    }
}

/// Requests the pages with the first `bytes_max` of each long row.
fn request<'r>(rows: impl Iterator<Item = &'r [u8]>, bytes_max: usize) {
    let page_bytes = page_bytes();
    let pages = rows.filter(|row| row.len() >= page_bytes / 2).map(|row| {
        let start = row.as_ptr().addr();
        let end = start + row.len().min(bytes_max);
        start - start % page_bytes..end.next_multiple_of(page_bytes)
    });

    for addresses in join(pages.collect()) {
        let start = std::ptr::without_provenance_mut(addresses.start);
        #[expect(unsafe_code, reason = "no dependency has a safe wrapper for this system call")]
        // SAFETY: this advice changes neither memory nor mappings.
        let _advisory = unsafe { madvise(start, addresses.len(), MADV_WILLNEED) };
    }
}

/// Joins ranges that are close together.
fn join(mut ranges: Vec<Range<usize>>) -> Vec<Range<usize>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, joined| {
        let is_close = next.start <= joined.end + GAP_BYTES_MAX;
        let is_joined = is_close && next.end - joined.start <= REQUEST_BYTES_MAX;
        if is_joined {
            joined.end = joined.end.max(next.end);
        }
        is_joined
    });
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_pages_are_requested_together_up_to_the_longest_request() {
        let pages = |first: usize, past: usize| first << 12..past << 12;
        let apart = vec![pages(9, 10), pages(0, 1), pages(3, 4), pages(1, 2), pages(10, 60)];
        assert_eq!(join(apart), [pages(0, 4), pages(9, 10), pages(10, 60)]);

        let adjacent = Vec::from_iter((0..40).map(|page| pages(page, page + 1)));
        assert_eq!(join(adjacent), [pages(0, 32), pages(32, 40)]);
    }
}
