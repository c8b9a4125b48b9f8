//! Cli: the grammar of the command line.
//!
//! * [`target`] has the flags of every verb.
//! * [`data`] reads and writes rows, [`cluster`] looks at nodes and groups,
//!   [`change`] and [`sharding`] change them, [`auth`] the rights; [`tool`] needs no cluster.
//! * [`bulk`] backs up, exports and imports.
//! * [`value`] parses durations, addresses and other values of flags.

pub mod auth;
pub mod bulk;
pub mod change;
pub mod cluster;
pub mod data;
pub mod sharding;
pub mod tool;

use clap::{Parser, Subcommand};

pub use crate::flags::{GlobalFlags, OutputFormat, Verbosity};
pub(crate) use crate::value;
pub use auth::AuthVerb;
pub use bulk::BulkVerb;
pub use change::{ChangeFlags, NodeVerb, SettingsVerb};
pub use cluster::{
    Bench, ClusterVerb, Health, InspectKey, Snapshot, SpreadKind, Status, Wait, Watch, WorkloadKind,
};
pub use data::{
    Collections, Consistency, ConsistencyFlags, DataVerb, Find, Get, IdempotencyFlags, PageFlags,
    Put, Scan, SortOrder,
};
pub use sharding::{GroupVerb, LeadersVerb, ShardVerb};
pub use tool::ToolVerb;

use crate::exit::CODES;

const EXAMPLES: &str = "\
Examples:
  rdbctl put users alice 1                 writes a row
  rdbctl get users alice                   prints its value
  rdbctl scan users --prefix a             lists rows by key
  rdbctl status                            how the cluster is, on one screen
  rdbctl node drain db3                    moves its replicas to other nodes
  rdbctl group add                         one more group, which takes its share of the shards
  rdbctl auth token create --role app      a token, to be given as RDBCTL_TOKEN
  rdbctl backup night.backup               the whole cluster in one file
  rdbctl status -e db1:8080 --cacert ca.crt

Run beside the rdb-dev folder of `rdb dev`, it finds nodes and authority in rdb-dev/dev.json,
unless flags or environment give --cacert, --insecure-skip-verify or an endpoint that is not one
of those nodes. `rdbctl config` shows what is used.

A value given as `-` is read from stdin. Data goes to stdout, everything else to stderr.";

/// Reads and writes rows of an rdb cluster, and shows and changes its nodes, groups and rights.
#[derive(Debug, Parser)]
#[command(name = "rdbctl", version, after_help = help_tail(), max_term_width = 100)]
pub struct Cli {
    /// Whom to ask, and how to answer.
    #[command(flatten)]
    pub global: GlobalFlags,
    /// What to do.
    #[command(subcommand)]
    pub verb: Verb,
}

/// What can be done.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// With rows and collections.
    #[command(flatten)]
    Data(DataVerb),
    /// With the cluster.
    #[command(flatten)]
    Cluster(ClusterVerb),
    /// With files.
    #[command(flatten)]
    Bulk(BulkVerb),
    /// Say who may do what: roles, tokens and certificates.
    #[command(
        subcommand,
        after_help = "Examples:
  export RDBCTL_TOKEN=$(rdbctl auth enable --closed --cert admin.crt --key admin.key)
  rdbctl auth role put app --on users --allow read,write
  rdbctl auth token create --role app --ttl 30d"
    )]
    Auth(AuthVerb),
    /// Without a cluster.
    #[command(flatten)]
    Tool(ToolVerb),
}

impl Verb {
    /// The values that may be `-` for stdin.
    pub fn values_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Data(verb) => verb.values_mut(),
            Self::Cluster(_) | Self::Bulk(_) | Self::Auth(_) | Self::Tool(_) => Vec::new(),
        }
    }
}

fn help_tail() -> String {
    format!("{EXAMPLES}\n\n{}", api::exit::help(&CODES))
}
