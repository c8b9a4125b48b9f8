//! Gives a node a file system that a test can fill.
//!
//! It is a tmpfs in a user and mount namespace of its own, so it needs no root, and disappears with
//! its last process.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::statvfs::statvfs;

use crate::Node;

/// Mounts the disk in the data directory, moves the log and the states onto it, and then keeps the
/// namespace alive until stdin is closed.
const SCRIPT: &str = r#"set -e
mkdir disk && mount -t tmpfs -o "size=$0,nr_inodes=1000" tmpfs disk
mv replication state disk && ln -s disk/replication disk/state .
echo mounted && exec cat"#;

/// A small disk that holds one node's log and states.
#[derive(Debug)]
pub struct SmallDisk {
    holder: Child,
    /// The mount point, as processes outside the namespace reach it.
    path: PathBuf,
}

impl SmallDisk {
    /// Moves the data of a stopped node onto a new disk of this size.
    pub fn mount(node: &Node, bytes: u64) -> Self {
        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-c", SCRIPT, &bytes.to_string()]).current_dir(&node.data);
        let holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut holder = holder.expect("start unshare");
        let output = BufReader::new(holder.stdout.take().expect("stdout is piped"));
        assert!(output.lines().next().is_some(), "cannot mount a tmpfs with `unshare -rm`");
        Self { path: format!("/proc/{}/cwd/disk", holder.id()).into(), holder }
    }

    /// Starts the node in the disk's namespace.
    pub fn start(&self, node: &Node) {
        let target = format!("--target={}", self.holder.id());
        let nsenter = ["nsenter", "--user", "--mount", "--preserve-credentials", &target];
        node.start_through(&nsenter.map(str::to_owned));
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the free space.
    pub fn free_bytes(&self) -> u64 {
        let space = statvfs(&self.path).expect("the disk is mounted");
        space.blocks_available() * space.fragment_size()
    }

    /// Lets a file of another program take all but `left_bytes`, in place of any earlier one.
    pub fn fill(&self, left_bytes: u64) {
        self.remove_filler();
        let bytes = usize::try_from(self.free_bytes().saturating_sub(left_bytes));
        let content = vec![0; bytes.expect("the disk is small")];
        fs::write(self.path.join("filler"), content).expect("the filler fits");
    }

    /// Removes the file of [`fill`](Self::fill), if there is one.
    pub fn remove_filler(&self) {
        let _absent = fs::remove_file(self.path.join("filler"));
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Waiting closes stdin first.
        let _ended = self.holder.wait();
    }
}
