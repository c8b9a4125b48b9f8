//! Chooses the ranges in which etcd's keys are read, so that etcd's work is linear in their number.
//!
//! etcd counts all keys of a range, however few it returns. So each page needs an end that is close
//! to its start, although nothing says where the keys are. A page therefore covers the rest of a
//! *window*: the keys that share their first bits with the cursor. The window widens while it has
//! few keys, and narrows to the last keys of a page that has found far too many.

use std::collections::BTreeSet;

use api::wire::etcd::{KeyValue, RangeRequest, RangeResponse};
use bytes::Bytes;

use super::ZERO;

/// The size that a page should have. Its number of keys follows from the previous page.
const PAGE_BYTES: usize = 4 << 20;

/// The number of keys in the first page, which fit a response even at 1.5 MiB each.
const PAGE_KEYS_FIRST: usize = 16;

/// The usual limit of a page. etcd builds it in memory, however large its values turn out to be.
const PAGE_KEYS: usize = 1_000;

/// Keys can be nested so that no window avoids most of them. Once etcd has counted all keys this
/// often, each further time doubles the pages, but at most so often.
const WALKS_USUAL: u64 = 3;
const DOUBLINGS_MAX: u64 = 5;

/// A window with more than this many pages is narrowed.
const WINDOW_PAGES_MAX: usize = 4;

/// After this many empty windows, the next one skips the bytes at which no keys are known to fork.
const EMPTY_WINDOWS_MAX: usize = 12;

/// The progress of one pass over all keys.
pub(in super::super) struct Pager {
    /// The lowest key that has not been read, or `None` after the last page.
    cursor: Option<Bytes>,
    /// How many leading bits the keys of the window share with the cursor.
    bits: usize,
    limit: usize,
    last_key: Bytes,
    empty_windows: usize,
    /// The positions of the bytes at which large sets of keys differ.
    forks: BTreeSet<usize>,
    /// The number of all keys, and how many etcd has counted so far.
    total: u64,
    counted: u64,
}

impl Pager {
    pub(in super::super) fn new() -> Self {
        Self {
            cursor: Some(ZERO),
            bits: 0,
            limit: PAGE_KEYS_FIRST,
            last_key: Bytes::new(),
            empty_windows: 0,
            forks: BTreeSet::new(),
            total: 0,
            counted: 0,
        }
    }

    /// Whether the pages so far have covered this key.
    pub(in super::super) fn has_passed(&self, key: &[u8]) -> bool {
        self.cursor.as_ref().is_none_or(|cursor| key < &cursor[..])
    }

    pub(in super::super) fn is_done(&self) -> bool {
        self.cursor.is_none()
    }

    /// Returns the request for the next page, if there is one.
    pub(super) fn request(&self, revision: i64) -> Option<RangeRequest> {
        let key = self.cursor.clone()?;
        let range_end = window_end(&key, self.bits).unwrap_or(ZERO);
        let limit = i64::try_from(self.limit).unwrap_or(1);
        Some(RangeRequest { key, range_end, limit, revision, ..RangeRequest::default() })
    }

    /// Asks for fewer keys after a response that was too large. Returns false if that cannot help.
    pub(super) fn shrink(&mut self) -> bool {
        let could_help = self.limit > 1;
        self.limit = (self.limit / 8).max(1);
        could_help
    }

    /// Moves past the response to [`Self::request`].
    pub(super) fn advance(&mut self, RangeResponse { kvs, more, count, .. }: &RangeResponse) {
        let count = count.cast_unsigned();
        self.total = self.total.max(count);
        self.counted += count;
        self.empty_windows = if kvs.is_empty() { self.empty_windows + 1 } else { 0 };

        if let Some(last) = kvs.last().filter(|_| *more) {
            self.cursor = Some([&last.key, &[0][..]].concat().into());
            if count > (WINDOW_PAGES_MAX * self.limit) as u64 {
                self.narrow(kvs, &last.key);
            }
        } else {
            self.cursor = self.cursor.as_ref().and_then(|cursor| window_end(cursor, self.bits));
            if kvs.len() <= self.limit / 2 {
                self.widen();
            }
        }

        if let Some(last) = kvs.last() {
            self.last_key = last.key.clone();
            self.adjust_limit(kvs);
        }
    }

    fn narrow(&mut self, page: &[KeyValue], last: &[u8]) {
        let shared =
            |position| page.get(position).map_or(0, |kv: &KeyValue| shared_bits(&kv.key, last));
        let first = page.first().map_or(&[][..], |kv| &kv.key);
        self.forks.extend([shared_bits(&self.last_key, first) / 8, shared(0) / 8]);
        self.bits = shared(page.len() * 3 / 4).max(self.bits) + 1;
    }

    fn widen(&mut self) {
        self.bits = self.bits.saturating_sub(1);
        if self.empty_windows >= EMPTY_WINDOWS_MAX {
            let fork = self.forks.range(..=self.bits / 8).next_back();
            self.bits = self.bits.min(fork.map_or(0, |byte| 8 * (byte + 1)));
        }
    }

    fn adjust_limit(&mut self, page: &[KeyValue]) {
        let bytes: usize = page.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let fitting = PAGE_BYTES * page.len() / bytes.max(1);

        let walks = self.counted / self.total.max(1);
        let keys_max = PAGE_KEYS << walks.saturating_sub(WALKS_USUAL).min(DOUBLINGS_MAX);
        self.limit = fitting.min(2 * self.limit).clamp(1, keys_max);
    }
}

/// Returns the first key after those that start with the first `bits` of `key`, if there is one.
fn window_end(key: &[u8], bits: usize) -> Option<Bytes> {
    let mut end = key.to_vec();
    end.resize(bits.div_ceil(8), 0);
    *end.last_mut()? |= (1 << (bits.next_multiple_of(8) - bits)) - 1;

    while end.pop_if(|byte| *byte == u8::MAX).is_some() {}
    *end.last_mut()? += 1;
    Some(end.into())
}

fn shared_bits(one: &[u8], other: &[u8]) -> usize {
    let bytes = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    let differing = one.get(bytes).zip(other.get(bytes));
    8 * bytes + differing.map_or(0, |(a, b)| (a ^ b).leading_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Reads all keys from a model of etcd. Returns how often it has counted them, and the number
    /// of requests.
    fn read_all(mut keys: Vec<Vec<u8>>) -> (u64, usize) {
        keys.sort();
        keys.dedup();
        let mut pager = Pager::new();
        let mut read = 0;
        let mut requests = 0;

        while let Some(RangeRequest { key, range_end, limit, .. }) = pager.request(1) {
            let start = keys.partition_point(|it| it[..] < key[..]);
            let end = keys.partition_point(|it| range_end == ZERO || it[..] < range_end[..]);
            assert_eq!(start, read, "a key is skipped or repeated");

            let page = keys[start..end].iter().take(usize::try_from(limit).unwrap());
            let kvs = Vec::from_iter(
                page.map(|key| KeyValue { key: key.clone().into(), ..<_>::default() }),
            );
            read += kvs.len();
            requests += 1;
            let count = i64::try_from(end - start).unwrap();
            pager.advance(&RangeResponse { kvs, more: read < end, count, header: None });
            assert!(keys[..read].last().is_none_or(|key| pager.has_passed(key)));
            assert!(keys.get(read).is_none_or(|key| !pager.has_passed(key)));
        }
        assert_eq!(read, keys.len());
        (pager.counted / keys.len().max(1) as u64, requests)
    }

    #[test]
    fn etcd_counts_each_key_only_a_few_times_however_they_are_distributed() {
        const KEYS: u64 = 100_000;
        type Shape = fn(u64, u64) -> Vec<u8>;
        let shapes: [(&str, Shape); 9] = [
            ("binary", |_, random| random.to_be_bytes().into()),
            ("hex", |_, random| format!("/registry/pods/{random:016x}").into()),
            ("counted", |n, _| format!("key-{n}").into()),
            ("padded", |n, _| format!("{}{n:020}", "long/".repeat(40)).into()),
            ("clusters", |n, _| format!("/ns-{}/{}/{n}", n % 150, "deep".repeat(20)).into()),
            ("skewed", |n, random| format!("/{}/{n}", random.leading_zeros()).into()),
            ("highest", |n, _| [&[0xff; 9][..], &n.to_be_bytes()].concat()),
            ("lowest", |n, _| [&[0; 9][..], &n.to_be_bytes()].concat()),
            ("nested", |n, _| {
                format!("{}/{n}", "x".repeat(usize::try_from(n % 90).unwrap())).into()
            }),
        ];

        let mut rng = SmallRng::seed_from_u64(1);
        for (name, shape) in shapes {
            let (walks, requests) = read_all((0..KEYS).map(|n| shape(n, rng.random())).collect());
            assert!(walks <= 10 && requests <= 1_000, "{name}: {walks} walks, {requests} requests");
        }
    }

    #[test]
    fn keys_that_are_prefixes_of_each_other_are_all_read() {
        assert_eq!(read_all(Vec::new()), (0, 1));

        let mut rng = SmallRng::seed_from_u64(1);
        for count in [1, 17, 300, 9_000] {
            let mut key = |_| {
                let length = rng.random_range(1..12);
                Vec::from_iter((0..length).map(|_| [0, 1, 0x80, 0xff][rng.random_range(0..4)]))
            };
            read_all((0..count).map(&mut key).collect());
        }
    }
}
