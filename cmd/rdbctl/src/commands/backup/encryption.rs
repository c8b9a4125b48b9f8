//! Decides whether a manual backup is encrypted, and keeps a plain one from going unnoticed.
//!
//! The nodes' keys are in files that this command does not read, but their backups show them.

use std::path::Path;
use std::time::Duration;

use api::ClusterId;
use archive::{Destination, Location, Recipient, S3Options};
use clap::Args;
use client::Client;
use tokio::time::timeout;

use crate::error::{CommandError, usage};
use crate::output;

/// A cluster that is in trouble must not hold up the command for a warning.
const WARNING_TIMEOUT: Duration = Duration::from_secs(3);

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
        let mut keys = Vec::from_iter(self.recipient.iter().map(String::as_str));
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

    /// Checks the destination that `file` would be in, directly or in the cluster's folder.
    pub(super) async fn check_file(
        &self,
        file: &Path,
        cluster: ClusterId,
    ) -> Result<(), CommandError> {
        let mut folder = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        folder.pop();
        if folder.ends_with(cluster.to_string()) {
            folder.pop();
        }
        let destination = Location::Path(folder).connect(&S3Options::default())?;
        self.check_destination(&*destination, cluster).await
    }

    /// Warns of a plain backup if the nodes encrypt theirs, wherever they store them.
    pub(super) async fn warn_if_nodes_encrypt(&self, client: &Client) {
        if self.is_unstated
            && let Ok(Ok(backups)) = timeout(WARNING_TIMEOUT, client.backups()).await
            && backups.nodes.iter().flat_map(|node| &node.last).any(|last| last.encrypted)
        {
            output::note(
                "warning: this backup is not encrypted, unlike the nodes' own; replace it with \
                 one that has --recipient, or pass --unencrypted if you want that",
            );
        }
    }
}
