//! Parses the command line and runs the subcommand.

use std::fs;
use std::path::PathBuf;

use api::limits::COLLECTION_NAME_BYTES_MAX;
use clap::error::ContextKind;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use cli::backup::{BumpFlag, SourceArgs};
use tokio::signal::unix::SignalKind;

use crate::certs::{self, CertsArgs};
use crate::config::{self, Config, Flags, Problems, from_etcd};
use crate::dev::add::AddArgs;
use crate::dev::{self, DevArgs};
use crate::exit::{CODES, Exit, Failure};
use crate::gateway::{self, GatewayArgs};
use crate::inspect::{self, InspectArgs};
use crate::ownership::{keep_owner, other_owner};
use crate::pause::{self, PauseArgs};
use crate::recover::{self, RecoverArgs};
use crate::restore::selected::{self, Selected};
use crate::{node, output, preflight, rebuild, restore, scratch, signals, telemetry};

const EXAMPLES: &str = "\
Examples:
  rdb dev                                       Start a five-node cluster on this machine
  rdb dev add-node                              Add a node to it, from a second terminal
  rdb node --config /etc/rdb/node.toml          Run one node of a cluster
  rdb config example > node.toml                Write a configuration file with every setting
  rdb inspect /var/lib/rdb                      Show the contents of a data directory
  rdb restore night.backup --config node.toml   Create a new cluster from a backup";

/// A fault-tolerant, strongly consistent, sharded key-value store.
#[derive(Debug, Parser)]
#[command(name = "rdb", version, after_help = help_tail(), max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one node until SIGTERM or Ctrl-C.
    #[command(after_help = "Examples:
  rdb node --config /etc/rdb/node.toml
  RDB_NODE_NAME=rdb_replica_0 rdb node --config /etc/rdb/node.toml --log-format json")]
    Node(Flags),
    /// Run a local development cluster until SIGTERM or Ctrl-C.
    #[command(after_help = "Examples:
  rdb dev
  rdb dev --nodes 1
  rdb dev --set cluster.replicas=3 --set cluster.replace_after=30s
  rdb dev --etcd-port 2479 --set etcd.listen=events=http://127.0.0.1:2481
  rdb dev --data-dir /tmp/cluster --fresh
  rdb dev --data-dir /tmp/copy --restore night.backup
  rdb dev --data-dir /tmp/copy --restore s3://bucket/prod --identity key.txt
  rdb dev --https-port 9443 --peer-port 9420 --set storage.snapshot_log_bytes=64KiB

When run in the directory that contains rdb-dev, rdbctl finds the nodes and the CA automatically.")]
    Dev {
        #[command(flatten)]
        args: DevArgs,
        #[command(subcommand)]
        command: Option<DevCommand>,
    },
    /// Forward a proxy's requests to the nodes, and retry on another node if one fails.
    #[command(after_help = "Example, with `server gateway abns@gateway` in haproxy.cfg:
  rdb gateway --listen gateway --cert haproxy.pem --key haproxy.pem --ca ca.crt \\
      --nodes rdb_replica_0=rdb_replica_0:8080,rdb_replica_1=rdb_replica_1:8080")]
    Gateway(GatewayArgs),
    /// Show the contents of a data directory. Its node may be running or stopped.
    #[command(after_help = "Examples:
  rdb inspect rdb-dev/rdb_replica_0
  rdb inspect rdb-dev/rdb_replica_0 log --group 1
  rdb inspect rdb-dev/rdb_replica_0 verify -o json")]
    Inspect(InspectArgs),
    /// Validate, show or generate a node's configuration.
    #[command(
        subcommand,
        after_help = "Examples:
  rdb config example > node.toml
  rdb config check --config node.toml
  rdb config show --config node.toml --origin"
    )]
    Config(ConfigCommand),
    /// Issue certificates for a node and an operator from an existing CA.
    #[command(after_help = "Examples:
  rdb certs --ca-cert ca.crt --ca-key ca.key --out db1 --node db1 --host db1.example.com
  rdb certs --ca-cert ca.crt --ca-key ca.key --out alice --admin alice --lifetime 90d

If the CA is an intermediate, each certificate is followed by its chain.")]
    Certs(CertsArgs),
    /// Create a new cluster from a backup or an etcd snapshot, and exit when that is complete.
    #[command(after_help = "Examples, while all other members run `rdb node` on empty directories:
  rdb restore night.backup --config /etc/rdb/node.toml && systemctl start rdb
  rdb restore s3://bucket/prod --at 2027-01-05T10:00:00Z --identity key.txt --config node.toml
  rdb restore etcd-snapshot.db --bump-revision 1000000000 --config node.toml

The S3 flags default to the node's settings backup.s3_*.
The cluster responds with not_ready until the restore is complete.
If the restore is interrupted, run the same command again to resume it.
If the backup has auth enabled, a new administrator token is printed to stdout.")]
    Restore(RestoreArgs),
    /// Create a new cluster from the surviving nodes, after a majority is permanently lost.
    #[command(after_help = "Examples:
  rdb recover old/db1 old/db2 --dry-run
  rdb recover old/db1 old/db2 --config /etc/rdb/node.toml
  rdb recover old/db1 --only-file --file saved.backup

Writes that reached only the lost nodes are not recovered.
The new cluster is bootstrapped in the same way as with `rdb restore`.")]
    Recover {
        #[command(flatten)]
        args: RecoverArgs,
        #[command(flatten)]
        flags: Flags,
    },
    /// Wait for a stop signal if this node is one of NODES, and succeed at once otherwise.
    #[command(after_help = "Example, for an init container in which you then run `rdb recover`:
  rdb pause rdb-0 rdb-2")]
    Pause(PauseArgs),
    /// Rebuild the lost state of one group from another node's snapshot.
    #[command(after_help = "Example:
  rdb rebuild-state --config /etc/rdb/node.toml --group 1")]
    RebuildState(RebuildArgs),
    /// Print a shell completion script.
    #[command(after_help = "Example:\n  source <(rdb completion bash)")]
    Completion {
        /// The shell to generate the script for.
        shell: clap_complete::Shell,
    },
    /// Print the man page, or write one page per command to a directory.
    #[command(after_help = "Example:\n  rdb man /usr/local/share/man/man1")]
    Man {
        /// The directory to write the pages to. It is created if it does not exist.
        dir: Option<PathBuf>,
    },
    /// Print the version.
    Version,
    /// Wait for a stop signal. A failed node replaces itself with this command.
    #[command(name = node::down::SUBCOMMAND, hide = true)]
    Down {
        /// The exit code of the failed node.
        code: u8,
    },
    /// Remove temporary copies. An interrupted `rdb recover` replaces itself with this command.
    #[command(name = scratch::SUBCOMMAND, hide = true)]
    CleanUp {
        /// The --file argument of `rdb recover`.
        file: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
enum DevCommand {
    /// Add a node to the cluster of a running `rdb dev`, and wait until it has joined.
    #[command(after_help = "Examples:
  rdb dev add-node
  rdb dev add-node --dry-run
  rdb dev add-node --data-dir /tmp/cluster --no-wait -o json

If this command is interrupted, the node still joins, and the next add-node waits for that node
instead of adding another. To remove a node, use `rdbctl node drain` and `rdbctl node remove`.")]
    AddNode(AddArgs),
    /// Generate a CA and certificates for local nodes, without starting them.
    #[command(after_help = "Example, which writes /tmp/mine/certs/{ca,db1,db2}.{crt,key}:
  rdb dev certs db1 db2 --data-dir /tmp/mine")]
    Certs {
        /// The names of the nodes.
        #[arg(required = true)]
        names: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Validate the settings, and check the files, the data directory and the ports.
    Check(CheckArgs),
    /// Print the effective settings as a configuration file.
    Show(ShowArgs),
    /// Print a configuration file with every setting, its description and its default.
    Example,
}

#[derive(Debug, Args)]
struct CheckArgs {
    /// The user that runs the node [default: the caller; for root, the data directory's owner].
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, Args)]
struct ShowArgs {
    /// Show where each value comes from: flag, environment, file or default.
    #[arg(long)]
    origin: bool,
    /// Also validate the values. Unlike `config check`, this reads no certificates or seeds.
    #[arg(long, env = "RDB_SHOW_VALIDATE")]
    validate: bool,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, Args)]
// The configuration reads the variables of the S3 flags, with the precedence of all settings.
#[command(mut_args = |arg| arg.env(None))]
struct RestoreArgs {
    /// A backup or an etcd snapshot, as a file or an S3 object, or a destination of backups: a
    /// directory or `s3://BUCKET/PREFIX`. `-` is stdin, which is saved in TMPDIR or, if that is
    /// not writable, in the data directory.
    #[arg(value_name = "SOURCE")]
    backup: PathBuf,
    #[command(flatten)]
    source: SourceArgs,
    /// The collection for the keys of an etcd snapshot [default: the only one in etcd.listen, or
    /// else etcd].
    #[arg(long, value_name = "COLLECTION", value_parser = parse_collection)]
    into: Option<String>,
    /// Accept an etcd snapshot without a checksum, such as the db file of a member that stopped
    /// cleanly.
    #[arg(long)]
    skip_hash_check: bool,
    #[command(flatten)]
    tokens: restore::TokenFlags,
    #[command(flatten)]
    bump: BumpFlag,
    #[command(flatten)]
    copy: restore::CopyFlag,
    /// Succeed without reading SOURCE if the cluster exists, or if another node bootstraps it. The
    /// command can then run before every start of every node. It creates no administrator token,
    /// which would end up in a log.
    #[arg(long)]
    if_needed: bool,
    /// Restore although this cluster has newer backups. May be repeated.
    #[arg(long, value_name = "ID", value_parser = cli::backup::parse_cluster)]
    #[arg(requires = "if_needed")]
    ignore_cluster: Vec<api::ClusterId>,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, Args)]
struct RebuildArgs {
    /// The group whose state is lost. This node must have a replica of it.
    #[arg(long, value_name = "GROUP")]
    group: u32,
    #[command(flatten)]
    flags: Flags,
}

/// Parses the command line of this process and runs the subcommand.
pub fn run() -> Exit {
    let parsed = Cli::command()
        .try_get_matches()
        .and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches)));
    let (cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(error) if error.use_stderr() => {
            print_usage_error(error);
            return Exit::Usage;
        }
        Err(help) => {
            let _closed = help.print();
            return Exit::Success;
        }
    };
    cli::tilde::warnings(&matches).iter().for_each(output::warning);

    let result = execute(cli.command);
    crate::log_queue::flush();
    result.unwrap_or_else(|failure| {
        output::error(&failure);
        failure.exit
    })
}

fn print_usage_error(mut error: clap::Error) {
    let arguments: Vec<_> =
        std::env::args_os().skip(1).filter_map(|word| word.into_string().ok()).collect();
    // A container's arguments for etcd come without a subcommand.
    let is_node = arguments.first().is_some_and(|word| word == "node" || word.starts_with('-'));
    let of_etcd = arguments.iter().find(|word| word.starts_with('-') && from_etcd::is_flag(word));
    let (true, Some(flag)) = (is_node, of_etcd) else {
        return output::diagnostic(error.render());
    };

    // clap guesses by spelling, which would contradict the hint.
    error.remove(ContextKind::SuggestedArg);
    output::diagnostic(error.render());
    let name = flag.split('=').next().unwrap_or_default();
    output::progress(format_args!("hint: {name} is a flag of etcd; {}", from_etcd::SEE_GUIDE));
}

fn execute(command: Command) -> Result<Exit, Failure> {
    // The nodes of `rdb dev` must not outlive its terminal.
    let hangup = matches!(command, Command::Dev { command: None, .. }).then(SignalKind::hangup);
    signals::start(hangup.as_slice())?;

    match command {
        Command::Node(flags) => keep_owner(configure(flags)?, run_node),
        Command::Dev { args, command: None } => dev::run(&args),
        Command::Dev { args, command: Some(_) } if args.has_startup_options() => {
            Err(Failure::usage("--data-dir is the only `rdb dev` option that this command accepts"))
        }
        Command::Dev { args, command: Some(DevCommand::AddNode(add)) } => {
            dev::add::run(&args.data_dir, &add)
        }
        Command::Dev { args, command: Some(DevCommand::Certs { names }) } => {
            dev::certs(&args.data_dir, &names)
        }
        Command::Restore(args) => {
            keep_owner(configure(args.flags.clone())?, |config| run_restore(config, args))
        }
        Command::Recover { args, flags } => {
            let (merged, _) = config::merged(flags.clone()).map_err(usage_error)?;
            let recipients = config::check::recipients(&merged);
            let s3 = config::check::s3_options(&merged);
            if !args.bootstraps() {
                return recover::run(&args, None, recipients, s3);
            }
            keep_owner(configure(flags)?, |config| {
                recover::run(&args, Some(config), recipients, s3)
            })
        }
        Command::Pause(args) => pause::run(&args),
        Command::Certs(args) => certs::run(&args),
        Command::Gateway(args) => gateway::run(args),
        Command::Inspect(args) => inspect::run(&args),
        Command::Config(ConfigCommand::Check(args)) => check(args),
        Command::Config(ConfigCommand::Show(args)) => {
            let flags = Flags { as_service: true, ..args.flags };
            let (merged, warnings) = config::merged(flags).map_err(usage_error)?;
            warnings.iter().for_each(output::warning);
            if args.validate {
                config::check::config(&merged).map_err(usage_error)?;
            }
            print(&config::example::effective(&merged, args.origin))
        }
        Command::Config(ConfigCommand::Example) => print(&config::example::example()),
        Command::RebuildState(args) => {
            keep_owner(configure(args.flags)?, |config| Ok(rebuild::run(config, args.group.into())))
        }
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "rdb", &mut script);
            print(&String::from_utf8_lossy(&script))
        }
        Command::Man { dir } => man(dir),
        Command::Down { code } => node::down::wait(code),
        Command::CleanUp { file } => Ok(scratch::clean_up(&file)),
        Command::Version => print(&format!("rdb {}\n", env!("CARGO_PKG_VERSION"))),
    }
}

fn run_node(config: Config) -> Result<Exit, Failure> {
    node::lockout::check(&config).map_err(Failure::usage)?;
    if other_owner(&config.node.data).is_some() {
        tracing::warn!(
            "this node runs as root in another user's data directory, whose files that user gets \
             back only after a clean stop"
        );
    }
    Ok(node::run(config, None))
}

fn run_restore(config: Config, args: RestoreArgs) -> Result<Exit, Failure> {
    let RestoreArgs { backup, source, if_needed, ignore_cluster, .. } = args;
    let options = restore::Options {
        drops_tokens: args.tokens.drop_tokens,
        creates_admin: !if_needed,
        bump: args.bump.bump_revision,
        is_copy: args.copy.copy,
        into: args.into,
        skips_hash_check: args.skip_hash_check,
    };

    if if_needed {
        return restore::if_needed::run(config, &backup, source, &ignore_cluster, options);
    }
    if backup.as_os_str() == "-" {
        return restore::stdin::run(config, &source, options);
    }
    let choice = selected::choose(&backup, &source, config.s3.clone())?;
    let selected = Selected::new(choice, &config.node.data)?;
    restore::run(config, selected.source.clone(), options)
}

fn parse_collection(name: &str) -> Result<String, String> {
    if (1..=COLLECTION_NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(name.to_owned());
    }
    Err(format!("a collection's name has 1 to {COLLECTION_NAME_BYTES_MAX} bytes"))
}

fn man(dir: Option<PathBuf>) -> Result<Exit, Failure> {
    let failure = Failure::cannot("write the man pages");
    if let Some(dir) = dir {
        let generate = |()| clap_mangen::generate_to(Cli::command(), &dir);
        fs::create_dir_all(&dir).and_then(generate).map_err(failure)?;
        return Ok(Exit::Success);
    }
    let mut page = Vec::new();
    clap_mangen::Man::new(Cli::command()).render(&mut page).map_err(failure)?;
    print(&String::from_utf8_lossy(&page))
}

fn print(text: &str) -> Result<Exit, Failure> {
    output::result(text).map(|()| Exit::Success)
}

/// Loads the configuration and initializes logging from it.
fn configure(flags: Flags) -> Result<Config, Failure> {
    let (mut config, warnings) = load(flags).map_err(usage_error)?;
    config.server.log.logger = Some(telemetry::start(&config.log));
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(config)
}

fn load(flags: Flags) -> Result<(Config, Vec<String>), Problems> {
    let (merged, mut warnings) = config::merged(flags)?;
    let loaded = config::check::config(&merged).and_then(|(mut config, more)| {
        warnings.extend(more);
        config::check::files(&config)?;
        config.node.seeds = config.peer.seeds.read()?;
        Ok(config)
    });

    // A warning may be the cause of an error.
    let config = loaded.inspect_err(|_| warnings.iter().for_each(output::warning))?;
    Ok((config, warnings))
}

fn check(args: CheckArgs) -> Result<Exit, Failure> {
    let (config, warnings) = load(Flags { as_service: true, ..args.flags }).map_err(usage_error)?;
    warnings.iter().for_each(output::warning);
    preflight::run(&config, args.user.as_deref())
}

/// Converts configuration problems to a usage error with one `error:` line per problem.
fn usage_error(Problems(problems): Problems) -> Failure {
    let problems = problems.join("\nerror: ");
    Failure::usage(format!("{problems}\nhint: `rdb config example` shows every setting"))
}

fn help_tail() -> String {
    format!("{EXAMPLES}\n\n{}", cli::exit::help(&CODES))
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
        let Command::Node(flags) = Cli::try_parse_from(args).unwrap().command else { panic!() };
        assert_eq!(flags.file, Some("x".into()));
        assert_eq!(flags.given.get("https-plain").map(String::as_str), Some("true"));
        assert_eq!(flags.given.get("peer-seeds").map(String::as_str), Some("a=b:1,c=d:2"));
        assert_eq!(flags.given.len(), 2);
    }
}
