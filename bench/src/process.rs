//! A child process that is killed on drop.

use std::process::{Child, Command};

/// A running program. Dropping it kills the process.
pub(crate) struct Process(Child);

impl Process {
    /// Starts the program. `from` names where to get it, for the error message.
    pub(crate) fn start(command: &mut Command, from: &str) -> Result<Self, String> {
        let child = command.spawn();
        let program = command.get_program().display();
        child.map(Self).map_err(|error| format!("start {program}: {error}; it is in {from}"))
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _ended = self.0.wait();
    }
}
