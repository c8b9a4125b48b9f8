//! Installs or unpacks Debian's packages, without starting, restarting or enabling a service.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::TOOLS;
use super::process::{command, is_root, run};

const INSTALL: [&str; 3] = ["install", "--yes", "--no-install-recommends"];
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// The commands with which a package's scripts control services.
const SERVICE_COMMANDS: [&str; 4] = ["deb-systemd-", "invoke-rc.d", "systemctl", "update-rc.d"];

/// Updates the system's package lists.
pub(super) fn update(root: &Path) -> io::Result<()> {
    run(privileged_apt_get(root).arg("update")).map(drop)
}

/// Installs the packages system-wide, except those that would affect a service or remove a package.
pub(super) fn install(root: &Path, packages: &[&str]) -> io::Result<()> {
    let mut packages = packages.to_vec();
    // Checking them one by one is slow, and is needed only to find the culprits.
    if !packages.is_empty() && check_side_effects(root, &packages).is_err() {
        packages.retain(|package| {
            check_side_effects(root, &[package])
                .inspect_err(|error| eprintln!("setup: skipping {package}: {error}"))
                .is_ok()
        });
    }
    if packages.is_empty() {
        return Ok(());
    }

    println!("installing {}", packages.join(" "));
    run(privileged_apt_get(root).args(INSTALL).arg("--no-remove").args(packages)).map(drop)
}

/// Unpacks a package into `prefix`, with the dependencies that the system lacks.
///
/// The package files stay in `prefix/debs`, from where `.ci/check-servers` installs them.
pub(super) fn unpack(root: &Path, package: &str, prefix: &Path) -> io::Result<()> {
    let packages = resolve(root, &["--reinstall", package])?;
    extract(root, &download(root, &packages, &prefix.join("debs"))?, prefix)
}

/// Unpacks packages of another Debian suite into `prefix`, without their dependencies.
///
/// Apt verifies them, and works on package lists of its own, so the system does not change.
pub(super) fn unpack_from_suite(
    root: &Path,
    suite: &str,
    packages: &[&str],
    prefix: &Path,
) -> io::Result<()> {
    let query = ["indextargets", "--no-release-info", "--format", "$(REPO_URI)"];
    let sources = run(command(root, "apt-get").args(query))?;
    let mirror = mirror(&sources).ok_or_else(|| io::Error::other("apt has no Debian mirror"))?;

    let state = prefix.join("apt");
    let source = format!("deb [signed-by={KEYRING}] {mirror} {suite} main\n");
    fs::create_dir_all(state.join("lists/partial"))?;
    fs::write(state.join("sources.list"), source)?;
    let options = [
        ("Dir::Etc::SourceList", "sources.list"),
        ("Dir::Etc::SourceParts", "none"),
        ("Dir::State::Lists", "lists"),
        ("Dir::Cache", "."),
    ];
    let options = options.map(|(name, path)| format!("-o{name}={}", state.join(path).display()));
    run(command(root, "apt-get").args(&options).arg("update"))?;

    let mut arguments = options.to_vec();
    arguments.extend(packages.iter().map(ToString::to_string));
    extract(root, &download(root, &arguments, &state.join("debs"))?, prefix)?;
    fs::remove_dir_all(state)
}

/// Fails if installing the packages would remove another, or run a script that controls a service.
///
/// The catalog cannot know this: it depends on which dependencies are missing or out of date.
fn check_side_effects(root: &Path, packages: &[&str]) -> io::Result<()> {
    let folder = root.join(TOOLS).join("downloads");
    let packages = resolve(root, &[&["--no-remove"], packages].concat())?;

    let mut services = Vec::new();
    for file in download(root, &packages, &folder)? {
        // The status is ignored, because dpkg-deb fails if a package lacks one of the scripts.
        let mut info = command(root, "dpkg-deb");
        let scripts = info.arg("--info").arg(&file).args(["preinst", "postinst"]).output()?;
        let scripts = String::from_utf8_lossy(&scripts.stdout);
        if SERVICE_COMMANDS.iter().any(|name| scripts.contains(name)) {
            let name = run(command(root, "dpkg-deb").arg("--field").arg(file).arg("Package"))?;
            services.push(name.trim().to_owned());
        }
    }
    fs::remove_dir_all(folder)?;

    if services.is_empty() {
        return Ok(());
    }
    Err(io::Error::other(format!("it could start or enable services of {}", services.join(", "))))
}

/// Returns the packages that `apt-get install` would install or upgrade.
fn resolve(root: &Path, arguments: &[&str]) -> io::Result<Vec<String>> {
    let plan = run(command(root, "apt-get").arg("--simulate").args(INSTALL).args(arguments))?;
    let names = plan.lines().filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
    Ok(names.map(str::to_owned).collect())
}

/// Runs `apt-get download` in an emptied folder, and returns the files.
fn download(root: &Path, arguments: &[String], folder: &Path) -> io::Result<Vec<PathBuf>> {
    let _absent = fs::remove_dir_all(folder);
    fs::create_dir_all(folder)?;

    if !arguments.is_empty() {
        run(command(root, "apt-get").arg("download").args(arguments).current_dir(folder))?;
    }
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

fn extract(root: &Path, files: &[PathBuf], prefix: &Path) -> io::Result<()> {
    for file in files {
        run(command(root, "dpkg-deb").arg("--extract").arg(file).arg(prefix))?;
    }
    Ok(())
}

fn privileged_apt_get(root: &Path) -> Command {
    let mut command = crate::cargo::command(root, if is_root(root) { "env" } else { "sudo" });
    // Where needrestart is installed, it would restart the services that use an upgraded library.
    command.args(["DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "apt-get"]);
    command
}

/// Returns the first of apt's repositories that is Debian's main archive.
fn mirror(sources: &str) -> Option<&str> {
    sources.lines().find(|uri| uri.trim_end_matches('/').ends_with("/debian"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_main_debian_archive_counts_as_a_mirror() {
        assert_eq!(mirror("file:/m/debian-security/\nfile:/m/debian/\n"), Some("file:/m/debian/"));
        assert_eq!(mirror("file:/m/ubuntu/\n"), None);
    }
}
