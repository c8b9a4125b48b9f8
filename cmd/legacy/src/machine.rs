//! Manages the state directory that one user's nodes share, and builds the `rdb node` command.
//!
//! The directory holds the CA, a certificate for each node name, and one file per client port that
//! records the peer port assigned to it.

use std::fs::{self, DirBuilder, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use disk::fault::OrFault;

use crate::{Failure, programs};

/// The peer ports to choose from. They are below the system's ephemeral port range.
const PEER_PORTS: Range<u16> = 17_400..18_400;

/// The state directory: `$XDG_STATE_HOME/rdb`, or `~/.local/state/rdb` by default.
pub(crate) struct Machine(PathBuf);

/// The settings that every node needs.
pub(crate) struct Node<'a> {
    pub(crate) name: &'a str,
    pub(crate) data: &'a Path,
    pub(crate) clients: SocketAddr,
    pub(crate) peers: SocketAddr,
    /// The names and peer addresses of other nodes.
    pub(crate) seeds: Vec<(String, SocketAddr)>,
}

impl Machine {
    pub(crate) fn open() -> Result<Self, Failure> {
        let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
        let state = state.filter(|path| path.is_absolute());
        let path =
            state.map_or_else(|| home().map(|home| home.join(".local/state")), Ok)?.join("rdb");
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path)
            .or_fault("create directory", &path)?;

        let metadata = path.metadata().or_fault("stat directory", &path)?;
        if metadata.uid() != nix::unistd::geteuid().as_raw() || metadata.mode() & 0o077 != 0 {
            let path = path.display();
            return Err(Failure::usage(format!(
                "{path} contains private keys, so only you may own and access it: chmod 700 {path}"
            )));
        }
        Ok(Self(path))
    }

    /// Returns the peer address of the node with this client port. The first process to need it
    /// picks a free port and records it for the others.
    pub(crate) fn peer_address(&self, port: u16) -> Result<SocketAddr, Failure> {
        let folder = self.0.join("peer-ports");
        fs::create_dir_all(&folder).or_fault("create directory", &folder)?;
        // The lock is held until the choice is recorded, so two processes cannot pick one port.
        let lock = File::open(&folder).or_fault("open directory", &folder)?;
        lock.lock().or_fault("lock directory", &folder)?;

        let read = |file: &Path| fs::read_to_string(file).ok()?.trim().parse::<u16>().ok();
        let file = folder.join(port.to_string());
        let address = |peer_port| (Ipv4Addr::LOCALHOST, peer_port);
        if let Some(chosen) = read(&file) {
            return Ok(address(chosen).into());
        }

        let files = folder.read_dir().or_fault("list directory", &folder)?;
        let taken: Vec<_> = files.flatten().filter_map(|file| read(&file.path())).collect();
        let is_free = |peer_port: &u16| {
            !taken.contains(peer_port) && TcpListener::bind(address(*peer_port)).is_ok()
        };
        let chosen = PEER_PORTS.clone().find(is_free).ok_or("all ports are in use");
        let chosen = chosen.map_err(Failure::cannot(format!("find a port in {PEER_PORTS:?}")))?;
        disk::file::write_durably(&file, format!("{chosen}\n").as_bytes())?;
        Ok(address(chosen).into())
    }

    /// Creates the node's certificate if needed, and returns the command that runs the node.
    pub(crate) fn node(&self, node: Node<'_>) -> Result<Command, Failure> {
        let Node { name, data, clients, peers, mut seeds } = node;
        if data.is_file() {
            return Err(Failure::usage(format!(
                "{} is a file, but rdb needs a directory; choose another path, and load \
                 existing rows with `rdbctl import`",
                data.display()
            )));
        }

        programs::run(
            programs::command("rdb").args(["dev", "certs", name, "--data-dir"]).arg(&self.0),
        )?;

        seeds.push((name.to_owned(), peers));
        let seeds: Vec<_> = seeds.iter().map(|(name, peers)| format!("{name}={peers}")).collect();
        let certificate = |file: &str| self.0.join("certs").join(file);
        let mut command = programs::command("rdb");
        command.args(["node", "--node-name", name, "--https-plain"]);
        command.arg("--node-data-dir").arg(data);
        command.args(["--https-listen", &clients.to_string(), "--peer-listen", &peers.to_string()]);
        command.args(["--peer-seeds", &seeds.join(",")]);
        command.arg("--peer-ca").arg(certificate("ca.crt"));
        command.arg("--peer-cert").arg(certificate(&format!("{name}.crt")));
        command.arg("--peer-key").arg(certificate(&format!("{name}.key")));
        Ok(command)
    }
}

/// Expands a leading `~`, which a shell leaves unchanged inside quotes.
pub(crate) fn expand_home(path: &Path) -> Result<PathBuf, Failure> {
    path.strip_prefix("~").map_or_else(|_| Ok(path.to_owned()), |rest| Ok(home()?.join(rest)))
}

fn home() -> Result<PathBuf, Failure> {
    std::env::home_dir().ok_or_else(|| Failure::usage("HOME is not set"))
}
