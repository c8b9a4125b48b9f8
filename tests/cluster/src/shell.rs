//! Runs a shell line as a user would type it, with the programs under test on the `PATH`.

use std::path::Path;
use std::process::{Command, Stdio};

use serde::de::DeserializeOwned;

use crate::binary;

/// How a line ended.
#[derive(Clone, Debug)]
pub struct ShellOutput {
    /// Its exit code; 124 if it took too long.
    pub code: Option<i32>,
    /// What it wrote to stdout.
    pub out: String,
    /// What it wrote to stderr.
    pub err: String,
}

/// A program that works in `folder`, which is also its home.
pub fn program(folder: &Path, name: &str) -> Command {
    let (ours, path) = (binary::path().with_file_name(""), std::env::var("PATH"));
    let mut program = binary::quiet(Command::new(name));
    program.env("PATH", format!("{}:{}", ours.display(), path.unwrap_or_default()));
    program.env("HOME", folder).env_remove("XDG_STATE_HOME").env("no_proxy", "*");
    program.current_dir(folder).stdin(Stdio::null());
    program
}

/// A shell for the line, which ends in time.
pub fn command(folder: &Path, line: &str) -> Command {
    let mut shell = program(folder, "timeout");
    shell.args(["150", "bash", "-o", "pipefail", "-c", line]);
    shell
}

impl ShellOutput {
    /// Runs it to its end.
    pub fn of(command: &mut Command) -> Self {
        let output = tokio::task::block_in_place(|| command.output()).expect("start a shell");
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Self { code: output.status.code(), out: text(&output.stdout), err: text(&output.stderr) }
    }

    /// Its stdout.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out
    }

    /// Parses stdout as JSON.
    #[track_caller]
    pub fn json<T: DeserializeOwned>(self) -> T {
        let out = self.ok();
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}"))
    }

    /// # Panics
    ///
    /// Unless it ended with this code, and said these words.
    #[track_caller]
    pub fn fails(self, code: i32, words: &str) {
        assert!(
            self.code == Some(code) && self.err.contains(words),
            "not {code}, {words}: {self:?}"
        );
    }
}
