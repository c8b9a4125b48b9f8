//! The `rdbctl` binary. All logic is in the library of the same name.

use std::process::ExitCode;

fn main() -> ExitCode {
    rdbctl::run::run().into()
}
