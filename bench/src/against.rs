//! Compares two rdb clusters by alternating the load between them.
//!
//! The clusters differ in build, settings, groups, rows, age or auth. Such differences are smaller
//! than the drift of the machine's speed within a minute. The two measurements of a round are
//! therefore a second apart, and each round yields its own ratio. The report also compares the
//! nodes' CPU time per call, including work that they defer until the other cluster's turn.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use load::{Action, Pace, Plan};
use tests::Options;
use tokio::time::sleep;

use crate::cell::{Cell, Scope};
use crate::rdb::Rdb;
use crate::row::{Stats, geometric_mean, median, share};
use crate::settings;

/// Longer than a node defers any work.
pub(crate) const DEFERRAL_MAX: Duration = Duration::from_secs(5);

/// The arguments of `bench against`.
#[derive(Debug, Args)]
pub(crate) struct Against {
    /// The other cluster's `rdb` binary, or a script that executes one.
    other: Option<PathBuf>,
    #[command(flatten)]
    scope: Scope,
    /// Enable auth on this cluster, and send a token with each request.
    #[arg(long)]
    rights: bool,
    /// A setting of the other cluster, such as `runtime.workers=1`. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    other_set: Vec<String>,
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

/// The result of a cell: this cluster relative to the other.
struct Ratios {
    action: Action,
    per_second: f64,
    cpu: f64,
    errors: u64,
}

impl Against {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let cells = Cell::chosen(&self.scope, false)?;
        let [this, other] = self.start().await?;
        let mut errors = 0;
        println!("PATH   OP   CLIENTS   OTHER/S    THIS/S  RATIO  FROM    TO  P99 R  CPU R");
        for &age in &self.other_age {
            if let (1.., Some(first)) = (age, cells.first()) {
                eprintln!("bench: aging the other cluster for {age} s");
                errors += self.run_load(&other, first, age).await?.errors;
            }
            let mut results = Vec::new();
            for cell in &cells {
                results.push(self.compare(&this, &other, cell).await?);
            }
            errors += results.iter().map(|it| it.errors).sum::<u64>();
            print_means(&results);
        }
        match errors {
            0 => Ok(()),
            errors => Err(format!("{errors} calls failed")),
        }
    }

    /// Starts and fills both clusters. They have the same number of workers, whatever their builds.
    async fn start(&self) -> Result<[Side; 2], String> {
        let Scope { groups, keys, .. } = self.scope;
        let mut options = settings::defaults().groups(self.other_groups.unwrap_or(groups));
        options = settings::with_binary(options, self.other.as_deref())?;
        options = settings::change(options, &self.other_set)?;
        let (mut this, other) = tokio::try_join!(
            Box::pin(self.start_side("this", settings::defaults().groups(groups), keys)),
            Box::pin(self.start_side("the other", options, self.other_keys.unwrap_or(keys))),
        )?;
        if self.rights {
            this.rdb = this.rdb.with_auth().await?;
        }
        Ok([this, other])
    }

    async fn start_side(&self, name: &str, options: Options, keys: u32) -> Result<Side, String> {
        let rdb = Rdb::start(options).await?;
        rdb.fill(0..keys, self.scope.value_bytes).await?;
        // Groups that one node leads share syncs, so the leaders' places affect the comparison.
        let groups = rdb.cluster().groups().into_iter().skip(1);
        let mut leaders = Vec::new();
        for gid in groups {
            leaders.push(rdb.cluster().leader(gid).await.index);
        }
        eprintln!("bench: {name} cluster has {keys} rows, and its leaders on nodes {leaders:?}");
        Ok(Side { rdb, keys })
    }

    /// Measures both clusters alternately and prints the result.
    async fn compare(&self, this: &Side, other: &Side, cell: &Cell) -> Result<Ratios, String> {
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
        if cell.action == Action::Put {
            sleep(DEFERRAL_MAX).await;
        }
        let cpu = share(cost(this, this_begun, &after), cost(other, other_begun, &before));
        ratios.sort_by(f64::total_cmp);
        let end = |of: Option<&f64>| of.copied().unwrap_or_default();
        let (least, most) = (end(ratios.first()), end(ratios.last()));
        let ratio = median(ratios);
        println!(
            "{:<6} {:<4} {:>7} {:>9.0} {:>9.0} {ratio:>6.2} {least:>5.2} {most:>5.2} {:>6.2} \
             {cpu:>6.2}",
            cell.way.name(),
            cell.action.name(),
            cell.clients,
            median(before),
            median(after),
            median(p99s),
        );
        Ok(Ratios { action: cell.action, per_second: ratio, cpu, errors })
    }

    /// Runs a cell's load on one cluster for `seconds`.
    async fn run_load(&self, side: &Side, cell: &Cell, seconds: u64) -> Result<Stats, String> {
        let plan = cell.plan(side.keys, self.scope.value_bytes, Duration::from_secs(seconds));
        let pace = self.rate.map_or(Pace::at_once(), |rate| Pace::Open { rate });
        side.rdb.run_load(cell.way, &Plan { pace, ..plan }).await
    }
}

/// Prints the geometric means of the put cells and of the get cells.
fn print_means(results: &[Ratios]) {
    for action in [Action::Put, Action::Get] {
        let cells = results.iter().filter(|it| it.action == action);
        let (per_second, cpu): (Vec<_>, Vec<_>) = cells.map(|it| (it.per_second, it.cpu)).unzip();
        if !per_second.is_empty() {
            let [per_second, cpu] = [per_second, cpu].map(|ratios| geometric_mean(&ratios));
            let name = action.name();
            println!("geometric mean of the {name} cells: ratio {per_second:.3}, CPU {cpu:.3}");
        }
    }
}

/// The nodes' CPU time since `begun`, relative to the number of calls.
fn cost(side: &Side, begun: Duration, per_second: &[f64]) -> f64 {
    (side.rdb.cpu_time() - begun).as_secs_f64() / per_second.iter().sum::<f64>()
}
