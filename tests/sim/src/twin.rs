//! Compares a run with its twin, in which remedies are off once the lasting fault begins (HEAL-6).
//!
//! Both runs are identical until then, so the same nodes get the same defect. Afterwards only
//! outcomes are comparable: the writes that each group has acknowledged to the probers.

use std::collections::BTreeMap;
use std::process::Command;

use api::GroupId;

/// The number of probe writes that each group has acknowledged during the lasting fault.
pub type Served = BTreeMap<GroupId, u64>;

/// The share of the twin's writes that a group must acknowledge, in percent.
const PERCENT_MIN: u64 = 90;

/// Probers take the groups in turn, so a group gets this many writes more or less by chance.
const CHANCE: u64 = 5;

const PREFIX: &str = "twin:";

/// Formats the result of a twin run for its parent.
pub fn line(served: &Served) -> String {
    let counts = served.iter().map(|(gid, writes)| format!(" {gid}={writes}"));
    format!("{PREFIX}{}", String::from_iter(counts))
}

/// Runs the twin in a process of its own, and describes each group that did better there.
pub fn compare(seed: u64, ticks: u32, served: &Served) -> Vec<String> {
    let mut twin = Command::new(std::env::current_exe().expect("the simulator has a path"));
    twin.args(["--twin", "--seed", &seed.to_string(), "--ticks", &ticks.to_string()]);
    let output = twin.output().expect("start the twin run");

    match read(&String::from_utf8_lossy(&output.stdout)) {
        Some(without) => shortfalls(served, &without),
        None => vec![format!("the twin run failed: {}", String::from_utf8_lossy(&output.stderr))],
    }
}

fn read(output: &str) -> Option<Served> {
    let counts = output.lines().find_map(|line| line.strip_prefix(PREFIX))?;
    let count = |word: &str| {
        let (gid, writes) = word.split_once('=')?;
        Some((GroupId(gid.parse().ok()?), writes.parse().ok()?))
    };
    counts.split_whitespace().map(count).collect()
}

fn shortfalls(with: &Served, without: &Served) -> Vec<String> {
    let shortfall = |(gid, &twin): (&GroupId, &u64)| {
        let own = with.get(gid).copied().unwrap_or(0);
        let is_worse = own == 0 || 100 * (own + CHANCE) < PERCENT_MIN * twin;
        is_worse
            .then(|| format!("HEAL-6: group {gid} took {own} writes, and {twin} without remedies"))
    };
    without.iter().filter_map(shortfall).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_must_take_nearly_as_many_writes_as_in_the_twin() {
        let without = read(&line(&[(GroupId(1), 100), (GroupId(2), 1)].into())).unwrap();
        let failures = |first, second| {
            shortfalls(&[(GroupId(1), first), (GroupId(2), second)].into(), &without).len()
        };
        assert_eq!([failures(85, 1), failures(84, 1), failures(200, 0)], [0, 1, 1]);
    }
}
