//! Cli: parses the command line and runs the verb.

use std::path::PathBuf;
use std::{fs, io};

use clap::{Args, CommandFactory, Parser, Subcommand};
use tokio::signal::unix::SignalKind;

use crate::config::{self, Config, Flags, Problems};
use crate::dev::add::AddArgs;
use crate::dev::{self, DevArgs};
use crate::exit::{CODES, Exit, Failure};
use crate::gateway::{self, GatewayArgs};
use crate::inspect::{self, InspectArgs};
use crate::recover::{self, RecoverArgs};
use crate::{node, output, rebuild, restore, signals, telemetry};

const EXAMPLES: &str = "\
Examples:
  rdb dev                                     five nodes on this machine, with certificates
  rdb dev add-node                            one more, from a second terminal
  rdb node --config /etc/rdb/node.toml        one node of a cluster
  rdb config example > node.toml              a file with every setting
  rdb inspect /var/lib/rdb                    what a data directory holds
  rdb restore night.backup --config node.toml a new cluster from a backup";

/// A fault-tolerant, strongly consistent, sharded key-value store.
#[derive(Debug, Parser)]
#[command(name = "rdb", version, after_help = help_tail(), max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Run one node until SIGTERM or Ctrl-C.
    #[command(after_help = "Examples:
  rdb node --config /etc/rdb/node.toml
  RDB_NODE_NAME=rdb_replica_0 rdb node --config /etc/rdb/node.toml --log-format json")]
    Node(Flags),
    /// Run a cluster of real nodes on this machine until SIGTERM or Ctrl-C.
    #[command(after_help = "Examples:
  rdb dev
  rdb dev --nodes 1
  rdb dev --set cluster.replicas=3 --set cluster.replace_after=30s
  rdb dev --data-dir /tmp/cluster --fresh
  rdb dev --data-dir /tmp/copy --restore night.backup
  rdb dev --https-port 9443 --peer-port 9420 --set storage.snapshot_log_bytes=64KiB

Run beside the rdb-dev folder, rdbctl finds the nodes and their authority by itself.")]
    Dev {
        #[command(flatten)]
        args: DevArgs,
        #[command(subcommand)]
        verb: Option<DevVerb>,
    },
    /// Pass the requests of a proxy on to the nodes, and to another one when a node dies.
    #[command(after_help = "Example, with `server gateway abns@gateway` in haproxy.cfg:
  rdb gateway --listen gateway --cert haproxy.pem --key haproxy.pem --ca ca.crt \\
      --nodes rdb_replica_0=rdb_replica_0:8080,rdb_replica_1=rdb_replica_1:8080")]
    Gateway(GatewayArgs),
    /// Show what a data directory holds, while its node runs or not.
    #[command(after_help = "Examples:
  rdb inspect rdb-dev/rdb_replica_0
  rdb inspect rdb-dev/rdb_replica_0 log --group 1
  rdb inspect rdb-dev/rdb_replica_0 verify -o json")]
    Inspect(InspectArgs),
    /// Check, show or write the configuration of a node.
    #[command(
        subcommand,
        after_help = "Examples:
  rdb config example > node.toml
  rdb config check --config node.toml
  rdb config show --config node.toml --origin"
    )]
    Config(ConfigVerb),
    /// Found a new cluster from a backup, and end when all is in.
    #[command(
        after_help = "Example, while `rdb node` runs on the other founders' empty directories:
  rdb restore night.backup --config /etc/rdb/node.toml && systemctl start rdb

The cluster answers not_ready until all is in. If it is broken off, the same command goes on.
If the backup has rights on, stdout has a new administrator's token."
    )]
    Restore(RestoreArgs),
    /// Found a new cluster from the nodes that survive, when a majority is gone for good.
    #[command(after_help = "Examples:
  rdb recover old/db1 old/db2 --dry-run
  rdb recover old/db1 old/db2 --config /etc/rdb/node.toml
  rdb recover old/db1 --only-file --file saved.backup

Writes that only the lost nodes had are missing. The new cluster is founded as by `rdb restore`.")]
    Recover {
        #[command(flatten)]
        args: RecoverArgs,
        #[command(flatten)]
        flags: Flags,
    },
    /// Rebuild the lost state of one group from another node's snapshot.
    #[command(after_help = "Example:
  rdb rebuild-state --config /etc/rdb/node.toml --group 1")]
    RebuildState(RebuildArgs),
    /// Print a script that lets a shell complete verbs and flags.
    #[command(after_help = "Example:\n  source <(rdb completion bash)")]
    Completion {
        /// Which shell.
        shell: clap_complete::Shell,
    },
    /// Print the manual page, or write a page per verb into a directory.
    #[command(after_help = "Example:\n  rdb man /usr/local/share/man/man1")]
    Man {
        /// Where to write them; made if it is not there.
        dir: Option<PathBuf>,
    },
    /// Print the version.
    Version,
    /// Wait to be told to stop, in the place of a node that is down.
    #[command(name = node::down::VERB, hide = true)]
    Down {
        /// The exit code of that node.
        code: u8,
    },
    /// Remove the copies of this process, in the place of an `rdb recover` that was interrupted.
    #[command(name = recover::scratch::VERB, hide = true)]
    CleanUp {
        /// Its --file.
        file: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
enum DevVerb {
    /// Add a node to the cluster of a running `rdb dev`, and wait until it has joined.
    #[command(after_help = "Examples:
  rdb dev add-node
  rdb dev add-node --dry-run
  rdb dev add-node --data-dir /tmp/cluster --no-wait -o json

If it is broken off, the node joins all the same, and the next add-node waits for that node instead
of adding another. `rdbctl node drain` and `rdbctl node remove` take a node away.")]
    AddNode(AddArgs),
    /// Make an authority and certificates for nodes on this machine; start nothing.
    #[command(after_help = "Example, which writes /tmp/mine/certs/{ca,db1,db2}.{crt,key}:
  rdb dev certs db1 db2 --data-dir /tmp/mine")]
    Certs {
        /// The nodes' names.
        #[arg(required = true)]
        names: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigVerb {
    /// Say everything that is wrong with the settings, or that nothing is.
    Check(Flags),
    /// Print the settings in force, as a file.
    Show(ShowArgs),
    /// Print a file with every setting, its meaning and its default.
    Example,
}

#[derive(Debug, Args)]
struct ShowArgs {
    /// Say who set each value.
    #[arg(long)]
    origin: bool,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, Args)]
struct RestoreArgs {
    /// What `rdbctl backup` wrote.
    backup: PathBuf,
    /// Keep the backup's tokens valid, also those that were revoked after it.
    #[arg(long)]
    keep_tokens: bool,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, Args)]
struct RebuildArgs {
    /// The group whose state is lost; one that this node has a replica of.
    #[arg(long, value_name = "GROUP")]
    group: u32,
    #[command(flatten)]
    flags: Flags,
}

/// Reads the command line of this process and does what it says.
#[must_use]
pub fn run() -> Exit {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() => {
            output::diagnostic(error.render());
            return Exit::Usage;
        }
        Err(help) => {
            let _closed = help.print();
            return Exit::Success;
        }
    };
    execute(cli.verb).unwrap_or_else(|failure| {
        output::error(&failure);
        failure.exit
    })
}

fn execute(verb: Verb) -> Result<Exit, Failure> {
    // The nodes of `rdb dev` must not outlive its terminal.
    let hangup = matches!(verb, Verb::Dev { verb: None, .. }).then(SignalKind::hangup);
    signals::start(hangup.as_slice())?;
    match verb {
        Verb::Node(flags) => Ok(node::run(configure(flags)?, None)),
        Verb::Dev { args, verb: None } => dev::run(&args),
        Verb::Dev { args, verb: Some(_) } if args.shapes_the_cluster() => {
            Err(Failure::usage("of the options of `rdb dev`, this verb takes only --data-dir"))
        }
        Verb::Dev { args, verb: Some(DevVerb::AddNode(add)) } => {
            dev::add::run(&args.data_dir, &add)
        }
        Verb::Dev { args, verb: Some(DevVerb::Certs { names }) } => {
            dev::certs(&args.data_dir, &names)
        }
        Verb::Restore(args) => restore::run(configure(args.flags)?, &args.backup, args.keep_tokens),
        Verb::Recover { args, flags } => {
            recover::run(&args, args.founds().then(|| configure(flags)).transpose()?)
        }
        Verb::Gateway(args) => gateway::run(args),
        Verb::Inspect(args) => Ok(inspect::run(&args)),
        Verb::Config(ConfigVerb::Check(flags)) => check(flags),
        Verb::Config(ConfigVerb::Show(args)) => {
            let (merged, warnings) = config::merged(args.flags).map_err(refuse)?;
            warnings.iter().for_each(output::warning);
            Ok(print(&config::example::in_force(&merged, args.origin)))
        }
        Verb::Config(ConfigVerb::Example) => Ok(print(&config::example::example())),
        Verb::RebuildState(args) => Ok(rebuild::run(configure(args.flags)?, args.group.into())),
        Verb::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "rdb", &mut script);
            Ok(print(&String::from_utf8_lossy(&script)))
        }
        Verb::Man { dir } => man(dir).map_err(Failure::cannot("write manual pages")),
        Verb::Down { code } => node::down::wait(code),
        Verb::CleanUp { file } => Ok(recover::scratch::clean_up(&file)),
        Verb::Version => Ok(print(&format!("rdb {}\n", env!("CARGO_PKG_VERSION")))),
    }
}

fn man(dir: Option<PathBuf>) -> io::Result<Exit> {
    if let Some(dir) = dir {
        fs::create_dir_all(&dir)?;
        return clap_mangen::generate_to(Cli::command(), dir).map(|()| Exit::Success);
    }
    let mut page = Vec::new();
    clap_mangen::Man::new(Cli::command()).render(&mut page)?;
    Ok(print(&String::from_utf8_lossy(&page)))
}

fn print(text: &str) -> Exit {
    output::text(text);
    Exit::Success
}

/// Loads the config and sets up logging as it says.
fn configure(flags: Flags) -> Result<Config, Failure> {
    let (config, warnings) = load(flags).map_err(refuse)?;
    telemetry::start(&config.log);
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(config)
}

fn load(flags: Flags) -> Result<(Config, Vec<String>), Problems> {
    let (merged, mut warnings) = config::merged(flags)?;
    let (mut config, more) = config::check::config(&merged)?;
    config::check::files(&config)?;
    config.node.seeds = config.peer.seeds.read()?;
    warnings.extend(more);
    Ok((config, warnings))
}

fn check(flags: Flags) -> Result<Exit, Failure> {
    let (config, warnings) = load(flags).map_err(refuse)?;
    warnings.iter().for_each(output::warning);
    let errors = node::certificate_errors(&config);
    errors.iter().for_each(output::error);
    if !errors.is_empty() {
        return Ok(Exit::Usage);
    }
    Ok(print(&format!("the configuration of {} is valid\n", config.node.name)))
}

/// Each problem gets an `error:` line of its own.
fn refuse(Problems(problems): Problems) -> Failure {
    let problems = problems.join("\nerror: ");
    Failure::usage(format!("{problems}\nhint: `rdb config example` shows every setting"))
}

fn help_tail() -> String {
    format!("{EXAMPLES}\n\n{}", api::exit::help(&CODES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn settings_are_flags_of_a_node() {
        let args = ["rdb", "node", "--https-plain", "--peer-seeds", "a=b:1,c=d:2", "--config", "x"];
        let Verb::Node(flags) = Cli::try_parse_from(args).unwrap().verb else { panic!() };
        assert_eq!(flags.file, Some("x".into()));
        assert_eq!(flags.given.get("https-plain").map(String::as_str), Some("true"));
        assert_eq!(flags.given.get("peer-seeds").map(String::as_str), Some("a=b:1,c=d:2"));
        assert_eq!(flags.given.len(), 2);
    }
}
