//! Installs the S3 server and the `age` program, which only tests of backups in S3 need.

use std::path::Path;

use super::{Need, TOOLS, packages, works};

/// Installs what is missing. If that fails, CI reports the step as not tested.
pub(crate) fn install(root: &Path) {
    let prefix = root.join(TOOLS).join("minio");
    let has_minio = prefix.join("bin/minio").is_file() || works("minio", &["--version"]);
    if !packages(&[Need::S3]) || has_minio {
        return;
    }
    let prefix = prefix.display().to_string();
    println!("installing MinIO into {prefix}");
    // Pinned, because the tests know the layout of its data directory.
    let package = "minio-server=2025.01.20";
    if !works("micromamba", &["create", "-y", "-p", &prefix, "-c", "conda-forge", package]) {
        eprintln!("micromamba did not install minio; put it in PATH");
    }
}
