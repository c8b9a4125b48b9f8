//! Reports edits of the configuration file that the running node does not apply.

use std::collections::BTreeSet;
use std::fs;

use api::status::ConfigEdits;
use tokio::sync::watch;

use crate::config::Merged;
use crate::config::setting::{self, Setting};
use crate::reload::{self, Debounce};

/// A restart would not apply these either.
const BOOTSTRAP_ONLY: [Setting; 3] =
    [setting::CLUSTER_GROUPS, setting::CLUSTER_REPLICAS, setting::CLUSTER_REPLACE_AFTER];

/// Polls the file until the process exits, and logs and publishes how it differs from `running`.
pub(super) async fn follow(running: Merged, edits: watch::Sender<ConfigEdits>) {
    // A configuration that came through a pipe cannot be read twice.
    let Some(file) = running.file().filter(|file| file.is_file()).map(ToOwned::to_owned) else {
        return;
    };
    let read = move || {
        let text = fs::read_to_string(&file).map_err(|error| error.to_string())?;
        let mut changed = running.changed_by(text).map_err(|problems| problems.to_string())?;
        changed.retain(|setting| **setting != setting::PEER_SEEDS);
        Ok(changed)
    };

    let on_change = |changed: Result<Vec<&Setting>, String>| {
        let mut new = ConfigEdits::default();
        match changed {
            Ok(changed) => new.needs_restart = log(&changed),
            Err(error) => {
                tracing::warn!(error, "the configuration file is invalid; a restart would fail");
                new.is_invalid = true;
            }
        }
        edits.send_replace(new);
    };
    match reload::poll(Vec::new(), Debounce::On, read, on_change).await {}
}

/// Logs each change, and returns the names of those that a restart applies.
fn log(changed: &[&Setting]) -> BTreeSet<String> {
    let mut needs_restart = BTreeSet::new();
    for setting in changed {
        let name = setting.name();
        if BOOTSTRAP_ONLY.contains(setting) {
            tracing::warn!("{name} has changed, but applies only to a new or restored cluster");
        } else {
            tracing::warn!("{name} has changed; restart the node to apply it");
            needs_restart.insert(name);
        }
    }
    needs_restart
}
