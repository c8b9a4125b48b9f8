//! Against: this rdb and another, asked in turn.
//!
//! The other is of another build, or differs in groups, rows, age or rights. What that makes is
//! less than what the machine's speed does within a minute. Here the two are a second
//! apart, round after round, and each round has its own ratio. Beside it stands what a
//! call costs the nodes in processor time, with what they put off until the other's turn.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use load::{Pace, Plan};
use tests::Options;
use tokio::time::sleep;

use crate::cell::{Cell, Scope};
use crate::doors::Doors;
use crate::row::{Figures, median, share};

/// Longer than a node puts anything off.
const PUT_OFF_MAX: Duration = Duration::from_secs(5);

/// With whom, and how.
#[derive(Debug, Args)]
pub(crate) struct Against {
    /// The other `rdb`, if it is of another build.
    other: Option<PathBuf>,
    #[command(flatten)]
    scope: Scope,
    /// This one has rights on, and is asked with a token.
    #[arg(long)]
    rights: bool,
    /// Data groups of the other, if not as many.
    #[arg(long)]
    other_groups: Option<u32>,
    /// Rows of the other, if not as many.
    #[arg(long)]
    other_keys: Option<u32>,
    /// Seconds for which the other has had the first cell's load before it is compared.
    /// With several, it is compared after each: `60,420` is its second minute and, with a
    /// minute of turns, its last of ten.
    #[arg(long, value_delimiter = ',', default_values_t = [0])]
    other_age: Vec<u64>,
    /// Requests that are due each second, whatever became of those before. Without it, a
    /// client asks when it has its answer.
    #[arg(long)]
    rate: Option<f64>,
    /// Rounds, whose medians count.
    #[arg(long, default_value_t = 9)]
    rounds: u32,
    /// Seconds for each cell, cluster and round.
    #[arg(long, default_value_t = 1)]
    seconds: u64,
}

/// One of the two.
struct Side {
    doors: Doors,
    /// Rows that it has.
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
                eprintln!("bench: the other ages for {age} s");
                errors += self.ask(&other, first, age).await?.errors;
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

    /// Both, with their rows.
    async fn start(&self) -> Result<[Side; 2], String> {
        let Scope { groups, keys, value_bytes, .. } = self.scope;
        let other_keys = self.other_keys.unwrap_or(keys);
        let mut options = Options::default().groups(groups);
        let mut this = Doors::start(options.clone()).await?;
        this.fill(0..keys, value_bytes).await?;
        if self.rights {
            this = this.with_rights().await?;
        }
        options = options.groups(self.other_groups.unwrap_or(groups));
        if let Some(binary) = &self.other {
            options = options.binary(binary);
        }
        let other = Doors::start(options).await?;
        other.fill(0..other_keys, value_bytes).await?;
        Ok([Side { doors: this, keys }, Side { doors: other, keys: other_keys }])
    }

    /// Asks both in turn, prints what came of it, and says how many calls failed.
    async fn compare(&self, this: &Side, other: &Side, cell: &Cell) -> Result<u64, String> {
        let [mut before, mut after, mut ratios, mut p99s] = <[Vec<f64>; 4]>::default();
        let [other_begun, this_begun] = [other, this].map(|side| side.doors.processor_time());
        let mut errors = 0;
        for _ in 0..self.rounds {
            let old = self.ask(other, cell, self.seconds).await?;
            let new = self.ask(this, cell, self.seconds).await?;
            errors += old.errors + new.errors;
            before.push(old.per_second);
            after.push(new.per_second);
            ratios.push(share(new.per_second, old.per_second));
            p99s.push(share(new.p99_us, old.p99_us));
        }
        sleep(PUT_OFF_MAX).await;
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

    /// The load of a cell, for so long.
    async fn ask(&self, side: &Side, cell: &Cell, seconds: u64) -> Result<Figures, String> {
        let plan = cell.plan(side.keys, self.scope.value_bytes, Duration::from_secs(seconds));
        let pace = self.rate.map_or(Pace::at_once(), |rate| Pace::Open { rate });
        side.doors.ask(cell.way, &Plan { pace, ..plan }).await
    }
}

/// Processor time that the nodes have taken since `begun`, for as many calls as they did.
fn cost(side: &Side, begun: Duration, per_second: &[f64]) -> f64 {
    (side.doors.processor_time() - begun).as_secs_f64() / per_second.iter().sum::<f64>()
}
