//! The `course` command: runs the equivalents of MIT 6.5840 tests, as `tests/course.txt` maps them.

use std::collections::BTreeSet;
use std::path::Path;

use crate::{driver, suite};

/// Runs the equivalent of every course test whose name contains `name`.
pub(crate) fn run(root: &Path, name: &str) -> Result<bool, String> {
    let rows = include_str!("../../tests/course.txt").lines().filter(|row| !row.starts_with('#'));
    let matching = rows.filter_map(|row| {
        let mut words = row.split_whitespace();
        let ours = words.next().zip(words.next());
        ours.filter(|_| words.any(|theirs| theirs.contains(name)))
    });
    let ours: BTreeSet<_> = matching.collect();
    if ours.is_empty() {
        return Err(format!("no name in tests/course.txt contains `{name}`"));
    }

    let mut passed = true;
    for (kind, ours) in ours {
        passed &= match kind {
            "scenario" => driver::run(root, "sim", &["--scenario", ours])?,
            _ => suite::test(root, &[ours])?,
        };
    }
    Ok(passed)
}
