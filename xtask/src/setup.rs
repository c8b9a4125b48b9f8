//! Setup: are the programs there that tests start, and Rust does not bring?
//!
//! Those that are missing are installed from Debian's packages, after a line that names them.
//! Where there is no `apt-get`, that line is all there is, and a person has to do it.
//! Schemathesis, which Debian lacks, goes into a Python environment in `target`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Directories of programs that not every user has in PATH.
const SYSTEM: [&str; 2] = ["/usr/sbin", "/sbin"];

const REQUIREMENTS: &str = "tests/cluster/schemathesis/requirements.txt";

/// How one sees that something is there.
#[derive(Clone, Copy, Debug)]
enum Sign {
    Program(&'static str),
    /// A command that ends well.
    Works(&'static str, &'static [&'static str]),
    /// One of these files.
    File(&'static [&'static str]),
}

/// Whose tests need it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Always,
    /// Chaos breaks more of a machine if it may.
    Root,
    /// The deployment is tested in containers if there is an engine.
    Engine,
}

const FAKETIME: [&str; 2] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
];

/// What it is needed for, the sign of it, and Debian's package.
const NEEDED: [(Need, Sign, &str); 15] = [
    (Need::Always, Sign::Program("curl"), "curl"),
    (Need::Always, Sign::Program("git"), "git"),
    (Need::Always, Sign::Program("haproxy"), "haproxy"),
    (Need::Always, Sign::Program("mdb_stat"), "lmdb-utils"),
    (Need::Always, Sign::Program("openssl"), "openssl"),
    (Need::Always, Sign::Program("promtool"), "prometheus"),
    // Earlier releases, which are tested beside this one, may lie packed beside the checkout.
    (Need::Always, Sign::Program("xz"), "xz-utils"),
    // A gRPC library that is not ours, for the Python that Debian's packages are for.
    (Need::Always, Sign::Works("/usr/bin/python3", &["-c", "import grpc"]), "python3-grpcio"),
    (Need::Always, Sign::Works("python3", &["-c", "import ensurepip"]), "python3-venv"),
    (Need::Root, Sign::Program("ip"), "iproute2"),
    (Need::Root, Sign::Program("iptables"), "iptables"),
    (Need::Root, Sign::Program("nft"), "nftables"),
    (Need::Root, Sign::Program("strace"), "strace"),
    (Need::Root, Sign::File(&FAKETIME), "libfaketime"),
    // For the base images, where no registry gives them.
    (Need::Engine, Sign::Program("debootstrap"), "debootstrap"),
];

/// Installs what is missing; whether everything is there then.
pub(crate) fn run(root: &Path) -> bool {
    packages() && schemathesis(root)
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
    succeeds(Command::new("python3").args(["-m", "venv"]).arg(&place))
        && succeeds(Command::new(place.join("bin/pip")).args(pip).arg(&wanted))
        && fs::copy(wanted, installed).is_ok()
}

fn packages() -> bool {
    let user = Command::new("id").arg("-u").output();
    let is_root = user.is_ok_and(|output| output.stdout.starts_with(b"0"));
    let has_engine = works("docker", &["version"]);
    let applies = |need: Need| match need {
        Need::Always => true,
        Need::Root => is_root,
        Need::Engine => has_engine,
    };
    let missing = NEEDED.iter().filter(|(need, sign, _)| applies(*need) && !is_there(*sign));
    let missing: Vec<&str> = missing.map(|(_, _, package)| *package).collect();
    if missing.is_empty() {
        return true;
    }
    let packages = missing.join(" ");
    if !is_there(Sign::Program("apt-get")) {
        eprintln!(
            "tests start programs that are not installed, and there is no apt-get to install \
             them; in Debian their packages are: {packages}"
        );
        return false;
    }
    println!("tests start programs that are not installed; installing: {packages}");
    let install = [&["install", "-q", "-y", "--no-install-recommends"], &missing[..]].concat();
    let done = apt_get(is_root, &["update", "-q"]) && apt_get(is_root, &install);
    if !done {
        eprintln!("that failed; install them as root: apt-get install {packages}");
    }
    done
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

fn apt_get(is_root: bool, arguments: &[&str]) -> bool {
    let mut command = Command::new(if is_root { "apt-get" } else { "sudo" });
    if !is_root {
        command.arg("apt-get");
    }
    command.args(arguments).env("DEBIAN_FRONTEND", "noninteractive");
    command.status().is_ok_and(|status| status.success())
}
