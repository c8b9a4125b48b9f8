//! Bypasses and steers Linux's page cache. On macOS, the kernel decides alone.
//!
//! These calls only affect speed: durability always comes from a sync.

pub use system::{DIRECT_FLAG, evict, start_writeback};

#[cfg(target_os = "linux")]
mod system {
    use std::fs::File;
    use std::os::fd::AsRawFd;

    use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
    use nix::libc::{O_DIRECT, SYNC_FILE_RANGE_WRITE, sync_file_range};

    /// The flag that opens a file for direct I/O, if the system has one.
    pub const DIRECT_FLAG: Option<i32> = Some(O_DIRECT);

    /// Starts writeback of a range of a file, without waiting for it.
    ///
    /// Errors are reported by the next sync of the file.
    pub fn start_writeback(file: &File, from: u64, bytes: u64) {
        let descriptor = file.as_raw_fd();
        let from = from.cast_signed();
        let bytes = bytes.cast_signed();
        #[expect(unsafe_code, reason = "none of our dependencies wraps this system call")]
        // SAFETY: the file is open as long as it is borrowed, and the call touches no memory.
        let _begun = unsafe { sync_file_range(descriptor, from, bytes, SYNC_FILE_RANGE_WRITE) };
    }

    /// Advises the kernel to drop the file's clean pages from the page cache.
    pub fn evict(file: &File) {
        let _advisory = posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::fs::File;

    /// This system has no flag that opens a file for direct I/O.
    pub const DIRECT_FLAG: Option<i32> = None;

    /// Does nothing: the kernel decides when to write back.
    pub fn start_writeback(_file: &File, _from: u64, _bytes: u64) {}

    /// Does nothing: the kernel decides which pages to evict.
    pub fn evict(_file: &File) {}
}
