//! Keeps an import or a restore from publishing rows that their source protected.

use clap::Args;
use client::txn::Txn;
use client::{Client, Error};

use crate::connect::connect_anonymously;
use crate::error::{CommandError, read_error, usage};
use crate::flags::GlobalFlags;
use crate::table::escape_field;

/// The flag that accepts an unprotected target.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct AllowOpenFlag {
    /// Copy rows that needed credentials at their source, although clients without credentials can
    /// reach them in this cluster.
    #[arg(long)]
    allow_open: bool,
}

impl AllowOpenFlag {
    /// Fails unless all nodes keep clients without credentials from the collection.
    pub(crate) async fn check(
        self,
        global: &GlobalFlags,
        client: &Client,
        collection: &str,
    ) -> Result<(), CommandError> {
        if self.allow_open {
            return Ok(());
        }

        // Without auth, each node has its own rule, and the next one to join may be open.
        let is_off = client.roles().await.is_err_and(|error| error.code() == Some("rights_off"));
        let hint = if is_off {
            "run `rdbctl auth enable --closed` first, or pass --allow-open"
        } else if is_open(global, collection).await? {
            "take it from the role anonymous, as `rdbctl auth role put anonymous --allow none` \
             does, or pass --allow-open"
        } else {
            return Ok(());
        };

        let name = escape_field(collection);
        let message = format!(
            "the source requires credentials, but this cluster would serve {name} without them"
        );
        Err(usage(message, hint))
    }
}

/// Tries the collection as `anonymous`, because the caller may have no right to read that role. An
/// empty transaction is allowed with a rule for any of the keys.
async fn is_open(global: &GlobalFlags, collection: &str) -> Result<bool, CommandError> {
    match connect_anonymously(global)?.txn(collection, &Txn::default()).await {
        Err(Error::Rejected { status: 401, .. }) => Ok(false),
        Ok(_) | Err(Error::Rejected { status: 400..500, .. }) => Ok(true),
        Err(error) => Err(read_error(error)),
    }
}
