//! Reloads the seeds while the node runs.

use crate::config::seeds::{SeedSources, Seeds};
use crate::reload::{self, Debounce};

/// Polls the files until the process exits, and passes changed seeds to `take`.
pub(super) async fn follow(sources: SeedSources, first: Seeds, take: impl Fn(Seeds)) {
    let read = move || sources.read().map_err(|problems| problems.to_string());
    let on_change = move |result: Result<Seeds, String>| match result {
        Ok(seeds) => {
            tracing::info!(?seeds, "new seeds are in use");
            take(seeds);
        }
        Err(error) => tracing::warn!(error, "cannot load the new seeds; keeping the old ones"),
    };
    match reload::poll(first, Debounce::On, read, on_change).await {}
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::mpsc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn changes_of_either_file_are_taken_up_once_and_broken_ones_never() {
        let dir = tempfile::tempdir().unwrap();
        let [config, file] = ["node.toml", "seeds"].map(|name| dir.path().join(name));
        fs::write(&config, "[peer]\nseeds = ['a=h:1']").unwrap();
        fs::write(&file, "").unwrap();
        let sources = SeedSources {
            name: "a".to_owned(),
            listed_in: Some(config.clone()),
            file: Some(file.clone()),
            ..SeedSources::default()
        };
        let (first, (sender, taken)) = (sources.read().unwrap(), mpsc::sync_channel(8));
        tokio::spawn(follow(sources, first, move |seeds| sender.send(seeds).unwrap()));
        for (path, text, names) in [
            (&file, "b=h:2", "ab"),
            (&file, "b=h:2\nc", ""),
            (&file, "c=h:3", "ac"),
            (&config, "[peer", ""),
            (&config, "[peer]\nseeds = ['a=h:1', 'd=h:4']", "acd"),
        ] {
            fs::write(path, text).unwrap();
            tokio::time::sleep(5 * reload::POLL_INTERVAL).await;
            assert_eq!(taken.try_iter().flat_map(Seeds::into_keys).collect::<String>(), names);
        }
    }
}
