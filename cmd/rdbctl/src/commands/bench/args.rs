//! The arguments of `rdbctl bench`, their limits, and the load that they describe.

use std::ops::Range;
use std::time::Duration;

use api::limits::VALUE_BYTES_HARD_MAX;
use clap::{Args, ValueEnum};
use load::{Action, Mix, Pace, Plan, Spread, Workload};

use crate::value::duration;

/// The longest run.
const SECONDS_MAX: i64 = 300;

/// Clients at most; more would measure this program, not the cluster.
const CLIENTS_MAX: i64 = 1_000;

/// Keys at most; the rows of them all have to be dropped again.
const KEYS_MAX: i64 = 1_000_000;

/// Collections at most; each has to be dropped again.
const COLLECTIONS_MAX: i64 = 16;

/// Calls per second at most that can be asked for.
const RATE_MAX: i64 = 1_000_000;

/// Put a small load on the cluster for some seconds, and say how it did.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  rdbctl bench
  rdbctl bench --seconds 30 --clients 32 --workload put --spread zipf
  rdbctl bench --rate 500 --clients 64      500 calls a second, whatever becomes of them
  rdbctl bench --clients 1000 --think 100ms..500ms --spread one-read --value-bytes 30
  rdbctl bench -o json

Without --rate each client asks when it has the answer before: this shows that a cluster
works, and roughly how fast for that many clients. With it, calls are due by the clock, and
a call's time begins when it was due, not when a client was free for it. Times include
retries. Ctrl-C ends it early. Exit code 10 if something failed.")]
pub(crate) struct BenchArgs {
    /// How long.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 5,
        value_parser = clap::value_parser!(u32).range(1..=SECONDS_MAX)
    )]
    pub(super) seconds: u32,
    /// Clients that work at the same time.
    #[arg(
        long,
        value_name = "CLIENTS",
        default_value_t = 8,
        value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX)
    )]
    pub(super) clients: u32,
    /// Calls that are due every second [default: as many as are answered].
    #[arg(
        long,
        value_name = "PER SECOND",
        value_parser = clap::value_parser!(u32).range(1..=RATE_MAX)
    )]
    pub(super) rate: Option<u32>,
    /// How long each client waits after an answer, of a length of chance [default: not at all].
    #[arg(
        long,
        value_name = "FROM..TO",
        value_parser = span,
        conflicts_with = "rate"
    )]
    pub(super) think: Option<Range<Duration>>,
    /// Different keys of each collection to read and write.
    #[arg(
        long,
        value_name = "KEYS",
        default_value_t = 1_000,
        value_parser = clap::value_parser!(u32).range(1..=KEYS_MAX)
    )]
    pub(super) keys: u32,
    /// The length of a value.
    #[arg(long, value_name = "BYTES", default_value_t = 100, value_parser = bytes)]
    pub(super) value_bytes: usize,
    /// What is asked for.
    #[arg(long, value_enum, default_value_t = WorkloadKind::Mixed)]
    pub(super) workload: WorkloadKind,
    /// Which keys are asked for more often than others.
    #[arg(long, value_enum, default_value_t = SpreadKind::Uniform)]
    pub(super) spread: SpreadKind,
    /// The collection to write to; made if it is not there, and dropped at the end.
    #[arg(long, value_name = "COLLECTION", default_value = "rdb-bench")]
    pub(super) collection: String,
    /// So many collections; the second is called COLLECTION-2.
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=COLLECTIONS_MAX)
    )]
    pub(super) collections: u32,
    /// Do not drop it at the end.
    #[arg(long)]
    pub(super) keep: bool,
    /// Do not ask before an existing collection is used that no bench made.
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
    /// Four reads, then a write.
    Mixed,
    /// Write to the end of rows.
    Append,
    /// Read ten rows from a key on.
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
    /// All alike.
    Uniform,
    /// A few are hot (Zipf's law).
    Zipf,
    /// Every read is of the same one; writes go to all alike.
    OneRead,
}

impl BenchArgs {
    /// The collections it works in.
    #[must_use]
    pub(super) fn collection_names(&self) -> Vec<String> {
        let others = (2..=self.collections).map(|n| format!("{}-{n}", self.collection));
        std::iter::once(self.collection.clone()).chain(others).collect()
    }

    /// What clients do in it.
    #[must_use]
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
    let ends = text.split_once("..").ok_or("it is not a span such as 100ms..500ms")?;
    let (from, to) = (duration(ends.0)?, duration(ends.1)?);
    if from >= to {
        return Err("it ends before it begins".to_owned());
    }
    Ok(from..to)
}

fn bytes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(bytes) if (1..=VALUE_BYTES_HARD_MAX).contains(&bytes) => Ok(bytes),
        _ => Err(format!("it is not 1 to {VALUE_BYTES_HARD_MAX}")),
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
