//! Runs `rdb` and `rdbctl`, from this program's directory or else from the `PATH`.

use std::io::{self, Read};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus, Stdio};

use cli::exit::Exit;

use crate::Failure;
use crate::children::Child;

pub(crate) fn command(name: &str) -> Command {
    let beside = std::env::current_exe().map(|this| this.with_file_name(name));
    Command::new(beside.ok().filter(|path| path.is_file()).unwrap_or_else(|| name.into()))
}

/// Returns an `rdbctl` command that uses these nodes as its endpoints.
pub(crate) fn rdbctl(nodes: &[SocketAddr], args: &[&str]) -> Command {
    let urls: Vec<_> = nodes.iter().map(|node| format!("http://{node}")).collect();
    let mut command = command("rdbctl");
    command.args(args).args(["--endpoints", &urls.join(",")]);
    command
}

/// Runs a program to completion, and returns its stdout. Its stderr goes to the user by default.
pub(crate) fn run(command: &mut Command) -> Result<Vec<u8>, Failure> {
    let ran = output(command.stdout(Stdio::piped()));
    let (status, stdout) = ran.map_err(cannot_run(command))?;
    if status.success() {
        return Ok(stdout);
    }
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    let verb: Vec<_> = command.get_args().take(2).map(|word| word.to_string_lossy()).collect();
    Err(Failure(code.unwrap_or(Exit::Failure.code()), format!("`{}` failed", verb.join(" "))))
}

fn output(command: &mut Command) -> io::Result<(ExitStatus, Vec<u8>)> {
    let mut child = Child::spawn(command)?;
    let mut stdout = Vec::new();
    child.0.stdout.take().expect("stdout is piped").read_to_end(&mut stdout)?;
    Ok((child.0.wait()?, stdout))
}

/// Replaces this process with the program, which then gets the signals and sets the exit code.
pub(crate) fn exec(command: &mut Command) -> Result<(), Failure> {
    let error = command.exec();
    Err(cannot_run(command)(error))
}

pub(crate) fn cannot_run(command: &Command) -> impl FnOnce(io::Error) -> Failure + use<> {
    let program = command.get_program().display();
    Failure::cannot(format!("run {program}, which must be in this program's directory or the PATH"))
}
