//! A destination in a local or mounted directory.
//!
//! A call on a network mount can hang forever. Each operation therefore runs on a detached thread:
//! on the runtime's blocking pool, it would take a thread from clients, and delay the shutdown.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::{Semaphore, oneshot};

use crate::destination::CHUNK_BYTES;
use crate::draft::sync_directory;
use crate::{Chunk, Destination, Draft, Error, FileInfo, Folder, Location, Upload};

/// An upload syncs after this many bytes. One large sync at the end could exceed the stall
/// timeout, and would delay a log on the same disk.
const SYNC_BYTES: usize = 8 << 20;

/// Subvolumes of btrfs and ZFS are different devices with the same free space. It may change by
/// this much between two measurements.
const POOL_SLACK_BYTES: u64 = 1 << 20;

/// Bounds the threads that retries can leave behind on a hung mount.
static THREADS: Semaphore = Semaphore::const_new(32);

/// A directory that must exist. It is never created, because its volume may just not be mounted.
#[derive(Debug)]
pub(crate) struct Directory(pub(crate) PathBuf);

struct FileUpload {
    /// `None` while a thread has the draft, and after the upload has ended.
    draft: Option<Draft>,
    path: PathBuf,
    unsynced_bytes: usize,
}

#[async_trait]
impl Destination for Directory {
    fn location(&self) -> Location {
        Location::Path(self.0.clone())
    }

    async fn list(&self, folder: &str) -> Result<Folder, Error> {
        let root = self.0.clone();
        let path = root.join(folder);
        detached(move || match read_folder(&path) {
            Err(error) if is_missing(&error) && root.is_dir() => Ok(Folder::default()),
            result => result,
        })
        .await
    }

    async fn create(&self, key: &str) -> Result<Box<dyn Upload>, Error> {
        let root = self.0.clone();
        let path = root.join(key);
        let upload = detached(move || {
            let folder = path.parent().unwrap_or(&root);
            create_folders(&root, folder)?;
            let draft = Some(Draft::create(folder)?);
            Ok(FileUpload { draft, path, unsynced_bytes: 0 })
        });
        Ok(Box::new(upload.await?))
    }

    async fn read(&self, key: &str, offset: u64) -> Result<Chunk, Error> {
        let path = self.0.join(key);
        detached(move || {
            let mut file = File::open(path)?;
            let file_bytes = file.metadata()?.len();
            let mut bytes = Vec::new();
            file.seek(SeekFrom::Start(offset))?;
            file.take(CHUNK_BYTES).read_to_end(&mut bytes)?;
            Ok(Chunk { bytes: bytes.into(), file_bytes })
        })
        .await
    }

    async fn delete(&self, key: &str) -> Result<(), Error> {
        let path = self.0.join(key);
        detached(move || match fs::remove_file(path) {
            Err(error) if is_missing(&error) => Ok(()),
            result => result,
        })
        .await
    }

    async fn delete_folder(&self, folder: &str) -> Result<(), Error> {
        let path = self.0.join(folder);
        detached(move || fs::remove_dir(path)).await
    }

    async fn free_bytes_shared_with(&self, directories: &[PathBuf]) -> Result<Option<u64>, Error> {
        let root = self.0.clone();
        let others = directories.to_owned();
        detached(move || {
            // Some network file systems cannot tell, but a node's own can.
            let Ok(free) = free_bytes(&root) else { return Ok(None) };
            let device = root.metadata()?.dev();
            for other in others {
                if other.metadata()?.dev() == device
                    || free.abs_diff(free_bytes(&other)?) <= POOL_SLACK_BYTES
                {
                    return Ok(Some(free));
                }
            }
            Ok(None)
        })
        .await
    }
}

impl FileUpload {
    /// Moves the draft into an upload that a thread can own.
    fn take(&mut self) -> Self {
        Self { draft: self.draft.take(), path: self.path.clone(), ..*self }
    }

    fn take_draft(&mut self) -> io::Result<Draft> {
        self.draft.take().ok_or_else(|| io::Error::other("the upload has already ended"))
    }

    fn append(mut self, bytes: &[u8]) -> io::Result<Self> {
        let draft = self.take_draft()?;
        draft.file().write_all(bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SYNC_BYTES {
            draft.file().sync_data()?;
            self.unsynced_bytes = 0;
        }
        self.draft = Some(draft);
        Ok(self)
    }
}

#[async_trait]
impl Upload for FileUpload {
    async fn write(&mut self, bytes: Bytes) -> Result<(), Error> {
        let upload = self.take();
        *self = detached(move || upload.append(&bytes)).await?;
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), Error> {
        let mut upload = self.take();
        detached(move || upload.take_draft()?.keep(&upload.path)).await
    }

    async fn abort(&mut self) {
        let mut upload = self.take();
        let _already_ended = detached(move || upload.take_draft().map(drop)).await;
    }
}

impl Drop for FileUpload {
    fn drop(&mut self) {
        if let Some(draft) = self.draft.take() {
            let _else_dropped_here = thread::Builder::new().spawn(move || drop(draft));
        }
    }
}

async fn detached<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let permit = THREADS.acquire().await.expect("the semaphore is never closed");
    let (sender, result) = oneshot::channel();
    thread::Builder::new().name("backup-file".to_owned()).spawn(move || {
        let _cancelled = sender.send(work());
        drop(permit);
    })?;
    Ok(result.await.map_err(io::Error::other)??)
}

/// Durably creates `folder` and its parents within `root`, which must exist.
fn create_folders(root: &Path, folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| folder != root) else { return Ok(()) };
    create_folders(root, parent)?;

    let opened_parent = File::open(parent)?;
    match fs::create_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        result => result?,
    }
    sync_directory(&opened_parent)
}

fn read_folder(path: &Path) -> io::Result<Folder> {
    let mut folder = Folder::default();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        let metadata = match fs::metadata(entry.path()).or_else(|_| entry.metadata()) {
            // Another node has just renamed or deleted the file.
            Err(error) if is_missing(&error) => continue,
            result => result?,
        };
        if metadata.is_dir() {
            folder.folders.push(name);
        } else if metadata.is_file() {
            let modified_ms = u64::try_from(metadata.mtime()).unwrap_or(0).saturating_mul(1_000);
            folder.files.push(FileInfo { name, bytes: metadata.len(), modified_ms });
        }
    }
    Ok(folder)
}

fn free_bytes(path: &Path) -> io::Result<u64> {
    let space = nix::sys::statvfs::statvfs(path)?;
    let bytes = u128::from(space.blocks_available()) * u128::from(space.fragment_size());
    Ok(bytes.try_into().unwrap_or(u64::MAX))
}

fn is_missing(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}
