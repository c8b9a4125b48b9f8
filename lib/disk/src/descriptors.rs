//! Keeps LMDB's data files from staying open across `exec`.
//!
//! LMDB leaves their descriptors inheritable, and heed does not reveal them. A file that the next
//! program deletes would then keep its space.

use std::fs;

use nix::libc::{F_SETFD, FD_CLOEXEC, c_int, fcntl};

/// Marks all regular files except the standard streams, so that `exec` closes them.
pub fn close_data_files_on_exec() {
    let entries = fs::read_dir("/dev/fd").into_iter().flatten().flatten();
    let files = entries.filter(|entry| entry.path().is_file());
    let descriptors = files.filter_map(|entry| entry.file_name().to_str()?.parse::<c_int>().ok());

    for descriptor in descriptors.filter(|descriptor| *descriptor > 2) {
        #[expect(unsafe_code, reason = "no safe call takes a descriptor that C code owns")]
        // SAFETY: the call only sets a flag, and fails harmlessly if the file was closed meanwhile.
        let _closed_or_marked = unsafe { fcntl(descriptor, F_SETFD, FD_CLOEXEC) };
    }
}
