//! Gives a node a real file system, whose device a test can damage and cut off from power.
//!
//! The device is a loop device, so this needs root. It is mounted in a namespace of its own, and
//! disappears with the last process in it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use crate::node::{LAST_CHECK_FILE, Node};

/// The size of a file system's block, and of an LMDB page.
pub const BLOCK_BYTES: usize = 4096;

const IMAGE_BYTES: u64 = 512 << 20;

/// The file system on a [`LoopDisk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// It returns a damaged sector as it is.
    Ext4,
    /// It has checksums, so the read of a damaged sector fails, as on a disk with a bad one.
    Btrfs,
}

/// A disk that holds one node's log and states.
#[derive(Debug)]
pub struct LoopDisk {
    /// Keeps the namespace alive until its stdin is closed.
    holder: Child,
    data: PathBuf,
}

impl LoopDisk {
    /// Moves the data of a stopped node onto a new disk.
    pub fn mount(node: &Node, file_system: FileSystem) -> Self {
        let mut command = Command::new("unshare");
        command.args(["-m", "sh", "-c", "echo ready && exec cat"]);
        let holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut holder = holder.expect("start unshare");
        let output = BufReader::new(holder.stdout.take().expect("stdout is piped"));
        assert!(output.lines().next().is_some(), "`unshare -m` needs root");

        let format = match file_system {
            FileSystem::Ext4 => "mkfs.ext4 -q -b 4096",
            FileSystem::Btrfs => "mkfs.btrfs -q",
        };
        let disk = Self { holder, data: node.data.clone() };
        disk.run(&format!("truncate -s {IMAGE_BYTES} image; {format} image; mkdir disk"));
        disk.run("mount -o loop image disk; mv replication state disk; sync -f disk");
        disk.run("ln -s disk/replication disk/state .");
        disk
    }

    /// Starts the node in the disk's namespace.
    pub fn start(&self, node: &Node) {
        node.start_through(&self.nsenter());
    }

    /// Returns the command that runs its arguments in the disk's namespace.
    pub fn nsenter(&self) -> [String; 3] {
        ["nsenter".to_owned(), "--mount".to_owned(), format!("--target={}", self.holder.id())]
    }

    /// Returns the path by which this process reaches a path within the node's data directory.
    pub fn path(&self, within: &str) -> PathBuf {
        format!("/proc/{}/root{}/disk/{within}", self.holder.id(), self.data.display()).into()
    }

    /// Changes the block at `offset` of a file on the device, but not in the page cache. Returns
    /// false if the block is blank, or if the device does not have its current content.
    pub fn damage(&self, file: &Path, offset: u64, change: impl Fn(&mut [u8])) -> bool {
        let mut block = vec![0; BLOCK_BYTES];
        let start = offset - offset % BLOCK_BYTES as u64;
        let _short_or_unreadable =
            File::open(file).and_then(|file| file.read_at(&mut block, start));
        if block.iter().all(|byte| *byte == 0) {
            return false;
        }

        // btrfs does not tell where a block is, so its content has to.
        let places = self.find(&block);
        change(&mut block);
        let image = File::options().write(true).open(self.data.join("image"));
        let image = image.expect("open the image");
        for place in &places {
            image.write_all_at(&block, *place).expect("write to the image");
        }
        !places.is_empty()
    }

    fn find(&self, block: &[u8]) -> Vec<u64> {
        let image = File::open(self.data.join("image")).expect("open the image");
        let mut image = BufReader::with_capacity(1 << 20, image);
        let mut stored = vec![0; BLOCK_BYTES];
        let is_block = |_place: &u64| {
            image.read_exact(&mut stored).expect("read the image");
            stored == block
        };
        (0..IMAGE_BYTES).step_by(BLOCK_BYTES).filter(is_block).collect()
    }

    /// Makes the device fail all writes, until [`allow_writes`](Self::allow_writes).
    pub fn fail_writes(&self) {
        self.run("chattr +i image");
    }

    /// Lets the device write again.
    pub fn allow_writes(&self) {
        self.run("chattr -i image");
    }

    /// Whether a new file can be created and synced.
    pub fn is_writable(&self) -> bool {
        let probe = self.path("probe");
        File::create(&probe).and_then(|file| file.sync_all()).and(fs::remove_file(probe)).is_ok()
    }

    /// Makes the device drop all further writes. The caller must kill the node, and then
    /// [`remount`](Self::remount).
    pub fn cut_power(&self) {
        self.fail_writes();
        assert!(!self.is_writable(), "the device still writes; put TMPDIR on ext4");
    }

    /// Empties the disk's page cache and voids the last check, as a reboot does. The node must be
    /// stopped.
    pub fn remount(&self) {
        self.run("umount disk; chattr -i image; mount -o loop image disk");
        for file in [self.path("probe"), self.data.join(LAST_CHECK_FILE)] {
            let _absent = fs::remove_file(file);
        }
    }

    fn run(&self, script: &str) {
        let output = self.try_run(script);
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn try_run(&self, script: &str) -> Output {
        let [nsenter, flags @ ..] = self.nsenter();
        let mut command = Command::new(nsenter);
        command.args(flags).args(["sh", "-ec", &format!(r#"cd "$0"; {script}"#)]).arg(&self.data);
        command.stdin(Stdio::null()).output().expect("start nsenter")
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // An immutable file could not be deleted.
        let _not_immutable = self.try_run("chattr -i image");
        // Waiting closes stdin first.
        let _ended = self.holder.wait();
    }
}
