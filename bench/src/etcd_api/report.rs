//! Prints each system's results as they arrive, and then compares the systems.
//!
//! Every ratio is above 1 if rdb is better.

use std::time::Duration;

use super::workloads::WorkloadResult;
use crate::chart::Bar;
use crate::row::geometric_mean;
use crate::table::{self, NO_VALUE};

const COMPARISON_COLUMNS: [&str; 9] = [
    "workload",
    "rdb, per second",
    "etcd, per second",
    "ratio",
    "ratio by CPU time",
    "p99 of rdb, ms",
    "p99 of etcd, ms",
    "errors of rdb",
    "errors of etcd",
];

/// One workload on one system.
pub(super) struct Measurement {
    pub(super) name: &'static str,
    pub(super) result: WorkloadResult,
    /// The CPU time of all members.
    pub(super) cpu: Duration,
}

impl Measurement {
    fn per_second(&self) -> f64 {
        self.result.work / self.result.seconds
    }

    fn per_cpu_second(&self) -> f64 {
        self.result.work / self.cpu.as_secs_f64()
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
    system: String,
    workloads: Vec<Measurement>,
    costs: Vec<MemberCost>,
    failed: Vec<&'static str>,
}

impl SystemReport {
    /// Prints the head of the system's table.
    pub(super) fn begin(system: &str) -> Self {
        table::print_head(&[
            system,
            "per second",
            "per CPU second",
            "p99, ms",
            "max, ms",
            "errors",
        ]);
        Self { system: system.to_owned(), ..Self::default() }
    }

    pub(super) fn add_workload(&mut self, measured: Measurement) {
        let WorkloadResult { p99_ms, max_ms, errors, .. } = measured.result;
        let row = [measured.per_second(), measured.per_cpu_second(), p99_ms, max_ms, errors.into()];
        table::print_row(measured.name, &row);
        self.workloads.push(measured);
    }

    pub(super) fn add_cost(&mut self, name: &'static str, unit: &'static str, value: f64) {
        self.push_cost(MemberCost { name, unit, value, is_part: false });
    }

    /// Adds a part of the preceding cost.
    pub(super) fn add_part(&mut self, name: &'static str, unit: &'static str, value: f64) {
        self.push_cost(MemberCost { name, unit, value, is_part: true });
    }

    fn push_cost(&mut self, cost: MemberCost) {
        println!("{}: {} {}", cost.name, table::number(cost.value), cost.unit);
        self.costs.push(cost);
    }

    pub(super) fn add_failure(&mut self, what: &'static str, why: &str) {
        eprintln!("bench: {what} failed on {}: {why}", self.system);
        self.failed.push(what);
    }

    /// Fails if a result is missing.
    pub(super) fn check_complete(&self) -> Result<(), String> {
        if self.failed.is_empty() {
            return Ok(());
        }
        Err(format!("failed on {}: {}", self.system, self.failed.join(", ")))
    }
}

/// Prints the workloads that both systems completed, and returns their ratios.
pub(super) fn compare_workloads(rdb: &SystemReport, etcd: &SystemReport) -> Vec<Bar> {
    table::print_head(&COMPARISON_COLUMNS);
    let mut bars = Vec::new();
    let mut cpu_ratios = Vec::new();
    for ours in &rdb.workloads {
        let theirs = etcd.workloads.iter().find(|theirs| theirs.name == ours.name);
        let Some(theirs) = theirs else { continue };
        let ratio = ours.per_second() / theirs.per_second();
        let cpu_ratio = ours.per_cpu_second() / theirs.per_cpu_second();
        let mut row = vec![ours.per_second(), theirs.per_second(), ratio, cpu_ratio];
        row.extend([ours.result.p99_ms, theirs.result.p99_ms]);
        row.extend([ours.result.errors, theirs.result.errors].map(f64::from));
        table::print_row(ours.name, &row);
        bars.push(Bar { label: ours.name, ratio });
        cpu_ratios.push(cpu_ratio);
    }
    if !bars.is_empty() {
        let mean = geometric_mean(&Vec::from_iter(bars.iter().map(|bar| bar.ratio)));
        let mut row = vec![NO_VALUE, NO_VALUE, mean, geometric_mean(&cpu_ratios)];
        row.resize(COMPARISON_COLUMNS.len() - 1, NO_VALUE);
        table::print_row(&format!("geometric mean of {}", bars.len()), &row);
    }
    bars
}

/// Prints the costs of both systems, and returns their ratios.
pub(super) fn compare_costs(rdb: &SystemReport, etcd: &SystemReport) -> Vec<Bar> {
    table::print_head(&["cost of a member", "rdb", "etcd", "ratio"]);
    let mut bars = Vec::new();
    for (ours, theirs) in rdb.costs.iter().zip(&etcd.costs) {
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

    fn measured(name: &'static str, work: f64) -> Measurement {
        let result = WorkloadResult { work, seconds: 2.0, p99_ms: 1.0, max_ms: 1.0, errors: 0 };
        Measurement { name, result, cpu: Duration::from_secs(1) }
    }

    #[test]
    fn ratios_favour_more_work_and_less_cost_and_skip_failed_workloads() {
        let mut rdb = SystemReport::begin("rdb");
        rdb.add_failure("count", "timed out");
        rdb.add_workload(measured("lock", 30.0));
        rdb.add_cost("disk", "MiB", 8.0);
        rdb.add_part("log", "MiB", 1.0);
        let mut etcd = SystemReport::begin("etcd");
        etcd.add_workload(measured("count", 1.0));
        etcd.add_workload(measured("lock", 10.0));
        etcd.add_cost("disk", "MiB", 4.0);
        etcd.add_part("log", "MiB", 2.0);

        let bars = compare_workloads(&rdb, &etcd).into_iter().chain(compare_costs(&rdb, &etcd));
        let ratios = Vec::from_iter(bars.map(|bar| (bar.label, bar.ratio)));
        assert_eq!(ratios, [("lock", 3.0), ("disk", 0.5)]);
        assert_eq!(rdb.check_complete(), Err("failed on rdb: count".to_owned()));
        assert_eq!(etcd.check_complete(), Ok(()));
    }
}
