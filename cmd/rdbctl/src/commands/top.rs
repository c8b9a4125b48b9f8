//! `rdbctl top`: shows which clients and keys cause the load, summed over all nodes.

use std::collections::BTreeMap;

use api::activity::{Labels, Reports, TopReport, Totals};
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use client::diagnostics::Topic;

use crate::context::Connection;
use crate::error::{CommandError, read_error, usage};
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::refresh::{self, RefreshFlags};
use crate::reports::{self, decode_key};
use crate::table::{Table, or_dash};
use crate::{size, value};

/// Show which clients and keys cause the load.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl top
  rdbctl top --sort rows                  who reads the most
  rdbctl top --by key                     the hottest keys
  rdbctl top --by principal --watch       refresh every second until Ctrl-C
  rdbctl top -o json                      all totals of each node, ungrouped

The rates cover the last 10 to 20 seconds. TIME/S is the time that requests took per second, so 4.00
means that four were running on average. It includes their waits for the disk and for other nodes.
The rates of keys are estimated from a sample.")]
pub(super) struct TopArgs {
    /// Sum the load by one label.
    #[arg(long, value_enum)]
    by: Option<Label>,
    /// Order of the rows [default: time, and requests for keys].
    #[arg(long, value_enum)]
    sort: Option<Order>,
    /// Maximum number of rows in the table.
    #[arg(long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    limit: usize,
    #[command(flatten)]
    refresh: RefreshFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Label {
    Principal,
    Address,
    Collection,
    Op,
    Key,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Order {
    Time,
    Requests,
    Errors,
    Rows,
    Bytes,
    BytesIn,
}

/// [`Totals`] per second.
#[derive(Default)]
struct Rates {
    seconds: f64,
    requests: f64,
    errors: f64,
    rows: f64,
    bytes_in: u64,
    bytes_out: u64,
}

pub(super) async fn run(connection: &Connection, args: &TopArgs) -> Result<Output, CommandError> {
    let is_by_key = args.by == Some(Label::Key);
    if is_by_key && args.sort.is_some_and(|order| order != Order::Requests) {
        return Err(usage("keys can only be sorted by requests".to_owned(), "leave out --sort"));
    }

    let format = connection.format();
    let fetch = async || {
        if is_by_key {
            let tabulate = |reports: &_| key_table(reports, args.limit);
            reports::show(connection, Topic::Top, "no key stands out", tabulate).await
        } else {
            let tabulate = |reports: &_| usage_table(reports, args, format);
            reports::show(connection, Topic::Top, "no recent requests", tabulate).await
        }
    };
    if !args.refresh.watch {
        return fetch().await.map_err(read_error);
    }

    // An outage may end while the user watches, but a missing permission does not.
    if let Err(error @ client::Error::Rejected { .. }) = fetch().await {
        return Err(read_error(error));
    }
    let render = async || match fetch().await {
        Ok(Output { text, note: Some(note), .. }) => format!("{text}{note}\n"),
        Ok(Output { text, .. }) => text,
        Err(error) => refresh::silence(&error, format),
    };
    refresh::repeat(&args.refresh, render).await
}

fn usage_table(reports: &Reports<TopReport>, args: &TopArgs, format: OutputFormat) -> Table {
    let labels = match args.by {
        Some(label) => vec![label],
        None => vec![Label::Principal, Label::Address, Label::Collection, Label::Op],
    };

    // Each node has its own window, so only rates can be added.
    let mut sums = BTreeMap::<Vec<Option<&str>>, Rates>::new();
    for (_, report) in reports.received() {
        for entry in &report.usage {
            let names = labels.iter().map(|label| label.value(&entry.labels)).collect();
            sums.entry(names).or_default().add(&entry.totals, report.window_ms);
        }
    }

    let order = args.sort.unwrap_or(Order::Time);
    let mut rows: Vec<_> = sums.into_iter().collect();
    rows.sort_by(|(_, left), (_, right)| right.get(order).total_cmp(&left.get(order)));

    let headings = labels.iter().map(|label| value::name(*label).to_uppercase());
    let numbers = ["TIME/S", "REQUESTS/S", "ERRORS/S", "ROWS/S", "IN/S", "OUT/S"];
    let mut table = Table::new(headings.chain(numbers.map(String::from)));
    for (names, rates) in rows.into_iter().take(args.limit) {
        table.add(names.into_iter().map(or_dash).chain([
            format!("{:.2}", rates.seconds),
            format!("{:.1}", rates.requests),
            format!("{:.1}", rates.errors),
            format!("{:.1}", rates.rows),
            size::shown(rates.bytes_in, format),
            size::shown(rates.bytes_out, format),
        ]));
    }
    table
}

fn key_table(reports: &Reports<TopReport>, limit: usize) -> Table {
    let mut sums = BTreeMap::<_, f64>::new();
    for (_, report) in reports.received() {
        // Long keys may look the same once they are cut, and must not add up to one hot key.
        let mut namesakes = BTreeMap::<_, usize>::new();
        for hot in &report.keys {
            let name = (&hot.collection, decode_key(&hot.key, hot.encoding));
            let rank = namesakes.entry(name.clone()).or_default();
            *rank += 1;
            *sums.entry((name, *rank)).or_default() += per_second(hot.requests, report.window_ms);
        }
    }

    let mut rows: Vec<_> = sums.into_iter().collect();
    rows.sort_by(|(_, left), (_, right)| right.total_cmp(left));

    let mut table = Table::new(["REQUESTS/S", "COLLECTION", "KEY"]);
    for (((collection, key), _), rate) in rows.into_iter().take(limit) {
        table.add_bytes([format!("{rate:.1}").as_bytes(), collection.as_bytes(), &key]);
    }
    table
}

fn per_second(count: u64, window_ms: u64) -> f64 {
    count as f64 * 1e3 / window_ms as f64
}

impl Label {
    fn value(self, labels: &Labels) -> Option<&str> {
        match self {
            _ if *labels == Labels::default() => Some("(others)"),
            Self::Principal => labels.principal.as_deref(),
            Self::Address => labels.address.as_deref(),
            Self::Collection => labels.collection.as_deref(),
            Self::Op => labels.op.as_deref(),
            Self::Key => None,
        }
    }
}

impl Rates {
    fn add(&mut self, totals: &Totals, window_ms: u64) {
        self.seconds += totals.duration_ms / window_ms as f64;
        self.requests += per_second(totals.requests, window_ms);
        self.errors += per_second(totals.errors, window_ms);
        self.rows += per_second(totals.rows, window_ms);
        self.bytes_in += totals.bytes_in * 1000 / window_ms.max(1);
        self.bytes_out += totals.bytes_out * 1000 / window_ms.max(1);
    }

    fn get(&self, order: Order) -> f64 {
        match order {
            Order::Time => self.seconds,
            Order::Requests => self.requests,
            Order::Errors => self.errors,
            Order::Rows => self.rows,
            Order::Bytes => (self.bytes_in + self.bytes_out) as f64,
            Order::BytesIn => self.bytes_in as f64,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};
    use serde_json::json;

    use super::*;

    fn reports() -> Reports<TopReport> {
        let entry = |op, requests, duration_ms| {
            json!({"principal": "token:app", "op": op, "requests": requests, "errors": 0,
                "duration_ms": duration_ms, "rows": 0, "bytes_in": 0, "bytes_out": 200})
        };
        let key = json!({"collection": "c", "key": "/wo=", "encoding": "base64", "requests": 20});
        let node = |window_ms| {
            let usage = [entry("range", 20, 10_000), entry("get", 200, 2_000)];
            let report = json!({"window_ms": window_ms, "usage": usage, "keys": [key, key]});
            json!({"name": "db", "report": report})
        };
        serde_json::from_value(json!({"nodes": [node(10_000), node(20_000)]})).unwrap()
    }

    fn first_row(flags: &str) -> String {
        let line = format!("top --limit 1 {flags}");
        let command = TopArgs::augment_args(Command::new("top"));
        let args = TopArgs::from_arg_matches(&command.get_matches_from(line.split_whitespace()));
        usage_table(&reports(), &args.unwrap(), OutputFormat::Plain).plain().replace('\t', " ")
    }

    #[test]
    fn the_rates_of_nodes_with_different_windows_add_up() {
        assert_eq!(first_row(""), "token:app - - range 1.50 3.0 0.0 0.0 0 30\n");
        assert_eq!(first_row("--by op --sort requests"), "get 0.30 30.0 0.0 0.0 0 30\n");
        assert_eq!(first_row("--by principal"), "token:app 1.80 33.0 0.0 0.0 0 60\n");
    }

    #[test]
    fn keys_add_up_across_nodes_but_not_within_one() {
        assert_eq!(key_table(&reports(), 20).plain(), "3.0\tc\t\\xff\\n\n".repeat(2));
    }
}
