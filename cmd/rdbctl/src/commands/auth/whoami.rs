//! `rdbctl auth whoami`: shows the principal that the credentials identify.

use clap::Args;
use client::Client;
use client::auth::{Caller, Named};
use serde_json::json;

use super::role;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::table::{escape_field, plain_line};

/// Show who you are, and what your role allows.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  rdbctl auth whoami")]
pub(crate) struct WhoamiArgs {}

pub(super) async fn run(client: &Client, format: OutputFormat) -> Result<String, CommandError> {
    let caller = client.whoami().await.map_err(read_error)?;
    Ok(match format {
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(caller)),
        OutputFormat::Plain => plain_line(&[caller.principal, caller.role]),
        OutputFormat::Table => {
            let Caller { principal, role: name, access } = caller;
            let rules = role::table(&[Named { name, it: access }]).aligned();
            format!("You are {}.\n\n{rules}", escape_field(&principal))
        }
    })
}
