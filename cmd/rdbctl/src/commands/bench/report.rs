//! Formats the results of a benchmark.

use std::time::Duration;

use load::tally::Calls;
use load::{RunResult, Tally};
use serde_json::{Map, Value, json};

use super::BenchArgs;
use crate::flags::OutputFormat;
use crate::table::Table;
use crate::value;

/// Formats the throughput, latencies and failures of a run.
pub(super) fn render<F>(bench: &BenchArgs, ran: &RunResult<F>, format: OutputFormat) -> String {
    let RunResult { tally, elapsed } = ran;
    let mut calls =
        Table::new(["OPERATION", "OK", "FAILED", "PER SECOND", "P50", "P99", "P99.9", "MAX"]);
    for (action, side) in &tally.calls {
        calls.add([
            action.name().to_owned(),
            side.ok.count().to_string(),
            side.failed.to_string(),
            format!("{:.1}", per_second(side, *elapsed)),
            millis(side.ok.percentile(50.0)),
            millis(side.ok.percentile(99.0)),
            millis(side.ok.percentile(99.9)),
            millis(side.ok.max()),
        ]);
    }

    match format {
        OutputFormat::Table => {
            let head = headline(bench, *elapsed);
            format!("{head}\n\n{}{}{}", calls.aligned(), missed(tally), failures(tally))
        }
        OutputFormat::Plain => calls.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            let object = |(action, side): (&load::Action, &Calls)| {
                (action.name().to_owned(), object(side, *elapsed))
            };
            let json = json!({
                "collection": bench.collection,
                "collections": bench.collections,
                "seconds": elapsed.as_secs_f64(),
                "clients": bench.clients,
                "rate": bench.rate,
                "think_ms": bench.think.as_ref().map(|think| {
                    [think.start, think.end].map(|end| end.as_secs_f64() * 1e3)
                }),
                "keys": bench.keys,
                "value_bytes": bench.value_bytes,
                "workload": value::name(bench.workload),
                "spread": value::name(bench.spread),
                "calls": tally.calls.iter().map(object).collect::<Map<_, _>>(),
                "missed": tally.missed,
                "failures": tally.failures,
            });
            format!("{json}\n")
        }
    }
}

fn headline(bench: &BenchArgs, elapsed: Duration) -> String {
    let BenchArgs { clients, keys, value_bytes, .. } = bench;
    let seconds = elapsed.as_secs_f64();
    let workload = value::name(bench.workload);
    let pace = match (bench.rate, &bench.think) {
        (Some(rate), _) => format!(", {rate} calls a second"),
        (None, Some(think)) => format!(" that think for {think:?}"),
        (None, None) => String::new(),
    };
    format!(
        "{seconds:.1} s of {workload}, {clients} clients{pace}, {keys} keys, values of \
         {value_bytes} bytes"
    )
}

fn missed<F>(tally: &Tally<F>) -> String {
    match tally.missed {
        0 => String::new(),
        missed => format!("\n{missed} scheduled calls were missed because no client was free\n"),
    }
}

fn failures<F>(tally: &Tally<F>) -> String {
    if tally.failures.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["FAILURE", "TIMES"]);
    for (kind, times) in &tally.failures {
        table.add([kind.clone(), times.to_string()]);
    }
    format!("\n{}", table.aligned())
}

fn object(side: &Calls, elapsed: Duration) -> Value {
    let micros = |time: Option<Duration>| time.map(|time| time.as_secs_f64() * 1e6);
    json!({
        "ok": side.ok.count(),
        "failed": side.failed,
        "per_second": per_second(side, elapsed),
        "p50_us": micros(side.ok.percentile(50.0)),
        "p99_us": micros(side.ok.percentile(99.0)),
        "p999_us": micros(side.ok.percentile(99.9)),
        "max_us": micros(side.ok.max()),
    })
}

#[expect(clippy::cast_precision_loss, reason = "a run of minutes makes far fewer than 2^52 calls")]
fn per_second(side: &Calls, elapsed: Duration) -> f64 {
    side.ok.count() as f64 / elapsed.as_secs_f64().max(f64::MIN_POSITIVE)
}

fn millis(time: Option<Duration>) -> String {
    time.map_or("-".to_owned(), |time| format!("{:.2} ms", time.as_secs_f64() * 1e3))
}

#[cfg(test)]
mod tests {
    use load::Action;

    use super::*;
    use crate::commands::bench::args::{SpreadKind, WorkloadKind};

    fn bench() -> BenchArgs {
        BenchArgs {
            seconds: 5,
            clients: 8,
            rate: None,
            think: None,
            keys: 1_000,
            value_bytes: 100,
            workload: WorkloadKind::Mixed,
            spread: SpreadKind::Uniform,
            collection: "rdb-bench".to_owned(),
            collections: 1,
            keep: false,
            yes: false,
        }
    }

    fn ran() -> RunResult<String> {
        let mut tally = Tally::default();
        tally.record(Action::Put, Duration::from_millis(2), Ok(()));
        tally.record(Action::Put, Duration::from_millis(2), Ok(()));
        tally.record(Action::Get, Duration::ZERO, Err("busy (not applied)".to_owned()));
        RunResult { tally, elapsed: Duration::from_secs(4) }
    }

    #[test]
    fn a_report_is_a_line_of_numbers_for_each_action_and_what_failed() {
        let expected = "\
4.0 s of mixed, 8 clients, 1000 keys, values of 100 bytes

OPERATION  OK  FAILED  PER SECOND  P50      P99      P99.9    MAX
put        2   0       0.5         2.00 ms  2.00 ms  2.00 ms  2.00 ms
get        0   1       0.0         -        -        -        -

FAILURE             TIMES
busy (not applied)  1
";
        assert_eq!(render(&bench(), &ran(), OutputFormat::Table), expected);
    }

    #[test]
    fn missed_calls_are_reported() {
        let mut ran = ran();
        ran.tally.missed = 3;
        let bench = BenchArgs { rate: Some(100), ..bench() };
        let table = render(&bench, &ran, OutputFormat::Table);
        assert!(table.contains("8 clients, 100 calls a second, "), "{table}");
        assert!(
            table.contains("\n3 scheduled calls were missed because no client was free\n"),
            "{table}"
        );
    }

    #[test]
    fn think_time_is_reported() {
        let think = Some(Duration::from_millis(100)..Duration::from_millis(500));
        let bench = BenchArgs { think, ..bench() };
        let table = render(&bench, &ran(), OutputFormat::Table);
        assert!(table.contains(", 8 clients that think for 100ms..500ms, "), "{table}");
        let json: Value =
            serde_json::from_str(&render(&bench, &ran(), OutputFormat::Json)).unwrap();
        assert_eq!(json["think_ms"], json!([100.0, 500.0]));
    }

    #[test]
    fn programs_get_numbers() {
        let text = render(&bench(), &ran(), OutputFormat::Json);
        let json: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(json["calls"]["put"]["ok"], 2);
        assert_eq!(json["calls"]["put"]["p99_us"], 2_000.0);
        assert_eq!(json["calls"]["get"]["p50_us"], Value::Null);
        assert_eq!(json["failures"]["busy (not applied)"], 1);
        let plain = render(&bench(), &ran(), OutputFormat::Plain);
        assert!(plain.starts_with("put\t2\t0\t0.5\t2.00 ms\t"), "{plain}");
    }
}
