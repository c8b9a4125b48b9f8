//! Programs: `rdb` and `rdbctl`, from beside this one, or else from the `PATH`.

use std::io::{self, Read};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus, Stdio};

use api::exit::Exit;

use crate::Failure;
use crate::children::Child;

pub(crate) fn command(name: &str) -> Command {
    let beside = std::env::current_exe().map(|this| this.with_file_name(name));
    Command::new(beside.ok().filter(|path| path.is_file()).unwrap_or_else(|| name.into()))
}

/// A run of `rdbctl` that asks these nodes.
pub(crate) fn rdbctl(nodes: &[SocketAddr], args: &[&str]) -> Command {
    let urls = Vec::from_iter(nodes.iter().map(|node| format!("http://{node}")));
    let mut command = command("rdbctl");
    command.args(args).args(["--endpoints", &urls.join(",")]);
    command
}

/// Runs a program to its end, and returns its stdout. What it says on stderr is for the user.
pub(crate) fn run(command: &mut Command) -> Result<Vec<u8>, Failure> {
    let ran = output(command.stdout(Stdio::piped()));
    let (status, stdout) = ran.map_err(missing(command))?;
    if status.success() {
        return Ok(stdout);
    }
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    let verb = Vec::from_iter(command.get_args().take(2).map(|word| word.to_string_lossy()));
    Err(Failure(code.unwrap_or(Exit::Failure.code()), format!("`{}` failed", verb.join(" "))))
}

fn output(command: &mut Command) -> io::Result<(ExitStatus, Vec<u8>)> {
    let (mut child, mut stdout) = (Child::spawn(command)?, Vec::new());
    child.0.stdout.take().expect("it is piped").read_to_end(&mut stdout)?;
    Ok((child.0.wait()?, stdout))
}

/// This process becomes the program, so that signals and the exit code are that one's.
pub(crate) fn replace_by(command: &mut Command) -> Result<(), Failure> {
    let error = command.exec();
    Err(missing(command)(error))
}

pub(crate) fn missing(command: &Command) -> impl FnOnce(io::Error) -> Failure + use<> {
    let program = command.get_program().display();
    Failure::cannot(format!("run {program}, which must be beside this program or on the PATH"))
}
