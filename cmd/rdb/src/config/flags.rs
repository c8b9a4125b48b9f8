//! Generates a command-line flag for each setting in the table.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use crate::config::setting;
use crate::config::value::Kind;

/// The environment variable that holds the path of the configuration file.
pub const FILE_VARIABLE: &str = "RDB_CONFIG";

const FILE: &str = "config";
const HEADING: &str = "Settings (flags override environment variables, which override the file)";

/// The configuration file and the settings that were given as flags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// The path given with `--config`.
    pub file: Option<PathBuf>,
    /// The unparsed values, by flag name.
    pub given: BTreeMap<String, String>,
    /// Whether the variables of the systemd unit apply too, if it runs a node with that file.
    pub as_service: bool,
}

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new(FILE)
            .long(FILE)
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf))
            .help(format!("Configuration file, in TOML [env: {FILE_VARIABLE}]"));

        let settings = setting::ALL.iter().map(|setting| {
            let default = setting.default.map(|text| format!(" [default: {text}]"));
            let help = format!(
                "{} [env: {}]{}",
                setting.doc,
                setting.variable(),
                default.unwrap_or_default()
            );
            let arg = Arg::new(setting.flag())
                .long(setting.flag())
                .value_name(setting.kind.placeholder())
                .action(ArgAction::Set)
                .help_heading(HEADING)
                .help(help);
            match setting.kind {
                Kind::Switch => {
                    arg.num_args(0..=1).require_equals(true).default_missing_value("true")
                }
                _ => arg,
            }
        });

        command.arg(file).args(settings)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self::default();
        flags.update_from_arg_matches(matches)?;
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.file = matches.get_one::<PathBuf>(FILE).cloned();
        for setting in setting::ALL {
            if let Some(text) = matches.get_one::<String>(&setting.flag()) {
                self.given.insert(setting.flag(), text.clone());
            }
        }
        Ok(())
    }
}
