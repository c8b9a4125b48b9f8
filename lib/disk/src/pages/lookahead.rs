//! Has the disk load the pages that a walk reads next, many at a time.
//!
//! The pages of a tree are scattered over its file. If each were read when its turn comes, a file
//! that is not in the page cache would take one round trip to the disk for every page.

use std::collections::VecDeque;
use std::fs::File;
use std::ops::Range;

use platform::page_cache;

/// The most that is requested ahead of the reader. It stays in any page cache until it is read.
const WINDOW_BYTES: u64 = 4 << 20;

/// The parts of a file that will be read, in that order.
#[derive(Default)]
pub(super) struct Lookahead {
    planned: VecDeque<Range<u64>>,
    /// The size of the parts that were requested, and have not been read.
    requested_bytes: u64,
}

impl Lookahead {
    /// Adds parts that will be read after those that are planned already.
    pub(super) fn plan(&mut self, parts: impl Iterator<Item = Range<u64>>) {
        self.planned.extend(parts);
    }

    /// Records that the next part is about to be read, and requests some of those that follow.
    pub(super) fn advance(&mut self, file: &File, bytes: u64) {
        if self.requested_bytes <= WINDOW_BYTES / 2 {
            let mut next = Vec::new();
            while self.requested_bytes < WINDOW_BYTES
                && let Some(part) = self.planned.pop_front()
            {
                self.requested_bytes += part.end - part.start;
                // The kernel reads ahead by itself within a longer part.
                next.push(part.start..part.end.min(part.start + WINDOW_BYTES));
            }
            request(file, next);
        }
        self.requested_bytes = self.requested_bytes.saturating_sub(bytes);
    }
}

/// Starts to load these parts of a file. Adjacent ones share a request.
pub(super) fn request(file: &File, mut parts: Vec<Range<u64>>) {
    parts.sort_unstable_by_key(|part| part.start);
    for run in parts.chunk_by(|one, next| next.start <= one.end) {
        if let Some((first, last)) = run.first().zip(run.last()) {
            page_cache::load(file, first.start, last.end - first.start);
        }
    }
}
