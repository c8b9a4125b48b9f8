//! `rdbctl auth enable`: enables access control, or replaces a lost administrator token.

use std::path::PathBuf;

use clap::Args;
use client::Client;

use super::{change_error, new_token};
use crate::connect::secret;
use crate::error::{CommandError, usage};
use crate::flags::OutputFormat;
use crate::output::Output;

/// Enable access control and print an administrator token. Requires the operator's certificate or a
/// node's admin code.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl auth enable --closed --cert admin.crt --key admin.key
  rdbctl auth enable --closed -e http://localhost:8080 --code-file rdb-data/admin-code

Auth cannot be disabled again, so the first run needs --closed or --keep-anonymous. A later run
without them creates another token, which is how to replace a lost one.")]
pub(in crate::commands) struct EnableArgs {
    /// Reject requests without credentials.
    #[arg(long)]
    closed: bool,
    /// Give requests without credentials full access, from every machine, until you run `rdbctl
    /// auth role put anonymous --allow none`.
    #[arg(long, conflicts_with = "closed")]
    keep_anonymous: bool,
    /// Authenticate with the admin-code file from an endpoint's data directory, for a node that
    /// does not verify client certificates.
    #[arg(long, value_name = "FILE")]
    code_file: Option<PathBuf>,
    /// Change nothing if auth is already enabled, and leave no token behind. This suits deployment
    /// scripts that have the operator's certificate.
    #[arg(long, conflicts_with = "code_file")]
    if_needed: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &EnableArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    if args.if_needed {
        let note = enable_if_needed(client, args).await?;
        return Ok(Output { note: Some(note.to_owned()), ..Output::default() });
    }

    let hint = "set --code-file to the admin-code file in an endpoint's data directory";
    let code = args.code_file.as_deref().map(|path| secret(path, hint)).transpose()?;
    let made = if args.has_choice() {
        client.enable_auth(args.closed, code.as_deref()).await
    } else {
        // A node of 0.6.0 would not insist on a choice.
        if is_known_to_be_disabled(client).await {
            return Err(needs_choice());
        }
        client.replace_admin_token(code.as_deref()).await
    };

    let (text, note) = new_token(&made.map_err(change_error)?, format);
    Ok(Output { text, note: Some(format!("auth is enabled; {note}")), ..Output::default() })
}

impl EnableArgs {
    fn has_choice(&self) -> bool {
        self.closed || self.keep_anonymous
    }
}

/// Enables auth unless it is enabled, and returns a note that says which was the case.
async fn enable_if_needed(
    client: &Client,
    args: &EnableArgs,
) -> Result<&'static str, CommandError> {
    match client.roles().await {
        Ok(_) => return Ok("auth is already enabled"),
        Err(error) if error.code() == Some("rights_off") => {}
        Err(error) => return Err(change_error(error)),
    }
    if !args.has_choice() {
        return Err(needs_choice());
    }

    let unused = client.enable_auth(args.closed, None).await.map_err(change_error)?;
    client.revoke_token(unused.id).await.map_err(change_error)?;
    Ok("auth is enabled")
}

/// With auth, the status may be forbidden, so a failed request says nothing.
async fn is_known_to_be_disabled(client: &Client) -> bool {
    let statuses = client.diagnose().await.into_iter().filter_map(|(seen, _)| seen.status.ok());
    let enabled: Vec<_> = statuses.filter_map(|status| Some(status.auth?.enabled)).collect();
    !enabled.is_empty() && !enabled.contains(&true)
}

fn needs_choice() -> CommandError {
    usage(
        "enabling auth cannot be undone, so choose what requests without credentials may do"
            .to_owned(),
        "pass --closed to reject them, or --keep-anonymous to give everybody full access until \
         your programs have tokens",
    )
}
