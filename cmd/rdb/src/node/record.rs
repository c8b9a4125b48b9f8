//! Records outside the data directory that a node belongs to a cluster.
//!
//! A missing mount, a mistyped path or another working directory gives a node an empty directory.
//! With a record, that node joins or restores a cluster, but never bootstraps one.
//!
//! A record is found by the node's name and the key of its CA, which do not depend on the path.
//! Only people read its text.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use certificates::Files;
use sha2::{Digest, Sha256};

use crate::config::value::Value;
use crate::config::{Config, setting};
use crate::dev::marker;

/// How often a member records itself again, because its CA may be replaced while it runs.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// What a node without a place for its records logs.
pub(super) const NO_PLACE: &str = "XDG_STATE_HOME is no writable directory outside the data, so \
    this node would not notice if its data directory went missing";

/// The length of the CA's digest in a file name.
const DIGEST_BYTES: usize = 8;

/// The place of one node's records.
#[derive(Debug)]
pub(super) struct Records {
    folder: PathBuf,
    name: String,
    data: PathBuf,
    tls: Files,
}

impl Records {
    /// Creates the folder of the records. Returns `None` if there is no place for it, as in a
    /// container whose only writable directory is that of the data.
    pub(super) fn open(config: &Config) -> Option<Self> {
        let data = config.node.data.clone();
        let folder = match marker::root_of(&data) {
            Some(root) => root.join(marker::RECORDS_FOLDER),
            None => state_home()?.join("rdb/records"),
        };
        if folder.starts_with(&data) {
            return None;
        }

        DirBuilder::new().recursive(true).mode(0o700).create(&folder).ok()?;
        Some(Self { folder, name: config.node.name.clone(), data, tls: config.peer.tls.clone() })
    }

    /// Keeps the records current from the time that the node has a cluster. Never returns.
    pub(super) async fn keep(self, node: Arc<node::Node>) {
        let cluster = node.member.wait().await.id;
        let text = format!("cluster {cluster}, with its data in {}\n", self.data.display());
        let shared = Arc::new((self, text));
        loop {
            let shared = Arc::clone(&shared);
            let _logged = tokio::task::spawn_blocking(move || shared.0.write(&shared.1)).await;
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    fn write(&self, text: &str) {
        for file in self.files() {
            if !fs::read_to_string(&file).is_ok_and(|recorded| recorded == text)
                && let Err(error) = disk::file::write_durably(&file, text.as_bytes())
            {
                tracing::warn!(%error, "cannot record this node's cluster; trying again later");
            }
        }
    }

    /// Returns one path for each trusted CA.
    fn files(&self) -> Vec<PathBuf> {
        let Ok(credentials) = self.tls.read() else { return Vec::new() };
        let file = |key: &[u8]| {
            let digest: Vec<u8> = Sha256::digest(key).into_iter().take(DIGEST_BYTES).collect();
            self.folder.join(format!("{}.{}.txt", self.name, hex::encode(digest)))
        };
        credentials.ca_keys().map(file).collect()
    }

    fn veto(&self) -> Option<String> {
        let files: Vec<_> = self.files().into_iter().filter(|file| file.exists()).collect();
        let recorded = fs::read_to_string(files.first()?).unwrap_or_default();
        let files: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
        Some(format!(
            "{} is empty, but this node belonged to {}. Check node.data_dir and its mount, and \
             restart the node, or restore a backup. For a new, empty cluster, delete {}, and \
             restart the node",
            self.data.display(),
            recorded.trim(),
            files.join(" and "),
        ))
    }
}

/// Returns why the node must not bootstrap a cluster if its data directory is empty.
pub(super) fn veto(config: &Config, records: Option<&Records>) -> Option<String> {
    if let Some(records) = records {
        return records.veto();
    }

    let given = config.settings.value(&setting::NODE_DATA_DIR);
    let is_relative = matches!(given, Some(Value::Path(path)) if path.is_relative());
    is_relative.then(|| {
        format!(
            "{} is empty, and this node cannot tell whether it ran in another working directory \
             before; set node.data_dir to an absolute path, or XDG_STATE_HOME to a writable one",
            config.node.data.display()
        )
    })
}

/// Returns the user's directory for state, as the XDG specification defines it.
fn state_home() -> Option<PathBuf> {
    let chosen = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let default = || Some(std::env::home_dir()?.join(".local/state"));
    chosen.filter(|path| path.is_absolute()).or_else(default)
}
