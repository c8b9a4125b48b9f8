//! `rdbctl auth`: enables access control, and manages roles, tokens, certificates and the audit
//! log.

mod audit;
mod cert;
mod role;
mod token;

use std::path::PathBuf;

use clap::Subcommand;
use client::Error;
use client::auth::{Changed, NewToken};
use serde::Serialize;
use serde_json::{Value, json};

use crate::connect::secret;
use crate::context::Connection;
use crate::error::{CommandError, RequestKind};
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::escape_field;

/// Say who may do what: roles, tokens and certificates.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  export RDBCTL_TOKEN=$(rdbctl auth enable --closed --cert admin.crt --key admin.key)
  rdbctl auth role put app --on users --allow read,write
  rdbctl auth token create --role app --ttl 30d")]
pub(super) enum AuthCommand {
    /// Switch rights on, and print an administrator's token. Only the operator can.
    #[command(after_help = "Examples:
  rdbctl auth enable --closed --cert admin.crt --key admin.key
  rdbctl auth enable -e http://localhost:8080 --code-file rdb-data/admin-code

Without --closed nothing stops: requests without a token may do what they could before, until
`rdbctl auth role put anonymous --allow none`. Running it again makes one more token, so it also
replaces a lost one.")]
    Enable {
        /// Also take every right from requests without a token.
        #[arg(long)]
        closed: bool,
        /// In place of a certificate: the file admin-code in the data directory of an endpoint
        /// that verifies no certificates.
        #[arg(long, value_name = "FILE")]
        code_file: Option<PathBuf>,
    },
    #[command(subcommand)]
    Role(role::RoleCommand),
    #[command(subcommand)]
    Token(token::TokenCommand),
    #[command(subcommand)]
    Cert(cert::CertCommand),
    Audit(audit::AuditArgs),
}

pub(super) async fn run(
    connection: &Connection,
    command: &AuthCommand,
) -> Result<Output, CommandError> {
    let (client, format) = (&connection.client, connection.format());
    match command {
        AuthCommand::Enable { closed, code_file } => {
            let hint = "--code-file names admin-code in the data directory of an endpoint";
            let code = code_file.as_deref().map(|path| secret(path, hint)).transpose()?;
            let made = client.enable_auth(*closed, code.as_deref()).await.map_err(change_error)?;
            let open = "\nrequests without a token keep the rights of the role anonymous; \
                        `rdbctl auth role put anonymous --allow none` takes them";
            let (text, note) = new_token(&made, format);
            let note = format!("rights are on; {note}{}", if *closed { "" } else { open });
            Ok(Output { text, note: Some(note), ..Output::default() })
        }
        AuthCommand::Role(command) => role::run(client, command, format).await.map(Output::from),
        AuthCommand::Token(command) => token::run(client, command, format).await,
        AuthCommand::Cert(command) => cert::run(client, command, format).await.map(Output::from),
        AuthCommand::Audit(args) => {
            audit::run(client, args, connection.format_or(OutputFormat::Ndjson)).await
        }
    }
}

fn change_error(error: Error) -> CommandError {
    CommandError::from_client(&error, RequestKind::Admin)
}

/// What goes to stdout, which is the secret alone unless JSON is asked for, and a note.
fn new_token(NewToken { id, token, changed }: &NewToken, format: OutputFormat) -> (String, String) {
    let text = match format {
        OutputFormat::Table | OutputFormat::Plain => token.clone(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            json!({"id": id, "token": token, "unconfirmed": changed.unconfirmed}).to_string()
        }
    };
    (text + "\n", format!("keep token {id}: it cannot be shown again{}", unconfirmed(changed)))
}

/// That `what` was done, and which nodes may not know it.
fn render_change(what: &str, changed: &Changed, format: OutputFormat) -> String {
    match format {
        OutputFormat::Table | OutputFormat::Plain => {
            format!("{}{}\n", escape_field(what), unconfirmed(changed))
        }
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(changed)),
    }
}

fn unconfirmed(Changed { unconfirmed, .. }: &Changed) -> String {
    if unconfirmed.is_empty() {
        return String::new();
    }
    let names = escape_field(&unconfirmed.join(", "));
    format!("\nnot confirmed by {names}: there the old rights hold until the meta group is heard")
}

fn objects(all: &[impl Serialize]) -> Vec<Value> {
    all.iter().map(|it| json!(it)).collect()
}
