//! The entry point: parses the command line, runs the command, and prints its result.

use std::env;

use clap::error::ContextKind;
use clap::{Command, CommandFactory, FromArgMatches};
use job::{is_supervisor, run_supervisor};

use crate::commands::Cli;
use crate::error::{CommandError, failed};
use crate::exit::Exit;
use crate::flags::Verbosity;
use crate::output::{self, Output};
use crate::runtime::block_on;
use crate::{help, hints};

/// Runs the command on this process's command line, and returns the exit code.
pub fn run() -> Exit {
    if is_supervisor() {
        return finish(block_on(supervise()), Verbosity::Normal);
    }

    let mut root = help::grouped(Cli::command());
    let parsed = root
        .try_get_matches_from_mut(env::args_os())
        .and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches)));
    let (cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return print_usage(&root, error),
    };

    for warning in cli::tilde::warnings(&matches) {
        output::note(format_args!("warning: {warning}"));
    }

    let verbosity = cli.global.verbosity();
    if let Some(error) = hints::redis_set_error(&root, &arguments(), &matches) {
        return finish(Err(error), verbosity);
    }
    finish(cli.run(matches), verbosity)
}

/// Supervises the command of the `rdbctl lock` that started this process.
async fn supervise() -> Result<Output, CommandError> {
    run_supervisor().await.map_err(|error| {
        failed(&format!("cannot supervise a command: {error}"), "run `rdbctl lock` again")
    })?;
    Ok(Output::default())
}

/// Returns the arguments after the program's name, as text.
fn arguments() -> Vec<String> {
    env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned()).collect()
}

/// Prints the requested help, or what is wrong with the command line.
fn print_usage(root: &Command, mut error: clap::Error) -> Exit {
    if !error.use_stderr() {
        let _closed = error.print();
        return Exit::Success;
    }
    let hint = hints::hint(root, &arguments(), &error);
    if hint.is_some() {
        // clap guesses by spelling, which would contradict the hint.
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Suggested);
    }
    let see_help = "see `rdbctl --help` or `rdbctl <COMMAND> --help` for examples";
    output::prompt(error.render());
    output::note(format_args!("hint: {}", hint.as_deref().unwrap_or(see_help)));
    Exit::Usage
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
