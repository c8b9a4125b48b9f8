//! The `--watch` flag, which reruns a command periodically and shows its latest output.

use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::time::sleep;

use crate::error::{CommandError, error_reason};
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::signals;
use crate::table::escape_field;
use crate::value::duration;

/// The flags of a command whose output can be watched.
#[derive(Debug, Args)]
pub(crate) struct RefreshFlags {
    /// Refresh the output until Ctrl-C.
    #[arg(long)]
    pub(crate) watch: bool,
    /// Time between refreshes.
    #[arg(
        long,
        value_name = "TIME",
        value_parser = duration,
        default_value = "1s",
        requires = "watch"
    )]
    interval: Duration,
}

/// Shows the result of `render` repeatedly, until a signal arrives or stdout is closed. `render`
/// returns errors as text too, because a user who watches wants to see the cluster come back.
pub(crate) async fn repeat(
    flags: &RefreshFlags,
    render: impl AsyncFn() -> String,
) -> Result<Output, CommandError> {
    let mut interrupt = pin!(signals::interrupt());
    let mut first = true;
    loop {
        let text = tokio::select! {
            biased;
            () = &mut interrupt => break,
            text = render() => text,
        };
        if output::screen(&text, first)? == ControlFlow::Break(()) {
            break;
        }
        first = false;
        tokio::select! {
            () = sleep(flags.interval) => {}
            () = &mut interrupt => break,
        }
    }
    Ok(Output::default())
}

/// Formats the error of one refresh.
pub(crate) fn silence(error: &client::Error, format: OutputFormat) -> String {
    let reason = error_reason(error);
    match format {
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!({"silence": reason})),
        OutputFormat::Table | OutputFormat::Plain => {
            format!("no response: {}\n", escape_field(&reason))
        }
    }
}
