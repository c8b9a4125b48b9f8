//! Decides whether a manual backup is encrypted, and keeps a plain one from going unnoticed.
//!
//! The nodes' keys are in files that this command does not read, so it only learns that they exist.

use std::path::Path;

use api::ClusterId;
use archive::{Destination, Location, Recipient, S3Options};
use clap::Args;
use client::Client;

use crate::error::{CommandError, usage};
use crate::output;

#[derive(Debug, Args)]
pub(super) struct EncryptionArgs {
    /// Encrypt the backup to this public age key. May be repeated [default: the keys in
    /// `RDB_BACKUP_RECIPIENTS`].
    #[arg(long, value_name = "KEY")]
    recipient: Vec<String>,
    /// Do not encrypt the backup, although the nodes or `RDB_BACKUP_RECIPIENTS` ask for it.
    #[arg(long, conflicts_with = "recipient")]
    unencrypted: bool,
}

/// What the flags and the environment ask for.
pub(super) struct Encryption {
    pub(super) recipients: Vec<Recipient>,
    /// Whether they ask neither for encryption, nor for none.
    is_unstated: bool,
}

impl EncryptionArgs {
    /// Parses the flags, or else the nodes' variable. An error of clap would repeat a private key
    /// that was given by mistake. An empty variable counts as unset, but an empty flag is an error.
    pub(super) fn resolve(&self) -> Result<Encryption, archive::Error> {
        let variable = std::env::var_os("RDB_BACKUP_RECIPIENTS").unwrap_or_default();
        let variable = variable.to_string_lossy();
        let mut keys: Vec<_> = self.recipient.iter().map(String::as_str).collect();
        if keys.is_empty() && !self.unencrypted {
            // `startupDev.sh` takes `off` for none.
            keys.extend(variable.split(',').filter(|key| !matches!(key.trim(), "" | "off")));
        }

        let is_unstated = keys.is_empty() && !self.unencrypted;
        let recipients = keys.into_iter().map(str::parse).collect::<Result<_, _>>()?;
        Ok(Encryption { recipients, is_unstated })
    }
}

impl Encryption {
    /// Rejects a plain backup among encrypted ones. A destination that cannot be read passes.
    pub(super) async fn check_destination(
        &self,
        to: &dyn Destination,
        cluster: ClusterId,
    ) -> Result<(), CommandError> {
        if self.is_unstated
            && let Ok(Some(key)) = archive::find_encryption(to, cluster).await
        {
            let file = to.location().join(&key);
            return Err(usage(
                format!("no backup was saved: the nodes encrypt theirs here, as {file} shows"),
                "pass a key of their backup.recipients with --recipient, or pass --unencrypted",
            ));
        }
        Ok(())
    }

    /// Checks each directory above `file`, since any of them may be the nodes' destination.
    pub(super) async fn check_file(
        &self,
        file: &Path,
        cluster: ClusterId,
    ) -> Result<(), CommandError> {
        let Ok(folder) = file.with_file_name(".").canonicalize() else { return Ok(()) };
        for directory in folder.ancestors() {
            let destination = Location::Path(directory.into()).connect(&S3Options::default())?;
            self.check_destination(&*destination, cluster).await?;
        }
        Ok(())
    }

    /// Warns of a plain backup if a node asks for encryption, wherever it stores its own.
    pub(super) async fn warn_if_nodes_encrypt(&self, client: &Client) {
        if self.is_unstated && any_node_encrypts(client).await {
            output::note(
                "warning: this backup is not encrypted, although the nodes have \
                 backup.recipients; replace it with one that has --recipient, or pass \
                 --unencrypted if you want that",
            );
        }
    }
}

async fn any_node_encrypts(client: &Client) -> bool {
    let relayed = client.relayed_statuses().await;
    if relayed.is_empty() {
        // The endpoints may be waiting for a node that hangs.
        return client.diagnose().await.iter().any(|(_, node)| node.encrypts_backups);
    }
    relayed.iter().any(|(_, node)| node.encrypts_backups)
}
