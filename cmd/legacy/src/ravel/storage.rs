//! The directory of a `ravel_node`, with its saved settings in `config` and rdb's files in `data`.

use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use disk::fault::OrFault;
use serde::{Deserialize, Serialize};

use super::bootstrap_controller;
use crate::Failure;
use crate::machine::{self, Machine, Node};

const CONFIG: &str = "config";
const DATA: &str = "data";
const GROUP_ADDED: &str = "group-added";

/// The path of a node's directory.
pub(super) struct Storage(pub(super) PathBuf);

/// The settings of the last start, which are the defaults for the next one.
#[derive(Serialize, Deserialize)]
pub(super) struct Config {
    /// The node's name. Its random suffix keeps directories that use the same ports apart.
    pub(super) name: String,
    pub(super) grpcaddr: SocketAddr,
    pub(super) raftaddr: SocketAddr,
    pub(super) adminrpcaddr: SocketAddr,
    pub(super) leader: bool,
}

impl Config {
    pub(super) fn new(grpcaddr: Option<SocketAddr>) -> Self {
        let at = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let grpcaddr = grpcaddr.unwrap_or(at(50_000));
        let random = RandomState::new().hash_one(());
        let name = format!("node-{}-{:06x}", grpcaddr.port(), random >> 40);
        Self { name, grpcaddr, raftaddr: at(60_000), adminrpcaddr: at(42_000), leader: false }
    }
}

impl Storage {
    pub(super) fn at(path: &Path) -> Result<Self, Failure> {
        machine::expand_home(path).map(Self)
    }

    pub(super) fn data(&self) -> PathBuf {
        self.0.join(DATA)
    }

    /// Returns the path of the marker file that records that `--leader` has added its group.
    pub(super) fn group_added(&self) -> PathBuf {
        self.0.join(GROUP_ADDED)
    }

    pub(super) fn is_in_use(&self) -> bool {
        matches!(disk::DirectoryLock::take(&self.data()), Err(disk::lock::LockError::Held { .. }))
    }

    /// Reads the saved settings. Returns `None` if no node was ever started in this directory.
    pub(super) fn config(&self) -> Result<Option<Config>, Failure> {
        let foreign = || {
            Failure::usage(format!(
                "{} contains files that rdb's `ravel_node` did not write; choose another directory",
                self.0.display()
            ))
        };
        match fs::read(self.0.join(CONFIG)) {
            Ok(text) => serde_json::from_slice(&text).map_err(|_| foreign()),
            Err(error) if error.kind() == ErrorKind::NotFound && !self.data().exists() => Ok(None),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                Err(Failure::cannot(format!("read {}", self.0.display()))(error))
            }
            Err(_) => Err(foreign()),
        }
    }

    pub(super) fn save(&self, config: &Config) -> Result<(), Failure> {
        fs::create_dir_all(&self.0).or_fault("create directory", &self.0)?;
        let text = serde_json::to_vec_pretty(config).expect("the settings always serialize");
        Ok(disk::file::write_durably(&self.0.join(CONFIG), &text)?)
    }

    /// Returns the command that runs the node in this directory.
    pub(super) fn node(&self, config: &Config) -> Result<Command, Failure> {
        let machine = Machine::open()?;
        let data = &self.data();
        let seeds = vec![bootstrap_controller(&machine, config.adminrpcaddr)?];
        let Config { name, grpcaddr: clients, raftaddr: peers, .. } = config;
        machine.node(Node { name, data, clients: *clients, peers: *peers, seeds })
    }

    /// Deletes the node's files, `config` last, and then the directory if it is empty.
    pub(super) fn delete(&self) -> Result<(), Failure> {
        disk::file::remove_folder(&self.data())?;
        disk::file::remove_if_present(&self.group_added())?;
        disk::file::remove_if_present(&self.0.join(CONFIG))?;
        let _has_others: io::Result<()> = fs::remove_dir(&self.0);
        Ok(())
    }
}
