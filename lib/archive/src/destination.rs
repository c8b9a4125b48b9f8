//! The interface of the storage that holds backups, and the timeout of its operations.

use std::fmt::Debug;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout_at};

use crate::{Error, ErrorKind, Location};

/// An operation on a destination fails after this long without progress.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// It fails after this long in any case, because a store could send white space forever.
const STEP_TIME_MAX: Duration = Duration::from_hours(2);

/// The size of the pieces in which files are read.
pub(crate) const CHUNK_BYTES: u64 = 8 << 20;

/// A record or a policy has about 400 bytes. Later releases may add fields.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// A download that has begun outlasts an outage of this many times [`RESUME_PAUSE`].
const RESUMES_MAX: u32 = 10;
const RESUME_PAUSE: Duration = Duration::from_secs(3);

/// Storage for files. A key is a name, after the names of any folders and a `/` each.
///
/// Errors give only the cause, and operations may hang: callers add the location and a timeout.
#[async_trait]
pub trait Destination: Send + Sync + Debug {
    /// Returns where the files are.
    fn location(&self) -> Location;

    /// Lists a folder, or the top level for `""`. A missing folder is empty, but a missing
    /// destination is an error.
    async fn list(&self, folder: &str) -> Result<Folder, Error>;

    /// Starts to write a file.
    async fn create(&self, key: &str) -> Result<Box<dyn Upload>, Error>;

    /// Reads a piece of a file. The offset must be 0 or less than the file's size.
    async fn read(&self, key: &str, offset: u64) -> Result<Chunk, Error>;

    /// Deletes a file if it exists.
    async fn delete(&self, key: &str) -> Result<(), Error>;

    /// Deletes an empty folder, if the destination has such a thing.
    async fn delete_folder(&self, _folder: &str) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the destination's free space if one of these local directories shares it.
    async fn free_bytes_shared_with(&self, _directories: &[PathBuf]) -> Result<Option<u64>, Error> {
        Ok(None)
    }

    /// Returns until when bytes are known to have moved, if the destination can see that within
    /// an operation.
    fn active_until(&self) -> Option<Instant> {
        None
    }

    /// Returns why the last attempt to connect has failed, unless bytes have moved since.
    fn dial_error(&self) -> Option<String> {
        None
    }

    /// Whether compression and hashing may run on other threads. A simulation has only one.
    fn allows_threads(&self) -> bool {
        true
    }
}

/// A file that is being written. Dropping it before the commit aborts it in the background.
#[async_trait]
pub trait Upload: Send {
    /// Appends bytes. After an error, the upload can only be aborted.
    async fn write(&mut self, bytes: Bytes) -> Result<(), Error>;

    /// Makes the file durable, and atomically gives it its name.
    async fn commit(&mut self) -> Result<(), Error>;

    /// Tries to free the space of an uncommitted file.
    async fn abort(&mut self);
}

/// The direct children of a folder, in any order.
#[derive(Clone, Debug, Default)]
pub struct Folder {
    /// The files.
    pub files: Vec<FileInfo>,
    /// The names of the folders.
    pub folders: Vec<String>,
}

/// A file in a [`Folder`].
#[derive(Clone, Debug)]
pub struct FileInfo {
    /// The name, without the folder.
    pub name: String,
    /// The size.
    pub bytes: u64,
    /// The time of the last write, in milliseconds since 1970.
    pub modified_ms: u64,
}

/// A piece of a file.
#[derive(Clone, Debug)]
pub struct Chunk {
    /// The content, which is empty only at the end of the file.
    pub bytes: Bytes,
    /// The size of the whole file.
    pub file_bytes: u64,
}

/// Runs one operation on the file or folder `key`, for as long as it makes progress. Adds the
/// action and the location to its error.
pub(crate) async fn step<T>(
    action: &str,
    on: &dyn Destination,
    key: &str,
    operation: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    step_within(STALL_TIMEOUT, action, on, key, operation).await
}

/// Like [`step`], for an operation that fails after `stall_max` without progress.
pub(crate) async fn step_within<T>(
    stall_max: Duration,
    action: &str,
    on: &dyn Destination,
    key: &str,
    operation: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let started = Instant::now();
    let deadline = || {
        let active_until = on.active_until().unwrap_or(started);
        active_until.clamp(started, started + STEP_TIME_MAX) + stall_max
    };

    let mut operation = pin!(operation);
    let result = loop {
        match timeout_at(deadline(), &mut operation).await {
            Ok(result) => break result,
            Err(_) if Instant::now() < deadline() => {}
            Err(_) => {
                let cause = on.dial_error().map(|error| format!(": {error}")).unwrap_or_default();
                let message = format!("no progress for {} s{cause}", stall_max.as_secs());
                break Err(Error::new(ErrorKind::Stalled, message));
            }
        }
    };
    result.map_err(|error| error.during(action, on.location().join(key)))
}

/// Returns the free space that a destination shares with one of these local directories.
pub async fn shared_free_bytes(
    to: &dyn Destination,
    directories: &[PathBuf],
) -> Result<Option<u64>, Error> {
    step("measure", to, "", to.free_bytes_shared_with(directories)).await
}

/// Joins two parts of a key, of which either may be empty.
pub(crate) fn join_key(folder: &str, name: &str) -> String {
    let separator = if folder.is_empty() || name.is_empty() { "" } else { "/" };
    format!("{folder}{separator}{name}")
}

/// Reads a whole record or policy.
pub(crate) async fn read_small(from: &dyn Destination, key: &str) -> Result<Vec<u8>, Error> {
    let mut download = Download::new(from, key);
    let mut content = Vec::new();
    while let Some(bytes) = download.next().await? {
        if content.len() + bytes.len() > SMALL_BYTES_MAX {
            return Err(Error::new(ErrorKind::Damaged, format!("{key} is too large")));
        }
        content.extend_from_slice(&bytes);
    }
    Ok(content)
}

/// Reads a file with one request for each chunk, so that no connection has to last for long.
pub(crate) struct Download<'a> {
    pub(crate) from: &'a dyn Destination,
    pub(crate) key: &'a str,
    offset: u64,
    is_done: bool,
    pub(crate) stall_max: Duration,
}

impl<'a> Download<'a> {
    pub(crate) fn new(from: &'a dyn Destination, key: &'a str) -> Self {
        Self { from, key, offset: 0, is_done: false, stall_max: STALL_TIMEOUT }
    }

    /// Returns the next bytes, or `None` at the end of the file.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.is_done {
            return Ok(None);
        }
        let Chunk { bytes, file_bytes } = self.read().await?;
        self.offset += bytes.len() as u64;
        self.is_done = self.offset >= file_bytes;
        Ok((!bytes.is_empty()).then_some(bytes))
    }

    async fn read(&self) -> Result<Chunk, Error> {
        let mut resumes = if self.offset == 0 { 0 } else { RESUMES_MAX };
        loop {
            let read = self.from.read(self.key, self.offset);
            match step_within(self.stall_max, "read", self.from, self.key, read).await {
                Err(error) if error.kind() == ErrorKind::Io && resumes > 0 => resumes -= 1,
                result => return result,
            }
            sleep(RESUME_PAUSE).await;
        }
    }
}
