//! Detects LMDB's own tools, whose lock file has another format than ours.

use std::fs::File;
use std::path::Path;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;

use super::{DATA_FILE, Environment, LOCK_FILE, Options, Sync};
use crate::pages;

/// Whether such a tool keeps the environment in `path` from being opened. This process must not
/// have it open, because closing any descriptor of the lock file releases its locks.
pub fn is_held_by_tool(path: &Path) -> bool {
    if !has_other_user(path) || pages::check_start(&path.join(DATA_FILE)).is_err() {
        return false;
    }

    // The other user may be `rdb inspect`, which is no obstacle.
    let options = Options { map_bytes: 1 << 20, databases: 0, readers: 1, sync: Sync::ReadOnly };
    Environment::open_checked(path, &options).is_err_and(|fault| fault.is_held_by_tool())
}

/// Every process that has an environment open locks the first byte of its lock file.
fn has_other_user(path: &Path) -> bool {
    let Ok(file) = File::open(path.join(LOCK_FILE)) else { return false };
    let [exclusive, none] = [libc::F_WRLCK, libc::F_UNLCK]
        .map(|kind| libc::c_short::try_from(kind).expect("the kinds of locks are small numbers"));
    let mut lock = libc::flock { l_type: exclusive, l_whence: 0, l_start: 0, l_len: 1, l_pid: 0 };
    fcntl(&file, FcntlArg::F_GETLK(&mut lock)).is_ok() && lock.l_type != none
}
