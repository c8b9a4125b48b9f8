//! Seeds: takes up changed seeds while the node runs.

use std::time::Duration;

use crate::config::seeds::{SeedSources, Seeds};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Polls the files for as long as the process lives, and gives changed seeds to `take`.
pub(super) async fn follow(sources: SeedSources, first: Seeds, take: impl Fn(Seeds)) {
    let mut handled = Ok(first);
    let mut previous = handled.clone();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // A disk that stands still must not hold up the node's other tasks.
        let sources = sources.clone();
        let Ok(read) = disk::blocking::run(move || sources.read()).await else { return };
        let read = read.map_err(|problems| problems.to_string());
        // Only what was read twice counts: half of a file that is being written may be valid.
        if read == previous && read != handled {
            match &read {
                Ok(seeds) => {
                    tracing::info!(?seeds, "new seeds are in use");
                    take(seeds.clone());
                }
                Err(error) => tracing::warn!(error, "new seeds cannot be used, the old ones stay"),
            }
            handled.clone_from(&read);
        }
        previous = read;
    }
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
            tokio::time::sleep(5 * POLL_INTERVAL).await;
            assert_eq!(taken.try_iter().flat_map(Seeds::into_keys).collect::<String>(), names);
        }
    }
}
