//! `rdbctl auth`: enables access control, and manages roles, tokens, users, certificates and the
//! audit log.

mod audit;
mod cert;
mod role;
mod token;
mod user;

use std::path::PathBuf;

use clap::Subcommand;
use client::auth::{Changed, NewToken};
use client::{Client, Error};
use serde::Serialize;
use serde_json::{Value, json};

use crate::connect::secret;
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
    /// Enable access control and print an administrator token. Requires the operator's certificate
    /// or a node's admin code.
    #[command(after_help = "Examples:
  rdbctl auth enable --closed --cert admin.crt --key admin.key
  rdbctl auth enable -e http://localhost:8080 --code-file rdb-data/admin-code

Without --closed, requests without a token keep their access until you run
`rdbctl auth role put anonymous --allow none`. Running `auth enable` again creates another
token, which is how to replace a lost one.")]
    Enable {
        /// Also remove all permissions from requests without a token.
        #[arg(long)]
        closed: bool,
        /// Authenticate with the admin-code file from an endpoint's data directory, for a node that
        /// does not verify client certificates.
        #[arg(long, value_name = "FILE")]
        code_file: Option<PathBuf>,
        /// Change nothing if auth is already enabled, and leave no token behind. This suits
        /// deployment scripts that have the operator's certificate.
        #[arg(long, conflicts_with = "code_file")]
        if_needed: bool,
    },
    #[command(subcommand)]
    Role(role::RoleCommand),
    #[command(subcommand)]
    Token(token::TokenCommand),
    #[command(subcommand)]
    User(user::UserCommand),
    #[command(subcommand)]
    Cert(cert::CertCommand),
    Audit(audit::AuditArgs),
}

pub(super) async fn run(
    connection: &Connection,
    command: &AuthCommand,
) -> Result<Output, CommandError> {
    let client = &connection.client;
    let format = connection.format();
    match command {
        AuthCommand::Enable { closed, if_needed: true, .. } => {
            let note = enable_if_needed(client, *closed).await.map_err(change_error)?;
            Ok(Output { note: Some(note.to_owned()), ..Output::default() })
        }
        AuthCommand::Enable { closed, code_file, .. } => {
            let hint = "set --code-file to the admin-code file in an endpoint's data directory";
            let code = code_file.as_deref().map(|path| secret(path, hint)).transpose()?;
            let made = client.enable_auth(*closed, code.as_deref()).await.map_err(change_error)?;
            let open = "\nrequests without a token keep the permissions of the role anonymous; \
                        `rdbctl auth role put anonymous --allow none` removes them";
            let (text, note) = new_token(&made, format);
            let note = format!("auth is enabled; {note}{}", if *closed { "" } else { open });
            Ok(Output { text, note: Some(note), ..Output::default() })
        }
        AuthCommand::Role(command) => role::run(client, command, format).await.map(Output::from),
        AuthCommand::Token(command) => token::run(client, command, format).await,
        AuthCommand::User(command) => user::run(client, command, format).await.map(Output::from),
        AuthCommand::Cert(command) => cert::run(client, command, format).await.map(Output::from),
        AuthCommand::Audit(args) => {
            audit::run(client, args, connection.format_or(OutputFormat::Ndjson)).await
        }
    }
}

/// Enables auth unless it is enabled, and returns a note that says which was the case.
async fn enable_if_needed(client: &Client, closed: bool) -> Result<&'static str, Error> {
    match client.roles().await {
        Ok(_) => Ok("auth is already enabled"),
        Err(error) if error.code() == Some("rights_off") => {
            let unused = client.enable_auth(closed, None).await?;
            client.revoke_token(unused.id).await?;
            Ok("auth is enabled")
        }
        Err(error) => Err(error),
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
