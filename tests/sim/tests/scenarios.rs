//! Scenarios: does each of them hold, with one seed?

use std::process::Command;
use std::sync::Mutex;
use std::thread;

use sim::scenario::{self, Scenario};

/// The same in every run of the gate, as in `seeds.rs`.
const SEED: &str = "1";

/// What a scenario that failed says.
fn play(scenario: &Scenario) -> Option<String> {
    let output = Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(["--scenario", scenario.name, "--seed", SEED])
        .output()
        .expect("start the simulation");
    let text = [output.stdout, output.stderr].concat();
    (!output.status.success()).then(|| String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn every_scenario_holds() {
    let waiting = Mutex::new(scenario::all());
    let failures = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let Some(next) = waiting.lock().unwrap().next() else { return };
                    let failure = play(next);
                    failures.lock().unwrap().extend(failure);
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
