//! `rdbctl map`: shows each group's nodes, shards and pins.

use clap::Args;
use client::cluster::{Map, MapGroup, ShardSet};
use serde_json::json;

use crate::admin::progress::shard_count;
use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::{escape_field, or_dash, plain_line};

/// Show the shard map: the nodes, shards and pins of each group.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl map
  rdbctl map --number 12 -o json

The cluster keeps the last 100,000 changes. An older number fails with exit code 3, and a number
that does not exist yet shows the latest map.")]
pub(super) struct MapArgs {
    /// Configuration number of the map to show, or -1 for the latest.
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    #[arg(value_parser = clap::value_parser!(i64).range(-1..))]
    number: i64,
}

pub(super) async fn run(connection: &Connection, args: &MapArgs) -> Result<Output, CommandError> {
    let map = connection.client.map(u64::try_from(args.number).ok()).await.map_err(read_error)?;
    Ok(render(&map, connection.format()).into())
}

/// Formats one paragraph per group, because a table would truncate long lists of shards.
fn render(map: &Map, format: OutputFormat) -> String {
    let list = |shards: &ShardSet| or_dash((!shards.is_empty()).then_some(shards));
    let groups = map.groups.iter().map(|MapGroup { gid, nodes, shards, pinned }| {
        let count = shard_count(*shards);
        let nodes = nodes.join(",");
        let shards = list(shards);
        let pinned = list(pinned);
        match format {
            OutputFormat::Plain => {
                plain_line(&["group".into(), gid.to_string(), nodes, shards, pinned])
            }
            _ => format!(
                "\ngroup {gid}: {count}\n  nodes   {}\n  shards  {shards}\n  pinned  {pinned}\n",
                escape_field(&nodes)
            ),
        }
    });
    let number = map.number;
    match format {
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(map)),
        OutputFormat::Plain => format!("map\t{number}\n{}", groups.collect::<String>()),
        OutputFormat::Table if map.groups.is_empty() => format!("map {number} has no data group\n"),
        OutputFormat::Table => format!("map {number}\n{}", groups.collect::<String>()),
    }
}
