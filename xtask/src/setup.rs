//! Installs the programs that tests start, and that do not come with Rust.
//!
//! Debian's packages are installed with `apt-get`; without it, setup fails and names the missing
//! programs. Schemathesis, cargo's plugins, the console's linters and a recent etcd are installed
//! under `target`.

mod console;
mod etcd;
pub(crate) mod examples;
pub(crate) mod helm;
pub(crate) mod s3;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::cargo;

/// Directories of programs that not every user has in PATH.
const SYSTEM: [&str; 2] = ["/usr/sbin", "/sbin"];

const REQUIREMENTS: &str = "tests/cluster/schemathesis/requirements.txt";

/// Where cargo's plugins, linters and etcd are installed, each in a folder of its own.
const TOOLS: &str = "target/tools";

/// A cargo plugin.
#[derive(Clone, Copy, Debug)]
struct Plugin {
    name: &'static str,
    /// The version that is installed, and the oldest that is accepted.
    version: &'static str,
}

const NEXTEST: Plugin = Plugin { name: "cargo-nextest", version: "0.9.132" };
const DENY: Plugin = Plugin { name: "cargo-deny", version: "0.19.0" };

/// How to detect that a dependency is installed.
#[derive(Clone, Copy, Debug)]
enum Sign {
    Program(&'static str),
    /// A command that must succeed.
    Works(&'static str, &'static [&'static str]),
    /// One of these files.
    File(&'static [&'static str]),
}

/// When a dependency is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Always,
    /// Chaos injects more kinds of faults when it runs as root.
    Root,
    /// CI tests the deployment in containers if there is an engine.
    Engine,
    /// CI tests the web console in a browser.
    Browser,
    /// CI runs the examples in Python and Go.
    Examples,
    /// CI tests encrypted backups in S3.
    S3,
    /// CI installs the package on three servers when it runs as root.
    Servers,
    /// The Helm chart is tested on a Kubernetes node.
    Helm,
}

const FAKETIME: [&str; 2] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
];

/// Each dependency: when it is needed, how to detect it, and its Debian package.
const NEEDED: [(Need, Sign, &str); 39] = [
    (Need::Always, Sign::Program("curl"), "curl"),
    (Need::Always, Sign::Program("git"), "git"),
    (Need::Always, Sign::Program("haproxy"), "haproxy"),
    (Need::Always, Sign::Program("make"), "make"),
    (Need::Always, Sign::Program("mdb_stat"), "lmdb-utils"),
    (Need::Always, Sign::Program("openssl"), "openssl"),
    (Need::Always, Sign::Program("prometheus"), "prometheus"),
    (Need::Always, Sign::Program("promtool"), "prometheus"),
    (Need::Always, Sign::File(&FAKETIME), "libfaketime"),
    // Compiles the crate `etcd-client`, which only tests use.
    (Need::Always, Sign::Program("protoc"), "protobuf-compiler"),
    (Need::Always, Sign::File(&["/usr/include/google/protobuf/struct.proto"]), "libprotobuf-dev"),
    // Unpacks the archived binaries of earlier releases.
    (Need::Always, Sign::Program("xz"), "xz-utils"),
    // An independent gRPC library. Debian installs it for the system's Python.
    (Need::Always, Sign::Works("/usr/bin/python3", &["-c", "import grpc"]), "python3-grpcio"),
    (Need::Always, Sign::Works("python3", &["-c", "import ensurepip"]), "python3-venv"),
    (Need::Root, Sign::Program("ip"), "iproute2"),
    (Need::Root, Sign::Program("iptables"), "iptables"),
    (Need::Root, Sign::Program("nft"), "nftables"),
    (Need::Root, Sign::Program("strace"), "strace"),
    // Builds the base images if they cannot be pulled.
    (Need::Engine, Sign::Program("debootstrap"), "debootstrap"),
    (Need::Engine, Sign::Program("objcopy"), "binutils"),
    (Need::Browser, Sign::Program("chromium"), "chromium"),
    (Need::Browser, Sign::Program("chromedriver"), "chromium-driver"),
    (
        Need::Browser,
        Sign::Works("/usr/bin/python3", &["-c", "import selenium"]),
        "python3-selenium",
    ),
    (Need::Examples, Sign::File(&["/usr/bin/go"]), "golang-go"),
    (
        Need::Examples,
        Sign::Works("test", &["-d", "/usr/share/gocode/src/go.etcd.io/etcd"]),
        "golang-etcd-server-dev",
    ),
    (
        Need::Examples,
        Sign::Works("/usr/bin/python3", &["-c", "import requests"]),
        "python3-requests",
    ),
    (Need::S3, Sign::Program("age"), "age"),
    (Need::Servers, Sign::File(&["/usr/bin/age-keygen"]), "age"),
    (Need::Servers, Sign::Program("systemd-analyze"), "systemd"),
    (Need::Helm, Sign::Program("catatonit"), "catatonit"),
    (Need::Helm, Sign::Program("containerd"), "containerd"),
    (Need::Helm, Sign::Program("ip"), "iproute2"),
    (Need::Helm, Sign::Program("iptables"), "iptables"),
    (Need::Helm, Sign::Program("jq"), "jq"),
    (Need::Helm, Sign::Program("openssl"), "openssl"),
    (Need::Helm, Sign::Program("pgrep"), "procps"),
    (Need::Helm, Sign::Program("runc"), "runc"),
    (Need::Helm, Sign::File(&["/usr/lib/cni/bridge"]), "containernetworking-plugins"),
    (Need::Helm, Sign::Works("dpkg", &["-s", "busybox-static"]), "busybox-static"),
];

/// Installs what the tests need, and returns whether everything is there.
pub(crate) fn for_tests(root: &Path) -> bool {
    let needs: &[Need] = if is_root() { &[Need::Always, Need::Root] } else { &[Need::Always] };
    packages(needs) && schemathesis(root) && etcd::install(root) && NEXTEST.install(root)
}

/// Installs what all steps of CI need, and returns whether everything is there.
pub(crate) fn for_ci(root: &Path) -> bool {
    etcd::install_kube_apiserver(root);
    console::install_linters(root);
    for_tests(root)
        && packages(&[Need::Browser])
        && (!is_root() || packages(&[Need::Servers]))
        && (!works("docker", &["version"]) || packages(&[Need::Engine]))
        && DENY.install(root)
}

/// `PATH` with the plugins that were installed here in front.
pub(crate) fn search_path(root: &Path) -> String {
    let plugins =
        [NEXTEST, DENY].map(|plugin| plugin.prefix(root).join("bin").display().to_string());
    format!("{}:{}", plugins.join(":"), std::env::var("PATH").unwrap_or_default())
}

impl Plugin {
    fn prefix(self, root: &Path) -> PathBuf {
        root.join(TOOLS).join(self.name)
    }

    fn is_installed(self, root: &Path) -> bool {
        let mut cargo = cargo::command(root, "cargo");
        cargo.args([self.name.trim_start_matches("cargo-"), "--version"]);
        let Ok(output) = cargo.env("PATH", search_path(root)).output() else { return false };
        let printed = String::from_utf8_lossy(&output.stdout);
        printed.split_whitespace().nth(1).is_some_and(|found| is_at_least(found, self.version))
    }

    /// Prefers a prebuilt binary, because compiling a plugin takes minutes.
    fn install(self, root: &Path) -> bool {
        if self.is_installed(root) {
            return true;
        }
        let (Self { name, version }, prefix) = (self, self.prefix(root).display().to_string());
        println!("installing {name} {version} into {prefix}");
        let prebuilt = format!("{name}={version}");
        let source = format!("{name}@{version}");
        let done =
            works("micromamba", &["create", "-y", "-p", &prefix, "-c", "conda-forge", &prebuilt])
                || cargo::run(root, &["install", "--locked", "--root", &prefix, &source], &[]);
        if !done {
            eprintln!("{name} is missing; install it with: cargo install --locked {source}");
        }
        done
    }
}

fn is_at_least(version: &str, oldest: &str) -> bool {
    let numbers = |text: &str| Vec::from_iter(text.split('.').map(|part| part.parse::<u32>().ok()));
    numbers(version) >= numbers(oldest)
}

fn schemathesis(root: &Path) -> bool {
    let (place, wanted) = (root.join("target/schemathesis"), root.join(REQUIREMENTS));
    let installed = place.join("requirements.txt");
    if fs::read(&installed).is_ok_and(|it| fs::read(&wanted).is_ok_and(|wanted| it == wanted)) {
        return true;
    }
    println!("installing Schemathesis into {}", place.display());
    let succeeds = |command: &mut Command| command.status().is_ok_and(|status| status.success());
    let pip = ["install", "--quiet", "--disable-pip-version-check", "--requirement"];
    let done = succeeds(Command::new("python3").args(["-m", "venv"]).arg(&place))
        && succeeds(Command::new(place.join("bin/pip")).args(pip).arg(&wanted))
        && fs::copy(wanted, installed).is_ok();
    if !done {
        eprintln!("schemathesis is missing: it could not be installed from {REQUIREMENTS}");
    }
    done
}

fn is_root() -> bool {
    Command::new("id").arg("-u").output().is_ok_and(|output| output.stdout.starts_with(b"0"))
}

fn packages(needs: &[Need]) -> bool {
    let missing = || {
        let missing =
            NEEDED.iter().filter(|(need, sign, _)| needs.contains(need) && !is_there(*sign));
        missing.map(|(_, sign, package)| (*sign, *package)).collect::<Vec<_>>()
    };
    let mut packages: Vec<_> = missing().into_iter().map(|(_, package)| package).collect();
    packages.dedup();
    if packages.is_empty() {
        return true;
    }
    if is_there(Sign::Program("apt-get")) {
        println!("installing the programs that tests start: {}", packages.join(" "));
        let install = [&["install", "-q", "-y", "--no-install-recommends"], &packages[..]].concat();
        let _checked_below = apt_get(&["update", "-q"]) && apt_get(&install);
    }
    let missing = missing();
    for (sign, package) in &missing {
        let what = match sign {
            Sign::Program(name) => name,
            Sign::Works(..) | Sign::File(_) => package,
        };
        eprintln!("{what} is missing, and tests need it; on Debian: apt-get install {package}");
    }
    missing.is_empty()
}

fn is_there(sign: Sign) -> bool {
    match sign {
        Sign::Works(program, arguments) => works(program, arguments),
        Sign::File(places) => places.iter().any(|place| Path::new(place).is_file()),
        Sign::Program(name) => {
            let path = std::env::var_os("PATH").unwrap_or_default();
            let folders = std::env::split_paths(&path).chain(SYSTEM.map(PathBuf::from));
            folders.into_iter().any(|folder| folder.join(name).is_file())
        }
    }
}

fn works(program: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

fn apt_get(arguments: &[&str]) -> bool {
    let is_root = is_root();
    let mut command = Command::new(if is_root { "apt-get" } else { "sudo" });
    if !is_root {
        command.arg("apt-get");
    }
    command.args(arguments).env("DEBIAN_FRONTEND", "noninteractive");
    command.status().is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        assert!(is_at_least("0.9.132", "0.9.132") && is_at_least("0.10.0", "0.9.132"));
        assert!(!is_at_least("0.9.99", "0.9.132") && !is_at_least("unknown", "0.9.132"));
    }
}
