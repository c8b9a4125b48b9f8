//! Sharding: the verbs below `group`, `shard` and `leaders`.

use api::limits::NODES_MAX;
use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand};
use client::cluster::ShardSet;

use crate::cli::ChangeFlags;

/// What can be done with groups.
#[derive(Debug, Subcommand)]
pub enum GroupVerb {
    /// List the groups: states, shards, leaders and nodes.
    #[command(
        visible_alias = "ls",
        after_help = "Examples:
  rdbctl group list
  rdbctl group list -o json

Group 0 is the meta group, which has no shards and cannot be removed."
    )]
    List,
    /// Add a data group. Shards move to it until all groups differ by at most one.
    #[command(after_help = "Examples:
  rdbctl group add --dry-run
  rdbctl group add --replicas 3
  rdbctl group add --no-wait -o json       its number is in \"group\"

Every run adds one more group. If it is broken off, it says which one it made, and the shards
move all the same: `rdbctl wait` waits for them.")]
    Add {
        /// How many replicas it has, if there are so many nodes [default: cluster.replicas].
        #[arg(long, value_name = "NUMBER", value_parser = replicas())]
        replicas: Option<usize>,
        /// Whether to act, and how long to wait.
        #[command(flatten)]
        flags: ChangeFlags,
    },
    /// Move a group's shards to the others, and end it: its number never comes back.
    #[command(
        visible_alias = "rm",
        after_help = "Examples:
  rdbctl group remove 3 --dry-run
  rdbctl group remove 3
  rdbctl group remove 1 --last --confirm CLUSTER_ID       deletes every row

Until the group is empty, `rdbctl group keep` takes this back. The last group that is not
leaving is refused with exit code 6, unless --last is given."
    )]
    Remove {
        /// The group.
        #[command(flatten)]
        change: GroupChange,
        /// If no group is left to take its shards, delete every row of the cluster.
        #[arg(long, requires = "confirm")]
        last: bool,
        /// The cluster's id, as `rdbctl status` shows it.
        #[arg(long, value_name = "CLUSTER_ID", requires = "last")]
        confirm: Option<String>,
    },
    /// Take the removal of a group back, as long as it has shards.
    #[command(after_help = "Examples:
  rdbctl group keep 3

It gets its share of the shards again, but not its pins.")]
    Keep(GroupChange),
}

/// The arguments of a change of one group.
#[derive(Debug, Args)]
pub struct GroupChange {
    /// The group's number, as `rdbctl group list` shows it.
    pub group: u32,
    /// Whether to act, and how long to wait.
    #[command(flatten)]
    pub flags: ChangeFlags,
}

/// What can be done with shards.
#[derive(Debug, Subcommand)]
pub enum ShardVerb {
    /// Move shards to a group, and pin them there.
    #[command(after_help = "Examples:
  rdbctl shard move 17,40-63 --to 3 --dry-run
  rdbctl shard move 17,40-63 --to 3

They stay until `rdbctl shard unpin`, or until the removal of the group begins. Pinned shards do
not count in the balance, so others may move too. `rdbctl inspect-key` shows a row's shard.")]
    Move {
        /// Numbers and ranges from 0 to 1023, as in 17,40-63; or `all`.
        #[arg(value_parser = shards)]
        shards: ShardSet,
        /// The group.
        #[arg(long, value_name = "GROUP")]
        to: u32,
        /// Whether to act, and how long to wait.
        #[command(flatten)]
        flags: ChangeFlags,
    },
    /// Let pinned shards count in the balance, and move, again.
    #[command(after_help = "Examples:
  rdbctl shard unpin 17,40-63
  rdbctl shard unpin all

`rdbctl map` shows the pins.")]
    Unpin {
        /// Numbers and ranges from 0 to 1023, as in 17,40-63; or `all`.
        #[arg(value_parser = shards)]
        shards: ShardSet,
        /// Whether to act, and how long to wait.
        #[command(flatten)]
        flags: ChangeFlags,
    },
}

/// What can be done with leaders.
#[derive(Debug, Subcommand)]
pub enum LeadersVerb {
    /// Spread the leaders of the data groups over the machines now.
    #[command(after_help = "Examples:
  rdbctl leaders balance --dry-run
  rdbctl leaders balance

The cluster does it by itself when they have been uneven for 30 seconds. Nodes of one machine
count as one place.")]
    Balance(ChangeFlags),
}

fn replicas() -> RangedU64ValueParser<usize> {
    (1..=NODES_MAX as u64).into()
}

fn shards(text: &str) -> Result<ShardSet, String> {
    match text.parse::<ShardSet>() {
        _ if text == "all" => Ok(ShardSet::ALL),
        Ok(shards) if shards.is_empty() => Err("it names no shard".to_owned()),
        parsed => parsed.map_err(|bad| bad.to_string()),
    }
}
