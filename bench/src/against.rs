//! Compares two rdb clusters by alternating the load between them.
//!
//! The clusters differ in build, groups, rows, age or auth. Such differences are smaller than the
//! drift of the machine's speed within a minute. The two measurements of a round are therefore a
//! second apart, and each round yields its own ratio. The report also compares the nodes' CPU time
//! per call, including work that they defer until the other cluster's turn.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use load::{Pace, Plan};
use tests::Options;
use tokio::time::sleep;

use crate::cell::{Cell, Scope};
use crate::rdb::Rdb;
use crate::row::{Stats, median, share};

/// Longer than a node defers any work.
const DEFERRAL_MAX: Duration = Duration::from_secs(5);

/// The arguments of `bench against`.
#[derive(Debug, Args)]
pub(crate) struct Against {
    /// The other cluster's `rdb` binary, if it is a different build.
    other: Option<PathBuf>,
    #[command(flatten)]
    scope: Scope,
    /// Enable auth on this cluster, and send a token with each request.
    #[arg(long)]
    rights: bool,
    /// Data groups of the other cluster, if different.
    #[arg(long)]
    other_groups: Option<u32>,
    /// Rows of the other cluster, if different.
    #[arg(long)]
    other_keys: Option<u32>,
    /// Seconds to run the first cell's load on the other cluster before comparing. With several
    /// values, a comparison follows each: if one takes a minute, `60,420` measures the second and
    /// the tenth minute.
    #[arg(long, value_delimiter = ',', default_values_t = [0])]
    other_age: Vec<u64>,
    /// Requests per second, sent regardless of outstanding responses (open loop). By default, each
    /// client waits for a response before its next request.
    #[arg(long)]
    rate: Option<f64>,
    /// Number of rounds. The report shows their medians.
    #[arg(long, default_value_t = 9)]
    rounds: u32,
    /// Seconds for each cell, cluster and round.
    #[arg(long, default_value_t = 1)]
    seconds: u64,
}

/// One of the two clusters.
struct Side {
    rdb: Rdb,
    /// The number of rows.
    keys: u32,
}

impl Against {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let cells = Cell::chosen(&self.scope.only, false)?;
        let [this, other] = self.start().await?;
        let mut errors = 0;
        println!("PATH   OP   CLIENTS   OTHER/S    THIS/S  RATIO  FROM    TO  P99 R  CPU R");
        for &age in &self.other_age {
            if let (1.., Some(first)) = (age, cells.first()) {
                eprintln!("bench: aging the other cluster for {age} s");
                errors += self.run_load(&other, first, age).await?.errors;
            }
            for cell in &cells {
                errors += self.compare(&this, &other, cell).await?;
            }
        }
        match errors {
            0 => Ok(()),
            errors => Err(format!("{errors} calls failed")),
        }
    }

    /// Starts and fills both clusters.
    async fn start(&self) -> Result<[Side; 2], String> {
        let Scope { groups, keys, value_bytes, .. } = self.scope;
        let other_keys = self.other_keys.unwrap_or(keys);
        let mut options = Options::default().groups(groups);
        let mut this = Rdb::start(options.clone()).await?;
        this.fill(0..keys, value_bytes).await?;
        if self.rights {
            this = this.with_auth().await?;
        }
        options = options.groups(self.other_groups.unwrap_or(groups));
        if let Some(binary) = &self.other {
            options = options.binary(binary);
        }
        let other = Rdb::start(options).await?;
        other.fill(0..other_keys, value_bytes).await?;
        Ok([Side { rdb: this, keys }, Side { rdb: other, keys: other_keys }])
    }

    /// Measures both clusters alternately and prints the result. Returns the number of failed
    /// calls.
    async fn compare(&self, this: &Side, other: &Side, cell: &Cell) -> Result<u64, String> {
        let [mut before, mut after, mut ratios, mut p99s] = <[Vec<f64>; 4]>::default();
        let [other_begun, this_begun] = [other, this].map(|side| side.rdb.cpu_time());
        let mut errors = 0;
        for _ in 0..self.rounds {
            let old = self.run_load(other, cell, self.seconds).await?;
            let new = self.run_load(this, cell, self.seconds).await?;
            errors += old.errors + new.errors;
            before.push(old.per_second);
            after.push(new.per_second);
            ratios.push(share(new.per_second, old.per_second));
            p99s.push(share(new.p99_us, old.p99_us));
        }
        sleep(DEFERRAL_MAX).await;
        let cpu = share(cost(this, this_begun, &after), cost(other, other_begun, &before));
        ratios.sort_by(f64::total_cmp);
        let end = |of: Option<&f64>| of.copied().unwrap_or_default();
        let (least, most) = (end(ratios.first()), end(ratios.last()));
        println!(
            "{:<6} {:<4} {:>7} {:>9.0} {:>9.0} {:>6.2} {least:>5.2} {most:>5.2} {:>6.2} \
             {cpu:>6.2}",
            cell.way.name(),
            cell.action.name(),
            cell.clients,
            median(before),
            median(after),
            median(ratios),
            median(p99s),
        );
        Ok(errors)
    }

    /// Runs a cell's load on one cluster for `seconds`.
    async fn run_load(&self, side: &Side, cell: &Cell, seconds: u64) -> Result<Stats, String> {
        let plan = cell.plan(side.keys, self.scope.value_bytes, Duration::from_secs(seconds));
        let pace = self.rate.map_or(Pace::at_once(), |rate| Pace::Open { rate });
        side.rdb.run_load(cell.way, &Plan { pace, ..plan }).await
    }
}

/// The nodes' CPU time since `begun`, relative to the number of calls.
fn cost(side: &Side, begun: Duration, per_second: &[f64]) -> f64 {
    (side.rdb.cpu_time() - begun).as_secs_f64() / per_second.iter().sum::<f64>()
}
