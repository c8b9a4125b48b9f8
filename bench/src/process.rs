//! Process: a program that the comparison starts, and that ends with it.

use std::process::{Child, Command};

/// A program that runs. Dropped, it is gone.
pub(crate) struct Process(Child);

impl Process {
    /// Starts it; `from` says where whoever lacks it finds it.
    pub(crate) fn start(command: &mut Command, from: &str) -> Result<Self, String> {
        let child = command.spawn();
        let program = command.get_program().display();
        child.map(Self).map_err(|error| format!("start {program}: {error}; it is in {from}"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _ended = self.0.wait();
    }
}
