//! The entry point: parses the command line, runs the command, and prints its result.

use clap::{CommandFactory, FromArgMatches};

use crate::commands::Cli;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::flags::Verbosity;
use crate::job::supervisor;
use crate::output::{self, Output};

/// Runs the command on this process's command line, and returns the exit code.
pub fn run() -> Exit {
    if supervisor::is_requested() {
        return finish(supervisor::run(), Verbosity::Normal);
    }
    let parsed = Cli::command()
        .try_get_matches()
        .and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches)));
    let (cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            if !error.use_stderr() {
                let _closed = error.print();
                return Exit::Success;
            }
            output::prompt(error.render());
            output::note("hint: see `rdbctl --help` or `rdbctl <COMMAND> --help` for examples");
            return Exit::Usage;
        }
    };
    let verbosity = cli.global.verbosity();
    finish(cli.run(matches), verbosity)
}

fn finish(result: Result<Output, CommandError>, verbosity: Verbosity) -> Exit {
    match result.and_then(|output| output.print(verbosity)) {
        Ok(exit) => exit,
        Err(error) => {
            output::note(&error);
            error.exit
        }
    }
}
