//! Measures the CPU time of nodes and clients together, and the time on the clock.

use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use nix::time::{ClockId, clock_gettime};
use nix::unistd::Pid;

/// What one run of a case has cost. Only the wall time shows a fixed wait.
pub(super) struct Cost {
    pub(super) cpu_ms: f64,
    pub(super) wall_ms: f64,
}

/// A measurement in progress.
pub(super) struct Meter {
    pids: Vec<u32>,
    cpu_before: Duration,
    start: Instant,
}

impl Meter {
    /// Starts to measure these processes, this one, and its children that end meanwhile.
    pub(super) fn start(pids: Vec<u32>) -> Result<Self, String> {
        let cpu_before = cpu_time(&pids)?;
        Ok(Self { pids, cpu_before, start: Instant::now() })
    }

    pub(super) fn cost_per_run(self, runs: u32) -> Result<Cost, String> {
        let wall = self.start.elapsed();
        let cpu = cpu_time(&self.pids)?.saturating_sub(self.cpu_before);

        let per_run_ms = |total: Duration| total.as_secs_f64() * 1_000.0 / f64::from(runs);
        Ok(Cost { cpu_ms: per_run_ms(cpu), wall_ms: per_run_ms(wall) })
    }
}

/// `/proc` counts in hundredths of a second, which is too coarse for a short turn.
fn cpu_time(pids: &[u32]) -> Result<Duration, String> {
    let read = || -> nix::Result<Duration> {
        let children = getrusage(UsageWho::RUSAGE_CHILDREN)?;
        let micros = (children.user_time() + children.system_time()).num_microseconds();
        let mut total = Duration::from_micros(micros.unsigned_abs());

        for pid in pids.iter().copied().chain([std::process::id()]) {
            let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(pid.cast_signed()))?;
            total += Duration::from(clock_gettime(clock)?);
        }
        Ok(total)
    };
    read().map_err(|error| format!("read the CPU time: {error}"))
}
