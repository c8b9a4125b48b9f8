//! Detects rows that are written in key order, as by an import or when many rows expire at once.
//!
//! Such rows share their pages, so they gain nothing as blobs, and a scan reads them in order.

use crate::format::key::PREFIX_BYTES;

/// Keys in random order practically never ascend this many times in a row.
const LENGTH_MIN: u32 = 32;

/// The latest keys of one kind of row, as far as they ascend within one partition.
#[derive(Default)]
pub(super) struct Run {
    last: Vec<u8>,
    length: u32,
}

impl Run {
    /// Records a written key, and returns whether it continues a long run.
    pub(super) fn push(&mut self, row_key: &[u8]) -> bool {
        let last = self.last.as_slice();
        let continues = row_key > last && row_key.get(..PREFIX_BYTES) == last.get(..PREFIX_BYTES);
        self.length = if continues { self.length.saturating_add(1) } else { 0 };
        row_key.clone_into(&mut self.last);
        self.length >= LENGTH_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_ends_with_a_lower_key_or_another_partition() {
        let mut run = Run::default();
        for partition in [0, 0, 1] {
            let key = |last: u8| [&[partition; PREFIX_BYTES][..], &[last]].concat();
            assert_eq!((0..40).filter(|last| run.push(&key(*last))).count(), 8);
        }
    }
}
