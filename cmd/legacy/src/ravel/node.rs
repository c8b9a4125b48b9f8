//! The `ravel_node` command. `start` joins the controller's cluster, and `--leader` adds a group.

use std::net::SocketAddr;
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use clap::{Args, Parser};
use cli::exit::Exit;
use yaml_rust2::{Yaml, YamlLoader};

use super::storage::{Config, Storage};
use super::{REPLICAS, kill};
use crate::address::loopback;
use crate::{Failure, children, programs, report};

const STORAGE_DEFAULT: &str = "~/ravel_replica";

const EXAMPLES: &str = "Examples:
  ravel_node start -s=/tmp/leader1 -l=true -r=localhost:60000 -g=localhost:50000
  ravel_node start -s=/tmp/replica1 -r=localhost:60002 -g=localhost:50002
  ravel_node start -y node.yaml
  ravel_node kill -s=/tmp/replica1";

/// Runs or removes an rdb node with the flags of Ravel's replica server.
#[derive(Parser)]
#[command(name = "ravel_node", version, after_help = EXAMPLES, max_term_width = 100)]
enum Verb {
    /// Run a node until SIGTERM or Ctrl-C. Its data is kept.
    #[command(after_help = "Flags override the YAML file, and both override the saved settings.")]
    Start {
        #[command(flatten)]
        flags: Start,
        /// A YAML file with the keys storagedir, grpcaddr, raftaddr, adminrpcaddr and leader.
        #[arg(short, long, value_name = "FILE")]
        yaml: Option<PathBuf>,
    },
    /// Move this node's replicas to other nodes, remove it, and delete its directory.
    Kill {
        /// The node's directory. The node may be running or stopped.
        #[arg(short, long, value_name = "DIR")]
        storagedir: PathBuf,
        /// If no other node holds data, delete every row of the cluster.
        #[arg(long)]
        force: bool,
    },
    /// Wait until the parent node with this pid has joined, and then add its group.
    #[command(hide = true)]
    AddGroup { storagedir: PathBuf, pid: u32 },
}

#[derive(Args)]
#[group(skip)]
struct Start {
    /// The node's directory [default: ~/ravel_replica].
    #[arg(short, long, value_name = "DIR")]
    storagedir: Option<PathBuf>,
    /// The address on which to serve clients [default: localhost:50000].
    #[arg(short, long, value_name = "ADDRESS", value_parser = loopback)]
    grpcaddr: Option<SocketAddr>,
    /// The address on which to serve other nodes [default: localhost:60000].
    #[arg(short, long, value_name = "ADDRESS", value_parser = loopback)]
    raftaddr: Option<SocketAddr>,
    /// The --grpc address of ravel_cluster_admin [default: localhost:42000].
    #[arg(short, long, value_name = "ADDRESS", value_parser = loopback)]
    adminrpcaddr: Option<SocketAddr>,
    /// Add a data group with three replicas. A restart does not add another.
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    leader: Option<bool>,
}

/// Parses the command line, and runs the subcommand.
pub fn run() -> Result<(), Failure> {
    match Verb::parse() {
        Verb::Start { mut flags, yaml } => {
            if let Some(file) = yaml {
                let wrong = |why| Failure::usage(format!("{}: {why}", file.display()));
                flags.fill_from(&file).map_err(wrong)?;
            }
            start(&flags)
        }
        Verb::Kill { storagedir, force } => kill::run(&Storage::at(&storagedir)?, force),
        Verb::AddGroup { storagedir, pid } => add_group(&Storage(storagedir), pid),
    }
}

impl Start {
    fn fill_from(&mut self, file: &Path) -> Result<(), String> {
        let text = text::read(file).map_err(|error| error.to_string())?;
        let documents = YamlLoader::load_from_str(&text).map_err(|error| error.to_string())?;
        let keys =
            documents.first().and_then(Yaml::as_hash).ok_or("expected `key: value` lines")?;

        for (key, value) in keys.iter().filter(|(_, value)| !value.is_null()) {
            let key = key.as_str().unwrap_or_default().to_lowercase();
            let text = || value.as_str().ok_or_else(|| format!("{key} must be a string"));
            let address = || loopback(text()?).map_err(|why| format!("{key}: {why}"));
            match key.as_str() {
                "storagedir" => _ = self.storagedir.get_or_insert(text()?.into()),
                "grpcaddr" => _ = self.grpcaddr.get_or_insert(address()?),
                "raftaddr" => _ = self.raftaddr.get_or_insert(address()?),
                "adminrpcaddr" => _ = self.adminrpcaddr.get_or_insert(address()?),
                "leader" => {
                    let leader = value.as_bool().or_else(|| value.as_str()?.parse().ok());
                    self.leader.get_or_insert(leader.ok_or("leader must be true or false")?);
                }
                _ => {
                    return Err(format!("unknown key `{key}`; see `ravel_node start --help`"));
                }
            }
        }
        Ok(())
    }
}

fn start(flags: &Start) -> Result<(), Failure> {
    let storage = Storage::at(flags.storagedir.as_deref().unwrap_or(Path::new(STORAGE_DEFAULT)))?;
    let last = storage.config()?.unwrap_or_else(|| Config::new(flags.grpcaddr));
    if storage.is_in_use() {
        let message = format!("a node is already running in {}", storage.0.display());
        return Err(Failure(Exit::Refused.code(), message));
    }

    let config = Config {
        grpcaddr: flags.grpcaddr.unwrap_or(last.grpcaddr),
        raftaddr: flags.raftaddr.unwrap_or(last.raftaddr),
        adminrpcaddr: flags.adminrpcaddr.unwrap_or(last.adminrpcaddr),
        leader: flags.leader.unwrap_or(last.leader),
        name: last.name,
    };
    let mut node = storage.node(&config)?;
    storage.save(&config)?;

    if config.leader && !storage.group_added().exists() {
        let this = std::env::current_exe().map_err(Failure::cannot("find this program"))?;
        let mut helper = Command::new(this);
        helper.arg("add-group").arg(&storage.0).arg(std::process::id().to_string());
        helper.spawn().map_err(Failure::cannot("start the process that adds the group"))?;
    }
    programs::exec(&mut node)
}

/// Adds a group through the node itself, which accepts no admin operation until it has joined.
fn add_group(storage: &Storage, pid: u32) -> Result<(), Failure> {
    let Some(config) = storage.config()? else { return Ok(()) };
    children::stop_on_signal()?;
    platform::current::terminate_with_parent().map_err(Failure::cannot("watch the node"))?;

    let is = |code, exits: [Exit; 2]| exits.iter().any(|exit| code == Some(exit.code().into()));
    let is_early = |code| is(code, [Exit::Unreachable, Exit::Unavailable]);
    let add_args = ["group", "add", "--replicas", REPLICAS, "--no-wait", "--quiet"];
    let mut last_stderr = Vec::new();
    while parent_id() == pid {
        thread::sleep(Duration::from_millis(200));
        // Poll with a read, which a signal can safely interrupt at any time.
        let mut read = programs::rdbctl(&[config.grpcaddr], &["group", "list"]);
        let polled = programs::run(read.stderr(Stdio::null()));
        if polled.is_err_and(|failure| is_early(Some(failure.0.into()))) {
            continue;
        }

        let mut rdbctl = programs::rdbctl(&[config.grpcaddr], &add_args);
        let failed = children::uninterrupted(|| {
            let ran =
                rdbctl.stdout(Stdio::null()).output().map_err(programs::cannot_run(&rdbctl))?;
            // After an unknown outcome, a retry might add a second group.
            if is(ran.status.code(), [Exit::Success, Exit::Unknown]) {
                disk::file::write_durably(&storage.group_added(), b"")?;
                return Ok(None);
            }
            Ok::<_, Failure>(Some(ran))
        })?;
        let Some(ran) = failed else { break };

        // Print each new error once. If the node is not ready yet, its own log says why.
        if !is_early(ran.status.code()) && ran.stderr != last_stderr {
            report(String::from_utf8_lossy(&ran.stderr).trim_end());
        }
        last_stderr = ran.stderr;
    }
    Ok(())
}
