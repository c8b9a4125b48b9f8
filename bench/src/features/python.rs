//! Runs statements in one Python process, so that its start is not part of any case.

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// Prints an empty line after each statement. An exception ends the process, with a traceback.
const INTERPRETER: &str = "\
import sys
for statement in sys.stdin:
    exec(statement)
    print(flush=True)";

/// A running interpreter. Dropping this kills it.
pub(super) struct Python {
    process: Child,
    statements: ChildStdin,
    confirmations: Lines<BufReader<ChildStdout>>,
}

impl Python {
    pub(super) fn start(mut command: Command) -> Result<Self, String> {
        command.args(["-c", INTERPRETER]).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().map_err(|error| format!("start Python: {error}"))?;

        let statements = process.stdin.take().expect("stdin is a pipe");
        let stdout = process.stdout.take().expect("stdout is a pipe");
        Ok(Self { process, statements, confirmations: BufReader::new(stdout).lines() })
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.process.id()
    }

    pub(super) async fn run(&mut self, statement: &str) -> Result<(), String> {
        let describe = |error| format!("Python: {error}");
        self.statements.write_all(format!("{statement}\n").as_bytes()).await.map_err(describe)?;

        match self.confirmations.next_line().await.map_err(describe)? {
            Some(_) => Ok(()),
            None => Err("Python has failed; see its traceback above".to_owned()),
        }
    }
}
