//! Installs etcd, `etcdctl` and kube-apiserver, which test rdb's etcd API.
//!
//! `tests/cluster/src/etcd.rs` looks for them in the same folders, and then in `PATH`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{TOOLS, is_at_least, works};

/// Earlier versions lose watch events, so they cannot serve as a reference.
const ETCD_OLDEST: &str = "3.5.22";
const KUBERNETES: &str = "1.34";

/// The Debian suites to try, in this order. Debian 12 and 13 have too old an etcd.
const SUITES: [&str; 2] = ["testing", "sid"];
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// Installs etcd and its tools unless they are new enough, and returns whether they are there.
pub(super) fn install(root: &Path) -> bool {
    let prefix = root.join(TOOLS).join("etcd");
    let is_installed = || {
        let has = |name, flag| has_version(&prefix.join("usr/bin"), name, flag, ETCD_OLDEST);
        has("etcd", "--version") && has("etcdctl", "version") && has("etcdutl", "version")
    };
    let done = is_installed()
        || SUITES.into_iter().any(|suite| {
            println!("unpacking etcd from Debian {suite} into {}", prefix.display());
            unpack(suite, &prefix).inspect_err(|why| eprintln!("{why}")).is_ok() && is_installed()
        });
    if !done {
        // Tests would prefer an unusable copy here to one in `PATH`.
        let _absent = fs::remove_dir_all(&prefix);
        eprintln!("tests need etcd, etcdctl and etcdutl {ETCD_OLDEST} or newer; put them in PATH");
    }
    done
}

/// Installs kube-apiserver if it is missing. If that fails, CI reports its step as not tested.
pub(super) fn install_kube_apiserver(root: &Path) {
    let prefix = root.join(TOOLS).join("kubernetes");
    if has_version(&prefix.join("bin"), "kube-apiserver", "--version", KUBERNETES) {
        return;
    }
    let (prefix, package) =
        (prefix.display().to_string(), format!("kubernetes-server={KUBERNETES}"));
    println!("installing kube-apiserver {KUBERNETES} into {prefix}");
    if !works("micromamba", &["create", "-y", "-p", &prefix, "-c", "conda-forge", &package]) {
        eprintln!("micromamba did not install kube-apiserver; put {KUBERNETES} or newer in PATH");
    }
}

/// Whether the program in `folder`, or else the one in `PATH`, has at least this version.
fn has_version(folder: &Path, name: &str, flag: &str, oldest: &str) -> bool {
    let path = Some(folder.join(name)).filter(|path| path.is_file());
    let output = Command::new(path.unwrap_or_else(|| PathBuf::from(name))).arg(flag).output();
    output.is_ok_and(|output| {
        version(&String::from_utf8_lossy(&output.stdout)).is_some_and(|it| is_at_least(it, oldest))
    })
}

/// The last word of the first line, without a leading `v`.
fn version(printed: &str) -> Option<&str> {
    Some(printed.lines().next()?.split_whitespace().last()?.trim_start_matches('v'))
}

/// Unpacks a suite's packages into `prefix`. Apt verifies them, and works on package lists of its
/// own, so this needs no root and does not change the system.
fn unpack(suite: &str, prefix: &Path) -> io::Result<()> {
    let format = ["indextargets", "--no-release-info", "--format", "$(REPO_URI)"];
    let sources = run(Command::new("apt-get").args(format))?;
    let mirror = mirror(&sources).ok_or_else(|| io::Error::other("apt has no Debian mirror"))?;
    let apt = prefix.join("apt");
    let _absent = fs::remove_dir_all(prefix);
    fs::create_dir_all(apt.join("lists/partial"))?;
    let source = format!("deb [signed-by={KEYRING}] {mirror} {suite} main\n");
    fs::write(apt.join("sources.list"), source)?;
    let options = [
        ("Dir::Etc::SourceList", "sources.list"),
        ("Dir::Etc::SourceParts", "none"),
        ("Dir::State::Lists", "lists"),
        ("Dir::Cache", "."),
    ];
    let options = options.map(|(name, path)| format!("-o{name}={}", apt.join(path).display()));
    for arguments in [&["update"][..], &["download", "etcd-server", "etcd-client"]] {
        run(Command::new("apt-get").args(&options).args(arguments).current_dir(&apt))?;
    }
    for entry in fs::read_dir(&apt)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            run(Command::new("dpkg-deb").arg("--extract").arg(path).arg(prefix))?;
        }
    }
    fs::remove_dir_all(apt)
}

/// The first of apt's repositories that is Debian's main archive.
fn mirror(sources: &str) -> Option<&str> {
    sources.lines().find(|uri| uri.trim_end_matches('/').ends_with("/debian"))
}

fn run(command: &mut Command) -> io::Result<String> {
    let output = command.output().map_err(|why| io::Error::other(format!("{command:?}: {why}")))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{command:?} failed:\n{why}")));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_the_mirror_are_read_from_what_programs_print() {
        assert_eq!(version("etcd Version: 3.5.30\nGo Version: go1.25\n"), Some("3.5.30"));
        assert_eq!(version("Kubernetes v1.34.3\n"), Some("1.34.3"));
        assert_eq!(version(""), None);
        assert_eq!(mirror("file:/m/debian-security/\nfile:/m/debian/\n"), Some("file:/m/debian/"));
        assert_eq!(mirror("file:/m/ubuntu/\n"), None);
    }
}
