//! Times rdb's features through its interfaces, at two sizes, as ratios to a yardstick.
//!
//! A ratio does not depend on the machine, and one that rises with the size shows work that grows
//! faster than the job. The [`catalog`] lists the cases, a [`fixture`] runs them, and [`cost`] has
//! the clocks.

mod catalog;
mod cost;
mod fixture;
mod python;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, value_parser};
use tokio::time::sleep;

use self::catalog::{CATALOG, Case};
use self::cost::Cost;
use self::fixture::Fixture;
use crate::row::{median, share};
use crate::{settings, table};

/// The large size, relative to the small one.
const GROWTH: u32 = 10;

/// A case that needs no preparation is repeated for this long in each turn.
const TURN_TIME: Duration = Duration::from_millis(100);

/// The time for the background work of a preparation.
const SETTLE_TIME: Duration = Duration::from_secs(1);

const COLUMNS: [&str; 6] = [
    "feature, interface / yardstick",
    "CPU ms, small",
    "CPU ms, large",
    "CPU ratio, small",
    "CPU ratio, large",
    "wall ratio, large",
];

/// The arguments of `bench features`.
#[derive(Debug, Args)]
pub(crate) struct Features {
    /// Rows in each collection at the small size. The large size has ten times as many.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u32).range(200..=1_000_000))]
    rows: u32,
    /// Turns of each case and its yardstick. The report shows medians.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    turns: u32,
    /// Run only the features whose names contain one of these words.
    #[arg(long, value_delimiter = ',', value_name = "WORDS")]
    only: Vec<String>,
    /// A Python interpreter that can import `rdb_client`.
    #[arg(long, default_value = "python3")]
    python: PathBuf,
}

/// The medians of a case at one size.
struct Measurement {
    cpu_ms: f64,
    cpu_ratio: f64,
    wall_ratio: f64,
}

impl Features {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let cases = Vec::from_iter(CATALOG.cases().filter(|case| self.includes(case)));
        if cases.is_empty() {
            return Err("--only matches no feature of bench/features.toml".to_owned());
        }

        let small = self.measure_all(&cases, self.rows).await?;
        let large = self.measure_all(&cases, GROWTH * self.rows).await?;

        let mut rows = Vec::from_iter(cases.iter().zip(small).zip(large));
        rows.sort_by(|(_, one), (_, other)| other.cpu_ratio.total_cmp(&one.cpu_ratio));
        println!("{} and {} rows; the worst ratio is first", self.rows, GROWTH * self.rows);
        table::print_head(&COLUMNS);
        for ((case, small), large) in rows {
            let values =
                [small.cpu_ms, large.cpu_ms, small.cpu_ratio, large.cpu_ratio, large.wall_ratio];
            table::print_row(&format!("{case} / {}", case.yardstick()), &values);
        }
        Ok(())
    }

    fn includes(&self, case: &Case) -> bool {
        self.only.is_empty() || self.only.iter().any(|word| case.feature.name.contains(word))
    }

    /// Measures the cases on a new cluster.
    async fn measure_all(&self, cases: &[Case], rows: u32) -> Result<Vec<Measurement>, String> {
        let options = settings::defaults().nodes(3);
        let mut fixture = Box::pin(Fixture::start(options, rows, &self.python)).await?;
        fixture.run_all(&CATALOG.setup).await?;

        let mut measurements = Vec::new();
        for (number, case) in (1..).zip(cases) {
            eprintln!("bench: {rows} rows: [{number}/{}] {case}", cases.len());
            let measured = self.measure(&mut fixture, case).await;
            measurements.push(measured.map_err(|why| format!("{case}: {why}"))?);
        }
        Ok(measurements)
    }

    async fn measure(&self, fixture: &mut Fixture, case: &Case) -> Result<Measurement, String> {
        let mut turns = Vec::new();
        for _ in 0..self.turns {
            let yardstick = take_turn(fixture, &case.yardstick()).await?;
            let own = take_turn(fixture, case).await?;
            turns.push(Measurement {
                cpu_ms: own.cpu_ms,
                cpu_ratio: share(own.cpu_ms, yardstick.cpu_ms),
                wall_ratio: share(own.wall_ms, yardstick.wall_ms),
            });
        }

        let median_of = |field: fn(&Measurement) -> f64| median(turns.iter().map(field).collect());
        Ok(Measurement {
            cpu_ms: median_of(|turn| turn.cpu_ms),
            cpu_ratio: median_of(|turn| turn.cpu_ratio),
            wall_ratio: median_of(|turn| turn.wall_ratio),
        })
    }
}

/// Returns the cost of running a case once.
async fn take_turn(fixture: &mut Fixture, case: &Case) -> Result<Cost, String> {
    let is_repeatable = case.feature.before.is_empty();
    if !is_repeatable {
        fixture.run_all(&case.feature.before).await?;
        sleep(SETTLE_TIME).await;
    }

    let meter = cost::Meter::start(fixture.pids())?;
    let start = Instant::now();
    let mut runs = 0;
    while runs == 0 || (is_repeatable && start.elapsed() < TURN_TIME) {
        fixture.run(case.interface, case.steps).await?;
        runs += 1;
    }
    meter.cost_per_run(runs)
}
