//! Runs every scenario and a fixed set of seeds, each as a test of its own.
//!
//! The seeds never change, so these tests fail because of a code change and not by chance.
//! `cargo xtask sim --seeds 100` draws new ones.

mod same_seed;

use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Failed, Trial};
use sim::{scenario, seeds};

/// Simulated time does not depend on the CPU, so most runs have the lowest priority and do not
/// disturb the tests on real processes.
const IDLE: &str = "19";

const SCENARIO_SEED: &str = "1";
/// Random runs in addition to the kept seeds.
const FIXED_SEEDS: std::ops::RangeInclusive<u64> = 1..=8;
/// Runs with the coordination workload: with group changes, plain, and with node changes.
const COORDINATING_SEEDS: [u64; 3] = [18, 25, 32];
/// A run with zones, `auto_groups` and a dedicated group.
const ZONED_SEED: u64 = 19;

fn main() -> ExitCode {
    let scenarios = scenario::all().map(|scenario| {
        let test = || run(IDLE, &["--scenario", scenario.name, "--seed", SCENARIO_SEED]).map(drop);
        Trial::test(format!("scenario::{}", scenario.name), test)
    });
    let kept = seeds::kept();
    let fixed = FIXED_SEEDS.filter(|seed| !kept.iter().any(|kept| kept.seed == *seed));
    let fixed = fixed.chain(COORDINATING_SEEDS).chain([ZONED_SEED]).map(|seed| {
        Trial::test(format!("seed::{seed}"), move || {
            run(IDLE, &["--seed", &seed.to_string()]).map(drop)
        })
    });
    let kept = kept.iter().map(|kept| {
        let (seed, ticks) = (kept.seed.to_string(), kept.ticks.to_string());
        Trial::test(format!("kept_seed::{seed}"), move || {
            run(IDLE, &["--seed", &seed, "--ticks", &ticks]).map(drop)
        })
    });
    let tests = same_seed::tests().chain(kept).chain(fixed).chain(scenarios).collect();
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}

/// Runs the simulator in a process of its own, and returns its output.
fn run(niceness: &str, arguments: &[&str]) -> Result<String, Failed> {
    let mut sim = Command::new("nice");
    let output = sim.args(["-n", niceness, env!("CARGO_BIN_EXE_sim")]).args(arguments).output()?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        return Err(format!("{stdout}{}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(stdout)
}
