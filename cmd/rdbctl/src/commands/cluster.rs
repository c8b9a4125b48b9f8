//! `rdbctl cluster`: shows and changes the cluster-wide settings, and finishes an upgrade.

mod finish_upgrade;

use std::mem::discriminant;
use std::time::Duration;

use api::cluster::ClusterSettings;
use api::limits::{REPLACE_AFTER_MIN_MS, REPLICAS_MAX};
use api::topology::Zone;
use clap::{Args, Subcommand};
use client::cluster::{AdminRequest, FullOverview, PlacementChange, Plan, Setting};
use serde_json::json;

use crate::admin::{self, AdminCommand, ChangeFlags, Description, Work};
use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::{Table, or_dash};
use crate::value::duration;

/// Show or change the cluster-wide settings, or finish an upgrade.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  rdbctl cluster show
  rdbctl cluster set replicas=3 replace_after=5m
  rdbctl cluster finish-upgrade")]
pub(super) enum ClusterCommand {
    /// Show the settings.
    #[command(
        aliases = ["get", "settings"],
        after_help = "Examples:
  rdbctl cluster show
  rdbctl cluster show -o json"
    )]
    Show,
    /// Change settings atomically, and move replicas and leaders to match them.
    #[command(after_help = "Examples:
  rdbctl cluster set replicas=3 --dry-run
  rdbctl cluster set replicas=3 replace_after=5m
  rdbctl cluster set cluster.replace_after never
  rdbctl cluster set leader_zone=eu-1a       prefer leaders in this zone
  rdbctl cluster set leader_zone=            prefer no zone
  rdbctl cluster set auto_groups=true        add groups as nodes join")]
    Set(SetArgs),
    /// Enable the features of the new release now. This cannot be undone.
    ///
    /// After an upgrade of all nodes, they can go back to the previous release until this command
    /// runs, or until `cluster.finish_upgrade_after` has passed. It is safe to repeat.
    #[command(after_help = "Examples:
  rdbctl cluster finish-upgrade --dry-run
  rdbctl cluster finish-upgrade")]
    FinishUpgrade {
        /// Show what would be done, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
}

/// The arguments of `cluster set`.
#[derive(Debug, Args)]
pub(super) struct SetArgs {
    /// Settings as KEY=VALUE or KEY VALUE. The keys are `replicas`, `replace_after`,
    /// `leader_zone` and `auto_groups`.
    #[arg(value_name = "SETTING")]
    words: Vec<String>,
    /// Number of replicas per group, if there are enough nodes.
    #[arg(long, alias = "cluster-replicas", value_name = "NUMBER", value_parser = replicas)]
    replicas: Option<Assignment>,
    /// How long a node may be unreachable before its replicas are replaced, or `never`.
    #[arg(long, alias = "cluster-replace-after", value_name = "TIME", value_parser = replace_after)]
    replace_after: Option<Assignment>,
    /// Zone in which leaders are preferred. An empty value clears it.
    #[arg(long, value_name = "ZONE", value_parser = leader_zone)]
    leader_zone: Option<Assignment>,
    /// Whether to add groups as nodes join, and to spread ordered collections over them.
    #[arg(long, value_name = "BOOL", value_parser = auto_groups)]
    auto_groups: Option<Assignment>,
    #[command(flatten)]
    flags: ChangeFlags,
}

/// A change of settings that is applied atomically.
struct SettingsChange(Vec<Assignment>);

/// A setting with a value.
#[derive(Clone, Debug)]
enum Assignment {
    Replicas(usize),
    ReplaceAfterMs(Option<u64>),
    LeaderZone(Option<String>),
    AutoGroups(bool),
}

pub(super) async fn run(
    connection: &Connection,
    command: &ClusterCommand,
) -> Result<Output, CommandError> {
    match command {
        ClusterCommand::Show => {
            let full = connection.client.full_overview().await.map_err(read_error)?;
            Ok(render(&full.into(), connection.format()).into())
        }
        ClusterCommand::Set(args) => set(connection, args).await,
        ClusterCommand::FinishUpgrade { dry_run } => {
            finish_upgrade::run(connection, *dry_run).await
        }
    }
}

async fn set(connection: &Connection, args: &SetArgs) -> Result<Output, CommandError> {
    let settings = args.settings().map_err(|message| CommandError {
        exit: Exit::Usage,
        message,
        hint: "the settings are replicas, replace_after, leader_zone and auto_groups, as in \
               `rdbctl cluster set replicas=5 replace_after=10m`"
            .into(),
    })?;
    admin::execute(connection, &SettingsChange(settings), &args.flags).await
}

impl SetArgs {
    /// Collects the settings from the flags and the positional arguments, and validates them.
    fn settings(&self) -> Result<Vec<Assignment>, String> {
        let flags = [&self.replicas, &self.replace_after, &self.leader_zone, &self.auto_groups];
        let mut settings: Vec<_> = flags.into_iter().flatten().cloned().collect();
        let mut words = self.words.iter().flat_map(|word| word.splitn(2, '='));
        while let Some(key) = words.next() {
            let parse = match key.strip_prefix("cluster.").unwrap_or(key) {
                "replicas" => replicas,
                "replace_after" | "replace-after" => replace_after,
                "leader_zone" | "leader-zone" => leader_zone,
                "auto_groups" | "auto-groups" => auto_groups,
                "finish_upgrade_after" | "finish-upgrade-after" => {
                    return Err(format!("{key} belongs in the configuration of every node"));
                }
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
    const WORK: &[Work] = &[Work::Replicas, Work::Shards, Work::Leaders];

    fn request(&self) -> AdminRequest {
        let mut settings = Vec::new();
        let mut placement = PlacementChange::default();
        for assignment in self.0.iter().cloned() {
            match assignment {
                Assignment::Replicas(count) => settings.push(Setting::Replicas(count)),
                Assignment::ReplaceAfterMs(ms) => settings.push(Setting::ReplaceAfterMs(ms)),
                Assignment::LeaderZone(zone) => placement.leader_zone = Some(zone),
                Assignment::AutoGroups(enabled) => placement.auto_groups = Some(enabled),
            }
        }
        AdminRequest::set(settings, placement)
    }

    fn describe(&self, _plan: &Plan) -> Description {
        let pairs: Vec<_> = self.0.iter().map(|assignment| setting(assignment).join("=")).collect();
        Description::new("set", "set", pairs.join(" "))
    }

    fn superseded(&self, full: &FullOverview, _plan: &Plan) -> Option<CommandError> {
        let settings = &full.overview.settings;
        let placement = &full.placement.settings;
        let differs = |assignment: &Assignment| match assignment {
            Assignment::Replicas(count) => settings.replicas != Some(*count),
            Assignment::ReplaceAfterMs(ms) => settings.replace_after_ms != *ms,
            Assignment::LeaderZone(zone) => placement.leader_zone != *zone,
            Assignment::AutoGroups(enabled) => placement.auto_groups != *enabled,
        };
        self.0.iter().any(differs).then(admin::reverted)
    }
}

fn replicas(text: &str) -> Result<Assignment, String> {
    let replicas = text.parse().ok().filter(|replicas| (1..=REPLICAS_MAX).contains(replicas));
    replicas.map(Assignment::Replicas).ok_or_else(|| format!("expected 1 to {REPLICAS_MAX}"))
}

fn replace_after(text: &str) -> Result<Assignment, String> {
    let millis = duration(text).ok().and_then(|time| u64::try_from(time.as_millis()).ok());
    if text == "never" || millis >= Some(REPLACE_AFTER_MIN_MS) {
        return Ok(Assignment::ReplaceAfterMs(millis));
    }
    let least = Duration::from_millis(REPLACE_AFTER_MIN_MS);
    Err(format!("expected `never` or a duration of at least {least:?}, such as 30s, 10m or 1h"))
}

fn leader_zone(text: &str) -> Result<Assignment, String> {
    if text.is_empty() {
        return Ok(Assignment::LeaderZone(None));
    }
    let zone = text.parse::<Zone>().map_err(|error| error.to_string())?;
    Ok(Assignment::LeaderZone(Some(zone.to_string())))
}

fn auto_groups(text: &str) -> Result<Assignment, String> {
    text.parse().map(Assignment::AutoGroups).map_err(|_| "expected `true` or `false`".to_owned())
}

/// Formats the settings.
fn render(settings: &ClusterSettings, format: OutputFormat) -> String {
    let ClusterSettings { replication, placement } = settings;
    let mut table = Table::new(["SETTING", "VALUE"]);
    table.add(["cluster.replicas".to_owned(), or_dash(replication.replicas)]);
    table.add(setting(&Assignment::ReplaceAfterMs(replication.replace_after_ms)));
    table.add(["cluster.leader_zone".to_owned(), or_dash(placement.leader_zone.as_ref())]);
    table.add(setting(&Assignment::AutoGroups(placement.auto_groups)));
    match format {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(settings)),
    }
}

/// Returns a setting's key and value in the syntax of `cluster set`.
fn setting(assignment: &Assignment) -> [String; 2] {
    let (key, value) = match assignment {
        Assignment::Replicas(replicas) => ("replicas", replicas.to_string()),
        Assignment::ReplaceAfterMs(None) => ("replace_after", "never".to_owned()),
        Assignment::ReplaceAfterMs(Some(ms)) => {
            ("replace_after", cli::duration::format(Duration::from_millis(*ms)))
        }
        Assignment::LeaderZone(zone) => ("leader_zone", zone.clone().unwrap_or_default()),
        Assignment::AutoGroups(enabled) => ("auto_groups", enabled.to_string()),
    };
    [format!("cluster.{key}"), value]
}
