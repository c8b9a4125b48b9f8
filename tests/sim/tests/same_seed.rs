//! Same seed: do two processes do the same with it, to the letter?

use std::fs;
use std::process::Command;

use tempfile::TempDir;

/// Long enough for some faults of the seed.
const TICKS: &str = "9000";
/// A seed that cuts links and takes power away within that time.
const SEED: &str = "7";
/// One whose nodes change.
const CHANGING_SEED: &str = "4";

/// The trace and the last line of a run in a process of its own.
fn run(directory: &TempDir, seed: &str, name: &str) -> (String, String) {
    let trace = directory.path().join(name);
    let output = Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(["--seed", seed, "--ticks", TICKS, "--trace"])
        .arg(&trace)
        .output()
        .expect("start the simulation");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let trace = fs::read_to_string(trace).expect("read the trace");
    (trace, text.lines().last().unwrap_or_default().to_owned())
}

/// The word of the last line that starts so.
fn word<'t>(last: &'t str, start: &str) -> &'t str {
    last.split(' ').find(|word| word.starts_with(start)).unwrap_or_default()
}

#[test]
fn one_seed_in_two_processes_gives_one_trace() {
    assert_one_trace(SEED);
}

#[test]
fn nodes_come_and_go_in_the_same_way_in_two_processes() {
    assert_one_trace(CHANGING_SEED);
}

fn assert_one_trace(seed: &str) {
    let directory = TempDir::new().expect("make a directory");
    let (one, one_last) = run(&directory, seed, "one");
    let (other, other_last) = run(&directory, seed, "other");
    for (number, (one, other)) in one.lines().zip(other.lines()).enumerate() {
        assert_eq!(one, other, "line {} is the first that differs", number + 1);
    }
    assert_eq!(one.lines().count(), other.lines().count(), "one ended before the other");
    assert_eq!(word(&one_last, "trace="), word(&other_last, "trace="));
    assert!(word(&one_last, "trace=").len() > "trace=".len(), "{one_last}");
    assert_ne!(word(&one_last, "faults="), "faults=0", "{one_last}");
}
