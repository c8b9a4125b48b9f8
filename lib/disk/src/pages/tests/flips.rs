//! Tests that a flipped bit is either rejected by the page check or ignored by LMDB.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use super::super::field::{u16_at, u64_at};
use super::generated::{Generated, Rows, check, flip, options, read};
use crate::environment::DATA_FILE;
use crate::{Environment, Sync};

const PAGE: u64 = 4096;

/// Builds a small environment with a table of three levels, overflow values and free pages.
fn small(path: &Path, seed: u64) -> Rows {
    let mut generated = Generated::new(path, seed);
    for turn in 0..24 {
        generated.change([150, 5, 60][turn % 3]);
    }
    generated.close()
}

/// The effect of a flipped bit.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    /// The check rejected the file.
    Rejected,
    /// Everything reads as before, and can be written to.
    Harmless,
    /// Rows have changed, which their own checksums must detect.
    Content,
}

/// Flips a bit and classifies the effect. A crash here means that the page check missed damage.
///
/// For every eighth bit that passes the check, this also writes to the file, and returns `true`.
/// Otherwise it restores the file.
fn fate(at: &Path, bit: u64, rows: &Rows) -> (Fate, bool) {
    flip(at, bit);
    if let Err(fault) = check(at) {
        assert!(fault.is_corruption(), "bit {bit}: {fault}");
        flip(at, bit);
        return (Fate::Rejected, false);
    }
    let environment = Environment::open(at, &options(Sync::ReadOnly)).unwrap();
    let found = read(&environment);
    assert!(environment.close(Duration::from_secs(5)));
    let fate = if found == *rows { Fate::Harmless } else { Fate::Content };
    if !bit.is_multiple_of(8) {
        flip(at, bit);
        return (fate, false);
    }
    // Writing allocates free pages, which must not include any that are in use.
    let mut generated = Generated::new(at, bit);
    generated.rows = found;
    for _ in 0..3 {
        generated.change(40);
    }
    assert_eq!(read(&generated.environment), generated.rows, "bit {bit}");
    generated.close();
    check(at).unwrap_or_else(|fault| panic!("bit {bit}, after writing: {fault}"));
    (fate, true)
}

/// Returns the effect of flipping each of the chosen bits.
fn fates(seed: u64, bits: impl Fn(&[u8]) -> Vec<u64>) -> Vec<(u64, Fate)> {
    // Prefer a tmpfs, because there are thousands of flips.
    let memory = Path::new("/dev/shm");
    let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    let dir = dir.unwrap();
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    fs::create_dir(&to).unwrap();
    let rows = small(&from, seed);
    let copy = || fs::copy(from.join(DATA_FILE), to.join(DATA_FILE)).unwrap();
    copy();
    let file = fs::read(from.join(DATA_FILE)).unwrap();
    let mut fates = Vec::new();
    for bit in bits(&file) {
        let (fate, is_written) = fate(&to, bit, &rows);
        if is_written {
            copy();
        }
        fates.push((bit, fate));
    }
    fates
}

/// The bits of `bytes` bytes from `at` on.
fn bits_of(at: u64, bytes: u64) -> impl Iterator<Item = u64> {
    at * 8..(at + bytes) * 8
}

#[test]
fn every_flip_in_both_meta_pages_is_rejected_or_harmless() {
    let field_bytes = 152;
    let bits_of_page = |at: u64| {
        let padding = bits_of(at + field_bytes, PAGE - field_bytes);
        bits_of(at, field_bytes).chain(padding.step_by(61))
    };
    let found = fates(1, |_| bits_of_page(0).chain(bits_of_page(PAGE)).collect());
    for (bit, fate) in &found {
        let (page, byte) = (bit / 8 / PAGE, bit / 8 % PAGE);
        assert_ne!(*fate, Fate::Content, "page {page} byte {byte}");
        // Nothing reads the padding after the fields.
        assert!(byte < field_bytes || *fate == Fate::Harmless, "page {page} byte {byte}");
    }
    let harmless = found.iter().filter(|(_, fate)| *fate == Fate::Harmless);
    let bytes: BTreeSet<u64> = harmless.map(|(bit, _)| bit / 8 % PAGE).collect();
    // Only the map size, and the trees and last page of the previous transaction, may change.
    let known = |byte: &u64| (32..40).contains(byte) || (44..144).contains(byte);
    let known = |byte: &u64| known(byte) || *byte >= field_bytes;
    assert!(bytes.iter().all(known), "{bytes:?}");
}

/// Offset of the newest meta page.
fn newest(file: &[u8]) -> usize {
    let page = usize::try_from(PAGE).unwrap();
    if u64_at(file, 144) < u64_at(file, page + 144) { page } else { 0 }
}

#[test]
fn every_flip_in_the_free_lists_root_is_rejected_or_harmless() {
    let found = fates(2, |file| {
        let root = u64_at(file, newest(file) + 40 + 40);
        bits_of(root * PAGE, PAGE).collect()
    });
    assert!(found.iter().all(|(_, fate)| *fate != Fate::Content));
    assert!(found.iter().filter(|(_, fate)| *fate == Fate::Rejected).count() > 1_000);
}

#[test]
fn every_flip_in_a_branch_is_rejected_or_harmless() {
    let mut branches = 0;
    let found = fates(3, |file| {
        let pages = file.len() as u64 / PAGE;
        let is_branch = |page: &u64| {
            let at = usize::try_from(page * PAGE).unwrap();
            u64_at(file, at) == *page && u16_at(file, at + 10) == 1
        };
        // Free pages can look like branches too, but their content is irrelevant.
        (2..pages)
            .filter(is_branch)
            .flat_map(|page| {
                let at = usize::try_from(page * PAGE).unwrap();
                let upper = u64::from(u16_at(file, at + 14));
                let lower = u64::from(u16_at(file, at + 12));
                bits_of(page * PAGE, lower).chain(bits_of(page * PAGE + upper, PAGE - upper))
            })
            .step_by(7)
            .collect()
    });
    for (_, fate) in &found {
        assert_ne!(*fate, Fate::Content);
        branches += u32::from(*fate == Fate::Rejected);
    }
    assert!(branches > 100, "{branches}");
}

#[test]
fn random_flips_anywhere_never_crash() {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    let mut random = StdRng::seed_from_u64(4);
    let mut seen = BTreeSet::new();
    for seed in 10..14 {
        let picked: Vec<u64> = (0..200).map(|_| random.random()).collect();
        let found = fates(seed, |file| {
            let bits = file.len() as u64 * 8;
            picked.iter().map(|number| number % bits).collect()
        });
        seen.extend(found.into_iter().map(|(_, fate)| fate));
    }
    assert_eq!(seen.len(), 3, "{seen:?}");
}
