//! Sharding: the map, and the shards that move, as text. Pure.

use cli::size::approximate;
use client::cluster::{
    GroupState, Map, MapGroup, Moves, Progress, ShardSet, Size, Stage, Transfer,
};
use serde_json::json;

use crate::cli::OutputFormat;
use crate::size::shown;
use crate::table::{Table, escape_field, or_dash, plain_line};

/// What groups and shards have left to do, on one line; `None` if they are at rest.
#[must_use]
pub fn left(
    groups: impl Iterator<Item = (u32, GroupState)>,
    transfers: &[Transfer],
) -> Option<String> {
    let changing = groups.filter(|it| !matches!(it.1, GroupState::Active | GroupState::Unknown));
    let mut parts = Vec::from_iter(changing.map(|(gid, state)| format!("group {gid} is {state}")));
    let open = transfers.iter().filter(|it| it.stage != Stage::Clearing);
    let shards = open.fold(ShardSet::default(), |all, it| all | it.shards);
    parts.extend(transfers.first().map(|first| match shards.is_empty() {
        true => format!("group {} deletes the rows that have moved", first.from),
        false => format!("{} left to move", count(shards)),
    }));
    let obstacle = transfers.iter().find_map(|it| it.obstacle.as_ref());
    parts.extend(obstacle.map(|it| format!("waiting for {it}")));
    (!parts.is_empty()).then(|| parts.join("; "))
}

fn count(shards: ShardSet) -> String {
    match shards.len() {
        1 => "1 shard".to_owned(),
        many => format!("{many} shards"),
    }
}

/// A line per move, and for people the totals.
#[must_use]
pub fn moves(moves: &Moves, format: OutputFormat) -> String {
    let mut table =
        Table::new(["FROM", "TO", "SHARDS", "STAGE", "ROWS", "COPIED", "BYTES", "WAITS FOR"]);
    for Progress { transfer, size, copied, waits_for } in &moves.moves {
        table.add([
            transfer.from.to_string(),
            transfer.to.to_string(),
            transfer.shards.to_string(),
            transfer.stage.to_string(),
            or_dash(size.map(|it| it.rows)),
            or_dash(copied.map(|it| it.rows)),
            or_dash(size.map(|it| shown(it.bytes, format))),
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
    let left = moves.left.map_or("unknown, a group does not answer".to_owned(), amount);
    let time = match moves.seconds_left {
        None => String::new(),
        Some(seconds @ ..120) => format!(", about {seconds} s"),
        Some(seconds) => format!(", about {} min", seconds.div_ceil(60)),
    };
    let (moved, rate) = (amount(moves.moved), amount(moves.per_second));
    format!("moved: {moved}, at {rate} a second\n left: {left}{time}\n")
}

/// A paragraph per group: a table would cut long lists of shards.
#[must_use]
pub fn map(map: &Map, format: OutputFormat) -> String {
    let list = |shards: &ShardSet| or_dash((!shards.is_empty()).then_some(shards));
    let groups = map.groups.iter().map(|MapGroup { gid, nodes, shards, pinned }| {
        let (count, nodes) = (count(*shards), nodes.join(","));
        let (shards, pinned) = (list(shards), list(pinned));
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
        OutputFormat::Plain => format!("map\t{number}\n{}", String::from_iter(groups)),
        OutputFormat::Table if map.groups.is_empty() => format!("map {number} has no data group\n"),
        OutputFormat::Table => format!("map {number}\n{}", String::from_iter(groups)),
    }
}
