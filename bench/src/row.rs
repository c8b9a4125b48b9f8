//! Summarizes the rounds of a cell as medians and their ratios. Does no I/O.

use std::fmt;
use std::time::Duration;

use load::RunResult;
use serde::Serialize;

use crate::cell::Cell;

/// The result of one system in one round.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Stats {
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) errors: u64,
}

impl Stats {
    pub(crate) fn of<F>(ran: &RunResult<F>) -> Self {
        let latencies = ran.tally.latencies();
        let micros =
            |percent| latencies.percentile(percent).unwrap_or(Duration::ZERO).as_secs_f64() * 1e6;
        Self {
            per_second: ran.per_second(),
            p50_us: micros(50.0),
            p99_us: micros(99.0),
            errors: ran.tally.failed(),
        }
    }

    /// Takes the median of each measurement separately, and the sum of the errors.
    pub(crate) fn median(rounds: &[Self]) -> Self {
        let of = |field: fn(&Self) -> f64| median(rounds.iter().map(field).collect());
        Self {
            per_second: of(|round| round.per_second),
            p50_us: of(|round| round.p50_us),
            p99_us: of(|round| round.p99_us),
            errors: rounds.iter().map(|round| round.errors).sum(),
        }
    }
}

/// The result of a cell.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Row {
    pub(crate) path: &'static str,
    pub(crate) op: &'static str,
    pub(crate) clients: u32,
    pub(crate) ours_per_s: f64,
    pub(crate) etcd_per_s: f64,
    pub(crate) echo_per_s: f64,
    /// rdb's throughput divided by etcd's. Higher is better.
    pub(crate) ratio: f64,
    /// rdb's throughput divided by the echo server's.
    pub(crate) echo_share: f64,
    pub(crate) ours_p50_us: f64,
    pub(crate) ours_p99_us: f64,
    /// rdb's median latency divided by etcd's. Lower is better.
    pub(crate) p50_ratio: f64,
    pub(crate) p99_ratio: f64,
    /// Calls that failed, on all systems, in all rounds.
    pub(crate) errors: u64,
    pub(crate) rounds: usize,
}

impl Row {
    pub(crate) fn new(cell: &Cell, ours: &[Stats], etcd: &[Stats], echo: &[Stats]) -> Self {
        let rounds = ours.len();
        let [ours, etcd, echo] = [ours, etcd, echo].map(Stats::median);
        Self {
            path: cell.way.name(),
            op: cell.action.name(),
            clients: cell.clients,
            ours_per_s: ours.per_second,
            etcd_per_s: etcd.per_second,
            echo_per_s: echo.per_second,
            ratio: share(ours.per_second, etcd.per_second),
            echo_share: share(ours.per_second, echo.per_second),
            ours_p50_us: ours.p50_us,
            ours_p99_us: ours.p99_us,
            p50_ratio: share(ours.p50_us, etcd.p50_us),
            p99_ratio: share(ours.p99_us, etcd.p99_us),
            errors: ours.errors + etcd.errors + echo.errors,
            rounds,
        }
    }

    /// Formats the rows as a text table.
    pub(crate) fn table(rows: &[Self]) -> String {
        let mut table = format!(
            "{:<6} {:<4} {:>7} {:>9} {:>9} {:>9} {:>6} {:>5} {:>9} {:>9} {:>5} {:>5} {:>6}\n",
            "PATH",
            "OP",
            "CLIENTS",
            "RDB/S",
            "ETCD/S",
            "ECHO/S",
            "RATIO",
            "ECHO",
            "P50 US",
            "P99 US",
            "P50 R",
            "P99 R",
            "ERRORS"
        );
        for row in rows {
            table.push_str(&format!(
                "{:<6} {:<4} {:>7} {:>9.0} {:>9.0} {:>9.0} {:>6.2} {:>4.0}% {:>9.0} {:>9.0} \
                 {:>5.2} {:>5.2} {:>6}\n",
                row.path,
                row.op,
                row.clients,
                row.ours_per_s,
                row.etcd_per_s,
                row.echo_per_s,
                row.ratio,
                row.echo_share * 100.0,
                row.ours_p50_us,
                row.ours_p99_us,
                row.p50_ratio,
                row.p99_ratio,
                row.errors,
            ));
        }
        table
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, op, clients, ours_per_s, ratio, echo_share, p99_ratio, .. } = self;
        let share = echo_share * 100.0;
        write!(
            f,
            "{path} {op}, {clients} clients: {ours_per_s:.0}/s, {ratio:.2} of etcd's, \
             {share:.0} % of the echo's; p99 {p99_ratio:.2} of etcd's"
        )
    }
}

pub(crate) fn median(values: Vec<f64>) -> f64 {
    quantile(values, 0.5)
}

/// Returns the value that this `share` of the values do not exceed, interpolated. 0 without values.
pub(crate) fn quantile(mut values: Vec<f64>, share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    let rank = share * values.len().saturating_sub(1) as f64;
    let weighted = values.iter().enumerate().map(|(index, value)| {
        let weight = 1.0 - (index as f64 - rank).abs();
        if weight > 0.0 { weight * value } else { 0.0 }
    });
    weighted.sum()
}

pub(crate) fn geometric_mean(values: &[f64]) -> f64 {
    values.iter().product::<f64>().powf(1.0 / values.len() as f64)
}

/// Returns `ours / theirs`, or 0 if `theirs` is not positive.
pub(crate) fn share(ours: f64, theirs: f64) -> f64 {
    if theirs > 0.0 { ours / theirs } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use load::Action;

    use crate::cell::Way;

    use super::*;

    fn round(per_second: f64, p99_us: f64, errors: u64) -> Stats {
        Stats { per_second, p50_us: p99_us / 2.0, p99_us, errors }
    }

    #[test]
    fn a_row_has_ratios_of_medians_and_all_errors() {
        let ours = [round(10.0, 4.0, 0), round(300.0, 1.0, 1), round(20.0, 2.0, 0)];
        let etcd = [round(5.0, 8.0, 0), round(10.0, 8.0, 2), round(40.0, 8.0, 0)];
        let echo = [round(40.0, 1.0, 0), round(40.0, 1.0, 0), round(40.0, 1.0, 0)];
        let cell = Cell { way: Way::Https, action: Action::Put, clients: 64 };
        let row = Row::new(&cell, &ours, &etcd, &echo);
        assert_eq!((row.ours_per_s, row.etcd_per_s, row.ratio), (20.0, 10.0, 2.0));
        assert_eq!((row.echo_share, row.p99_ratio, row.errors, row.rounds), (0.5, 0.25, 3, 3));
        assert!(Row::table(&[row]).contains("https  put       64"));
    }

    #[test]
    fn opposite_ratios_cancel_in_a_geometric_mean() {
        assert!((geometric_mean(&[0.5, 2.0, 8.0]) - 2.0).abs() < 1e-9);
    }

    #[test]
    fn medians_of_even_and_of_no_rounds() {
        assert_eq!(median(vec![4.0, 1.0, 3.0, 2.0]), 2.5);
        assert_eq!(median(vec![]), 0.0);
        assert_eq!(share(1.0, 0.0), 0.0);
    }
}
