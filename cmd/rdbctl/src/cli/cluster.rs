//! Cluster: the verbs that look at nodes and groups, or have them do something.

use std::ops::Range;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use load::{Action, Mix, Pace, Plan, Spread, Workload};

use crate::cli::change::{NodeVerb, SettingsVerb};
use crate::cli::sharding::{GroupVerb, LeadersVerb, ShardVerb};
use crate::commands::bench::args::{CLIENTS_MAX, COLLECTIONS_MAX, KEYS_MAX, RATE_MAX, SECONDS_MAX};
use crate::value::{bytes, duration, span};

/// What can be done with the cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterVerb {
    /// Show on one screen how the cluster is, what is wrong with it and what to do.
    #[command(after_help = "Examples:
  rdbctl status
  rdbctl status -e localhost:8443,localhost:8444,localhost:8445
  rdbctl status --watch                   again every second, until Ctrl-C
  rdbctl status --check -o json           exit code 10 if something is wrong")]
    Status(Status),
    /// List, drain, undrain or remove nodes.
    #[command(
        subcommand,
        after_help = "Examples:
  rdbctl node list
  rdbctl node drain db3 && rdbctl node remove db3

A change waits until it is done. It goes on after Ctrl-C, and may be repeated.
To add a node, start `rdb node` on an empty directory with a member among its peer.seeds,
or run `rdb dev add-node`."
    )]
    Node(NodeVerb),
    /// List, add, remove or keep data groups.
    #[command(
        subcommand,
        after_help = "Examples:
  rdbctl group list
  rdbctl group add && rdbctl group remove 1

A change waits until it is done, and goes on after Ctrl-C. All but `add` may be repeated."
    )]
    Group(GroupVerb),
    /// Pin shards to a group, or unpin them.
    #[command(
        subcommand,
        after_help = "Examples:
  rdbctl shard move 17,40-63 --to 3
  rdbctl shard unpin all"
    )]
    Shard(ShardVerb),
    /// Show the shards that move: rows, bytes, rate, time left, and what they wait for.
    #[command(after_help = "Examples:
  rdbctl moves
  rdbctl moves --watch                    again every second, until Ctrl-C
  rdbctl moves -o json")]
    Moves(Watch),
    /// Show the map: groups with their nodes, shards with their groups.
    #[command(after_help = "Examples:
  rdbctl map
  rdbctl map --number 12 -o json

The last 100,000 changes are kept: exit code 3 for an older one.
A number that is not reached yet gives the latest.")]
    Map {
        /// The configuration with this number; -1 is the latest.
        #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
        #[arg(value_parser = clap::value_parser!(i64).range(-1..))]
        number: i64,
    },
    /// Spread the leaders over the machines.
    #[command(
        subcommand,
        after_help = "Examples:
  rdbctl leaders balance"
    )]
    Leaders(LeadersVerb),
    /// Show or change the settings of the whole cluster.
    #[command(
        subcommand,
        after_help = "Examples:
  rdbctl cluster show
  rdbctl cluster set replicas=3 replace_after=5m"
    )]
    Cluster(SettingsVerb),
    /// List the nodes with their readiness, lag and disk space.
    #[command(after_help = "Examples:
  rdbctl nodes
  rdbctl nodes -o ndjson")]
    Nodes,
    /// List the groups, with who leads them.
    #[command(after_help = "Examples:
  rdbctl groups
  rdbctl groups -o ndjson")]
    Groups,
    /// Ask each endpoint whether it is ready; exit code 10 if one is not, 4 if none answers.
    #[command(after_help = "Examples:
  rdbctl health
  rdbctl health --live
  rdbctl health -q -e localhost:8080 --timeout 2s     in a container's health check

With -q only the endpoints that are not ready are shown: if all are, nothing.")]
    Health(Health),
    /// Wait until every group has a leader and all nodes are ready; exit code 5 if not in time.
    #[command(after_help = "Examples:
  rdbctl wait
  rdbctl wait --nodes 3 --for 2m && rdbctl put users alice 1

A node that no endpoint leads to counts as ready if another node reaches it. Without --nodes
it also waits until no replica or shard moves, and for dead nodes until they are removed.")]
    Wait(Wait),
    /// Have each endpoint's node take a snapshot of its groups now, and wait until they are there.
    #[command(after_help = "Examples:
  rdbctl snapshot
  rdbctl snapshot -e localhost:8443                 of one node
  rdbctl snapshot --for 10m -o ndjson

A group whose newest snapshot holds all that is applied takes no other. The files lie in the
node's data directory under state/<GROUP>, and may be copied while it runs. Exit code 5 if
they are not all there in time; the nodes go on all the same. Behind a proxy one node is
asked: give --endpoints the address of each.")]
    Snapshot(Snapshot),
    /// Show where a row lives: its shard, group and leader, and who answered.
    #[command(after_help = "Examples:
  rdbctl inspect-key users alice
  rdbctl inspect-key users alice --replicas
  rdbctl inspect-key users alice --replicas -e localhost:8443,localhost:8444,localhost:8445

Exit code 3 if there is no such row. Under writes a replica may be behind for a moment.")]
    InspectKey(InspectKey),
    /// Put a small load on the cluster for some seconds, and say how it did.
    #[command(after_help = "Examples:
  rdbctl bench
  rdbctl bench --seconds 30 --clients 32 --workload put --spread zipf
  rdbctl bench --rate 500 --clients 64      500 calls a second, whatever becomes of them
  rdbctl bench --clients 1000 --think 100ms..500ms --spread one-read --value-bytes 30
  rdbctl bench -o json

Without --rate each client asks when it has the answer before: this shows that a cluster
works, and roughly how fast for that many clients. With it, calls are due by the clock, and
a call's time begins when it was due, not when a client was free for it. Times include
retries. Ctrl-C ends it early. Exit code 10 if something failed.")]
    Bench(Bench),
}

/// The arguments of `status`.
#[derive(Debug, Args)]
pub struct Status {
    /// Exit with 10 if something is wrong.
    #[arg(long, conflicts_with = "watch")]
    pub check: bool,
    /// Whether to show it again.
    #[command(flatten)]
    pub again: Watch,
}

/// The flags of a screen that can be watched.
#[derive(Debug, Args)]
pub struct Watch {
    /// Show it again and again, until Ctrl-C.
    #[arg(long)]
    pub watch: bool,
    /// How long to pause between two screens.
    #[arg(
        long,
        value_name = "TIME",
        value_parser = duration,
        default_value = "1s",
        requires = "watch"
    )]
    pub interval: Duration,
}

/// The arguments of `health`.
#[derive(Debug, Args)]
pub struct Health {
    /// Ask only whether the process turns, not whether it should get requests.
    #[arg(long)]
    pub live: bool,
}

/// The arguments of `wait`.
#[derive(Debug, Args)]
pub struct Wait {
    /// So many ready nodes are enough [default: all, and an answer from every endpoint].
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u32).range(1..))]
    pub nodes: Option<u32>,
    /// How long to wait.
    #[arg(
        long = "for",
        value_name = "TIME",
        value_parser = duration,
        default_value = "60s"
    )]
    pub max_wait: Duration,
}

/// The arguments of `snapshot`.
#[derive(Debug, Args)]
pub struct Snapshot {
    /// How long to wait.
    #[arg(
        long = "for",
        value_name = "TIME",
        value_parser = duration,
        default_value = "2m"
    )]
    pub max_wait: Duration,
}

/// The arguments of `inspect-key`.
#[derive(Debug, Args)]
pub struct InspectKey {
    /// The collection.
    pub collection: String,
    /// The row's key.
    pub key: String,
    /// Show also what each endpoint has, however old.
    #[arg(long)]
    pub replicas: bool,
}

/// The arguments of `bench`.
#[derive(Clone, Debug, Args)]
pub struct Bench {
    /// How long.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 5,
        value_parser = clap::value_parser!(u32).range(1..=SECONDS_MAX)
    )]
    pub seconds: u32,
    /// Clients that work at the same time.
    #[arg(
        long,
        value_name = "CLIENTS",
        default_value_t = 8,
        value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX)
    )]
    pub clients: u32,
    /// Calls that are due every second [default: as many as are answered].
    #[arg(
        long,
        value_name = "PER SECOND",
        value_parser = clap::value_parser!(u32).range(1..=RATE_MAX)
    )]
    pub rate: Option<u32>,
    /// How long each client waits after an answer, of a length of chance [default: not at all].
    #[arg(
        long,
        value_name = "FROM..TO",
        value_parser = span,
        conflicts_with = "rate"
    )]
    pub think: Option<Range<Duration>>,
    /// Different keys of each collection to read and write.
    #[arg(
        long,
        value_name = "KEYS",
        default_value_t = 1_000,
        value_parser = clap::value_parser!(u32).range(1..=KEYS_MAX)
    )]
    pub keys: u32,
    /// The length of a value.
    #[arg(long, value_name = "BYTES", default_value_t = 100, value_parser = bytes)]
    pub value_bytes: usize,
    /// What is asked for.
    #[arg(long, value_enum, default_value_t = WorkloadKind::Mixed)]
    pub workload: WorkloadKind,
    /// Which keys are asked for more often than others.
    #[arg(long, value_enum, default_value_t = SpreadKind::Uniform)]
    pub spread: SpreadKind,
    /// The collection to write to; made if it is not there, and dropped at the end.
    #[arg(long, value_name = "COLLECTION", default_value = "rdb-bench")]
    pub collection: String,
    /// So many collections; the second is called COLLECTION-2.
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=COLLECTIONS_MAX)
    )]
    pub collections: u32,
    /// Do not drop it at the end.
    #[arg(long)]
    pub keep: bool,
    /// Do not ask before an existing collection is used that no bench made.
    #[arg(long)]
    pub yes: bool,
}

/// What the calls of `bench` do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum WorkloadKind {
    /// Write rows.
    Put,
    /// Read rows.
    Get,
    /// Four reads, then a write.
    Mixed,
    /// Write to the end of rows.
    Append,
    /// Read ten rows from a key on.
    Range,
}

impl WorkloadKind {
    fn mix(self) -> Mix {
        match self {
            Self::Put => Mix::only(Action::Put),
            Self::Get => Mix::only(Action::Get),
            Self::Mixed => Mix::mixed(),
            Self::Append => Mix::only(Action::Append),
            Self::Range => Mix::only(Action::Range),
        }
    }
}

/// How the calls of `bench` are spread over keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SpreadKind {
    /// All alike.
    Uniform,
    /// A few are hot (Zipf's law).
    Zipf,
    /// Every read is of the same one; writes go to all alike.
    OneRead,
}

impl Bench {
    /// The collections it works in.
    #[must_use]
    pub fn collection_names(&self) -> Vec<String> {
        let others = (2..=self.collections).map(|n| format!("{}-{n}", self.collection));
        std::iter::once(self.collection.clone()).chain(others).collect()
    }

    /// What clients do in it.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let spread = match self.spread {
            SpreadKind::Uniform => Spread::Uniform,
            SpreadKind::Zipf => Spread::Zipf,
            SpreadKind::OneRead => Spread::OneRead,
        };
        let pace = match (self.rate, &self.think) {
            (Some(rate), _) => Pace::Open { rate: rate.into() },
            (None, Some(think)) => Pace::Closed { think: think.clone() },
            (None, None) => Pace::at_once(),
        };
        Plan {
            workload: Workload {
                mix: self.workload.mix(),
                keys: self.keys,
                spread,
                collections: self.collections,
                value_bytes: self.value_bytes,
            },
            clients: self.clients,
            pace,
            warmup: Duration::ZERO,
            time: Duration::from_secs(self.seconds.into()),
        }
    }
}
