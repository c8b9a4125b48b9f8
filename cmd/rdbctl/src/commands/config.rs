//! `rdbctl config`: shows the value and the source of each global flag.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use serde_json::json;

use crate::connect::{TOKEN_VARIABLE, token_of_environment};
use crate::context::Context;
use crate::flags::{GlobalFlags, OutputFormat};
use crate::output::Output;
use crate::table::{Table, or_dash};
use crate::{dev, value};

/// Print the effective settings of rdbctl, and where each comes from.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl config
  RDBCTL_TIMEOUT=2s rdbctl config -o json")]
pub(super) struct ConfigArgs;

pub(super) fn run(context: &Context) -> Output {
    render(&context.global, &context.matches, context.format()).into()
}

/// Formats all settings. `matches` is the command line that `global` was parsed from.
fn render(global: &GlobalFlags, matches: &ArgMatches, format: OutputFormat) -> String {
    let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    let output = global.output.map(value::name);
    let flag = |yes: bool| Some(yes.to_string());
    let timeout = format!("{}ms", global.timeout.as_millis());

    let mut table = Table::new(["SETTING", "VALUE", "ORIGIN"]);
    let mut objects = Vec::new();
    for (name, id, variable, value) in [
        ("endpoints", "endpoints", Some("RDBCTL_ENDPOINTS"), Some(global.endpoints.join(","))),
        ("cacert", "cacert", Some("RDBCTL_CACERT"), path(&global.cacert)),
        ("cert", "client_cert", Some("RDBCTL_CERT"), path(&global.cert)),
        ("key", "client_key", Some("RDBCTL_KEY"), path(&global.key)),
        ("token-file", "token_file", Some("RDBCTL_TOKEN_FILE"), path(&global.token_file)),
        ("insecure-skip-verify", "insecure_skip_verify", None, flag(global.insecure_skip_verify)),
        ("timeout", "timeout", Some("RDBCTL_TIMEOUT"), Some(timeout)),
        ("output", "output", None, output),
        ("quiet", "quiet", None, flag(global.quiet)),
        ("verbose", "verbose", None, flag(global.verbose)),
    ] {
        let origin = match (matches.value_source(id), variable) {
            (Some(ValueSource::CommandLine), _) => "flag".to_owned(),
            (Some(ValueSource::EnvVariable), Some(variable)) => format!("environment {variable}"),
            _ if global.is_dev && matches!(id, "endpoints" | "cacert") => dev::FILE.to_owned(),
            _ => "default".to_owned(),
        };
        objects.push(json!({"setting": name, "value": value, "origin": origin}));
        table.add([name.to_owned(), or_dash(value), origin]);
    }

    if global.token_file.is_none() && token_of_environment().is_some() {
        let value = "(not shown)";
        let origin = format!("environment {TOKEN_VARIABLE}");
        objects.push(json!({"setting": "token", "value": value, "origin": origin}));
        table.add(["token".to_owned(), value.to_owned(), origin]);
    }

    table.render(format, || objects)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches};

    use super::*;
    use crate::commands::Cli;

    fn shown(args: &[&str], format: OutputFormat) -> String {
        let matches = Cli::command().get_matches_from(["rdbctl"].iter().chain(args));
        let cli = Cli::from_arg_matches(&matches).unwrap();
        render(&cli.global, &matches, format)
    }

    #[test]
    fn every_setting_has_its_origin_wherever_the_flag_is_placed() {
        for args in [["config", "--timeout", "2s"], ["--timeout", "2s", "config"]] {
            let text = shown(&args, OutputFormat::Plain);
            assert!(text.contains("\ntimeout\t2000ms\tflag\n"), "{text}");
            assert!(text.contains("\nkey\t-\tdefault\n"), "{text}");
        }
    }

    #[test]
    fn programs_get_an_object_per_setting() {
        let text = shown(&["config", "-q"], OutputFormat::Ndjson);
        let quiet = "{\"origin\":\"flag\",\"setting\":\"quiet\",\"value\":\"true\"}\n";
        assert!(text.contains(quiet), "{text}");
        assert!(shown(&["config"], OutputFormat::Json).starts_with('['));
    }
}
