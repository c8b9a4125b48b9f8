//! The list of commands. Each module holds the arguments, execution and output of one command or
//! family of subcommands.
//!
//! To add a command, write a module with a clap type and a function `run`, and add it to
//! [`Command`], [`Cli::run`] and a group in `help`. The doc comment of that type is the command's
//! help text. `run` returns an [`Output`], which is printed when the command has succeeded. A
//! command that streams prints through `output::text` as it goes, and ends on `signals::interrupt`.

mod apply;
mod auth;
mod backup;
mod backups;
mod bench;
mod cluster;
mod collections;
mod completion;
mod config;
mod count;
mod debug;
mod du;
mod elect;
mod export;
mod group;
mod health;
mod history;
mod import;
mod inspect_key;
mod kv;
mod leaders;
mod lease;
mod lock;
mod locks;
mod log_level;
mod man;
mod map;
mod moves;
mod node;
mod shard;
mod slow;
mod snapshot;
mod status;
mod top;
mod txn;
mod undo;
mod version;
mod wait;
mod watch;

use clap::{ArgMatches, Parser, Subcommand};

use crate::context::Context;
use crate::error::CommandError;
use crate::exit::CODES;
use crate::flags::GlobalFlags;
use crate::output::Output;
use crate::runtime::block_on;
use crate::signals;

const EXAMPLES: &str = "\
Examples:
  rdbctl collections create users --ordered  create a collection before its first put
  rdbctl put users alice admin               write a row, and print its version
  rdbctl get users alice                     print its value
  rdbctl scan users --prefix a               list rows by key
  rdbctl status -e db1:8080 --cacert ca.crt  check a cluster on other machines";

const NOTES: &str = "\
If `rdb dev` runs in the working directory, rdbctl reads the endpoints and the CA from
rdb-dev/dev.json. The file is ignored if a flag or an environment variable sets --cacert,
--insecure-skip-verify or an endpoint outside that cluster. `rdbctl config` shows what is used.

A value of `-` is read from stdin. Data goes to stdout, everything else to stderr.

Keys and values are any bytes. `get` writes a value to a pipe or file unchanged. Tables and plain
lines escape backslashes, control characters and invalid UTF-8, as in `a\\tb\\xff`, and --escaped
reads that form back. If a JSON object has `\"encoding\": \"base64\"`, both its key and its value
are in base64.";

/// Read and write rows in an rdb cluster, and manage that cluster.
#[derive(Debug, Parser)]
#[command(name = "rdbctl", version, max_term_width = 100)]
#[command(before_help = EXAMPLES, after_help = help_tail())]
pub struct Cli {
    /// The flags that apply to every command.
    #[command(flatten)]
    pub global: GlobalFlags,
    /// The command to run.
    #[command(subcommand)]
    command: Command,
}

/// The commands, in the order of the manual. The help text of each is on the type that it holds.
#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Kv(kv::KvCommand),
    Count(count::CountArgs),
    Txn(txn::TxnArgs),
    Watch(watch::WatchArgs),
    #[command(subcommand)]
    Lease(lease::LeaseCommand),
    Lock(lock::LockArgs),
    Locks(locks::LocksArgs),
    Elect(elect::ElectArgs),
    #[command(subcommand)]
    Collections(collections::CollectionsCommand),
    Status(status::StatusArgs),
    #[command(subcommand)]
    Node(node::NodeCommand),
    #[command(subcommand)]
    Group(group::GroupCommand),
    #[command(subcommand)]
    Shard(shard::ShardCommand),
    Moves(moves::MovesArgs),
    Map(map::MapArgs),
    #[command(subcommand)]
    Leaders(leaders::LeadersCommand),
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    Nodes(status::list::NodesArgs),
    Groups(status::list::GroupsArgs),
    Health(health::HealthArgs),
    Top(top::TopArgs),
    Slow(slow::SlowArgs),
    Du(du::DuArgs),
    LogLevel(log_level::LogLevelArgs),
    Debug(debug::DebugArgs),
    Wait(wait::WaitArgs),
    Snapshot(snapshot::SnapshotArgs),
    InspectKey(inspect_key::InspectKeyArgs),
    Bench(bench::BenchArgs),
    Backup(backup::BackupArgs),
    #[command(subcommand)]
    Backups(backups::BackupsCommand),
    Export(export::ExportArgs),
    Import(import::ImportArgs),
    History(history::HistoryArgs),
    Undo(undo::UndoArgs),
    #[command(subcommand)]
    Auth(auth::AuthCommand),
    Apply(apply::ApplyArgs),
    Completion(completion::CompletionArgs),
    Man(man::ManArgs),
    Version(version::VersionArgs),
    Config(config::ConfigArgs),
}

impl Cli {
    /// Runs the command. `matches` is what `self` was parsed from.
    pub(crate) fn run(self, matches: ArgMatches) -> Result<Output, CommandError> {
        let context = Context { global: self.global, matches };
        // `lock` must block its signals before any thread starts.
        if !matches!(self.command, Command::Lock(_)) {
            signals::init();
        }

        match self.command {
            Command::Kv(command) => kv::run(context, command),
            Command::Count(args) => block_on(count::run(&context.connect()?, &args)),
            Command::Txn(args) => txn::run(context, &args),
            Command::Watch(args) => block_on(watch::run(&context.connect()?, &args)),
            Command::Lease(command) => block_on(lease::run(&context.connect()?, &command)),
            Command::Lock(args) => lock::run(&context.connect()?, &args),
            Command::Locks(args) => block_on(locks::run(&context.connect()?, &args)),
            Command::Elect(args) => block_on(elect::run(&context.connect()?, &args)),
            Command::Collections(command) => {
                block_on(collections::run(&context.discover().global, &command))
            }
            Command::Status(args) => block_on(status::run(&context.connect()?, &args)),
            Command::Node(command) => block_on(node::run(&context.connect()?, &command)),
            Command::Group(command) => block_on(group::run(&context.connect()?, &command)),
            Command::Shard(command) => block_on(shard::run(&context.connect()?, &command)),
            Command::Moves(args) => block_on(moves::run(&context.connect()?, &args)),
            Command::Map(args) => block_on(map::run(&context.connect()?, &args)),
            Command::Leaders(command) => block_on(leaders::run(&context.connect()?, &command)),
            Command::Cluster(command) => block_on(cluster::run(&context.connect()?, &command)),
            Command::Nodes(_) => block_on(status::list::run_nodes(&context.connect()?)),
            Command::Groups(_) => block_on(status::list::run_groups(&context.connect()?)),
            Command::Health(args) => block_on(health::run(&context.connect()?, &args)),
            Command::Top(args) => block_on(top::run(&context.connect()?, &args)),
            Command::Slow(args) => block_on(slow::run(&context.connect()?, &args)),
            Command::Du(args) => block_on(du::run(&context.connect()?, &args)),
            Command::LogLevel(args) => block_on(log_level::run(&context.connect()?, &args)),
            Command::Debug(args) => block_on(debug::run(&context.connect()?, &args)),
            Command::Wait(args) => block_on(wait::run(&context.connect()?, &args)),
            Command::Snapshot(args) => block_on(snapshot::run(&context.connect()?, &args)),
            Command::InspectKey(args) => {
                block_on(inspect_key::run(&context.discover().global, &args))
            }
            Command::Bench(args) => block_on(bench::run(&context.connect()?, &args)),
            Command::Backup(args) => backup::run(context, args),
            Command::Backups(command) => backups::run(context, &command),
            Command::Export(args) => block_on(export::run(&context.connect()?, &args)),
            Command::Import(args) => block_on(import::run(&context.discover().global, &args)),
            Command::History(args) => block_on(history::run(&context.discover().global, &args)),
            Command::Undo(args) => block_on(undo::run(&context.discover().global, &args)),
            Command::Auth(command) => block_on(auth::run(&context.connect()?, &command)),
            Command::Apply(args) => block_on(apply::run(&context.connect()?, &args)),
            Command::Completion(args) => Ok(completion::run(&args)),
            Command::Man(args) => man::run(&args),
            Command::Version(_) => Ok(version::run(&context)),
            Command::Config(_) => Ok(config::run(&context.discover())),
        }
    }
}

fn help_tail() -> String {
    format!("{NOTES}\n\n{}", cli::exit::help(&CODES))
}
