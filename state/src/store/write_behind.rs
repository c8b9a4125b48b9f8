//! Writes dirty pages to the disk gradually.
//!
//! A commit leaves its pages in the page cache. By default, the kernel writes many seconds of
//! changes at once, and every sync of the log on that disk has to wait for them. So a thread
//! repeatedly walks the data file of a large state, and starts the writeback of one range at a
//! time.
//!
//! Nothing waits for these writes, and they do not make the state durable. The log is what survives
//! a machine crash, and the state is synced when it is closed.
//!
//! # Limits
//!
//! Only files of at least [`BYTES_MIN`] are walked. A smaller state changes the same pages over and
//! over, so walking it would write much more, and the kernel can write it all quickly.

use std::fs::File;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::{Duration, SystemTime};

use api::GroupId;
use disk::fault::OrFault;
use disk::{Fault, bulk};

use crate::files::folder::Folder;

/// How long one walk takes, and so how long a page stays dirty.
const ROUND: Duration = Duration::from_secs(4);

/// The number of steps in a walk. At 1,000 puts per second, a step finds a handful of dirty pages.
const STEPS: u32 = 400;

const BYTES_MIN: u64 = 256 << 20;

/// The thread ends when this is dropped.
pub(super) type Handle = SyncSender<()>;

/// Starts the thread that walks the state's data file.
pub(super) fn begin(folder: &Folder, group: GroupId) -> Result<Handle, Fault> {
    let (walking, end) = mpsc::sync_channel(0);
    let walk = Walk { path: folder.data(), changed: None, end };
    let thread = thread::Builder::new().name(format!("behind-{group}"));
    thread.spawn(move || walk.run()).or_fault("start write-behind thread", folder.path())?;
    Ok(walking)
}

struct Walk {
    path: PathBuf,
    /// The file's modification time at the start of the last round.
    changed: Option<SystemTime>,
    end: Receiver<()>,
}

impl Walk {
    fn run(mut self) {
        while self.round().is_some() {}
    }

    /// Walks the file once. Returns `None` if the thread should end.
    fn round(&mut self) -> Option<()> {
        // A snapshot install may replace the file, so each round reopens it.
        let Some((file, bytes)) = self.large_and_changed() else { return self.pause(ROUND) };
        for (from, bytes) in steps(bytes) {
            bulk::start_writeback(&file, from, bytes);
            self.pause(ROUND / STEPS)?;
        }
        Some(())
    }

    fn large_and_changed(&mut self) -> Option<(File, u64)> {
        let file = File::open(&self.path).ok()?;
        let about = file.metadata().ok()?;
        let changed = about.modified().ok();
        let is_due = about.len() >= BYTES_MIN && changed != self.changed;
        self.changed = changed;
        is_due.then_some((file, about.len()))
    }

    fn pause(&self, time: Duration) -> Option<()> {
        (self.end.recv_timeout(time) == Err(RecvTimeoutError::Timeout)).then_some(())
    }
}

/// Splits a file into ranges, each given by its offset and length.
fn steps(bytes: u64) -> impl Iterator<Item = (u64, u64)> {
    let step = bytes.div_ceil(STEPS.into());
    (0..bytes)
        .step_by(usize::try_from(step).expect("a step's length fits a usize"))
        .map(move |from| (from, step))
}

#[cfg(test)]
mod tests {
    use disk::environment::DATA_FILE;

    use super::*;

    #[test]
    fn a_round_leaves_no_part_of_the_file_out() {
        for bytes in [BYTES_MIN, BYTES_MIN + 1, 3 * BYTES_MIN - 1] {
            let mut past = 0;
            for (from, length) in steps(bytes) {
                assert_eq!(from, past);
                past = from + length;
            }
            assert!(past >= bytes);
            assert!(steps(bytes).count() <= STEPS as usize);
        }
    }

    #[test]
    fn only_large_files_that_changed_are_walked_over() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(DATA_FILE);
        let (walking, end) = mpsc::sync_channel(0);
        let mut walk = Walk { path: path.clone(), changed: None, end };
        assert!(walk.large_and_changed().is_none(), "it is not there");
        let file = File::create(&path).unwrap();
        file.set_len(BYTES_MIN - 1).unwrap();
        assert!(walk.large_and_changed().is_none());
        file.set_len(BYTES_MIN).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(walk.large_and_changed().map(|(_, bytes)| bytes), Some(BYTES_MIN));
        assert!(walk.large_and_changed().is_none(), "nothing has changed since");
        drop(walking);
        assert_eq!(walk.round(), None);
    }
}
