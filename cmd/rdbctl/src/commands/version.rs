//! `rdbctl version`: prints the version of this program.

use clap::Args;
use serde_json::json;

use crate::context::Context;
use crate::flags::OutputFormat;
use crate::output::Output;

/// Print the version of rdbctl.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl version
  rdbctl version -o json")]
pub(super) struct VersionArgs;

pub(super) fn run(context: &Context) -> Output {
    let version = env!("CARGO_PKG_VERSION");
    Output::from(match context.format() {
        OutputFormat::Table | OutputFormat::Plain => format!("rdbctl {version}\n"),
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!({"rdbctl": version})),
    })
}
