//! Reports edits of the configuration file that the running node does not apply.

use std::collections::BTreeSet;

use api::status::ConfigEdits;
use tokio::sync::watch;

use crate::config::setting::{self, Setting};
use crate::config::{Merged, Problems, check};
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
    let read = move || text::read(&file).map_err(|error| error.to_string());

    let on_change = |text: Result<String, String>| {
        let changed = text.and_then(|text| compare(&running, text).map_err(|all| all.to_string()));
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
    match reload::poll(String::new(), Debounce::On, read, on_change).await {}
}

/// Returns the settings that this text changes, or the problems that a start would report.
fn compare(running: &Merged, text: String) -> Result<Vec<&'static Setting>, Problems> {
    let edited = running.with_file(text)?;
    let is_changed = |setting: &&Setting| running.value(setting) != edited.value(setting);
    let mut changed: Vec<_> = setting::ALL.iter().filter(is_changed).collect();
    if !changed.is_empty() {
        check::config(&edited)?;
    }

    // The node follows its seeds by itself.
    changed.retain(|setting| **setting != setting::PEER_SEEDS);
    Ok(changed)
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
