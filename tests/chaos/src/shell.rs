//! Runs system commands.

use std::io::Write;
use std::process::{Command, Stdio};

use tests::tools;

/// Runs a command and returns its standard output.
///
/// # Errors
///
/// If the command cannot be started or fails. The error includes its standard error.
pub fn run(words: &[&str]) -> Result<String, String> {
    feed(words, "")
}

/// Runs a command with `input` on its standard input, and returns its standard output.
///
/// # Errors
///
/// If the command cannot be started or fails. The error includes its standard error.
pub fn feed(words: &[&str], input: &str) -> Result<String, String> {
    let describe = || words.join(" ");
    let (program, args) = words.split_first().ok_or("no command")?;
    let mut command = Command::new(program);
    command.env("PATH", tools::search_path());
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| format!("{}: {error}", describe()))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A command that fails before reading its input reports that through its exit status.
        let _closed = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output().map_err(|error| format!("{}: {error}", describe()))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(format!("{}: {}: {}", describe(), output.status, errors.trim()))
}

/// Whether `program` is installed.
pub fn has(program: &str) -> bool {
    tools::find(program).is_some()
}
