//! `rdbctl auth token`: creates, lists and revokes tokens.

use std::time::Duration;

use api::auth::audit::time_text;
use clap::Subcommand;
use client::Client;
use client::auth::{Listed, TokenId};

use super::{change_error, new_token, objects, render_change};
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::Table;
use crate::value::duration;

/// Create, list and revoke tokens.
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:
  rdbctl auth token create --role app --ttl 30d")]
pub(crate) enum TokenCommand {
    /// Create a token and print it. It cannot be shown again.
    #[command(after_help = "Examples:
  rdbctl auth token create --role app --name web --ttl 30d > web.token
  rdbctl auth token create --role app -o json

To rotate a token, create another with the same --name, distribute it, and revoke the old one.")]
    Create {
        /// Role of the token.
        #[arg(long)]
        role: String,
        /// Lifetime of the token, such as 12h or 30d [default: no expiry].
        #[arg(long, value_name = "TIME", value_parser = duration)]
        ttl: Option<Duration>,
        /// Name of the token. Tokens with the same name share idempotency keys and limits
        /// [default: the token's id].
        #[arg(long)]
        name: Option<String>,
    },
    /// List the tokens, and when each was last used.
    #[command(
        visible_alias = "ls",
        after_help = "Example:
  rdbctl auth token list"
    )]
    List,
    /// Revoke a token, and list the nodes that have not confirmed the revocation.
    #[command(after_help = "Example:
  rdbctl auth token revoke 3f9c2a61d07b84e5")]
    Revoke {
        /// Token id, as shown by `rdbctl auth token list`.
        #[arg(value_parser = token_id)]
        id: TokenId,
    },
}

pub(super) async fn run(
    client: &Client,
    command: &TokenCommand,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    Ok(match command {
        TokenCommand::Create { role, ttl, name } => {
            let made =
                client.create_token(role, name.as_deref(), *ttl).await.map_err(change_error)?;
            let (text, note) = new_token(&made, format);
            Output { text, note: Some(note), ..Output::default() }
        }
        TokenCommand::List => tokens(client.tokens().await.map_err(read_error)?, format).into(),
        TokenCommand::Revoke { id } => {
            let changed = client.revoke_token(*id).await.map_err(change_error)?;
            render_change(&format!("revoked token {id}"), &changed, format).into()
        }
    })
}

fn token_id(text: &str) -> Result<TokenId, String> {
    text.parse().map_err(|_| "expected a token id of 16 hex digits".to_owned())
}

/// Formats the tokens, oldest first.
fn tokens(mut tokens: Vec<Listed>, format: OutputFormat) -> String {
    tokens.sort_by_key(|token| token.created_ms);
    let mut table = Table::new(["ID", "NAME", "ROLE", "CREATED", "EXPIRES", "LAST USED"]);
    let time = |ms: Option<u64>| ms.map_or("never".to_owned(), time_text);
    for Listed { id, name, role, created_ms, expires_ms, last_used_ms } in tokens.clone() {
        let times = [Some(created_ms), expires_ms, last_used_ms].map(time);
        table.add([id.to_string(), name, role].into_iter().chain(times));
    }
    table.render(format, || objects(&tokens))
}
