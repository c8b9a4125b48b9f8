//! `rdbctl status`: shows the state of the cluster and its problems on one screen.
//!
//! It fetches the status of every node, and [`api::health`] merges them into a [`report`] and
//! finds its problems. [`screen`] formats both, and [`list`] shows only the nodes or the groups.

pub(super) mod list;
pub(super) mod report;
pub(super) mod screen;
#[cfg(test)]
mod tests;

use std::time::Duration;

use api::health::{self, Report};
use clap::Args;
use tokio::time::{Instant, sleep};

use crate::context::{Connection, POLL_INTERVAL};
use crate::error::{CommandError, all_failed};
use crate::exit::Exit;
use crate::output::Output;
use crate::refresh::{self, RefreshFlags};

/// Nodes detect a failed peer within this time: they send a hello every second, with a timeout of
/// one second.
pub(super) const FAILURE_DETECTION_TIME: Duration = Duration::from_millis(2_200);

pub(super) const NO_STATUS: &str = "no endpoint returned a status";

/// Show the state of the cluster, its problems, and how to fix them.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl status
  rdbctl status -e localhost:8443,localhost:8444,localhost:8445
  rdbctl status --watch                   refresh every second until Ctrl-C
  rdbctl status --check -o json           exit with code 10 if there is a problem

One endpoint is enough, because it asks the other nodes. With several, the report also covers both
sides of a partition. A `?` stands for a value that no node has reported.")]
pub(super) struct StatusArgs {
    /// Exit with code 10 if there is a problem.
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    #[command(flatten)]
    refresh: RefreshFlags,
}

pub(super) async fn run(
    connection: &Connection,
    args: &StatusArgs,
) -> Result<Output, CommandError> {
    let format = connection.format();
    if args.refresh.watch {
        let render = async || {
            let report =
                report::fetch(&connection.client, connection.client.diagnose().await).await;
            screen::render(&report, &health::problems(&report), format)
        };
        return refresh::repeat(&args.refresh, render).await;
    }
    let report = fetch_report(connection).await?;
    let problems = health::problems(&report);
    let text = screen::render(&report, &problems, format);
    let is_unhealthy = args.check && !problems.is_empty();
    let exit = if is_unhealthy { Exit::Unhealthy } else { Exit::Success };
    Ok(Output { text, exit, ..Output::default() })
}

/// Fetches and merges the status of all endpoints. Fails if none responds.
///
/// An endpoint that does not respond does not reveal which node it is, and the other nodes may
/// still report that node as reachable. So this polls until they have had time to detect a failure.
async fn fetch_report(connection: &Connection) -> Result<Report, CommandError> {
    let started = Instant::now();
    loop {
        let is_last = started.elapsed() >= FAILURE_DETECTION_TIME;
        let seen = connection.client.diagnose().await;
        let silent = seen.iter().map(|(seen, _)| (&*seen.endpoint, seen.status.as_ref().err()));
        if let Some(mut failure) = all_failed(silent, NO_STATUS) {
            if matches!(failure.exit, Exit::Unreachable | Exit::Unavailable) {
                failure.message.insert_str(0, "unavailable: ");
            }
            return Err(failure);
        }
        let report = report::fetch(&connection.client, seen).await;
        if is_last || !report.may_miss_a_failure() {
            return Ok(report);
        }
        sleep(POLL_INTERVAL).await;
    }
}
