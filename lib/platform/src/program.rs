//! Runs the programs of macOS that report what Linux has in `/proc`.

use std::io;
use std::process::Command;

/// Returns the program's trimmed output. It is an error if the program fails or prints nothing.
pub(crate) fn output(program: &str, arguments: &[&str]) -> io::Result<String> {
    let output = Command::new(program).args(arguments).output()?;
    let stdout = String::from_utf8_lossy(output.stdout.trim_ascii());
    if output.status.success() && !stdout.is_empty() {
        return Ok(stdout.into_owned());
    }
    let stderr = String::from_utf8_lossy(output.stderr.trim_ascii());
    Err(io::Error::other(format!("{program} returned no result ({}): {stderr}", output.status)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty boot id would be the same after a reboot.
    #[test]
    fn a_failed_or_silent_program_has_no_result() {
        let run = |script| output("/bin/sh", &["-c", script]);
        assert_eq!(run("echo id").unwrap(), "id");
        assert!(run("echo").is_err());
        let error = run("echo id; echo denied >&2; exit 1").unwrap_err();
        assert!(error.to_string().ends_with("denied"), "{error}");
    }
}
