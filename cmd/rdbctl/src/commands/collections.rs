//! `rdbctl collections`: lists, creates, inspects, changes, drops and restores collections.

mod list;
mod restore;
mod settings;

use clap::Subcommand;
use client::collections::Layout;
use serde_json::json;

use crate::confirm::confirm;
use crate::context::Connection;
use crate::error::{CommandError, RequestKind, read_error};
use crate::flags::{GlobalFlags, OutputFormat};
use crate::idempotency::{IdempotencyFlags, Writer};
use crate::output::Output;
use crate::table::Table;

/// List, create, inspect, change, drop or restore collections.
#[derive(Debug, Subcommand)]
#[command(
    visible_alias = "collection",
    after_help = "Examples:
  rdbctl collections list
  rdbctl collections create users
  rdbctl collections create jobs --ordered
  rdbctl collections show jobs
  rdbctl collections set users --history on --max-age 6h
  rdbctl collections set users --quota 8GiB
  rdbctl collections compact jobs 7
  rdbctl collections drop users --yes
  rdbctl collections restore users --from night.backup"
)]
pub(super) enum CollectionsCommand {
    /// List all collections. The table also has their layouts and sizes.
    #[command(visible_alias = "ls")]
    List,
    /// Create a collection if it does not exist.
    Create {
        /// Collection name.
        name: String,
        /// Keep all rows in one shard, which transactions, leases, locks and revisions need.
        #[arg(long)]
        ordered: bool,
        #[command(flatten)]
        idempotency: IdempotencyFlags,
    },
    /// Show a collection's layout, size, quota and history.
    Show {
        /// Collection name.
        name: String,
    },
    /// Change a collection's quota or history. Limits that are not given stay as they are.
    Set {
        /// Collection name.
        name: String,
        #[command(flatten)]
        flags: settings::SettingFlags,
    },
    /// Discard the history of an ordered collection before a revision.
    Compact {
        /// Collection name.
        name: String,
        /// Oldest revision to keep.
        revision: u64,
    },
    /// Drop a collection with all its rows.
    Drop {
        /// Collection name.
        name: String,
        /// Do not prompt for confirmation.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        idempotency: IdempotencyFlags,
    },
    Restore(Box<restore::RestoreArgs>),
}

pub(super) async fn run(
    global: &GlobalFlags,
    command: &CollectionsCommand,
) -> Result<Output, CommandError> {
    let connection = Connection::new(global)?;
    let client = &connection.client;
    let format = connection.format();
    let repeatable = |error| CommandError::from_client(&error, RequestKind::Admin);

    Ok(match command {
        CollectionsCommand::List => list::run(client, format).await.map_err(read_error)?.into(),
        CollectionsCommand::Create { name, ordered, idempotency } => {
            let writer = Writer::new(client, idempotency);
            let created = if *ordered {
                writer.client.create_collection_with(name, Layout::Ordered, None).await
            } else {
                writer.client.create_collection(name).await
            };
            writer.check(created)?;
            // Scripts rely on the word in the other formats.
            let state = if format == OutputFormat::Table { "ready" } else { "there" };
            collection(name, state, format).into()
        }
        CollectionsCommand::Show { name } => {
            settings::show(&client.collection(name).await.map_err(read_error)?, format).into()
        }
        CollectionsCommand::Set { name, flags } => {
            let mut history = None;
            if flags.changes_history() {
                let current = client.collection(name).await.map_err(read_error)?.history;
                history = Some(flags.history(current)?);
            }

            // The quota needs the wider permission, so a denial leaves both unchanged.
            if let Some(settings::Quota(bytes)) = flags.quota {
                client.set_quota(name, bytes).await.map_err(repeatable)?;
            }
            if let Some(history) = history {
                client.set_history(name, history).await.map_err(repeatable)?;
            }
            collection(name, "changed", format).into()
        }
        CollectionsCommand::Compact { name, revision } => {
            client.compact(name, *revision).await.map_err(repeatable)?;
            collection(name, "compacted", format).into()
        }
        CollectionsCommand::Drop { name, yes, idempotency } => {
            confirm(*yes, &format!("dropping collection `{name}` with all its rows"), name)?;
            let writer = Writer::new(client, idempotency);
            writer.check(writer.client.drop_collection(name).await)?;
            collection(name, "dropped", format).into()
        }
        CollectionsCommand::Restore(args) => Box::pin(restore::run(global, args)).await?,
    })
}

/// Formats the state of a collection after a command has changed it.
fn collection(name: &str, became: &str, format: OutputFormat) -> String {
    let mut table = Table::new(["COLLECTION", "STATE"]);
    table.add([name.to_owned(), became.to_owned()]);
    match format {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!({"collection": name, "is": became}))
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::commands::{Cli, Command};

    #[test]
    fn drop_needs_confirmation_by_default() {
        let command = Cli::try_parse_from(["rdbctl", "collections", "drop", "c"]).unwrap().command;
        let Command::Collections(CollectionsCommand::Drop { yes, .. }) = command else { panic!() };
        assert!(!yes);
    }

    #[test]
    fn a_change_prints_the_new_state() {
        assert_eq!(collection("a", "dropped", OutputFormat::Plain), "a\tdropped\n");
        let json = "{\"collection\":\"a\",\"is\":\"dropped\"}\n";
        assert_eq!(collection("a", "dropped", OutputFormat::Json), json);
    }
}
