//! Chooses one backup in a destination. It never guesses the cluster, and never falls back from a
//! damaged backup to an older one.

use std::collections::BTreeMap;

use api::auth::audit::time_text;

use crate::listing::folder_cluster;
use crate::{Destination, Error, ErrorKind, Listing, Location, SourceOptions, Stored, list};

pub(super) async fn choose(
    from: &dyn Destination,
    options: &SourceOptions,
) -> Result<Stored, Error> {
    let location = from.location();
    let mut listing = list(from, options.cluster).await?;
    if let Some(cluster) = options.cluster
        && listing.backups.is_empty()
        && listing.damaged.is_empty()
    {
        // The location may be the cluster's own folder.
        listing = list(from, None).await?;
        listing.backups.retain(|backup| backup.cluster() == cluster);
        listing.damaged.retain(|backup| folder_cluster(&backup.key).is_none());
        if listing.backups.is_empty() {
            let message = format!("{location} has no complete backup of cluster {cluster}");
            return Err(Error::new(ErrorKind::NotFound, message));
        }
    }
    if let Some(id) = options.resumed {
        let found = listing.backups.into_iter().find(|backup| backup.record.summary.id == id);
        return found.ok_or_else(|| {
            let message = format!(
                "{location} lacks backup {id}, whose restore has begun; to restore another one, \
                 empty the data directories of all nodes"
            );
            Error::new(ErrorKind::NotFound, message)
        });
    }
    require_one_cluster(&listing, &location)?;
    newest(&listing, &location, options.at_ms.unwrap_or(options.now_ms)).cloned()
}

fn require_one_cluster(listing: &Listing, location: &Location) -> Result<(), Error> {
    let mut clusters = BTreeMap::new();
    for cluster in listing.damaged.iter().filter_map(|backup| folder_cluster(&backup.key)) {
        clusters.insert(cluster, format!("{cluster} (damaged)"));
    }
    for backup in &listing.backups {
        let cluster = backup.cluster();
        let rows = backup.record.summary.rows;
        let time = time_text(backup.taken_ms());
        clusters.insert(cluster, format!("{cluster} ({rows} rows as of {time})"));
    }
    if clusters.len() <= 1 {
        return Ok(());
    }
    let clusters = Vec::from_iter(clusters.into_values()).join(", ");
    let message = format!("{location} has backups of several clusters: {clusters}");
    Err(Error::new(ErrorKind::Ambiguous, message))
}

fn newest<'a>(listing: &'a Listing, location: &Location, at_ms: u64) -> Result<&'a Stored, Error> {
    let chosen = listing.backups.iter().rfind(|backup| backup.taken_ms() <= at_ms);
    let since_chosen = chosen.map_or(0, |chosen| chosen.taken_ms() + 1)..=at_ms;
    let damaged = listing.damaged.iter().rfind(|backup| since_chosen.contains(&backup.taken_ms));
    if let Some(damaged) = damaged {
        let error = Error::new(ErrorKind::Damaged, &damaged.reason);
        return Err(error.during("use", location.join(&damaged.key)));
    }
    chosen.ok_or_else(|| {
        let message = match listing.backups.first() {
            Some(oldest) => format!(
                "{location} has no backup at or before {}; the oldest is from {}",
                time_text(at_ms),
                time_text(oldest.taken_ms()),
            ),
            None => format!(
                "{location} has no complete backup; one without a .json file needs its full name"
            ),
        };
        Error::new(ErrorKind::NotFound, message)
    })
}
