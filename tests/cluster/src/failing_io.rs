//! Fails chosen reads and writes of a node, with errors that no device here can produce on demand.
//!
//! The node loads `failing_io.c`, which replaces those calls of the C library.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use nix::errno::Errno;
use tempfile::TempDir;

use crate::node::Node;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/failing_io.c");

const LIBRARY: &str = "failing_io.so";

/// The variables with the paths of the two rules, which are also the names of their files.
const READS: &str = "FAILING_READS";
const META_WRITE: &str = "FAILING_META_WRITE";

/// The library, and the rules that it follows.
#[derive(Debug)]
pub struct FailingIo {
    folder: TempDir,
}

impl FailingIo {
    /// Compiles the library. Nothing fails yet.
    pub fn compile() -> Self {
        let failing = Self { folder: tempfile::tempdir().expect("create a folder") };
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-Wall", "-Werror", SOURCE, "-o"]);
        let compiled = compiler.arg(failing.path(LIBRARY)).status().expect("start cc");
        assert!(compiled.success(), "cannot compile {SOURCE}");
        failing
    }

    /// Starts the node with the library.
    pub fn start(&self, node: &Node) {
        node.start_through(&self.wrapper());
    }

    /// Like [`Self::start`], but nothing fails once the node has restarted itself.
    pub fn start_one_process(&self, node: &Node) {
        let mut wrapper = self.wrapper();
        wrapper.push("FAILING_ONE_PROCESS=1".to_owned());
        node.start_through(&wrapper);
    }

    fn wrapper(&self) -> Vec<String> {
        let set = |variable, file| format!("{variable}={}", self.path(file).display());
        let library = set("LD_PRELOAD", LIBRARY);
        vec!["env".to_owned(), library, set(READS, READS), set(META_WRITE, META_WRITE)]
    }

    /// Fails all reads of the files that have `part` in their path, until [`Self::heal_reads`].
    pub fn fail_reads(&self, part: &str, error: Errno) {
        self.add_rule(READS, part, error);
    }

    /// Lets reads succeed again.
    pub fn heal_reads(&self) {
        fs::remove_file(self.path(READS)).expect("reads were failing");
    }

    /// Fails the next write of a meta page in a file that has `part` in its path.
    pub fn fail_meta_write(&self, part: &str, error: Errno) {
        self.add_rule(META_WRITE, part, error);
    }

    /// Whether that write has happened.
    pub fn has_failed_meta_write(&self) -> bool {
        !self.path(META_WRITE).is_symlink()
    }

    fn add_rule(&self, rule: &str, part: &str, error: Errno) {
        symlink(format!("{} {part}", error as i32), self.path(rule)).expect("create the rule");
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}
