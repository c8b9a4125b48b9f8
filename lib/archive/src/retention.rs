//! Decides which backups have expired, and deletes them (Y6).
//!
//! Retention counts backups instead of measuring their age, so that neither a long outage nor a
//! wrong clock expires them all.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::destination::step;
use crate::record::record_key;
use crate::{Destination, Error, ErrorKind, Stored, list};

pub(crate) const DAY_MS: u64 = 86_400_000;

/// Which scheduled backups to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Keep this many of the newest backups.
    pub keep_last: usize,
    /// Also keep the first backup of each of this many of the last UTC days that have one.
    pub keep_daily: usize,
}

impl Retention {
    /// Returns the backups to delete now that `newest` is complete, oldest first. Manual backups,
    /// those of other clusters, and those dated after `newest` are neither counted nor returned.
    pub fn expired<'a>(&self, backups: &'a [Stored], newest: &Stored) -> Vec<&'a Stored> {
        let mut series: Vec<_> = backups
            .iter()
            .filter(|backup| {
                let is_own = backup.record.scheduled && backup.cluster() == newest.cluster();
                is_own && backup.order() <= newest.order()
            })
            .collect();
        series.sort_by(|a, b| a.order().cmp(&b.order()));

        // If the new backup has vanished, nothing replaces the old ones.
        if series.last() != Some(&newest) {
            return Vec::new();
        }

        let days = series.chunk_by(|a, b| a.taken_ms() / DAY_MS == b.taken_ms() / DAY_MS);
        let daily = days.rev().take(self.keep_daily).filter_map(|day| day.first().copied());
        let daily: BTreeSet<_> = daily.map(Stored::name).collect();

        series.truncate(series.len().saturating_sub(self.keep_last.max(1)));
        series.retain(|backup| !daily.contains(backup.name()));
        series
    }

    /// Returns the time of the oldest backup of `keep_last`. The log must restore all later ones.
    pub async fn horizon_ms(&self, to: &dyn Destination, newest: &Stored) -> Result<u64, Error> {
        let backups = list(to, Some(newest.cluster())).await?.backups;
        let counts = |backup: &&Stored| backup.record.scheduled && backup.order() <= newest.order();
        let last = backups.iter().rev().filter(counts).take(self.keep_last.max(1));
        Ok(last.map(Stored::taken_ms).min().unwrap_or(0))
    }

    /// Deletes the expired backups of the cluster, and leftovers that are over a day older than
    /// `newest`. Returns the number of complete backups that remain.
    pub async fn apply(&self, to: &dyn Destination, newest: &Stored) -> Result<usize, Error> {
        let listing = list(to, Some(newest.cluster())).await?;
        let expired = self.expired(&listing.backups, newest);
        let mut result = Ok(listing.backups.len() - expired.len());
        for backup in expired {
            match delete_backup(to, &backup.key).await {
                // One locked file must not make all later ones pile up.
                Err(error) if error.kind() == ErrorKind::Denied => result = result.and(Err(error)),
                deleted => deleted?,
            }
        }
        for leftover in &listing.leftovers {
            if newest.taken_ms().saturating_sub(leftover.modified_ms) > DAY_MS {
                delete(to, &leftover.key).await?;
                let file = to.location().join(&leftover.key);
                tracing::info!(%file, "deleted a leftover of an unfinished backup");
            }
        }
        result
    }
}

/// Deletes the record last, because a backup without one would stay forever.
async fn delete_backup(to: &dyn Destination, key: &str) -> Result<(), Error> {
    delete(to, key).await?;
    tracing::info!(file = %to.location().join(key), "deleted an expired backup");
    delete(to, &record_key(key)).await
}

pub(crate) async fn delete(to: &dyn Destination, key: &str) -> Result<(), Error> {
    step("delete", to, key, to.delete(key)).await
}
