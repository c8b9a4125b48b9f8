//! Bypasses and steers Linux's page cache. On macOS, the kernel decides alone.
//!
//! Durability always comes from a sync. But without these calls, a check reads what is cached,
//! and not the device. `F_NOCACHE` of macOS would not help: it still returns cached pages.

pub use system::{DIRECT_FLAG, evict, load, misses};

#[cfg(target_os = "linux")]
mod system {
    use std::fs::File;

    use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
    use nix::libc::O_DIRECT;
    use nix::sys::resource::{UsageWho, getrusage};

    /// The kernel ignores the part of a request beyond its read-ahead, which is this by default.
    const LOAD_BYTES_MAX: i64 = 128 << 10;

    /// The flag that opens a file for direct I/O, if the system has one.
    pub const DIRECT_FLAG: Option<i32> = Some(O_DIRECT);

    /// Advises the kernel to drop the file's clean pages from the page cache.
    pub fn evict(file: &File) {
        let _advisory = posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    }

    /// Starts to read a part of the file into the page cache, and does not wait for it.
    pub fn load(file: &File, offset: u64, bytes: u64) {
        let mut start = offset.cast_signed();
        let end = start.saturating_add_unsigned(bytes);
        while start < end {
            let length = LOAD_BYTES_MAX.min(end - start);
            let advice = PosixFadviseAdvice::POSIX_FADV_WILLNEED;
            let _advisory = posix_fadvise(file, start, length, advice);
            start += length;
        }
    }

    /// How often this thread has waited for the disk to load a page of a memory map.
    pub fn misses() -> i64 {
        getrusage(UsageWho::RUSAGE_THREAD).map_or(0, |usage| usage.major_page_faults())
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::fs::File;

    /// This system has no flag that opens a file for direct I/O.
    pub const DIRECT_FLAG: Option<i32> = None;

    /// Does nothing: the kernel decides which pages to evict.
    pub fn evict(_file: &File) {}

    /// Does nothing: the kernel decides which pages to read ahead.
    pub fn load(_file: &File, _offset: u64, _bytes: u64) {}

    /// Returns 0, because this system does not count the page faults of a thread.
    pub fn misses() -> i64 {
        0
    }
}
