//! Runs a few simulations that are short enough for an unoptimized build.

#![cfg(test)]

use std::process::Command;

fn simulate(arguments: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}{stderr}");
}

#[test]
fn a_cluster_stays_linearizable_through_partitions_and_power_losses() {
    simulate(&["--seed", "7", "--ticks", "9000"]);
}

#[test]
fn an_isolated_leader_is_replaced_and_its_entries_are_discarded() {
    simulate(&["--scenario", "rejoin", "--seed", "1"]);
}
