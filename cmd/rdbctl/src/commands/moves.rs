//! `rdbctl moves`: shows the progress of the shards that are moving.

use clap::Args;
use cli::size::approximate;
use client::cluster::{Moves, Progress, Size};
use serde_json::json;

use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::refresh::{self, RefreshFlags};
use crate::size::shown;
use crate::table::{Table, or_dash};

/// Show the progress of shard moves: rows, bytes, rate, time left, and what each is waiting for.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl moves
  rdbctl moves --watch                    refresh every second until Ctrl-C
  rdbctl moves -o json")]
pub(super) struct MovesArgs {
    #[command(flatten)]
    refresh: RefreshFlags,
}

pub(super) async fn run(connection: &Connection, args: &MovesArgs) -> Result<Output, CommandError> {
    let format = connection.format();
    let fetch = async || connection.client.moves().await.map(|moves| render(&moves, format));
    if !args.refresh.watch {
        return fetch().await.map(Output::from).map_err(read_error);
    }
    let silent = |error| refresh::silence(&error, format);
    refresh::repeat(&args.refresh, async || fetch().await.unwrap_or_else(silent)).await
}

/// Formats one line per move. The table format also has the totals.
fn render(moves: &Moves, format: OutputFormat) -> String {
    let mut table =
        Table::new(["FROM", "TO", "SHARDS", "STAGE", "ROWS", "COPIED", "BYTES", "WAITS FOR"]);
    for Progress { transfer, size, copied, waits_for } in &moves.moves {
        table.add([
            transfer.from.to_string(),
            transfer.to.to_string(),
            transfer.shards.to_string(),
            transfer.stage.to_string(),
            or_dash(size.map(|size| size.rows)),
            or_dash(copied.map(|copied| copied.rows)),
            or_dash(size.map(|size| shown(size.bytes, format))),
            waits_for.clone(),
        ]);
    }
    match format {
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(moves)),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Table if moves.moves.is_empty() => "no shard is moving\n".to_owned(),
        OutputFormat::Table => format!("{}\n{}", totals(moves), table.aligned()),
    }
}

fn totals(moves: &Moves) -> String {
    let amount = |size: Size| format!("{} rows ({})", size.rows, approximate(size.bytes));
    let left = moves.left.map_or("unknown, a group is not responding".to_owned(), amount);
    let time = match moves.seconds_left {
        None => String::new(),
        Some(seconds @ ..120) => format!(", about {seconds} s"),
        Some(seconds) => format!(", about {} min", seconds.div_ceil(60)),
    };
    let moved = amount(moves.moved);
    let rate = amount(moves.per_second);
    format!("moved: {moved}, at {rate} a second\n left: {left}{time}\n")
}
