//! Implements the commands of dkv and Ravel, with the flags that their manuals document.
//!
//! Each command translates its flags into rdb settings and executes `rdb node`. Changes to the
//! cluster run `rdbctl`. The commands have no policy of their own: they reject whatever those two
//! programs reject.
//!
//! Clients of dkv and Ravel use plain HTTP, so all nodes listen on the loopback interface of one
//! machine. The `machine` module supplies what the manuals have no flags for: certificates and peer
//! ports.

mod address;
mod children;
pub mod dkv;
mod machine;
mod programs;
pub mod ravel;

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use cli::exit::Exit;
use cli::terminal::{Text, escape};

/// The exit code and error message of a failed command.
#[derive(Debug)]
pub struct Failure(u8, String);

impl Failure {
    fn usage(message: impl Display) -> Self {
        Self(Exit::Usage.code(), message.to_string())
    }

    /// Returns a closure for `map_err` that reports "cannot `what`", followed by the error.
    fn cannot<E: Display>(what: impl Display) -> impl FnOnce(E) -> Self {
        move |error| Self(Exit::Failure.code(), format!("cannot {what}: {error}"))
    }
}

impl From<disk::Fault> for Failure {
    fn from(fault: disk::Fault) -> Self {
        Self(Exit::Failure.code(), fault.to_string())
    }
}

/// Prints the error, if there is one, and returns the exit code.
pub fn end(result: Result<(), Failure>) -> ExitCode {
    let Err(Failure(code, message)) = result else { return ExitCode::SUCCESS };
    report(format_args!("error: {message}"));
    code.into()
}

fn report(line: impl Display) {
    let _closed = writeln!(io::stderr(), "{}", escape(&line.to_string(), Text::Lines));
}
