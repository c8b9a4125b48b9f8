//! Checks the continuous backup that the nodes have written throughout a run.
//!
//! Once the clients have stopped, its replay must lead to the rows that the cluster has.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use api::CollectionId;
use backup::Reader;
use bytes::Bytes;
use tests::binary;
use tokio::time::sleep;

use crate::context::COLLECTION;
use crate::shell;

/// How long the healed cluster may take to archive its last writes.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);
/// The time between two rounds of archiving.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The version and the value of each row, by its stored key.
type Rows = BTreeMap<Bytes, (u64, Bytes)>;

/// The destination that all nodes of a run share.
#[derive(Debug)]
pub struct Archive {
    folder: PathBuf,
}

impl Archive {
    /// Creates an empty destination below `root`.
    ///
    /// # Errors
    ///
    /// If the folder cannot be created.
    pub fn make(root: &Path) -> Result<Self, String> {
        let folder = root.join("archive");
        fs::create_dir(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        Ok(Self { folder })
    }

    /// The folder of the destination.
    pub fn folder(&self) -> String {
        self.folder.display().to_string()
    }

    /// The flags that make a node archive here.
    pub fn flags(&self) -> [String; 2] {
        [format!("--backup-to={}", self.folder()), "--backup-continuous=true".to_owned()]
    }

    /// Waits until a replay has the same rows as `backup`, which the idle cluster has taken.
    ///
    /// # Errors
    ///
    /// If the replay keeps failing, or its rows keep differing.
    pub async fn wait_until_equal(&self, backup: &[u8]) -> Result<(), String> {
        let expected = workload_rows(backup)?;
        let start = Instant::now();
        loop {
            let why = match self.replay() {
                Ok(rows) if rows == expected => return Ok(()),
                Ok(rows) => {
                    let differing =
                        expected.iter().filter(|(key, row)| rows.get(*key) != Some(row));
                    let (found, wrong) = (rows.len(), differing.count());
                    format!("it has {found} of {} rows, and {wrong} differ", expected.len())
                }
                Err(why) => why,
            };

            if start.elapsed() > CATCH_UP_TIMEOUT {
                return Err(why);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn replay(&self) -> Result<Rows, String> {
        let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
        let file = scratch.path().join("replayed.backup").display().to_string();
        let rdb = binary::path().display().to_string();
        shell::run(&[&rdb, "recover", &self.folder(), "--only-file", "--file", &file])?;

        workload_rows(&fs::read(&file).map_err(|error| format!("{file}: {error}"))?)
    }
}

/// Returns the main workload's rows in a backup. Other rows may expire in an idle cluster.
fn workload_rows(backup: &[u8]) -> Result<Rows, String> {
    let mut reader = Reader::open(backup).map_err(|error| error.to_string())?;
    let collection = reader.manifest.collections.iter().find(|it| it.name == COLLECTION);
    let id = CollectionId(collection.ok_or("the workload's collection is missing")?.id);

    let mut rows = Rows::new();
    while let Some(part) = reader.part().map_err(|error| error.to_string())? {
        for row in part.rows {
            if row.place().is_some_and(|(_, collection, _)| collection == id) {
                rows.insert(row.key, (row.version, row.value));
            }
        }
    }
    Ok(rows)
}
