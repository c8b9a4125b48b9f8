//! `rdbctl lease`: grants, renews, inspects and revokes leases.

use std::time::Duration;

use clap::{Args, Subcommand};
use client::LeaseId;
use client::lease::{Details, Grant, Status};
use serde_json::json;

use crate::context::Connection;
use crate::entry::{encode, lossy};
use crate::error::{CommandError, lost, read_error};
use crate::flags::OutputFormat;
use crate::idempotency::{IdempotencyFlags, Writer};
use crate::output::Output;
use crate::table::{Table, plain_line};
use crate::value;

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
    let (client, format) = (&connection.client, connection.format());
    let text = match command {
        LeaseCommand::Grant { collection, ttl, idempotency } => {
            let writer = Writer::new(client, idempotency);
            let grant = writer.check(writer.client.grant_lease(collection, *ttl).await)?;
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
            table(&leases, format).render(format, || leases.iter().map(|it| json!(it)).collect())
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
    Ok(text.into())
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
        let (ttl, remaining) = (time(*ttl_ms, format), time(*remaining_ms, format));
        table.add([lease.to_string(), ttl, remaining, rows.to_string()]);
    }
    table
}

fn details(details: &Details, format: OutputFormat) -> String {
    let Details { status, keys, .. } = details;
    let lines = || keys.iter().map(|key| plain_line(&[lossy(key)])).collect::<String>();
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

/// Formats milliseconds with a unit in a table, and as an exact number otherwise.
fn time(ms: u64, format: OutputFormat) -> String {
    match format {
        OutputFormat::Table => cli::duration::format(Duration::from_millis(ms)),
        OutputFormat::Plain | OutputFormat::Json | OutputFormat::Ndjson => ms.to_string(),
    }
}
