//! Corrupts a node's files by flipping bits.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::node::Node;

const PAGE_BYTES: u64 = 4096;

/// The offsets of `words` in the file, both in live pages and in replaced ones.
pub fn positions(path: &Path, words: &str) -> Vec<u64> {
    let bytes = fs::read(path).expect("read a node's file");
    let windows = bytes.windows(words.len()).enumerate();
    let found = windows.filter(|(_, window)| *window == words.as_bytes());
    found.map(|(at, _)| at as u64).collect()
}

/// The data group whose state has `words` on this node.
pub fn group_of(node: &Node, words: &str) -> u32 {
    let has = |gid: &u32| !positions(&node.state(*gid).join("data.mdb"), words).is_empty();
    [1, 2].into_iter().find(has).expect("one of the groups has the row")
}

/// Flips a bit of the byte at `at`, in place because the file may be mapped. A second call undoes
/// it.
pub fn flip(path: &Path, at: u64) {
    let file = File::options().read(true).write(true).open(path).expect("open a node's file");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("read a byte of it");
    file.write_all_at(&[byte[0] ^ 0x10], at).expect("write it back");
}

/// Flips a bit in the page number of each LMDB page that contains `words`. No rdb checksum covers
/// that number. Each page is changed once, although it may contain `words` twice: LMDB moves rows
/// when it deletes one, and does not clear the old bytes.
pub fn flip_page_numbers(path: &Path, words: &str) {
    let pages: BTreeSet<u64> =
        positions(path, words).into_iter().map(|at| at / PAGE_BYTES).collect();
    pages.into_iter().for_each(|page| flip(path, page * PAGE_BYTES));
}
