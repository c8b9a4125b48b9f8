//! One tool: how to detect it, and how to install it from its source.

use std::fs;
use std::io;
use std::path::Path;

use super::process::{command, exists, run, shell};
use super::{TOOLS, Toolset, apt, launcher};

/// A row of the catalog.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tool {
    /// Its folder under `target/tools`, and its package unless the source names others.
    pub(super) name: &'static str,
    pub(super) source: Source,
    /// The programs that tests look for in `PATH`.
    programs: &'static [&'static str],
    toolsets: &'static [Toolset],
    /// Lines of shell that must succeed at the workspace root.
    checks: &'static [&'static str],
    /// The oldest version that each of the checks may print.
    oldest: Option<&'static str>,
}

/// Where a tool comes from. Only [`Source::Apt`] installs outside `target/tools`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source {
    /// A Debian package that is installed system-wide.
    Apt,
    /// A Debian package that is only unpacked, because it or a dependency has a service.
    Unpacked,
    /// Packages that are unpacked from Debian testing, or else from unstable.
    NewerDebian(&'static [&'static str]),
    /// Packages from conda-forge.
    Conda(&'static [&'static str]),
    /// This version of a Rust program: from conda-forge, or else compiled.
    Cargo(&'static str),
    /// A Python environment with the requirements in this file.
    Pip(&'static str),
}

impl Source {
    /// Whether it works only in the Debian family.
    pub(super) fn needs_apt(self) -> bool {
        matches!(self, Self::Apt | Self::Unpacked | Self::NewerDebian(_))
    }
}

impl Tool {
    /// A tool that is present if its programs are.
    pub(super) const fn new(
        name: &'static str,
        source: Source,
        programs: &'static [&'static str],
        toolsets: &'static [Toolset],
    ) -> Self {
        Self { name, source, programs, toolsets, checks: &[], oldest: None }
    }

    /// Also requires these lines of shell to succeed.
    pub(super) const fn checked_by(self, checks: &'static [&'static str]) -> Self {
        Self { checks, ..self }
    }

    /// Also requires each check to print this version or a newer one.
    pub(super) const fn at_least(self, version: &'static str) -> Self {
        Self { oldest: Some(version), ..self }
    }

    /// Whether one of the toolsets needs it.
    pub(super) fn belongs_to(&self, toolsets: &[Toolset]) -> bool {
        self.toolsets.iter().any(|toolset| toolsets.contains(toolset))
    }

    /// Whether tests can use it, no matter who installed it.
    pub(super) fn is_present(&self, root: &Path) -> bool {
        let is_recent =
            |printed: String| self.oldest.is_none_or(|oldest| version(&printed) >= version(oldest));
        self.programs.iter().all(|program| exists(root, program))
            && self.checks.iter().all(|check| shell(root, check).is_ok_and(is_recent))
    }

    /// Returns the names of its programs, or its own name if it has none.
    pub(super) fn label(&self) -> String {
        if self.programs.is_empty() { self.name.to_owned() } else { self.programs.join(", ") }
    }

    /// Describes what installing it does.
    pub(super) fn plan(&self) -> String {
        let name = self.name;
        let action = match self.source {
            Source::Apt => return format!("install {name} system-wide, with apt-get as root"),
            Source::Unpacked => format!("unpack the package {name}"),
            Source::NewerDebian(_) => format!("unpack {name} from Debian testing or unstable"),
            Source::Conda(packages) => format!("install {} with micromamba", packages.join(" ")),
            Source::Cargo(version) => format!("install {name} {version} with micromamba or cargo"),
            Source::Pip(_) => format!("install {name} with pip"),
        };
        format!("{action} into {TOOLS}/{name}")
    }

    /// Describes how to get it by hand.
    pub(super) fn advice(&self) -> String {
        let name = self.name;
        let action = match self.source {
            Source::Apt | Source::Unpacked => format!("Debian's package {name}, or its equivalent"),
            Source::NewerDebian(_) => format!("put a release of {name} in PATH"),
            Source::Conda(packages) => {
                format!("with micromamba in PATH, setup installs {}", packages.join(" "))
            }
            Source::Cargo(version) => format!("cargo install --locked {name}@{version}"),
            Source::Pip(file) => format!("with Python's venv and pip, setup installs {file}"),
        };
        let version = self.oldest.map(|oldest| format!(" ({oldest} or newer)"));
        format!("{}{}: {action}", self.label(), version.unwrap_or_default())
    }

    /// Installs it under `target/tools`, unless it is a system-wide package.
    pub(super) fn install_locally(&self, root: &Path) -> io::Result<()> {
        let name = self.name;
        match self.source {
            Source::Apt => Ok(()),
            Source::Unpacked => self.install_with(root, |prefix| apt::unpack(root, name, prefix)),
            Source::NewerDebian(packages) => {
                let unpack = |suite| {
                    self.install_with(root, |prefix| {
                        apt::unpack_from_suite(root, suite, packages, prefix)
                    })
                };
                unpack("testing")
                    .inspect_err(|error| eprintln!("setup: {error}"))
                    .or_else(|_| unpack("sid"))
            }
            Source::Conda(packages) => {
                self.install_with(root, |prefix| conda(root, packages, prefix))
            }
            // A prebuilt binary comes first, because compiling takes minutes.
            Source::Cargo(version) => self.install_with(root, |prefix| {
                conda(root, &[&format!("{name}={version}")], prefix)
                    .or_else(|_| compile(root, &format!("{name}@{version}"), prefix))
            }),
            Source::Pip(file) => self.install_with(root, |prefix| pip(root, file, prefix)),
        }
    }

    /// Lets `fill` create the tool's folder anew, and keeps the folder only if the tool works.
    fn install_with(&self, root: &Path, fill: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
        let name = self.name;
        let prefix = root.join(TOOLS).join(name);
        println!("installing {TOOLS}/{name}");
        let _absent = fs::remove_dir_all(&prefix);

        let result = fill(&prefix).and_then(|()| {
            self.programs.iter().try_for_each(|program| launcher::create(root, name, program))
        });
        if result.is_ok() && self.is_present(root) {
            return Ok(());
        }

        // Tests would prefer an unusable copy here to one in `PATH`.
        let _absent = fs::remove_dir_all(&prefix);
        result.and(Err(io::Error::other(format!("the downloaded {name} does not work here"))))
    }
}

fn conda(root: &Path, packages: &[&str], prefix: &Path) -> io::Result<()> {
    let create = ["create", "--yes", "--channel", "conda-forge", "--prefix"];
    run(command(root, "micromamba").args(create).arg(prefix).args(packages)).map(drop)
}

fn compile(root: &Path, package: &str, prefix: &Path) -> io::Result<()> {
    println!("compiling {package}, which takes several minutes");
    run(command(root, "cargo").args(["install", "--locked", package, "--root"]).arg(prefix))
        .map(drop)
}

fn pip(root: &Path, requirements: &str, prefix: &Path) -> io::Result<()> {
    let pip = prefix.join("bin/pip").display().to_string();
    run(command(root, "python3").args(["-m", "venv"]).arg(prefix))?;
    run(command(root, &pip).args(["install", "--quiet", "--requirement", requirements]))?;

    // The copy lets the tool's check notice changed requirements.
    fs::copy(root.join(requirements), prefix.join("requirements.txt")).map(drop)
}

/// Returns the numbers of the first version in the text.
fn version(text: &str) -> Option<Vec<u32>> {
    text.split(|character: char| !character.is_ascii_digit() && character != '.')
        .find_map(|word| word.split('.').map(|number| number.parse().ok()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_from_what_programs_print() {
        assert_eq!(version("etcd Version: 3.5.30\nGo Version: go1.25\n"), Some(vec![3, 5, 30]));
        assert_eq!(version("Kubernetes v1.34.3\n"), Some(vec![1, 34, 3]));
        assert_eq!(version("cargo-nextest 0.9.143 (60fa45f63)"), Some(vec![0, 9, 143]));
        assert_eq!(version(""), None);
    }

    #[test]
    fn versions_are_compared_by_their_numbers() {
        assert!(version("0.10.0") > version("0.9.132"));
        assert!(version("0.9.99") < version("0.9.132"));
        assert!(version("unknown") < version("0.9.132"));
    }
}
