//! `rdbctl status`: shows the state of the cluster and its problems on one screen.
//!
//! It fetches the status of every endpoint, and then takes three pure steps:
//!
//! * [`report`] merges the responses into one view of the cluster.
//! * [`problem`] finds what is wrong with it, and what to do.
//! * [`screen`] formats both. [`list`] shows only the nodes or the groups.
//!
//! The endpoints answer one after another while the cluster goes on, so a few
//! entries of lag are normal.

pub(super) mod list;
mod problem;
pub(super) mod report;
mod screen;
#[cfg(test)]
mod tests;

use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use crate::context::{Connection, POLL_INTERVAL};
use crate::error::{CommandError, all_failed};
use crate::exit::Exit;
use crate::output::Output;
use crate::refresh::{self, RefreshFlags};
pub(super) use report::Report;

/// Nodes notice a death within this time: they greet every second, and wait a second for it.
pub(super) const FAILURE_DETECTION_TIME: Duration = Duration::from_millis(2_200);

pub(super) const NO_STATUS: &str = "no endpoint gives a status";

/// Show on one screen how the cluster is, what is wrong with it and what to do.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl status
  rdbctl status -e localhost:8443,localhost:8444,localhost:8445
  rdbctl status --watch                   again every second, until Ctrl-C
  rdbctl status --check -o json           exit code 10 if something is wrong")]
pub(super) struct StatusArgs {
    /// Exit with 10 if something is wrong.
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    /// Whether to show it again.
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
            let report = Report::diagnosed(connection.client.diagnose().await);
            screen::render(&report, &problem::problems(&report), format)
        };
        return refresh::repeat(&args.refresh, render).await;
    }
    let report = fetch_report(connection).await?;
    let problems = problem::problems(&report);
    let text = screen::render(&report, &problems, format);
    let sick = args.check && !problems.is_empty();
    let exit = if sick { Exit::Unhealthy } else { Exit::Success };
    Ok(Output { text, exit, ..Output::default() })
}

/// What the endpoints know, if any of them answers. While a node may just have died, they are
/// asked again: an address that is silent does not tell which node it was.
async fn fetch_report(connection: &Connection) -> Result<Report, CommandError> {
    let started = Instant::now();
    loop {
        let is_last = started.elapsed() >= FAILURE_DETECTION_TIME;
        let seen = connection.client.diagnose().await;
        let silent = seen.iter().map(|(seen, _)| (&*seen.endpoint, seen.status.as_ref().err()));
        if let Some(failure) = all_failed(silent, NO_STATUS) {
            return Err(failure);
        }
        let report = Report::diagnosed(seen);
        if is_last || !report.may_miss_a_death() {
            return Ok(report);
        }
        sleep(POLL_INTERVAL).await;
    }
}
