//! Shell scripts through which `rdb dev` starts its nodes, to change what it offers no option for.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;
use tests::binary;

use crate::folder;

/// Gives the process a boot id of its own, in a private mount namespace.
const OWN_BOOT_ID: &str = r#"cat /proc/sys/kernel/random/uuid > "$0.$$"
exec unshare --user --map-root-user --mount sh -c \
    'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"' "$0.$$" "$rdb" "$@""#;

/// A script that runs `rdb`. Dropping this deletes it.
pub(crate) struct Launcher(TempDir);

impl Launcher {
    /// Makes each node appear to have a machine of its own. Nodes recognize a shared machine by its
    /// boot id, and do not spread leaders within it.
    pub(crate) fn separate_machines() -> Result<Self, String> {
        let launcher = Self::write(OWN_BOOT_ID)?;
        let tried = Command::new(launcher.path()).arg("--version").output();
        let tried =
            tried.map_err(|error| format!("start {}: {error}", launcher.path().display()))?;
        if !tried.status.success() {
            let why = String::from_utf8_lossy(&tried.stderr);
            return Err(format!("this benchmark needs `unshare` and user namespaces: {why}"));
        }
        Ok(launcher)
    }

    /// Makes `count` nodes listen for peers on the ports that begin at `listening`, and dial each
    /// other on those that begin at `dialed`.
    pub(crate) fn relayed(listening: u16, dialed: u16, count: u16) -> Result<Self, String> {
        let seeds = (0..count).map(|n| format!("rdb_replica_{n}=localhost:{}", dialed + n));
        let seeds = Vec::from_iter(seeds).join(",");
        // The arguments are `node --config FOLDER/node-N.toml`.
        Self::write(&format!(
            r#"stem=${{3%.toml}}
port=$(({listening} + ${{stem##*-}}))
exec "$rdb" "$@" --peer-listen "127.0.0.1:$port" --peer-seeds {seeds}"#
        ))
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.path().join("launch")
    }

    fn write(body: &str) -> Result<Self, String> {
        let launcher = Self(folder::temporary()?);
        let (path, rdb) =
            (launcher.path(), binary::path().to_string_lossy().replace('\'', r"'\''"));
        fs::write(&path, format!("#!/bin/sh\nrdb='{rdb}'\n{body}\n"))
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o700)))
            .map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(launcher)
    }
}
