//! Reads the keys and leases of an etcd store from a snapshot, or from a member's `db` file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use backup::etcd::{Snapshot, SnapshotError};
use cli::progress::Progress;
use client::LeaseId;
use client::load::Row;
use tokio::time::timeout;

use super::inventory::check_lease_count;
use super::server::{changed, row};
use crate::commands::import::source::Source;
use crate::error::{CommandError, usage};
use crate::runtime::blocking;

/// How much is read from the file at a time.
const PAGE_BYTES: usize = 4 << 20;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// A verified file.
pub(super) struct SnapshotFile {
    name: String,
    file: Arc<File>,
    index: Snapshot,
}

/// One pass over its keys.
pub(super) struct SnapshotPages {
    source: Arc<SnapshotFile>,
    returned: usize,
}

/// Counts the bytes that are read from a file.
struct Metered<'m> {
    file: &'m File,
    bytes: &'m AtomicU64,
}

impl SnapshotFile {
    pub(super) async fn open(
        source: Source,
        flags: &super::EtcdFlags,
        progress: &mut Progress,
    ) -> Result<Self, CommandError> {
        let name = source.name().to_owned();
        let read_bytes = Arc::new(AtomicU64::new(0));
        let bytes = Arc::clone(&read_bytes);
        let mut opening = pin!(read(&name, move || {
            let file = source.into_plain_file()?;
            Ok((Snapshot::open(Metered { file: &file, bytes: &bytes })?, file))
        }));

        let (index, file) = loop {
            if let Ok(opened) = timeout(PROGRESS_INTERVAL, &mut opening).await {
                break opened?;
            }
            progress.count(|| match read_bytes.load(Ordering::Relaxed) {
                0 => format!("copying {name} to a temporary file"),
                bytes => format!("verifying {name}: read {} MiB", bytes >> 20),
            });
        };

        if !flags.skip_hash_check {
            index
                .require_digest(&name)
                .map_err(|why| crate::error::usage(why, "nothing was written"))?;
        }
        check_lease_count(index.leases.len())?;
        for warning in index.warnings(&name) {
            progress.note(&format!("warning: {warning}"));
        }

        Ok(Self { name: name.clone(), file, index })
    }

    /// The leases, with the TTLs that they were granted.
    pub(super) fn leases(&self) -> &BTreeMap<LeaseId, Duration> {
        &self.index.leases
    }

    pub(super) fn has_auth(&self) -> bool {
        self.index.has_auth
    }

    pub(super) fn pages(self: &Arc<Self>) -> SnapshotPages {
        SnapshotPages { source: Arc::clone(self), returned: 0 }
    }
}

impl SnapshotPages {
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Row>>, CommandError> {
        let source = Arc::clone(&self.source);
        let skip = self.returned;
        let read_page = move || source.index.read_page(&*source.file, skip, PAGE_BYTES);
        let page = read(&self.source.name, read_page).await?;
        self.returned += page.len();
        Ok((!page.is_empty()).then(|| page.into_iter().map(row).collect()))
    }

    pub(super) fn revision(&self) -> u64 {
        self.source.index.revision
    }
}

/// Reads from the file `name` on another thread, and explains a failure.
async fn read<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> Result<T, SnapshotError> + Send + 'static,
) -> Result<T, CommandError> {
    let result = blocking(move || Ok(work())).await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| match error {
        SnapshotError::Io(error) => usage(
            format!("cannot read {name}: {error}"),
            "check the file; if it is compressed or a pipe, $TMPDIR needs space for a copy",
        ),
        SnapshotError::Damaged(how) | SnapshotError::OverLimit(how) => usage(
            format!("the etcd snapshot {name} is damaged: {how}"),
            "use another copy, or take a new one with `etcdctl snapshot save`",
        ),
        SnapshotError::Changed => CommandError {
            hint: "stop that etcd, or import a file from `etcdctl snapshot save`".to_owned(),
            ..changed(&format!("an etcd is writing to {name}"))
        },
    })
}

impl Read for Metered<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        self.bytes.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

impl Seek for Metered<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}
