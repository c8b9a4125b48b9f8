//! Compares the bytes that the page check reads with those on the device.
//!
//! The check passes only bytes that its transaction needs. No writer changes those, so a difference
//! in them is damage. It is reported after the check, so that it also says that the structure in
//! the page cache is intact.

use std::cell::OnceCell;
use std::fs::File;
use std::io;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::damage::Damage;
use super::meta::Metas;
use super::sweep::Sweep;
use crate::device::DeviceFile;
use crate::read;

/// No transaction protects the meta pages, so they must differ in this many reads.
const META_READS: u32 = 3;

/// The pause between those reads, in which a write that is under way can finish.
const META_PAUSE: Duration = Duration::from_millis(50);

/// The comparison that accompanies one page check.
pub(super) struct Comparison<'s> {
    device: DeviceFile,
    sweep: &'s Sweep,
    /// The first difference.
    mismatch: OnceCell<String>,
}

impl<'s> Comparison<'s> {
    /// Begins to compare `file` where `sweep` suspects it. Returns `None` if the file system has no
    /// direct I/O, or if `path` names a replacement by now.
    pub(super) fn begin(file: &File, path: &Path, sweep: &'s Sweep) -> io::Result<Option<Self>> {
        let device = DeviceFile::open(path)?;
        let is_possible = device.is_direct() && device.is_same(file)?;
        Ok(is_possible.then_some(Self { device, sweep, mismatch: OnceCell::new() }))
    }

    /// Compares the `cached` bytes at `offset` with the device.
    pub(super) fn compare(&self, offset: u64, cached: &[u8]) -> io::Result<()> {
        if self.mismatch.get().is_some() || !self.sweep.suspects(offset, cached.len()) {
            return Ok(());
        }

        let what = match self.device.read_at(offset, cached.len()) {
            Ok(stored) if stored == cached => return Ok(()),
            Ok(_) => "the disk differs from the page cache".to_owned(),
            Err(error) if read::is_unreadable(&error) => error.to_string(),
            Err(error) => return Err(error),
        };
        self.mismatch.get_or_init(|| format!("{} bytes at offset {offset}: {what}", cached.len()));
        Ok(())
    }

    /// Compares the meta pages of `file`, and returns the first difference of the whole check.
    pub(super) fn finish(mut self, file: &File) -> Result<(), Damage> {
        if let Some(what) = self.mismatch.take() {
            return Err(Damage::Mismatch(what));
        }

        // A commit that changes the meta pages meanwhile also rewrites them on the device.
        let Ok(cached) = Metas::read(file) else { return Ok(()) };
        for _ in 0..META_READS {
            match Metas::read_with(|into, offset| self.device.read_exact_at(into, offset)) {
                Ok(stored) if stored == cached => return Ok(()),
                Err(Damage::Io(error)) if !read::is_unreadable(&error) => {
                    return Err(Damage::Io(error));
                }
                Ok(_) | Err(_) => {}
            }
            thread::sleep(META_PAUSE);
            if !Metas::read(file).is_ok_and(|again| again == cached) {
                return Ok(());
            }
        }
        Err(Damage::Mismatch("meta pages: the disk differs from the page cache".to_owned()))
    }
}
