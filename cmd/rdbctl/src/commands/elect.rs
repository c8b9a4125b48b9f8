//! `rdbctl elect`: campaigns in a leader election, or follows its leader.

use std::time::Duration;

use clap::Args;
use client::LeaseId;
use client::lock::Holder;
use serde_json::{Value, json};

use super::lock::release;
use crate::context::Connection;
use crate::entry::pair;
use crate::error::{CommandError, RequestKind, lost, read_error};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::signals::Ending;
use crate::table::plain_line;
use crate::{follow, missing, value};

/// Campaign in a leader election, or follow its leader.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl elect services scheduler 10.0.0.7
  rdbctl elect services scheduler --observe

A candidate prints its fencing token and its value once it is elected, and leads until a signal
makes it resign. It exits with code 6 if it loses the leadership. An observer prints the same line
for each new leader, and `-` while there is none.")]
pub(super) struct ElectArgs {
    /// Collection name; a candidate creates it as ordered if it does not exist.
    collection: String,
    /// Name of the election.
    name: String,
    /// Value to publish while leading, such as an address.
    #[arg(required_unless_present = "observe")]
    value: Option<String>,
    /// How long the leadership outlives a leader that has crashed; at least 2s.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = value::duration)]
    ttl: Duration,
    /// Print each new leader instead of campaigning.
    #[arg(long, conflicts_with_all = ["value", "ttl"])]
    observe: bool,
}

pub(super) async fn run(connection: &Connection, args: &ElectArgs) -> Result<Output, CommandError> {
    let client = &connection.client;
    let format = connection.format();
    let ElectArgs { collection, name, ttl, .. } = args;
    let Some(value) = args.value.as_deref().map(str::as_bytes) else {
        let holders = client.observe(collection, name).await.map_err(read_error)?;
        return follow::print(holders, |holder| match (holder, format) {
            (Some(Holder { key, value, lease, token, .. }), _) => {
                leader(&key, &value, lease, token, format)
            }
            (None, OutputFormat::Table | OutputFormat::Plain) => "-\n".to_owned(),
            (None, _) => format!("{}\n", json!({"holder": Value::Null})),
        })
        .await;
    };

    let mut signals = Ending::catch()?;
    let creation_note = missing::creation_note(connection, collection).await;
    let elected = client.campaign_until(collection, name, value, *ttl, signals.next()).await;
    let lock = elected.map_err(|error| CommandError::from_client(&error, RequestKind::Admin))?;
    let Some(lock) = lock else {
        return Ok(Output { exit: Exit::Interrupted, ..Output::default() });
    };
    if let Some(note) = creation_note {
        output::note(note);
    }

    // The lock is released even if printing fails.
    let led = async {
        let _read_or_not =
            output::text(&leader(lock.key(), value, Some(lock.lease()), lock.token(), format))?;
        tokio::select! {
            loss = lock.lost() => Err(lost(&loss, "stop acting as the leader, and campaign again")),
            _ = signals.next() => Ok(Output::default()),
        }
    };
    let result = led.await;
    release(lock).await;
    result
}

fn leader(
    key: &[u8],
    value: &[u8],
    lease: Option<LeaseId>,
    token: u64,
    format: OutputFormat,
) -> String {
    match format {
        OutputFormat::Table | OutputFormat::Plain => {
            plain_line(&[token.to_string().as_bytes(), value])
        }
        OutputFormat::Json | OutputFormat::Ndjson => {
            let mut holder = pair(key, value);
            holder.extend([("lease".to_owned(), json!(lease)), ("token".to_owned(), json!(token))]);
            format!("{}\n", json!({"holder": holder}))
        }
    }
}
