//! Provides the binaries and data of earlier releases.
//!
//! A release's `rdb` is kept in `target/released/COMMIT`. It is unpacked from [`ARCHIVE`] if the
//! machine has that folder, and otherwise built from the repository's history, which takes
//! minutes.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::compose::root;
use crate::slot;

/// The commit of release 0.1.0.
pub const V0_1: &str = "ca7fa88";
/// The commit of release 0.2.0.
pub const V0_2: &str = "40f624d";
/// The commit of release 0.3.0.
pub const V0_3: &str = "3e2c094";
/// The commit of release 0.4.0.
pub const V0_4: &str = "4cd9ee1";

/// An optional folder beside the checkout, with a subfolder for each release's commit:
///
/// * `rdb.xz`: the released binary.
/// * `data.tar.xz`: the folder of a five-node `rdb dev` cluster that the binary wrote.
/// * `expected.json`: the rows, credentials and quotas in that cluster.
/// * `cluster.backup`: a backup of that cluster, from release 0.2.0 on.
pub const ARCHIVE: &str = "../shared/released";

/// A file that is kept in the [`ARCHIVE`] for the release made from `commit`.
pub fn archived(commit: &str, name: &str) -> Option<PathBuf> {
    Some(root().join(ARCHIVE).join(commit).join(name)).filter(|path| path.is_file())
}

/// The `rdb` of the release made from `commit`.
pub async fn binary(commit: &'static str) -> PathBuf {
    let _only_one = slot::lock(&format!("release-{commit}")).await;
    let folder = root().join("target/released").join(commit);
    let binary = folder.join("rdb");
    if !binary.is_file() {
        let made = tokio::task::spawn_blocking(move || match archived(commit, "rdb.xz") {
            Some(packed) => {
                unpack(&packed, &folder).map_err(|error| format!("{packed:?}: {error}"))
            }
            None => build(&root(), &folder, commit),
        });
        made.await.expect("it does not panic").unwrap_or_else(|why| panic!("{why}"));
    }
    binary
}

fn unpack(packed: &Path, folder: &Path) -> std::io::Result<()> {
    fs::create_dir_all(folder)?;
    let partial = folder.join("rdb.partial");
    let status =
        Command::new("xz").arg("-dc").arg(packed).stdout(File::create(&partial)?).status()?;
    if !status.success() {
        return Err(std::io::Error::other(format!("xz: {status}")));
    }
    fs::set_permissions(&partial, fs::Permissions::from_mode(0o755))?;
    fs::rename(partial, folder.join("rdb"))
}

fn build(source: &Path, folder: &Path, commit: &str) -> Result<(), String> {
    eprintln!("building the release {commit}; this takes minutes");
    let checkout = folder.join("source");
    fs::create_dir_all(&checkout).map_err(|error| format!("{}: {error}", checkout.display()))?;
    let mut archive = Command::new("git");
    archive.arg("-C").arg(source).args(["archive", "--format=tar", commit]).stdout(Stdio::piped());
    let mut archive = archive.spawn().map_err(|error| format!("git: {error}"))?;
    let files = archive.stdout.take().ok_or("git has no output")?;
    let mut unpack = Command::new("tar");
    let unpacked = unpack.arg("-x").arg("-C").arg(&checkout).stdin(files).status();
    let unpacked = unpacked.map_err(|error| format!("tar: {error}"))?.success();
    if !archive.wait().is_ok_and(|ended| ended.success()) || !unpacked {
        return Err(format!(
            "the release {commit} is not in the repository's history: in a clone that is cut \
             short, `git fetch --unshallow` brings it"
        ));
    }
    let target = folder.join("build");
    let mut cargo = Command::new("cargo");
    cargo.current_dir(&checkout).args(["build", "--release", "--locked", "--bin", "rdb"]);
    let built = cargo.arg("--target-dir").arg(&target).status();
    if !built.map_err(|error| format!("cargo: {error}"))?.success() {
        return Err(format!("the release {commit} cannot be built"));
    }
    let made = target.join("release/rdb");
    fs::rename(&made, folder.join("rdb")).map_err(|e| format!("{}: {e}", made.display()))?;
    for done in [target, checkout] {
        fs::remove_dir_all(&done).map_err(|error| format!("{}: {error}", done.display()))?;
    }
    Ok(())
}
