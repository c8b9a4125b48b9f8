//! Runs ARM64 programs under qemu, and checks that a node keeps a write when it is killed.
//!
//! Pages have the host's size. With larger ones, qemu maps a file only up to its current end, so
//! any program crashes once its LMDB file grows.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use std::{env, thread};

pub(super) const QEMU: &str = "qemu-aarch64";

/// Where Debian installs the C library for ARM64. `QEMU_LD_PREFIX` overrides it.
const LIBRARIES: &str = "/usr/aarch64-linux-gnu";

/// These are below the ephemeral range, so no connection takes one while the node restarts.
const PORTS: Range<u16> = 31_300..31_400;

/// An unoptimized node is slow under emulation.
const START_TIMEOUT: Duration = Duration::from_secs(300);

const VALUE: &str = "hello";

/// An emulated machine.
pub(super) struct Emulator {
    /// The directory with `rdb` and `rdbctl`.
    pub(super) binaries: PathBuf,
    /// The directory for the node's files, which the test replaces.
    pub(super) directory: PathBuf,
}

/// A running node, which gets SIGKILL when it is dropped.
struct NodeProcess(Child);

impl Drop for NodeProcess {
    fn drop(&mut self) {
        let _already_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Emulator {
    /// Writes a row to a new node, kills the node, starts it again, and reads the row.
    pub(super) fn put_kill_get(&self) -> Result<(), String> {
        let port = self.configure()?;
        let node = self.start(port)?;
        self.rdbctl(port, &["put", "greetings", "en", VALUE])?;
        drop(node);
        let _restarted = self.start(port)?;
        match self.rdbctl(port, &["get", "greetings", "en"])?.trim_end() {
            VALUE => Ok(()),
            other => Err(format!("the get returned {other:?} instead of {VALUE:?}")),
        }
    }

    /// Writes the certificates and the configuration of a new node, and returns its client port.
    fn configure(&self) -> Result<u16, String> {
        let cannot_prepare = |error| format!("cannot prepare the node's directory: {error}");
        if self.directory.exists() {
            fs::remove_dir_all(&self.directory).map_err(cannot_prepare)?;
        }
        fs::create_dir(&self.directory).map_err(cannot_prepare)?;
        output(self.command("rdb").args(["dev", "certs", "arm", "--data-dir", "."]))?;

        let mut free = PORTS.filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok());
        let mut next_port = || free.next().ok_or_else(|| format!("no port in {PORTS:?} is free"));
        let client_port = next_port()?;
        let peer_port = next_port()?;

        // qemu cannot map as much as the default size.
        let config = format!(
            r#"node.name = "arm"
cluster.groups = 1
cluster.founding_delay = "0s"
storage.map_size = "1GiB"
https.listen = "127.0.0.1:{client_port}"
https.cert = "certs/arm.crt"
https.key = "certs/arm.key"
peer.listen = "127.0.0.1:{peer_port}"
peer.seeds = ["arm=127.0.0.1:{peer_port}"]
peer.ca = "certs/ca.crt"
peer.cert = "certs/arm.crt"
peer.key = "certs/arm.key"
"#
        );
        fs::write(self.directory.join("node.toml"), config).map_err(cannot_prepare)?;
        Ok(client_port)
    }

    /// Starts the node, and waits until it is ready.
    fn start(&self, port: u16) -> Result<NodeProcess, String> {
        let mut rdb = self.command("rdb");
        rdb.args(["node", "--config", "node.toml"]);
        let log = File::options().create(true).append(true).open(self.directory.join("node.log"));
        let child = log.and_then(|log| rdb.stdout(log.try_clone()?).stderr(log).spawn());
        let mut node = NodeProcess(child.map_err(|error| format!("cannot start rdb: {error}"))?);
        let deadline = Instant::now() + START_TIMEOUT;
        while let Err(why) = self.rdbctl(port, &["wait", "--for", "30s"]) {
            if let Ok(Some(status)) = node.0.try_wait() {
                return Err(format!("the node ended with {status}"));
            }
            if Instant::now() > deadline {
                return Err(why);
            }
            thread::sleep(Duration::from_secs(1));
        }
        Ok(node)
    }

    fn rdbctl(&self, port: u16, arguments: &[&str]) -> Result<String, String> {
        let endpoint = format!("https://127.0.0.1:{port}");
        let flags = ["--endpoints", &endpoint, "--cacert", "certs/ca.crt", "--timeout", "60s"];
        output(self.command("rdbctl").args(flags).args(arguments))
    }

    /// The environment is cleared, because the user's settings would override the node's file.
    fn command(&self, program: &str) -> Command {
        let mut qemu = Command::new(QEMU);
        qemu.arg(self.binaries.join(program)).current_dir(&self.directory).env_clear();
        qemu.env("QEMU_LD_PREFIX", LIBRARIES);
        qemu.envs(env::vars_os().filter(|(name, _)| name == "PATH" || name == "QEMU_LD_PREFIX"));
        qemu
    }
}

/// Runs a command that must succeed, and returns what it printed.
fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("cannot start {QEMU}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let words: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("`{}` ended with {}: {}", words.join(" "), output.status, stderr.trim()))
}
