//! `rdbctl man`: generates the manual pages.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::{Args, Command, CommandFactory};
use clap_mangen::Man;

use crate::commands::{Cli, EXAMPLES, help_tail};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::Output;

/// Print the man page, or write one page per command into a directory.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl man | man -l -
  rdbctl man /usr/local/share/man/man1")]
pub(super) struct ManArgs {
    /// Directory for the pages; created if it does not exist.
    dir: Option<PathBuf>,
}

pub(super) fn run(args: &ManArgs) -> Result<Output, CommandError> {
    match &args.dir {
        None => Ok(page().into()),
        Some(dir) => write_pages(dir).map(|()| Output::default()),
    }
}

/// Returns the command line with the examples at its end, because a man page omits `before_help`.
fn command() -> Command {
    Cli::command().after_help(format!("{EXAMPLES}\n\n{}", help_tail()))
}

/// Renders the page `rdbctl(1)`.
fn page() -> String {
    let mut page = Vec::new();
    Man::new(command()).render(&mut page).expect("writing to memory cannot fail");
    String::from_utf8_lossy(&page).into_owned()
}

/// Writes a page for the program and for every command into `dir`.
fn write_pages(dir: &Path) -> Result<(), CommandError> {
    let write_error = |error: io::Error| CommandError {
        exit: Exit::Failure,
        message: format!("cannot write the man pages to {}: {error}", dir.display()),
        hint: "choose a writable directory".to_owned(),
    };
    fs::create_dir_all(dir).map_err(write_error)?;
    clap_mangen::generate_to(command(), dir).map_err(write_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_main_page_has_the_examples() {
        assert!(page().contains("rdbctl put users alice admin"), "{}", page());
    }

    #[test]
    fn every_command_has_a_page() {
        assert!(page().contains(".TH rdbctl 1"), "{}", page());
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("man1");
        write_pages(&dir).unwrap();
        for command in Cli::command().get_subcommands() {
            let page = dir.join(format!("rdbctl-{}.1", command.get_name()));
            assert!(page.exists(), "{}", page.display());
        }
    }
}
