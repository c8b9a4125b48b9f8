//! Change: turns the verbs for nodes, groups, shards and settings into orders and lists.

use client::cluster::{Order, Overview};

use crate::admin::execute;
use crate::admin::plan::obstacles;
use crate::cli::{GroupVerb, NodeVerb, OutputFormat, SettingsVerb, ShardVerb};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::overview;
use crate::run::{Connection, Output, read_error};

pub(super) async fn node(
    connection: &Connection,
    verb: &NodeVerb,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let (order, args) = match verb {
        NodeVerb::List => return list(connection, |it| overview::nodes(it, format)).await,
        NodeVerb::Drain { change, shrink: false } => (Order::Drain(change.name.clone()), change),
        NodeVerb::Drain { change, shrink: true } => (Order::Shrink(change.name.clone()), change),
        NodeVerb::Undrain(args) => (Order::Undrain(args.name.clone()), args),
        NodeVerb::Remove(args) => (Order::Remove(args.name.clone()), args),
    };
    execute(connection, &order, &args.flags, format).await
}

pub(super) async fn settings(
    connection: &Connection,
    verb: &SettingsVerb,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let SettingsVerb::Set(args) = verb else {
        let overview = connection.client.overview().await.map_err(read_error)?;
        return Ok(overview::settings(overview.settings, format).into());
    };
    let settings = args.settings().map_err(|message| CommandError {
        exit: Exit::Usage,
        message,
        hint: "there are two settings: `rdbctl cluster set replicas=5 replace_after=10m`".into(),
    })?;
    execute(connection, &Order::Set(settings), &args.flags, format).await
}

pub(super) async fn group(
    connection: &Connection,
    verb: &GroupVerb,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let (order, flags) = match verb {
        GroupVerb::List => return list(connection, |it| overview::groups(it, format)).await,
        GroupVerb::Add { replicas, flags } => (Order::AddGroup { replicas: *replicas }, flags),
        GroupVerb::Remove { change, last, confirm } => {
            let last = confirm.clone().filter(|_| *last);
            (Order::RemoveGroup { gid: change.group, last }, &change.flags)
        }
        GroupVerb::Keep(change) => (Order::KeepGroup(change.group), &change.flags),
    };
    execute(connection, &order, flags, format).await
}

pub(super) async fn shard(
    connection: &Connection,
    verb: &ShardVerb,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let (order, flags) = match verb {
        ShardVerb::Move { shards, to, flags } => (Order::Pin { shards: *shards, to: *to }, flags),
        ShardVerb::Unpin { shards, flags } => (Order::Unpin(*shards), flags),
    };
    execute(connection, &order, flags, format).await
}

async fn list(
    connection: &Connection,
    show: impl Fn(&Overview) -> String,
) -> Result<Output, CommandError> {
    let overview = connection.client.overview().await.map_err(read_error)?;
    let note = Some(obstacles(&overview).join("\n")).filter(|note| !note.is_empty());
    Ok(Output { note, ..show(&overview).into() })
}
