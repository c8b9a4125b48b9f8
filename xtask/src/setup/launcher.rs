//! Makes the programs of all tools available in one folder, `target/tools/bin`.
//!
//! Each entry is a link to a script in the tool's folder, which starts the program with the
//! libraries that were unpacked with it. Deleting that folder thus uninstalls the tool.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use super::TOOLS;

/// Returns the folder of the launchers. `tests/cluster/src/tools.rs` searches it too.
pub(super) fn folder(root: &Path) -> PathBuf {
    root.join(TOOLS).join("bin")
}

/// Creates the launcher of a program, if the tool's folder has that program.
pub(super) fn create(root: &Path, tool: &str, program: &str) -> io::Result<()> {
    let prefix = root.join(TOOLS).join(tool);
    let paths = ["bin", "sbin", "usr/bin", "usr/sbin"].map(|folder| format!("{folder}/{program}"));
    let Some(path) = paths.iter().find(|path| prefix.join(path).is_file()) else {
        return Ok(());
    };

    // All paths are relative, so that the checkout can move.
    let mut script = format!("#!/bin/sh\nprefix=$(dirname \"$0\")/../{tool}\n");
    let libraries = format!("lib/{}-linux-gnu", std::env::consts::ARCH);
    if prefix.join("usr").is_dir() {
        script +=
            &format!("export LD_LIBRARY_PATH=\"$prefix/usr/{libraries}:$prefix/{libraries}\"\n");
    }
    script += &format!("exec \"$prefix/{path}\" \"$@\"\n");
    let name = format!("{program}.sh");
    fs::write(prefix.join(&name), script)?;
    fs::set_permissions(prefix.join(&name), Permissions::from_mode(0o755))?;

    let link = folder(root).join(program);
    fs::create_dir_all(folder(root))?;
    let _absent = fs::remove_file(&link);
    symlink(format!("../{tool}/{name}"), link)
}
