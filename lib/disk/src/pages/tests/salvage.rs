//! Tests that a salvage keeps the pairs of all readable pages, and reports every loss.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::generated::{Generated, Rows, check, options, read};
use crate::environment::DATA_FILE;
use crate::pages::{Gap, salvage};
use crate::{Environment, Sync};

const PAGE_BYTES: usize = 4096;

/// Returns a data file, its rows, and the rows of the transaction before.
fn generate() -> (Vec<u8>, Rows, Rows) {
    let dir = tempfile::tempdir().unwrap();
    let mut generated = Generated::new(dir.path(), 3);
    let mut previous = Rows::new();
    while generated.rows.len() < 60 || generated.rows == previous {
        previous = generated.rows.clone();
        generated.change(30);
    }
    let rows = generated.close();
    (fs::read(dir.path().join(DATA_FILE)).unwrap(), rows, previous)
}

fn salvaged(directory: &Path, file: &[u8]) -> (Rows, Vec<Gap>) {
    fs::write(directory.join(DATA_FILE), file).unwrap();
    let gaps = salvage(directory).unwrap();
    check(directory).unwrap();
    let environment = Environment::open(directory, &options(Sync::ReadOnly)).unwrap();
    let rows = read(&environment);
    assert!(environment.close(Duration::from_secs(5)));
    (rows, gaps)
}

#[test]
fn a_sound_file_keeps_all_rows() {
    let dir = tempfile::tempdir().unwrap();
    let (file, rows, _) = generate();
    assert!(salvaged(dir.path(), &file) == (rows, Vec::new()));
}

#[test]
fn an_overwritten_page_costs_only_its_own_keys_and_leaves_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let (file, rows, previous) = generate();
    let mut losses = 0;
    for page in 0..file.len() / PAGE_BYTES {
        let mut damaged = file.clone();
        damaged[page * PAGE_BYTES..][..PAGE_BYTES].fill([0, 0xff][page % 2]);
        let (found, gaps) = salvaged(dir.path(), &damaged);

        if gaps == [Gap::default()] {
            assert!(found == rows || found == previous, "page {page}");
            continue;
        }
        assert!(found.keys().all(|key| rows.contains_key(key)), "page {page}");
        assert_eq!(gaps.len(), usize::from(found.len() < rows.len()), "page {page}");
        assert!(found.len() > rows.len() / 2, "page {page}");
        losses += gaps.len();
    }
    assert!(losses > 5, "{losses}");
}

#[test]
fn a_file_without_meta_pages_is_rejected_and_kept() {
    let dir = tempfile::tempdir().unwrap();
    let (mut file, ..) = generate();
    file[..2 * PAGE_BYTES].fill(0);
    fs::write(dir.path().join(DATA_FILE), &file).unwrap();
    assert!(salvage(dir.path()).unwrap_err().is_corruption());
    assert!(fs::read(dir.path().join(DATA_FILE)).unwrap() == file);
}
