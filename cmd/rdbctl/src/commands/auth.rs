//! `rdbctl auth`: enables access control, and manages roles, tokens, users, certificates and the
//! audit log.

mod audit;
mod cert;
mod enable;
mod role;
mod token;
mod user;
mod whoami;

use clap::Subcommand;
use client::Error;
use client::auth::{Changed, NewToken};
use serde::Serialize;
use serde_json::{Value, json};

use crate::context::Connection;
use crate::error::{CommandError, RequestKind};
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::escape_field;

/// Manage access control: roles, tokens, users and certificates.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  export RDBCTL_TOKEN=$(rdbctl auth enable --closed --cert admin.crt --key admin.key)
  rdbctl auth role put app --on users --allow read,write
  rdbctl auth token create --role app --ttl 30d")]
pub(super) enum AuthCommand {
    Enable(enable::EnableArgs),
    #[command(subcommand)]
    Role(role::RoleCommand),
    #[command(subcommand)]
    Token(token::TokenCommand),
    #[command(subcommand)]
    User(user::UserCommand),
    #[command(subcommand)]
    Cert(cert::CertCommand),
    Audit(audit::AuditArgs),
    Whoami(whoami::WhoamiArgs),
}

pub(super) async fn run(
    connection: &Connection,
    command: &AuthCommand,
) -> Result<Output, CommandError> {
    let client = &connection.client;
    let format = connection.format();
    match command {
        AuthCommand::Enable(args) => enable::run(client, args, format).await,
        AuthCommand::Role(command) => role::run(client, command, format).await.map(Output::from),
        AuthCommand::Token(command) => token::run(client, command, format).await,
        AuthCommand::User(command) => user::run(client, command, format).await.map(Output::from),
        AuthCommand::Cert(command) => cert::run(client, command, format).await.map(Output::from),
        AuthCommand::Whoami(_) => whoami::run(client, format).await.map(Output::from),
        AuthCommand::Audit(args) => {
            audit::run(client, args, connection.format_or(OutputFormat::Ndjson)).await
        }
    }
}

fn change_error(error: Error) -> CommandError {
    CommandError::from_client(&error, RequestKind::Admin)
}

/// Returns the text for stdout and a note for stderr. Except in JSON, the text is only the secret.
fn new_token(NewToken { id, token, changed }: &NewToken, format: OutputFormat) -> (String, String) {
    let text = match format {
        OutputFormat::Table | OutputFormat::Plain => token.clone(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            json!({"id": id, "token": token, "unconfirmed": changed.unconfirmed}).to_string()
        }
    };
    let note = format!("the token went to stdout, and cannot be shown again; its id is {id}");
    (text + "\n", note + &unconfirmed(changed))
}

/// Formats the message `what`, followed by the nodes that have not confirmed the change.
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
    format!(
        "\nnot confirmed by {names}: the old permissions apply there until the change arrives \
         from the meta group"
    )
}

fn objects(all: &[impl Serialize]) -> Vec<Value> {
    all.iter().map(|item| json!(item)).collect()
}
