//! Bypasses and steers Linux's page cache. On macOS, the kernel decides alone.
//!
//! Durability always comes from a sync. But without these calls, a check reads what is cached,
//! and not the device. `F_NOCACHE` of macOS would not help: it still returns cached pages.

pub use system::{DIRECT_FLAG, evict};

#[cfg(target_os = "linux")]
mod system {
    use std::fs::File;

    use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
    use nix::libc::O_DIRECT;

    /// The flag that opens a file for direct I/O, if the system has one.
    pub const DIRECT_FLAG: Option<i32> = Some(O_DIRECT);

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

    /// Does nothing: the kernel decides which pages to evict.
    pub fn evict(_file: &File) {}
}
