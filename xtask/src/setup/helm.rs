//! Installs Helm, and the programs that `tests/kubernetes/kubernetes.sh` runs.

use std::path::Path;

use super::{Need, TOOLS, packages, works};
use crate::cargo;

const PACKAGES: [&str; 5] = [
    "kubernetes-server=1.34",
    "kubernetes-node=1.34",
    "kubernetes-client=1.34",
    "kubernetes-helm=4.2",
    "coredns",
];

/// Installs what is missing, unless this machine could not run it.
pub(crate) fn install(root: &Path) -> Result<(), String> {
    let check = cargo::command(root, "tests/kubernetes/kubernetes.sh").arg("check").status();
    if !check.is_ok_and(|status| status.success()) {
        return Err("this machine cannot run the tests' Kubernetes".to_owned());
    }
    if !packages(&[Need::Helm]) {
        return Err("install the packages named above".to_owned());
    }
    let prefix = root.join(TOOLS).join("helm");
    if prefix.join("bin/kubelet").is_file() {
        return Ok(());
    }
    let prefix = prefix.display().to_string();
    println!("installing Kubernetes and Helm into {prefix}");
    let create = [&["create", "-y", "-p", &prefix, "-c", "conda-forge"], &PACKAGES[..]].concat();
    if !works("micromamba", &create) {
        return Err(format!("`micromamba {}` failed", create.join(" ")));
    }
    Ok(())
}
