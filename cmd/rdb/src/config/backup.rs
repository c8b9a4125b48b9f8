//! The settings of scheduled backups.

use std::sync::Arc;

use archive::{Location, Recipient, Retention, S3Options};
use control::{Periods, Schedule};

/// The `[backup]` settings of a node that has `backup.to`.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The destination.
    pub to: Location,
    /// How to reach the destination, if it is a bucket.
    pub s3: S3Options,
    /// When backups are due.
    pub periods: Periods,
    /// Which backups are kept, or `None` for all.
    pub retention: Option<Retention>,
    /// The keys to encrypt to.
    pub recipients: Vec<Recipient>,
    /// Whether the logs are archived too.
    pub is_continuous: bool,
}

impl Backup {
    /// Checks that the directory or the credentials exist, without using the network. A node does
    /// not call this, because it must start even if its destination is missing or hangs.
    pub(crate) fn check_destination(&self) -> Result<(), String> {
        match &self.to {
            Location::Path(directory) if !directory.is_dir() => {
                Err(format!("backup.to: {} is not a directory; create it", directory.display()))
            }
            to => to.connect(&self.s3).map(drop).map_err(|error| format!("backup.to: {error}")),
        }
    }

    pub(crate) fn into_schedule(self) -> Schedule {
        let Self { to, s3, periods, retention, recipients, is_continuous } = self;
        Schedule {
            to: to.to_string(),
            connect: Arc::new(move || to.connect(&s3)),
            periods,
            retention,
            recipients,
            is_continuous,
        }
    }
}
