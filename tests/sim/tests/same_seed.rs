//! Checks that one seed gives the same trace in two processes.

use std::fs;
use std::path::Path;

use libtest_mimic::{Failed, Trial};
use tempfile::TempDir;

/// Long enough for some faults of the seed.
const TICKS: &str = "9000";
/// A seed that cuts links and takes power away within that time.
const SEED: &str = "7";
/// One whose nodes change.
const CHANGING_SEED: &str = "4";

pub(crate) fn tests() -> impl Iterator<Item = Trial> {
    [
        ("one_seed_in_two_processes_gives_one_trace", SEED),
        ("nodes_come_and_go_in_the_same_way_in_two_processes", CHANGING_SEED),
    ]
    .into_iter()
    .map(|(name, seed)| Trial::test(format!("same_seed::{name}"), || assert_one_trace(seed)))
}

/// The trace and the last line of a run in a process of its own.
fn run(seed: &str, trace: &Path) -> Result<(String, String), Failed> {
    let path = trace.to_string_lossy();
    // At normal priority, because h2 has one real timer, which a starved run could notice.
    let output = crate::run("0", &["--seed", seed, "--ticks", TICKS, "--trace", &path])?;
    Ok((fs::read_to_string(trace)?, output.lines().last().unwrap_or_default().to_owned()))
}

/// The word of the last line that starts so.
fn word<'t>(last: &'t str, start: &str) -> &'t str {
    last.split(' ').find(|word| word.starts_with(start)).unwrap_or_default()
}

fn assert_one_trace(seed: &str) -> Result<(), Failed> {
    let directory = TempDir::new()?;
    let (one, one_last) = run(seed, &directory.path().join("one"))?;
    let (other, other_last) = run(seed, &directory.path().join("other"))?;
    for (number, (one, other)) in one.lines().zip(other.lines()).enumerate() {
        assert_eq!(one, other, "line {} is the first that differs", number + 1);
    }
    assert_eq!(one.lines().count(), other.lines().count(), "one ended before the other");
    assert_eq!(word(&one_last, "trace="), word(&other_last, "trace="));
    assert!(word(&one_last, "trace=").len() > "trace=".len(), "{one_last}");
    assert_ne!(word(&one_last, "faults="), "faults=0", "{one_last}");
    Ok(())
}
