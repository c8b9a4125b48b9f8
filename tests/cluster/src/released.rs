//! Released: an `rdb` of an earlier release, to see what must still work beside it.
//!
//! It lies in `target/released/COMMIT/rdb`. If it is not there, it is built from the
//! repository's history, once; on two cores that takes five minutes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tokio::sync::Mutex;

/// The oldest release that this one serves beside, and whose data it opens.
pub const OLDEST: &str = "ca7fa88";

/// Tests of one process that want it at once build it once.
static BUILDING: Mutex<()> = Mutex::const_new(());

/// The `rdb` of the release made from `commit`.
///
/// # Panics
///
/// If it is not there and cannot be built.
pub async fn binary(commit: &str) -> PathBuf {
    let _alone = BUILDING.lock().await;
    let source = crate::compose::root();
    let folder = source.join("target/released").join(commit);
    let binary = folder.join("rdb");
    if !binary.is_file() {
        eprintln!("building the release {commit}; this takes minutes");
        let commit = commit.to_owned();
        let built = tokio::task::spawn_blocking(move || build(&source, &folder, &commit)).await;
        built.expect("building does not panic").unwrap_or_else(|why| panic!("{why}"));
    }
    binary
}

fn build(source: &Path, folder: &Path, commit: &str) -> Result<(), String> {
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
