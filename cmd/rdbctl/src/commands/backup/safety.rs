//! Decides whether a manual backup may be saved, whether it may replace a file, and to which keys
//! it is encrypted.

use api::backup::Backup;
use api::status::Diagnostics;
use archive::Recipient;
use clap::Args;
use client::Client;

use crate::error::{CommandError, usage};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, Args)]
pub(super) struct SafetyArgs {
    /// Encrypt the backup to this public age key. May be repeated [default: the keys in
    /// `RDB_BACKUP_RECIPIENTS`, or else in the nodes' backup.recipients].
    #[arg(long, value_name = "KEY")]
    recipient: Vec<String>,
    /// Do not encrypt the backup, although the nodes or `RDB_BACKUP_RECIPIENTS` ask for it.
    #[arg(long, conflicts_with = "recipient")]
    unencrypted: bool,
    /// Replace an existing file. While replicas differ, allow a backup to a new file.
    #[arg(long)]
    force: bool,
}

/// What the flags and the environment ask for.
pub(super) struct Choices {
    /// `None` leaves the choice to the nodes.
    recipients: Option<Vec<Recipient>>,
    pub(super) force: bool,
}

/// How a backup is saved.
pub(super) struct Approval {
    pub(super) recipients: Vec<Recipient>,
    /// If so, the backup may have wrong rows, and must not replace a file.
    pub(super) replicas_differ: bool,
}

impl SafetyArgs {
    /// Parses the flags, or else the nodes' variable. An error of clap would repeat a private key
    /// that was given by mistake. An empty variable counts as unset, but an empty flag is an error.
    pub(super) fn resolve(&self) -> Result<Choices, archive::Error> {
        let variable = std::env::var_os("RDB_BACKUP_RECIPIENTS").unwrap_or_default();
        let variable = variable.to_string_lossy();
        let mut keys: Vec<_> = self.recipient.iter().map(String::as_str).collect();
        if keys.is_empty() && !self.unencrypted {
            // `startupDev.sh` takes `off` for none.
            keys.extend(variable.split(',').filter(|key| !matches!(key.trim(), "" | "off")));
        }

        let is_chosen = self.unencrypted || !keys.is_empty();
        let recipients = keys.into_iter().map(str::parse).collect::<Result<_, _>>()?;
        Ok(Choices { recipients: is_chosen.then_some(recipients), force: self.force })
    }
}

impl Choices {
    /// Asks the nodes whether the cut may be saved, and how.
    pub(super) async fn approve(
        &self,
        client: &Client,
        cut: &Backup,
    ) -> Result<Approval, CommandError> {
        let nodes = diagnostics(client).await;
        let replicas_differ = nodes.iter().any(Diagnostics::replicas_differ);
        if replicas_differ && !self.force {
            return Err(CommandError {
                exit: Exit::Conflict,
                message: "no backup was saved: replicas differ, so it could have wrong rows"
                    .to_owned(),
                hint: "see `rdbctl status`; --force saves it to a new file anyway".to_owned(),
            });
        }

        let recipients = match &self.recipients {
            Some(chosen) => chosen.clone(),
            None => recipients_of_nodes(cut, &nodes)?,
        };
        Ok(Approval { recipients, replicas_differ })
    }
}

fn recipients_of_nodes(
    cut: &Backup,
    nodes: &[Diagnostics],
) -> Result<Vec<Recipient>, CommandError> {
    if !cut.recipients.is_empty() {
        output::note("note: the backup is encrypted to the nodes' backup.recipients");
        return Ok(cut.recipients.iter().map(|key| key.parse()).collect::<Result<_, _>>()?);
    }

    let problem = if nodes.is_empty() {
        "no node has said whether backups are encrypted"
    } else if nodes.iter().any(|node| node.encrypts_backups) {
        "a node encrypts its backups, but has not named its keys"
    } else {
        return Ok(Vec::new());
    };
    Err(usage(
        format!("no backup was saved: {problem}"),
        "pass a key of the nodes' backup.recipients with --recipient, or pass --unencrypted",
    ))
}

/// Returns the reports of all nodes that can be reached.
async fn diagnostics(client: &Client) -> Vec<Diagnostics> {
    let relayed = client.relayed_statuses().await;
    if !relayed.is_empty() {
        return relayed.into_iter().map(|(_, node)| node).collect();
    }

    // The endpoints may be waiting for a node that hangs.
    let direct = client.diagnose().await.into_iter();
    direct.filter(|(seen, _)| seen.status.is_ok()).map(|(_, node)| node).collect()
}
