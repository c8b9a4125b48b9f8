//! The commands of dkv and Ravel, as their manuals give them.
//!
//! Each translates its flags into settings, and becomes `rdb node`. What changes the cluster is
//! a run of `rdbctl`. Nothing is decided here: what those refuse, these refuse.
//!
//! Their clients speak plain HTTP, so everything stays on the loopback interface of one machine.
//! There, `machine` has what the manuals have no flags for: certificates and peer ports.

mod address;
mod children;
pub mod dkv;
mod machine;
mod programs;
pub mod ravel;

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use api::exit::Exit;
use api::terminal::{Text, escape};

/// Why a command failed, and the exit code that says so.
#[derive(Debug)]
pub struct Failure(u8, String);

impl Failure {
    fn usage(message: impl Display) -> Self {
        Self(Exit::Usage.code(), message.to_string())
    }

    /// For `map_err`.
    fn cannot<E: Display>(what: impl Display) -> impl FnOnce(E) -> Self {
        move |error| Self(Exit::Failure.code(), format!("cannot {what}: {error}"))
    }
}

impl From<disk::Fault> for Failure {
    fn from(fault: disk::Fault) -> Self {
        Self(Exit::Failure.code(), fault.to_string())
    }
}

/// Reports a failure, and gives the exit code.
#[must_use]
pub fn end(result: Result<(), Failure>) -> ExitCode {
    let Err(Failure(code, message)) = result else { return ExitCode::SUCCESS };
    say(format_args!("error: {message}"));
    code.into()
}

fn say(line: impl Display) {
    let _closed = writeln!(io::stderr(), "{}", escape(&line.to_string(), Text::Lines));
}
