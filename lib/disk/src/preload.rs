//! Loads a file into the page cache, which is much faster than faulting its pages in one by one.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

const READ_BYTES: u64 = 4 << 20;

/// A smaller file is not worth a thread.
const FILE_BYTES_MIN: u64 = 16 << 20;

/// Reads the file in order while it `is_wanted`, unless that would crowd out other files.
fn load(path: &Path, is_wanted: impl Fn() -> bool) -> io::Result<()> {
    let mut file = File::open(path)?;
    let file_bytes = file.metadata()?.len();
    let limits = [platform::cgroup::memory_limit(), platform::machine::memory_bytes()];
    if limits.into_iter().flatten().any(|limit| file_bytes >= limit / 2) {
        return Ok(());
    }

    // Linux passes pages to this device without copying them, so cached ones cost almost nothing.
    let mut sink = null_device();
    while is_wanted() {
        let mut piece = (&mut file).take(READ_BYTES);
        let bytes = match &mut sink {
            Some(null) => io::copy(&mut piece, null)?,
            None => io::copy(&mut piece, &mut io::sink())?,
        };
        if bytes == 0 {
            break;
        }
    }
    Ok(())
}

fn null_device() -> Option<File> {
    let null = File::options().write(true).open("/dev/null").ok()?;
    null.metadata().ok()?.file_type().is_char_device().then_some(null)
}

/// Loads the file for as long as `work` runs, which reads it in any order and reports its errors.
pub(crate) fn during<T>(path: &Path, work: impl FnOnce() -> T) -> T {
    let is_working = AtomicBool::new(true);
    thread::scope(|scope| {
        if fs::metadata(path).is_ok_and(|file| file.len() >= FILE_BYTES_MIN) {
            let preload = || load(path, || is_working.load(Ordering::Relaxed));
            let _optional =
                thread::Builder::new().name("preload".to_owned()).spawn_scoped(scope, preload);
        }
        let result = work();
        is_working.store(false, Ordering::Relaxed);
        result
    })
}
