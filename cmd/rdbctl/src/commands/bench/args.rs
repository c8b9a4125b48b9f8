//! The arguments of `rdbctl bench`, their limits, and the load that they describe.

use std::ops::Range;
use std::time::Duration;

use api::limits::VALUE_BYTES_HARD_MAX;
use clap::{Args, ValueEnum};
use load::{Action, Mix, Pace, Plan, Spread, Workload};

use crate::value::duration;

/// The maximum duration of a run.
const SECONDS_MAX: i64 = 300;

/// The maximum number of clients. More would measure this program instead of the cluster.
const CLIENTS_MAX: i64 = 1_000;

/// The maximum number of keys. All their rows have to be dropped at the end.
const KEYS_MAX: i64 = 1_000_000;

/// The maximum number of collections. Each has to be dropped at the end.
const COLLECTIONS_MAX: i64 = 16;

/// The maximum value of `--rate`.
const RATE_MAX: i64 = 1_000_000;

/// Run a short benchmark, and report throughput and latency.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  rdbctl bench
  rdbctl bench --seconds 30 --clients 32 --workload put --spread zipf
  rdbctl bench --rate 500 --clients 64      500 calls a second, regardless of latency
  rdbctl bench --clients 1000 --think 100ms..500ms --spread one-read --value-bytes 30
  rdbctl bench -o json

Without --rate, each client waits for a response before its next call (closed loop). That shows
that the cluster works, and roughly how fast it is for that many clients. With --rate, calls
follow a fixed schedule (open loop), and latency counts from the scheduled time, even if no
client was free then. Latencies include retries. Ctrl-C ends the run early. The exit code is 10
if a call failed.")]
pub(crate) struct BenchArgs {
    /// Duration of the run.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 5,
        value_parser = clap::value_parser!(u32).range(1..=SECONDS_MAX)
    )]
    pub(super) seconds: u32,
    /// Number of concurrent clients.
    #[arg(
        long,
        value_name = "CLIENTS",
        default_value_t = 8,
        value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX)
    )]
    pub(super) clients: u32,
    /// Calls to schedule per second [default: as fast as the cluster responds].
    #[arg(
        long,
        value_name = "RATE",
        value_parser = clap::value_parser!(u32).range(1..=RATE_MAX)
    )]
    pub(super) rate: Option<u32>,
    /// Pause each client for a random time in this range after each response [default: no pause].
    #[arg(
        long,
        value_name = "FROM..TO",
        value_parser = span,
        conflicts_with = "rate"
    )]
    pub(super) think: Option<Range<Duration>>,
    /// Number of distinct keys per collection.
    #[arg(
        long,
        value_name = "KEYS",
        default_value_t = 1_000,
        value_parser = clap::value_parser!(u32).range(1..=KEYS_MAX)
    )]
    pub(super) keys: u32,
    /// Size of each value.
    #[arg(long, value_name = "BYTES", default_value_t = 100, value_parser = bytes)]
    pub(super) value_bytes: usize,
    /// Operations to run.
    #[arg(long, value_enum, default_value_t = WorkloadKind::Mixed)]
    pub(super) workload: WorkloadKind,
    /// Distribution of the calls over the keys.
    #[arg(long, value_enum, default_value_t = SpreadKind::Uniform)]
    pub(super) spread: SpreadKind,
    /// Collection to use. It is created if it does not exist, and dropped at the end.
    #[arg(long, value_name = "COLLECTION", default_value = "rdb-bench")]
    pub(super) collection: String,
    /// Number of collections. The second is named COLLECTION-2, and so on.
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=COLLECTIONS_MAX)
    )]
    pub(super) collections: u32,
    /// Do not drop the collections at the end.
    #[arg(long)]
    pub(super) keep: bool,
    /// Do not prompt before using an existing collection that `rdbctl bench` did not create.
    #[arg(long)]
    pub(super) yes: bool,
}

/// What the calls of `bench` do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum WorkloadKind {
    /// Write rows.
    Put,
    /// Read rows.
    Get,
    /// Four reads for each write.
    Mixed,
    /// Append to rows.
    Append,
    /// Scan ten rows from a key.
    Range,
}

impl WorkloadKind {
    fn mix(self) -> Mix {
        match self {
            Self::Put => Mix::only(Action::Put),
            Self::Get => Mix::only(Action::Get),
            Self::Mixed => Mix::mixed(),
            Self::Append => Mix::only(Action::Append),
            Self::Range => Mix::only(Action::Range),
        }
    }
}

/// How the calls of `bench` are spread over keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum SpreadKind {
    /// All keys are equally likely.
    Uniform,
    /// A few keys are hot (Zipf's law).
    Zipf,
    /// All reads go to one key, and writes are uniform.
    OneRead,
}

impl BenchArgs {
    /// The names of the collections that the benchmark uses.
    pub(super) fn collection_names(&self) -> Vec<String> {
        let others = (2..=self.collections).map(|n| format!("{}-{n}", self.collection));
        std::iter::once(self.collection.clone()).chain(others).collect()
    }

    /// Converts the arguments into a plan for the load generator.
    pub(super) fn plan(&self) -> Plan {
        let spread = match self.spread {
            SpreadKind::Uniform => Spread::Uniform,
            SpreadKind::Zipf => Spread::Zipf,
            SpreadKind::OneRead => Spread::OneRead,
        };
        let pace = match (self.rate, &self.think) {
            (Some(rate), _) => Pace::Open { rate: rate.into() },
            (None, Some(think)) => Pace::Closed { think: think.clone() },
            (None, None) => Pace::at_once(),
        };
        Plan {
            workload: Workload {
                mix: self.workload.mix(),
                keys: self.keys,
                spread,
                collections: self.collections,
                value_bytes: self.value_bytes,
            },
            clients: self.clients,
            pace,
            warmup: Duration::ZERO,
            time: Duration::from_secs(self.seconds.into()),
        }
    }
}

fn span(text: &str) -> Result<Range<Duration>, String> {
    let ends = text.split_once("..").ok_or("expected a range such as 100ms..500ms")?;
    let from = duration(ends.0)?;
    let to = duration(ends.1)?;
    if from >= to {
        return Err("the start of the range must be less than its end".to_owned());
    }
    Ok(from..to)
}

fn bytes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(bytes) if (1..=VALUE_BYTES_HARD_MAX).contains(&bytes) => Ok(bytes),
        _ => Err(format!("expected 1 to {VALUE_BYTES_HARD_MAX}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_have_two_ends() {
        let millis = Duration::from_millis;
        assert_eq!(span("100ms..2s"), Ok(millis(100)..millis(2_000)));
        for wrong in ["", "1s", "1s..", "..1s", "2s..1s", "1s..1s", "1..2"] {
            assert!(span(wrong).is_err(), "{wrong}");
        }
    }
}
