//! `rdbctl health`: checks the readiness or liveness of each endpoint.

use clap::Args;
use client::health::{Checkup, Health, Probe};
use serde_json::{Value, json};

use crate::context::Connection;
use crate::error::{CommandError, all_failed, error_reason};
use crate::exit::Exit;
use crate::flags::{OutputFormat, Verbosity};
use crate::output::Output;
use crate::table::Table;

/// Check whether each endpoint is ready. Exits with code 10 if one is not, or 4 if none responds.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl health
  rdbctl health --live
  rdbctl health -q -e localhost:8080 --timeout 2s     as a container health check

With -q, only the endpoints that are not ready are printed.")]
pub(super) struct HealthArgs {
    /// Check only that the process is alive, not that it is ready for requests.
    #[arg(long)]
    live: bool,
}

pub(super) async fn run(
    connection: &Connection,
    args: &HealthArgs,
) -> Result<Output, CommandError> {
    let format = connection.format();
    let probe = if args.live { Probe::Live } else { Probe::Ready };
    let healths = connection.client.healths(probe).await;
    let silent = healths.iter().map(|health| (&*health.endpoint, health.checkup.as_ref().err()));
    if let Some(failure) = all_failed(silent, "no endpoint responded to the health check") {
        return Err(CommandError { exit: Exit::Unreachable, ..failure });
    }
    let unhealthy_only = connection.verbosity == Verbosity::Quiet;
    let text = render(&healths, probe, unhealthy_only, format);
    if all_healthy(&healths) {
        return Ok(text.into());
    }
    let note = Some("hint: `rdbctl status` shows what is wrong".to_owned());
    Ok(Output { note, exit: Exit::Unhealthy, ..text.into() })
}

/// Whether every endpoint reports that it is healthy.
fn all_healthy(healths: &[Health]) -> bool {
    healths.iter().all(is_healthy)
}

/// Formats the result of each endpoint, or only those of the unhealthy ones.
fn render(healths: &[Health], probe: Probe, unhealthy_only: bool, format: OutputFormat) -> String {
    let shown = || healths.iter().filter(|health| !(unhealthy_only && is_healthy(health)));
    if unhealthy_only && all_healthy(healths) {
        return String::new();
    }
    let column = match probe {
        Probe::Live => "LIVE",
        Probe::Ready => "READY",
    };
    let mut table = Table::new(["ENDPOINT", column, "REASON"]);
    for health in shown() {
        let result = if is_healthy(health) { "yes" } else { "no" };
        table.add([health.endpoint.clone(), result.to_owned(), why_not(health)]);
    }
    table.render(format, || shown().map(object).collect())
}

fn is_healthy(health: &Health) -> bool {
    health.checkup.as_ref().is_ok_and(|checkup| checkup.well)
}

fn why_not(health: &Health) -> String {
    match &health.checkup {
        Ok(checkup) => failures(checkup).join(", "),
        Err(error) => format!("no response: {}", error_reason(error)),
    }
}

fn failures(checkup: &Checkup) -> Vec<String> {
    let failed = checkup.checks.iter().filter_map(|check| {
        check.failure.as_ref().map(|failure| format!("{}: {failure}", check.name))
    });
    failed.collect()
}

fn object(health: &Health) -> Value {
    let endpoint = &health.endpoint;
    match &health.checkup {
        Ok(checkup) => {
            let checks = checkup.checks.iter();
            let checks: Vec<_> = checks
                .map(|check| json!({"check": check.name, "failure": check.failure}))
                .collect();
            json!({"endpoint": endpoint, "well": checkup.well, "checks": checks, "silence": null})
        }
        Err(error) => {
            let reason = error_reason(error);
            json!({"endpoint": endpoint, "well": false, "checks": [], "silence": reason})
        }
    }
}

#[cfg(test)]
mod tests {
    use client::Error;
    use client::health::Check;

    use super::*;

    fn says(failure: Option<&str>) -> Health {
        let check = Check { name: "storage".to_owned(), failure: failure.map(str::to_owned) };
        let checkup = Checkup { well: failure.is_none(), checks: vec![check] };
        Health { endpoint: "https://a:1".to_owned(), checkup: Ok(checkup) }
    }

    fn silent() -> Health {
        let (code, message) = ("unreachable".to_owned(), "refused".to_owned());
        let checkup = Err(Error::NotApplied { code, message });
        Health { endpoint: "https://b:1".to_owned(), checkup }
    }

    #[test]
    fn all_endpoints_must_respond_and_be_healthy() {
        assert!(all_healthy(&[says(None), says(None)]));
        assert!(!all_healthy(&[says(None), says(Some("full"))]));
        assert!(!all_healthy(&[says(None), silent()]));
    }

    #[test]
    fn an_unhealthy_endpoint_shows_its_reason() {
        let all = [says(None), says(Some("disk is full")), silent()];
        let expected = "\
ENDPOINT     READY  REASON
https://a:1  yes
https://a:1  no     storage: disk is full
https://b:1  no     no response: refused
";
        assert_eq!(render(&all, Probe::Ready, false, OutputFormat::Table), expected);
        let unhealthy = render(&all, Probe::Live, true, OutputFormat::Plain);
        assert_eq!(unhealthy.lines().count(), 2, "{unhealthy}");
        assert_eq!(render(&[says(None)], Probe::Ready, true, OutputFormat::Json), "");
    }

    #[test]
    fn programs_get_every_check() {
        let line = "{\"checks\":[{\"check\":\"storage\",\"failure\":\"full\"}],\
                    \"endpoint\":\"https://a:1\",\"silence\":null,\"well\":false}\n";
        assert_eq!(render(&[says(Some("full"))], Probe::Ready, false, OutputFormat::Ndjson), line);
    }
}
