//! Asks for confirmation before data is destroyed.

use std::io::{self, IsTerminal};

use crate::error::CommandError;
use crate::exit::Exit;
use crate::output;

/// Goes on if the user agrees to lose `name`.
pub(crate) fn confirm(yes: bool, what: &str, name: &str) -> Result<(), CommandError> {
    confirm_with(yes, what, name, io::stdin().is_terminal().then_some(ask))
}

/// Asks whoever sits at the terminal. What cannot be read is an empty answer.
fn ask(question: &str) -> String {
    output::prompt(question);
    let mut line = String::new();
    let _unread = io::stdin().read_line(&mut line);
    line
}

/// Succeeds if `--yes` was given, or if the user answers `ask` with the `name` of what is to be
/// destroyed. `ask` is `None` without a terminal, and silence is no consent.
fn confirm_with(
    yes: bool,
    what: &str,
    name: &str,
    ask: Option<impl FnOnce(&str) -> String>,
) -> Result<(), CommandError> {
    if yes {
        return Ok(());
    }
    let ask = ask.ok_or_else(|| CommandError {
        exit: Exit::Usage,
        message: format!("{what} cannot be undone and nobody is there to ask"),
        hint: "add --yes if that is what you want".to_owned(),
    })?;
    let line = ask(&format!("{what} cannot be undone. Type its name to go on: "));
    if line.trim_end_matches(['\r', '\n']) == name {
        return Ok(());
    }
    Err(CommandError {
        exit: Exit::Failure,
        message: "nothing was done: that is not its name".to_owned(),
        hint: "--yes goes on without asking".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn obtain(yes: bool, terminal: bool, typed: &str) -> Result<(), Exit> {
        let asked =
            confirm_with(yes, "dropping `c`", "c", terminal.then_some(|_: &str| typed.to_owned()));
        asked.map_err(|failure| failure.exit)
    }

    #[test]
    fn nothing_is_destroyed_unasked() {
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
