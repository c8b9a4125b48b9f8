//! Consent: asks for confirmation before data is destroyed.

use crate::error::CommandError;
use crate::exit::Exit;

/// Succeeds if `--yes` was given, or if the user answers `ask` with the `name` of what is to be
/// destroyed. `ask` is `None` without a terminal, and silence is no consent.
pub fn confirm(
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
            confirm(yes, "dropping `c`", "c", terminal.then_some(|_: &str| typed.to_owned()));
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
