//! A spool in an unlinked file, to which the view is copied at the speed of the disk.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use api::backup::LAST_FRAME;
use disk::bulk::SyncPacer;
use raft::transport::peers::MESSAGE_BYTES_MAX;
use state::Store;

use super::frames::{Chunk, Encoder, READ_BYTES};

/// How long a read waits for frames that are not written yet.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The end of the complete frames in the file, or the error that stopped the copy.
type Written = Result<u64, String>;

/// Dropping the spool stops its copy and frees its file.
pub(super) struct FileSpool {
    /// The offset of its first frame. The file has a hole before it.
    pub(super) start: u64,
    file: Arc<File>,
    written: watch::Receiver<Written>,
}

impl FileSpool {
    /// Starts to copy a view of `store` into `file`, from the offset `start`.
    pub(super) fn new(file: File, start: u64, store: Store, encoder: Box<dyn Encoder>) -> Self {
        let file = Arc::new(file);
        let (progress, written) = watch::channel(Ok(start));
        let weak = Arc::downgrade(&file);
        tokio::spawn(disk::blocking::run(move || {
            if let Err(why) = copy(encoder, &store, &weak, start, &progress) {
                progress.send_modify(|written| *written = Err(why));
            }
        }));
        Self { start, file, written }
    }

    /// Reads the frames from `offset`. There are none if they are not written yet.
    pub(super) async fn read(&self, offset: u64) -> Result<Chunk, String> {
        let mut written = self.written.clone();
        let more = written.wait_for(|written| !written.as_ref().is_ok_and(|end| *end <= offset));
        drop(timeout(READ_TIMEOUT, more).await);
        let end = written.borrow().clone()?;
        let file = Arc::clone(&self.file);
        let read = disk::blocking::run(move || read_frames(&file, offset, end)).await;
        read.map_err(|panic| panic.to_string())?.map_err(|error| error.to_string())
    }
}

/// Creates a file and removes its name, so that its space is freed even after a crash.
pub(super) async fn create(path: PathBuf) -> io::Result<File> {
    let created = disk::blocking::run(move || {
        let file =
            File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        fs::remove_file(path).map(|()| file)
    });
    created.await?
}

fn copy(
    mut encoder: Box<dyn Encoder>,
    store: &Store,
    file: &Weak<File>,
    mut end: u64,
    progress: &watch::Sender<Written>,
) -> Result<(), String> {
    let mut pacer = SyncPacer::default();
    loop {
        let chunk = encoder.next_chunk(store)?;
        let file = file.upgrade().filter(|_| store.data_file().is_some());
        let file = file.ok_or("the replica was closed")?;
        file.write_all_at(&chunk.frames, end).map_err(|error| error.to_string())?;
        end += chunk.frames.len() as u64;
        progress.send_modify(|written| *written = Ok(end));
        if chunk.is_last {
            return Ok(());
        }

        // The file need not be durable, but one large write-back would stall the log's syncs.
        if pacer.add(chunk.frames.len()) {
            file.sync_data().map_err(|error| error.to_string())?;
        }
    }
}

fn read_frames(file: &File, mut offset: u64, end: u64) -> io::Result<Chunk> {
    let mut frames = Vec::new();
    let mut is_last = false;
    while offset < end && frames.len() < READ_BYTES {
        let mut length = [0; 4];
        file.read_exact_at(&mut length, offset)?;
        is_last = length == LAST_FRAME;
        let bytes = length.len() + u32::from_be_bytes(length) as usize;
        if bytes > MESSAGE_BYTES_MAX {
            return Err(io::Error::other("no frame begins at this offset"));
        }
        let start = frames.len();
        frames.resize(start + bytes, 0);
        file.read_exact_at(frames.split_at_mut(start).1, offset)?;
        offset += bytes as u64;
    }
    Ok(Chunk { frames: frames.into(), is_last })
}
