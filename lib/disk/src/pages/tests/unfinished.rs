//! Tests files whose last commit has failed at the write of its meta page.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::super::field::u64_at;
use super::generated::{Generated, Rows, check, flip, options, read};
use crate::environment::DATA_FILE;
use crate::{Environment, Fault, Options, Sync};

const PAGE: usize = 4096;
const LAST_PAGE_AT: usize = 136;
const TRANSACTION_AT: usize = 144;

type Open = fn(&Path, &Options) -> Result<Environment, Fault>;

/// The last commit of a file.
struct Commit {
    /// The rows that it has left.
    rows: Rows,
    /// The offset of its meta page.
    meta_at: usize,
    /// The file before it.
    before: Vec<u8>,
    after: Vec<u8>,
}

fn commit(path: &Path, seed: u64) -> Commit {
    let mut generated = Generated::new(path, seed);
    let transaction = |generated: &Generated| generated.environment.heed().info().last_txn_id;
    while transaction(&generated) < 1 + usize::try_from(seed).unwrap() {
        generated.change(40);
    }

    // A small commit reuses free pages, and a large one extends the file.
    let before = fs::read(path.join(DATA_FILE)).unwrap();
    let previous = transaction(&generated);
    while transaction(&generated) == previous {
        generated.change(if seed.is_multiple_of(3) { 300 } else { 3 });
    }

    let meta_at = transaction(&generated) % 2 * PAGE;
    let after = fs::read(path.join(DATA_FILE)).unwrap();
    Commit { rows: generated.close(), meta_at, before, after }
}

/// Returns the file as LMDB leaves it if the write of the meta page fails.
fn failed(commit: &Commit) -> Vec<u8> {
    let old_fields = commit.meta_at + LAST_PAGE_AT..commit.meta_at + TRANSACTION_AT + 8;
    let mut file = commit.after.clone();
    file[old_fields.clone()].copy_from_slice(&commit.before[old_fields]);
    file
}

fn rows_after(open: Open, path: &Path) -> Result<Rows, Fault> {
    let environment = open(path, &options(Sync::OnRequest))?;
    let rows = read(&environment);
    assert!(environment.close(Duration::from_secs(5)));
    Ok(rows)
}

#[test]
fn opening_completes_a_commit_that_has_failed_at_its_meta_page() {
    for seed in 0..24 {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join(DATA_FILE);
        let commit = commit(dir.path(), seed);

        for open in [Environment::open as Open, Environment::open_checked] {
            fs::write(&data, failed(&commit)).unwrap();
            let found = check(dir.path()).unwrap_err().advise("replace the node").to_string();
            assert!(found.ends_with("which completes that commit"), "seed {seed}: {found}");

            assert!(rows_after(open, dir.path()).unwrap() == commit.rows, "seed {seed}");
            assert!(fs::read(&data).unwrap() == commit.after, "seed {seed}");
        }
    }
}

#[test]
fn a_flipped_transaction_id_is_found_and_never_undoes_a_commit() {
    let mut completed = 0;
    let mut rejected = 0;
    for seed in 0..24 {
        let dir = tempfile::tempdir().unwrap();
        let commit = commit(dir.path(), seed);

        // If this bit was set, the newest meta page now passes for the previous one.
        flip(dir.path(), 8 * (commit.meta_at + TRANSACTION_AT) as u64 + 1);
        assert!(check(dir.path()).unwrap_err().is_corruption(), "seed {seed}");

        match rows_after(Environment::open, dir.path()) {
            Ok(rows) if rows == commit.rows => completed += 1,
            Err(fault) if fault.is_corruption() => rejected += 1,
            other => panic!("seed {seed}: {:?}", other.map(|rows| rows.len())),
        }
    }
    assert!(completed > 0 && rejected > 0, "{completed} and {rejected}");
}

#[test]
fn an_unfinished_commit_with_a_damaged_page_stays_damage() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join(DATA_FILE);
    let commit = commit(dir.path(), 6);
    let mut file = failed(&commit);
    let root = usize::try_from(u64_at(&file, commit.meta_at + 128)).unwrap();
    file[root * PAGE..][..PAGE].fill(0);
    fs::write(&data, &file).unwrap();

    let fault = rows_after(Environment::open, dir.path()).unwrap_err();

    assert!(fault.is_corruption() && fault.to_string().contains("was not freed"), "{fault}");
    assert!(fs::read(&data).unwrap() == file);
}
