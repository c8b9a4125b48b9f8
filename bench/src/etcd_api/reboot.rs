//! Simulates a reboot of one member's machine: a new boot id, and an empty page cache.
//!
//! Unlike a real power loss, this keeps the writes that the member has not synced.

use std::fs;
use std::path::Path;

use crate::command::{run, tool};

const BOOT_ID_FILE: &str = "boot-id";
const MOUNT_BOOT_ID: &str = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;

/// Syncs each file, and evicts it from the page cache.
const EVICT_FILES: &str =
    r#"for file; do dd of="$file" oflag=nocache conv=notrunc,fdatasync count=0 || exit; done"#;

/// Returns the words before a command that make it read its boot id from a file in `folder`. That
/// id is the machine's until the first reboot.
pub(super) fn wrapper(folder: &Path) -> Result<[String; 8], String> {
    let file = folder.join(BOOT_ID_FILE);
    copy_id("/proc/sys/kernel/random/boot_id", &file)?;
    let file = file.display().to_string();
    let words =
        ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", MOUNT_BOOT_ID, &file];
    Ok(words.map(str::to_owned))
}

/// Changes the boot id in `folder`, and evicts the files of the stopped member in `data`.
pub(super) async fn simulate(folder: &Path, data: &Path) -> Result<(), String> {
    copy_id("/proc/sys/kernel/random/uuid", &folder.join(BOOT_ID_FILE))?;
    let mut find = tool(folder, "find");
    find.arg(data).args(["-type", "f", "-exec", "sh", "-c", EVICT_FILES, "sh", "{}", "+"]);
    run(&mut find).await.map(drop)
}

fn copy_id(source: &str, file: &Path) -> Result<(), String> {
    let id = fs::read_to_string(source).map_err(|error| format!("{source}: {error}"))?;
    crate::write(file, &id)
}
