//! Change: the verbs below `node` and `cluster`, which change nodes and settings.

use std::mem::discriminant;
use std::time::Duration;

use api::limits::{NODES_MAX, REPLACE_AFTER_MIN_MS};
use clap::{Args, Subcommand};
use client::cluster::Setting;

use crate::value::duration;

/// What can be done with nodes.
#[derive(Debug, Subcommand)]
pub enum NodeVerb {
    /// List the nodes: names, ids, machines, states, and the groups that each one holds.
    #[command(
        visible_alias = "ls",
        after_help = "Examples:
  rdbctl node list
  rdbctl node list -o json

Nodes with the same MACHINE share a kernel, and fail together. Group 0 is the meta group."
    )]
    List,
    /// Move leaders and replicas away from a node. It goes on answering requests.
    #[command(after_help = "Examples:
  rdbctl node drain db3 --dry-run
  rdbctl node drain db3 && rdbctl node remove db3

Refused with exit code 6 if a group would fall below three voters: add a node first.")]
    Drain {
        /// The node.
        #[command(flatten)]
        change: NodeChange,
        /// Let groups fall below three voters, although they survive no loss then.
        #[arg(long)]
        shrink: bool,
    },
    /// Let a drained node hold replicas again.
    #[command(after_help = "Examples:
  rdbctl node undrain db3

It takes missing replicas, then others until the nodes differ by at most one.")]
    Undrain(NodeChange),
    /// Remove a drained or dead node for good: its id never comes back.
    #[command(
        visible_alias = "rm",
        after_help = "Examples:
  rdbctl node remove db3 --dry-run
  rdbctl node remove db3

Its data directory is left as it is. With an empty one it can join again, under a new id."
    )]
    Remove(NodeChange),
}

/// What can be done with the cluster's settings.
#[derive(Debug, Subcommand)]
pub enum SettingsVerb {
    /// Show the settings.
    #[command(
        aliases = ["get", "settings"],
        after_help = "Examples:
  rdbctl cluster show
  rdbctl cluster show -o json"
    )]
    Show,
    /// Change settings, all or none, and move replicas to match.
    #[command(after_help = "Examples:
  rdbctl cluster set replicas=3 --dry-run
  rdbctl cluster set replicas=3 replace_after=5m
  rdbctl cluster set cluster.replace_after never")]
    Set(Set),
}

/// The arguments of a change of one node.
#[derive(Debug, Args)]
pub struct NodeChange {
    /// The node's name, as `rdbctl node list` shows it.
    pub name: String,
    /// Whether to act, and how long to wait.
    #[command(flatten)]
    pub flags: ChangeFlags,
}

/// The flags of every change.
#[derive(Debug, Args)]
pub struct ChangeFlags {
    /// Say what would be done, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Return as soon as the cluster has accepted the change.
    #[arg(long)]
    pub no_wait: bool,
    /// How long to wait; then exit code 8, and the work goes on [default: until it is done].
    #[arg(long = "for", value_name = "TIME", value_parser = duration, conflicts_with = "no_wait")]
    pub max_wait: Option<Duration>,
}

/// The arguments of `cluster set`.
#[derive(Debug, Args)]
pub struct Set {
    /// KEY=VALUE or KEY VALUE, for the keys `replicas` and `replace_after`.
    #[arg(value_name = "SETTING")]
    words: Vec<String>,
    /// How many replicas a group has, if there are so many nodes.
    #[arg(long, alias = "cluster-replicas", value_name = "NUMBER", value_parser = replicas)]
    replicas: Option<Setting>,
    /// After how long a silent node is replaced, or `never`.
    #[arg(long, alias = "cluster-replace-after", value_name = "TIME", value_parser = replace_after)]
    replace_after: Option<Setting>,
    /// Whether to act, and how long to wait.
    #[command(flatten)]
    pub flags: ChangeFlags,
}

impl Set {
    /// The settings of flags and words together, or what is wrong with them.
    pub fn settings(&self) -> Result<Vec<Setting>, String> {
        let mut settings: Vec<_> = self.replicas.into_iter().chain(self.replace_after).collect();
        let mut words = self.words.iter().flat_map(|word| word.splitn(2, '='));
        while let Some(key) = words.next() {
            let parse = match key.strip_prefix("cluster.").unwrap_or(key) {
                "replicas" => replicas,
                "replace_after" | "replace-after" => replace_after,
                _ => return Err(format!("the cluster has no setting {key:?}")),
            };
            let value = words.next().ok_or_else(|| format!("{key} has no value"))?;
            let setting =
                parse(value).map_err(|why| format!("{key} cannot be {value:?}: {why}"))?;
            if settings.iter().any(|other| discriminant(other) == discriminant(&setting)) {
                return Err(format!("{key} is given twice"));
            }
            settings.push(setting);
        }
        if settings.is_empty() {
            return Err("no setting is given".to_owned());
        }
        Ok(settings)
    }
}

fn replicas(text: &str) -> Result<Setting, String> {
    let replicas = text.parse().ok().filter(|replicas| (1..=NODES_MAX).contains(replicas));
    replicas.map(Setting::Replicas).ok_or_else(|| format!("it is not 1 to {NODES_MAX}"))
}

fn replace_after(text: &str) -> Result<Setting, String> {
    let millis = duration(text).ok().and_then(|time| u64::try_from(time.as_millis()).ok());
    if text == "never" || millis >= Some(REPLACE_AFTER_MIN_MS) {
        return Ok(Setting::ReplaceAfterMs(millis));
    }
    let least = Duration::from_millis(REPLACE_AFTER_MIN_MS);
    Err(format!("it is neither `never` nor a time of at least {least:?}, such as 30s, 10m or 1h"))
}
