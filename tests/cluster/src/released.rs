//! Provides the binaries and data of earlier releases.
//!
//! A release's programs are kept in `target/released/COMMIT`. They are unpacked from [`ARCHIVE`] if
//! the machine has that folder, and otherwise built from the repository's history, which takes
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
/// The commit of release 0.5.0.
pub const V0_5: &str = "7719a06f";
/// The commit of release 0.6.0.
pub const V0_6: &str = "7e68f7a9";

/// The programs of a release that tests start.
const PROGRAMS: [&str; 2] = ["rdb", "rdbctl"];

/// An optional folder beside the checkout, with a subfolder for each release's commit:
///
/// * `rdb.xz`, `rdbctl.xz`: the released programs.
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
    program(commit, "rdb").await
}

/// The `rdbctl` of the release made from `commit`.
pub async fn rdbctl(commit: &'static str) -> PathBuf {
    program(commit, "rdbctl").await
}

async fn program(commit: &'static str, name: &str) -> PathBuf {
    let _only_one = slot::lock(&format!("release-{commit}")).await;
    let folder = root().join("target/released").join(commit);
    let program = folder.join(name);
    if !program.is_file() {
        let made = tokio::task::block_in_place(|| match archived(commit, &format!("{name}.xz")) {
            Some(packed) => {
                unpack(&packed, &folder, name).map_err(|error| format!("{packed:?}: {error}"))
            }
            None => build(&root(), &folder, commit),
        });
        made.unwrap_or_else(|why| panic!("{why}"));
    }
    program
}

fn unpack(packed: &Path, folder: &Path, name: &str) -> std::io::Result<()> {
    fs::create_dir_all(folder)?;
    let partial = folder.join(format!("{name}.partial"));
    let status =
        Command::new("xz").arg("-dc").arg(packed).stdout(File::create(&partial)?).status()?;
    if !status.success() {
        return Err(std::io::Error::other(format!("xz: {status}")));
    }
    fs::set_permissions(&partial, fs::Permissions::from_mode(0o755))?;
    fs::rename(partial, folder.join(name))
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
    cargo.current_dir(&checkout).args(["build", "--locked"]);
    cargo.args(PROGRAMS.map(|name| format!("--bin={name}")));
    // The quick start of these releases is fast enough for the tests, and reuses the dependencies
    // in the build directory that xtask has set.
    let output = if [V0_5, V0_6].contains(&commit) {
        "debug"
    } else {
        cargo.arg("--release").env_remove("CARGO_BUILD_BUILD_DIR");
        "release"
    };
    let built = cargo.arg("--target-dir").arg(&target).status();
    if !built.map_err(|error| format!("cargo: {error}"))?.success() {
        return Err(format!("the release {commit} cannot be built"));
    }
    for name in PROGRAMS {
        let made = target.join(output).join(name);
        fs::rename(&made, folder.join(name)).map_err(|error| format!("{made:?}: {error}"))?;
    }
    for done in [target, checkout] {
        fs::remove_dir_all(&done).map_err(|error| format!("{}: {error}", done.display()))?;
    }
    Ok(())
}
