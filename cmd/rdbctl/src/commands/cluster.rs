//! `rdbctl cluster`: shows and changes the cluster-wide settings.

use std::mem::discriminant;
use std::time::Duration;

use api::limits::{NODES_MAX, REPLACE_AFTER_MIN_MS};
use clap::{Args, Subcommand};
use client::cluster::{AdminOp, Overview, Plan, Setting, Settings};
use serde_json::json;

use crate::admin::{self, AdminCommand, ChangeFlags, Description, Work};
use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::{Table, or_dash};
use crate::value::duration;

/// Show or change the cluster-wide settings.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  rdbctl cluster show
  rdbctl cluster set replicas=3 replace_after=5m")]
pub(super) enum ClusterCommand {
    /// Show the settings.
    #[command(
        aliases = ["get", "settings"],
        after_help = "Examples:
  rdbctl cluster show
  rdbctl cluster show -o json"
    )]
    Show,
    /// Change settings atomically, and move replicas to match them.
    #[command(after_help = "Examples:
  rdbctl cluster set replicas=3 --dry-run
  rdbctl cluster set replicas=3 replace_after=5m
  rdbctl cluster set cluster.replace_after never")]
    Set(SetArgs),
}

/// The arguments of `cluster set`.
#[derive(Debug, Args)]
pub(super) struct SetArgs {
    /// Settings as KEY=VALUE or KEY VALUE. The keys are `replicas` and `replace_after`.
    #[arg(value_name = "SETTING")]
    words: Vec<String>,
    /// Number of replicas per group, if there are enough nodes.
    #[arg(long, alias = "cluster-replicas", value_name = "NUMBER", value_parser = replicas)]
    replicas: Option<Setting>,
    /// How long a node may be unreachable before its replicas are replaced, or `never`.
    #[arg(long, alias = "cluster-replace-after", value_name = "TIME", value_parser = replace_after)]
    replace_after: Option<Setting>,
    #[command(flatten)]
    flags: ChangeFlags,
}

/// A change of settings that is applied atomically.
struct SettingsChange(Vec<Setting>);

pub(super) async fn run(
    connection: &Connection,
    command: &ClusterCommand,
) -> Result<Output, CommandError> {
    let ClusterCommand::Set(args) = command else {
        let overview = connection.client.overview().await.map_err(read_error)?;
        return Ok(render(overview.settings, connection.format()).into());
    };
    let settings = args.settings().map_err(|message| CommandError {
        exit: Exit::Usage,
        message,
        hint: "there are two settings: `rdbctl cluster set replicas=5 replace_after=10m`".into(),
    })?;
    admin::execute(connection, &SettingsChange(settings), &args.flags).await
}

impl SetArgs {
    /// Collects the settings from the flags and the positional arguments, and validates them.
    fn settings(&self) -> Result<Vec<Setting>, String> {
        let mut settings: Vec<_> = self.replicas.into_iter().chain(self.replace_after).collect();
        let mut words = self.words.iter().flat_map(|word| word.splitn(2, '='));
        while let Some(key) = words.next() {
            let parse = match key.strip_prefix("cluster.").unwrap_or(key) {
                "replicas" => replicas,
                "replace_after" | "replace-after" => replace_after,
                _ => return Err(format!("unknown cluster setting {key:?}")),
            };
            let value = words.next().ok_or_else(|| format!("{key} has no value"))?;
            let setting =
                parse(value).map_err(|why| format!("invalid value {value:?} for {key}: {why}"))?;
            if settings.iter().any(|other| discriminant(other) == discriminant(&setting)) {
                return Err(format!("{key} is given twice"));
            }
            settings.push(setting);
        }
        if settings.is_empty() {
            return Err("at least one setting is required".to_owned());
        }
        Ok(settings)
    }
}

impl AdminCommand for SettingsChange {
    const WORK: Work = Work::Replicas;

    fn op(&self) -> AdminOp {
        AdminOp::Set(self.0.clone())
    }

    fn describe(&self, _plan: &Plan) -> Description {
        let pairs = Vec::from_iter(self.0.iter().map(|it| setting(*it).join("=")));
        Description::new("set", "set", pairs.join(" "))
    }

    fn superseded(&self, overview: &Overview, _plan: &Plan) -> Option<CommandError> {
        let differs = |setting: &Setting| match *setting {
            Setting::Replicas(replicas) => overview.settings.replicas != Some(replicas),
            Setting::ReplaceAfterMs(millis) => overview.settings.replace_after_ms != millis,
        };
        self.0.iter().any(differs).then(admin::reverted)
    }
}

fn replicas(text: &str) -> Result<Setting, String> {
    let replicas = text.parse().ok().filter(|replicas| (1..=NODES_MAX).contains(replicas));
    replicas.map(Setting::Replicas).ok_or_else(|| format!("expected 1 to {NODES_MAX}"))
}

fn replace_after(text: &str) -> Result<Setting, String> {
    let millis = duration(text).ok().and_then(|time| u64::try_from(time.as_millis()).ok());
    if text == "never" || millis >= Some(REPLACE_AFTER_MIN_MS) {
        return Ok(Setting::ReplaceAfterMs(millis));
    }
    let least = Duration::from_millis(REPLACE_AFTER_MIN_MS);
    Err(format!("expected `never` or a duration of at least {least:?}, such as 30s, 10m or 1h"))
}

/// Formats the settings.
fn render(settings: Settings, format: OutputFormat) -> String {
    let mut table = Table::new(["SETTING", "VALUE"]);
    table.add(["cluster.replicas".to_owned(), or_dash(settings.replicas)]);
    table.add(setting(Setting::ReplaceAfterMs(settings.replace_after_ms)));
    match format {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(settings)),
    }
}

/// Returns a setting's key and value in the syntax of `cluster set`.
fn setting(setting: Setting) -> [String; 2] {
    let (key, value) = match setting {
        Setting::Replicas(replicas) => ("replicas", replicas.to_string()),
        Setting::ReplaceAfterMs(None) => ("replace_after", "never".to_owned()),
        Setting::ReplaceAfterMs(Some(ms)) => {
            ("replace_after", cli::duration::format(Duration::from_millis(ms)))
        }
    };
    [format!("cluster.{key}"), value]
}
