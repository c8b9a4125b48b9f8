//! Finds the biggest prefixes and keys, in memory that does not grow with the number of rows.
//!
//! Rows arrive in key order, so a prefix is complete as soon as a key does not start with it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Decides which prefix a row counts for.
pub(super) struct Grouping {
    /// The length of the prefix that all keys have.
    pub(super) prefix_length: usize,
    /// It is not empty.
    pub(super) delimiter: Vec<u8>,
    pub(super) depth: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Size {
    pub(super) bytes: u64,
    pub(super) rows: u64,
}

/// The sizes of the rows so far.
pub(super) struct Sizes {
    grouping: Grouping,
    total: Size,
    /// The prefixes that may get more rows, each one a prefix of the next. There can be several,
    /// because `a/b/1` sorts between `a/a` and `a/c`.
    open: Vec<(Vec<u8>, Size)>,
    prefixes: Biggest,
    keys: Biggest,
}

/// The sizes of all rows. Both lists start with the biggest.
pub(super) struct Summary {
    pub(super) total: Size,
    pub(super) prefixes: Vec<(Vec<u8>, Size)>,
    pub(super) keys: Vec<(Vec<u8>, Size)>,
}

/// Keeps the biggest of the names that it is offered.
struct Biggest {
    limit: usize,
    heap: BinaryHeap<(Reverse<Size>, Vec<u8>)>,
}

impl Grouping {
    /// Returns the key up to its last delimiter within the depth.
    fn prefix<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let mut length = self.prefix_length;
        for _ in 0..self.depth {
            let mut rest = key.windows(self.delimiter.len()).skip(length);
            let Some(offset) = rest.position(|window| window == self.delimiter) else { break };
            length += offset + self.delimiter.len();
        }
        key.get(..length).unwrap_or(key)
    }
}

impl Size {
    fn add_row(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.rows += 1;
    }
}

impl Sizes {
    pub(super) fn new(grouping: Grouping, limit: usize) -> Self {
        let biggest = || Biggest { limit, heap: BinaryHeap::new() };
        let total = Size::default();
        Self { grouping, total, open: Vec::new(), prefixes: biggest(), keys: biggest() }
    }

    pub(super) fn total(&self) -> Size {
        self.total
    }

    /// Adds a row whose key follows all earlier ones.
    pub(super) fn add(&mut self, key: &[u8], value_length: usize) {
        let row = Size { bytes: (key.len() + value_length) as u64, rows: 1 };
        self.total.add_row(row.bytes);
        self.keys.offer(key.to_vec(), row);

        while let Some((prefix, size)) = self.open.pop_if(|(prefix, _)| !key.starts_with(prefix)) {
            self.prefixes.offer(prefix, size);
        }

        let prefix = self.grouping.prefix(key);
        match self.open.last_mut() {
            Some((innermost, size)) if innermost == prefix => size.add_row(row.bytes),
            _ => self.open.push((prefix.to_vec(), row)),
        }
    }

    pub(super) fn finish(mut self) -> Summary {
        for (prefix, size) in self.open {
            self.prefixes.offer(prefix, size);
        }
        Summary { total: self.total, prefixes: self.prefixes.sorted(), keys: self.keys.sorted() }
    }
}

impl Biggest {
    fn offer(&mut self, name: Vec<u8>, size: Size) {
        self.heap.push((Reverse(size), name));
        if self.heap.len() > self.limit {
            self.heap.pop();
        }
    }

    fn sorted(self) -> Vec<(Vec<u8>, Size)> {
        self.heap.into_sorted_vec().into_iter().map(|(Reverse(size), name)| (name, size)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::btree_map;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn biggest(sizes: BTreeMap<Vec<u8>, Size>) -> Vec<(Vec<u8>, Size)> {
        let mut all: Vec<_> = sizes.into_iter().collect();
        all.sort_by_key(|(_, size)| Reverse(*size));
        all.truncate(5);
        all
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..<_>::default() })]

        #[test]
        fn the_result_equals_that_of_a_map_of_all_prefixes(
            rows in btree_map("[./a]{0,6}", 0..20_usize, 0..60),
            delimiter in "/|//|/a",
            depth in 0..4_usize,
        ) {
            let grouping =
                Grouping { prefix_length: 2, delimiter: delimiter.clone().into(), depth };
            let mut sizes = Sizes::new(grouping, 5);
            let mut prefixes = BTreeMap::<_, Size>::new();
            let mut keys = BTreeMap::<_, Size>::new();
            for (suffix, value_length) in rows {
                let key = format!("p/{suffix}");
                sizes.add(key.as_bytes(), value_length);

                let bytes = (key.len() + value_length) as u64;
                let rest = suffix.splitn(depth + 1, &delimiter).last().unwrap();
                prefixes.entry(key.strip_suffix(rest).unwrap().into()).or_default().add_row(bytes);
                keys.entry(key.into()).or_default().add_row(bytes);
            }

            let summary = sizes.finish();
            prop_assert_eq!(summary.prefixes, biggest(prefixes));
            prop_assert_eq!(summary.keys, biggest(keys));
        }
    }

    #[test]
    fn many_prefixes_take_no_more_memory_than_the_limit() {
        let grouping = Grouping { prefix_length: 0, delimiter: "/".into(), depth: 1 };
        let mut sizes = Sizes::new(grouping, 20);
        for number in 0..10_000 {
            sizes.add(format!("{number:05}/key").as_bytes(), number);
            assert!(sizes.open.len() + sizes.prefixes.heap.len() + sizes.keys.heap.len() <= 41);
        }
        assert_eq!(sizes.finish().prefixes[0].0, b"09999/");
    }
}
