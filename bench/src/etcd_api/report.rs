//! Prints each system's results as they arrive, and then compares the systems.
//!
//! Every ratio is above 1 if rdb is better.

use std::time::Duration;

use super::workloads::WorkloadResult;
use crate::chart::Bar;
use crate::row::{geometric_mean, median, quantile};
use crate::table::{self, NO_VALUE};

/// One workload on one system.
pub(super) struct Measurement {
    pub(super) name: &'static str,
    pub(super) turns: Vec<WorkloadResult>,
    /// The CPU time of all members, in all turns.
    pub(super) cpu: Duration,
}

impl Measurement {
    fn rates(&self) -> impl Iterator<Item = f64> {
        self.turns.iter().map(|turn| turn.work / turn.seconds)
    }

    fn per_second(&self) -> f64 {
        median(self.rates().collect())
    }

    fn per_cpu_second(&self) -> f64 {
        self.turns.iter().map(|turn| turn.work).sum::<f64>() / self.cpu.as_secs_f64()
    }

    fn p99_ms(&self) -> f64 {
        median(self.turns.iter().map(|turn| turn.p99_ms).collect())
    }

    fn max_ms(&self) -> f64 {
        self.turns.iter().map(|turn| turn.max_ms).fold(0.0, f64::max)
    }

    fn errors(&self) -> f64 {
        self.turns.iter().map(|turn| f64::from(turn.errors)).sum()
    }
}

/// A result of which less is better.
struct MemberCost {
    name: &'static str,
    unit: &'static str,
    value: f64,
    /// The parts of a cost get no ratio, because the systems divide it differently.
    is_part: bool,
}

/// The results of one system.
#[derive(Default)]
pub(super) struct SystemReport {
    system: &'static str,
    workloads: Vec<Measurement>,
    costs: Vec<MemberCost>,
    failed: Vec<&'static str>,
}

impl SystemReport {
    pub(super) fn new(system: &'static str) -> Self {
        Self { system, ..Self::default() }
    }

    /// Adds a workload, and prints it under [`print_measurements_head`].
    pub(super) fn add_workload(&mut self, measured: Measurement) {
        let row = [
            measured.per_second(),
            measured.per_cpu_second(),
            measured.p99_ms(),
            measured.max_ms(),
            measured.errors(),
        ];
        table::print_row(&format!("{}, {}", measured.name, self.system), &row);
        self.workloads.push(measured);
    }

    pub(super) fn add_cost(&mut self, name: &'static str, unit: &'static str, value: f64) {
        self.costs.push(MemberCost { name, unit, value, is_part: false });
    }

    /// Adds a part of the preceding cost.
    pub(super) fn add_part(&mut self, name: &'static str, unit: &'static str, value: f64) {
        self.costs.push(MemberCost { name, unit, value, is_part: true });
    }

    /// Prints the costs of a system that is not compared.
    pub(super) fn print_costs(&self) {
        table::print_head(&["cost of a member", self.system]);
        for cost in &self.costs {
            table::print_row(&format!("{}, {}", cost.name, cost.unit), &[cost.value]);
        }
    }

    pub(super) fn add_failure(&mut self, what: &'static str, why: &str) {
        eprintln!("bench: {what} failed on {}: {why}", self.system);
        self.failed.push(what);
    }

    pub(super) fn has_failed(&self, what: &str) -> bool {
        self.failed.contains(&what)
    }

    /// Fails if a result is missing.
    pub(super) fn check_complete(&self) -> Result<(), String> {
        if self.failed.is_empty() {
            return Ok(());
        }
        Err(format!("failed on {}: {}", self.system, self.failed.join(", ")))
    }
}

/// Prints the head of the table to which all systems add their workloads.
pub(super) fn print_measurements_head() {
    let columns = ["workload", "per second", "per CPU second", "p99, ms", "max, ms", "errors"];
    table::print_head(&columns);
}

/// Prints the workloads that both systems completed, and returns the medians of their ratios.
pub(super) fn compare_workloads(rdb: &SystemReport, other: &SystemReport) -> Vec<Bar> {
    let system = other.system;
    let columns = [
        "workload",
        "rdb, per second",
        &format!("{system}, per second"),
        "ratio",
        "lower quartile",
        "upper quartile",
        "ratio by CPU time",
        "p99 of rdb, ms",
        &format!("p99 of {system}, ms"),
    ];
    table::print_head(&columns);

    let mut bars = Vec::new();
    let mut cpu_ratios = Vec::new();
    for ours in &rdb.workloads {
        let theirs = other.workloads.iter().find(|theirs| theirs.name == ours.name);
        let Some(theirs) = theirs else { continue };
        let ratios = Vec::from_iter(ours.rates().zip(theirs.rates()).map(|(our, its)| our / its));
        let [ratio, lower, upper] = [0.5, 0.25, 0.75].map(|share| quantile(ratios.clone(), share));
        let cpu_ratio = ours.per_cpu_second() / theirs.per_cpu_second();

        let mut row = vec![ours.per_second(), theirs.per_second(), ratio, lower, upper];
        row.extend([cpu_ratio, ours.p99_ms(), theirs.p99_ms()]);
        table::print_row(ours.name, &row);
        bars.push(Bar { label: ours.name, ratio });
        cpu_ratios.push(cpu_ratio);
    }

    if !bars.is_empty() {
        let mean = geometric_mean(&Vec::from_iter(bars.iter().map(|bar| bar.ratio)));
        let mut row = vec![NO_VALUE, NO_VALUE, mean, NO_VALUE, NO_VALUE];
        row.push(geometric_mean(&cpu_ratios));
        row.resize(columns.len() - 1, NO_VALUE);
        table::print_row(&format!("geometric mean of {}", bars.len()), &row);
    }
    bars
}

/// Prints the costs of both systems, and returns their ratios.
pub(super) fn compare_costs(rdb: &SystemReport, other: &SystemReport) -> Vec<Bar> {
    table::print_head(&["cost of a member", "rdb", other.system, "ratio"]);
    let mut bars = Vec::new();
    for (ours, theirs) in rdb.costs.iter().zip(&other.costs) {
        let ratio = if ours.is_part { NO_VALUE } else { theirs.value / ours.value };
        let label = format!("{}, {}", ours.name, ours.unit);
        table::print_row(&label, &[ours.value, theirs.value, ratio]);
        if ratio.is_normal() {
            bars.push(Bar { label: ours.name, ratio });
        }
    }
    bars
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(name: &'static str, work: &[f64]) -> Measurement {
        let turn =
            |work| WorkloadResult { work, seconds: 2.0, p99_ms: 1.0, max_ms: 1.0, errors: 0 };
        let turns = work.iter().copied().map(turn).collect();
        Measurement { name, turns, cpu: Duration::from_secs(1) }
    }

    #[test]
    fn ratios_favour_more_work_and_less_cost_and_skip_failed_workloads() {
        let mut rdb = SystemReport::new("rdb");
        rdb.add_failure("count", "timed out");
        rdb.add_workload(measured("lock", &[30.0, 60.0, 8.0]));
        rdb.add_cost("disk", "MiB", 8.0);
        rdb.add_part("log", "MiB", 1.0);
        let mut etcd = SystemReport::new("etcd");
        etcd.add_workload(measured("count", &[1.0]));
        etcd.add_workload(measured("lock", &[10.0, 5.0, 4.0]));
        etcd.add_cost("disk", "MiB", 4.0);
        etcd.add_part("log", "MiB", 2.0);

        let bars = compare_workloads(&rdb, &etcd).into_iter().chain(compare_costs(&rdb, &etcd));
        let ratios = Vec::from_iter(bars.map(|bar| (bar.label, bar.ratio)));
        assert_eq!(ratios, [("lock", 3.0), ("disk", 0.5)]);
        assert_eq!(rdb.check_complete(), Err("failed on rdb: count".to_owned()));
        assert_eq!(etcd.check_complete(), Ok(()));
    }
}
