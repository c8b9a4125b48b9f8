//! `rdbctl lease`: grants, renews, inspects and revokes leases.

use std::time::Duration;

use clap::{Args, Subcommand};
use client::LeaseId;
use client::lease::{Details, Grant, Status};
use serde_json::json;

use crate::context::Connection;
use crate::entry::encode;
use crate::error::{CommandError, lost, read_error};
use crate::flags::OutputFormat;
use crate::idempotency::{IdempotencyFlags, Writer};
use crate::output::{self, Output};
use crate::table::{Table, plain_line};
use crate::{missing, value};

/// Grant, renew, inspect or revoke leases. When a lease ends, its rows are deleted.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  id=$(rdbctl lease grant workers --ttl 30s)
  rdbctl put workers worker-1 10.0.0.7 --lease $id
  rdbctl lease renew workers $id --forever
  rdbctl lease list workers
  rdbctl lease revoke workers $id")]
pub(super) enum LeaseCommand {
    /// Grant a lease and print its id.
    Grant {
        /// Collection name; created as ordered if it does not exist.
        collection: String,
        /// How long the lease lives after each renewal; at least 2s.
        #[arg(long, value_name = "DURATION", default_value = "10s")]
        #[arg(value_parser = value::duration)]
        ttl: Duration,
        #[command(flatten)]
        idempotency: IdempotencyFlags,
    },
    /// Renew a lease, so that it lives for its whole TTL again.
    Renew {
        #[command(flatten)]
        target: LeaseTarget,
        /// Keep renewing until interrupted. Exit with code 6 if the lease is lost.
        #[arg(long)]
        forever: bool,
    },
    /// List the leases of a collection.
    List {
        /// Collection name.
        collection: String,
    },
    /// Show a lease and the keys of its rows.
    Show(LeaseTarget),
    /// Revoke a lease and delete its rows.
    Revoke {
        #[command(flatten)]
        target: LeaseTarget,
        #[command(flatten)]
        idempotency: IdempotencyFlags,
    },
}

/// The lease that a command applies to.
#[derive(Debug, Args)]
pub(super) struct LeaseTarget {
    /// Collection name.
    collection: String,
    /// Lease id, in hex.
    id: LeaseId,
}

pub(super) async fn run(
    connection: &Connection,
    command: &LeaseCommand,
) -> Result<Output, CommandError> {
    let client = &connection.client;
    let format = connection.format();

    let mut note = None;
    let text = match command {
        LeaseCommand::Grant { collection, ttl, idempotency } => {
            note = missing::creation_note(connection, collection).await;
            let writer = Writer::new(client, idempotency);
            let grant = writer.check(writer.client.grant_lease(collection, *ttl).await)?;
            if let Some(warning) = mistaken_ttl(collection, *ttl) {
                output::note(warning);
            }
            granted(grant, connection.format_or(OutputFormat::Plain))
        }
        LeaseCommand::Renew { target: LeaseTarget { collection, id }, forever: false } => {
            granted(client.renew_lease(collection, *id).await.map_err(read_error)?, format)
        }
        LeaseCommand::Renew { target: LeaseTarget { collection, id }, forever: true } => {
            let lease = client.keep_alive(collection, *id).await.map_err(read_error)?;
            return Err(lost(&lease.lost().await, "grant a new lease, and write its rows again"));
        }
        LeaseCommand::List { collection } => {
            let leases = client.leases(collection).await.map_err(read_error)?;
            if leases.is_empty() {
                note = missing::note(connection, collection).await;
            }
            table(&leases, format)
                .render(format, || leases.iter().map(|lease| json!(lease)).collect())
        }
        LeaseCommand::Show(LeaseTarget { collection, id }) => {
            details(&client.lease_details(collection, *id).await.map_err(read_error)?, format)
        }
        LeaseCommand::Revoke { target: LeaseTarget { collection, id }, idempotency } => {
            let writer = Writer::new(client, idempotency);
            writer.check(writer.client.revoke_lease(collection, *id).await)?;
            match format {
                OutputFormat::Table | OutputFormat::Plain => format!("revoked {id}\n"),
                OutputFormat::Json | OutputFormat::Ndjson => {
                    format!("{}\n", json!({"lease": id, "revoked": true}))
                }
            }
        }
    };
    Ok(Output { note, ..text.into() })
}

/// Warns of a collection name that looks like a TTL, which is what etcdctl takes in its place.
fn mistaken_ttl(collection: &str, ttl: Duration) -> Option<String> {
    let unit = if collection.parse::<u64>().is_ok() { "s" } else { "" };
    let meant = format!("{collection}{unit}");
    cli::duration::parse(&meant)?;
    Some(format!(
        "warning: {collection} is the collection's name, and the lease's TTL is {}\n\
         hint: to set the TTL, run `rdbctl lease grant COLLECTION --ttl {meant}`",
        cli::duration::format(ttl)
    ))
}

fn granted(grant: Grant, format: OutputFormat) -> String {
    match format {
        OutputFormat::Table => {
            let mut table = Table::new(["LEASE", "TTL"]);
            table.add([grant.lease.to_string(), time(grant.ttl_ms, format)]);
            table.aligned()
        }
        OutputFormat::Plain => format!("{}\n", grant.lease),
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(grant)),
    }
}

fn table(leases: &[Status], format: OutputFormat) -> Table {
    let mut table = Table::new(["LEASE", "TTL", "REMAINING", "ROWS"]);
    for Status { lease, ttl_ms, remaining_ms, rows, .. } in leases {
        let ttl = time(*ttl_ms, format);
        let remaining = time(*remaining_ms, format);
        table.add([lease.to_string(), ttl, remaining, rows.to_string()]);
    }
    table
}

fn details(details: &Details, format: OutputFormat) -> String {
    let Details { status, keys, .. } = details;
    let lines = || keys.iter().map(|key| plain_line(&[key])).collect::<String>();
    match format {
        OutputFormat::Table => format!("{}\nKEY\n{}", table(&[*status], format).aligned(), lines()),
        OutputFormat::Plain => table(&[*status], format).plain() + &lines(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            let Status { lease, ttl_ms, remaining_ms, rows, .. } = status;
            let (keys, encoding) = encode(keys);
            let object = json!({
                "lease": lease, "ttl_ms": ttl_ms, "remaining_ms": remaining_ms, "rows": rows,
                "keys": keys, "encoding": encoding,
            });
            format!("{object}\n")
        }
    }
}

/// Formats milliseconds as seconds in a table, and as an exact number otherwise.
fn time(ms: u64, format: OutputFormat) -> String {
    match format {
        OutputFormat::Table => format!("{}.{}s", ms / 1000, ms % 1000 / 100),
        OutputFormat::Plain | OutputFormat::Json | OutputFormat::Ndjson => ms.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collection_that_looks_like_a_ttl_gets_the_intended_command() {
        let warning = |name| mistaken_ttl(name, Duration::from_secs(10));
        assert!(warning("60").unwrap().ends_with("COLLECTION --ttl 60s`"));
        assert!(warning("5m").unwrap().ends_with("COLLECTION --ttl 5m`"));
        assert_eq!(warning("workers"), None);
    }

    #[test]
    fn a_table_shows_all_durations_in_seconds() {
        assert_eq!([60_000, 59_882].map(|ms| time(ms, OutputFormat::Table)), ["60.0s", "59.8s"]);
        assert_eq!(time(59_882, OutputFormat::Plain), "59882");
    }
}
