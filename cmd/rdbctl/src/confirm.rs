//! Prompts for confirmation before data is destroyed.

use std::io::{self, IsTerminal};

use crate::error::{CommandError, failed};
use crate::exit::Exit;
use crate::output;
use crate::runtime::blocking;

/// Succeeds if `yes` is set or the user confirms by typing `name`. `what` describes the action.
pub(crate) fn confirm(yes: bool, what: &str, name: &str) -> Result<(), CommandError> {
    let warning = format!("{what} cannot be undone");
    confirm_with(yes, &warning, name, io::stdin().is_terminal().then_some(prompt))
}

/// Shows `warning`, and succeeds if the user confirms by typing `name`. It waits on another thread,
/// so that a signal still ends the command.
pub(crate) async fn confirm_warning(warning: String, name: &str) -> Result<(), CommandError> {
    let name = name.to_owned();
    let prompt = io::stdin().is_terminal().then_some(prompt);
    let answer = blocking(move || Ok(confirm_with(false, &warning, &name, prompt))).await;
    answer.map_err(|error| failed(&error.to_string(), "--yes skips the confirmation"))?
}

/// Succeeds if the user answers `question` with yes, or if there is no terminal to ask on.
pub(crate) async fn ask_on_terminal(question: &'static str) -> Result<(), CommandError> {
    if !io::stdin().is_terminal() {
        return Ok(());
    }
    let answer = blocking(move || Ok(prompt(&format!("{question} [y/N] ")))).await;
    if answer.is_ok_and(|line| ["y", "yes"].contains(&&*line.trim().to_lowercase())) {
        return Ok(());
    }
    Err(failed("not confirmed; nothing changed", "--yes skips the confirmation"))
}

/// Prompts on the terminal and reads one line. A read error counts as an empty line.
fn prompt(text: &str) -> String {
    output::prompt(text);
    let mut line = String::new();
    let _unread = io::stdin().read_line(&mut line);
    line
}

/// Succeeds if `--yes` was given, or if `prompt` returns the `name` of what is to be destroyed.
/// Without a terminal, `prompt` is `None` and only `--yes` confirms.
fn confirm_with(
    yes: bool,
    warning: &str,
    name: &str,
    prompt: Option<impl FnOnce(&str) -> String>,
) -> Result<(), CommandError> {
    if yes {
        return Ok(());
    }
    let prompt = prompt.ok_or_else(|| CommandError {
        exit: Exit::Usage,
        message: format!("{warning}, and there is no terminal to confirm it on"),
        hint: "add --yes to confirm".to_owned(),
    })?;
    let line = prompt(&format!("{warning}. Type its name to confirm: "));
    if line.trim_end_matches(['\r', '\n']) == name {
        return Ok(());
    }
    Err(CommandError {
        exit: Exit::Failure,
        message: "the name does not match; nothing changed".to_owned(),
        hint: "--yes skips the confirmation".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn obtain(yes: bool, terminal: bool, typed: &str) -> Result<(), Exit> {
        let result =
            confirm_with(yes, "dropping `c`", "c", terminal.then_some(|_: &str| typed.to_owned()));
        result.map_err(|failure| failure.exit)
    }

    #[test]
    fn nothing_is_destroyed_without_confirmation() {
        assert_eq!(obtain(true, false, ""), Ok(()));
        assert_eq!(obtain(true, true, ""), Ok(()));
        assert_eq!(obtain(false, false, "c\n"), Err(Exit::Usage));
        assert_eq!(obtain(false, true, "c\n"), Ok(()));
        assert_eq!(obtain(false, true, "c\r\n"), Ok(()));
        for no in ["", "\n", "y\n", "C\n", " c\n"] {
            assert_eq!(obtain(false, true, no), Err(Exit::Failure), "{no:?}");
        }
    }
}
