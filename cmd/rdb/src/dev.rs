//! `rdb dev`: runs a whole cluster on the local machine with one command.
//!
//! The nodes are separate processes with real certificates and sockets. New users start here, and
//! the end-to-end tests run on it. `rdb dev` never restarts a node that dies.
//!
//! * [`plan`] assigns each node its name, ports, files and data directory.
//! * [`marker`] records what an earlier run created, and wipes only that.
//! * [`add`] adds a node to the marker, and [`roster`] tracks which nodes were removed.
//! * [`ca`] generates the certificates, and [`settings`] the nodes' configuration files.
//! * `etcd` chooses the port for etcd's clients.
//! * `restore` chooses and verifies the backup of `--restore`.
//! * [`supervisor`] starts, watches and stops the nodes.
//! * [`process`] finds the process that holds a data directory, even if it was started by hand.
//! * [`status`] polls the nodes until the cluster is up, and [`report`] prints how to reach it.

pub mod add;
pub mod ca;
mod etcd;
pub mod marker;
pub mod plan;
pub mod port;
pub mod process;
pub mod report;
mod restore;
pub mod roster;
pub mod settings;
pub mod status;
pub mod supervisor;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::topology::Zone;
use clap::{ArgGroup, Args};
use cli::backup::{BumpFlag, SourceArgs};
use disk::lock::LockError;
use disk::{DirectoryLock, Fault};

use crate::config::check::is_name;
use crate::config::value::duration;
use crate::dev::marker::Marker;
use crate::dev::plan::Plan;
use crate::dev::roster::Roster;
use crate::dev::supervisor::Supervisor;
use crate::exit::{Exit, Failure};
use crate::restore::{CopyFlag, TokenFlags};
use crate::{output, runtime};

/// The arguments of `rdb dev`. Omitted cluster options keep their values from the previous run in
/// the same directory.
#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("backup")
    .args(["at", "cluster", "identity", "bump_revision", "keep_tokens", "drop_tokens", "copy"])
    .multiple(true)
    .requires("restore"))]
pub struct DevArgs {
    /// Directory for the certificates, configuration files, logs and data.
    #[arg(long, value_name = "DIR", default_value = "rdb-dev", global = true)]
    pub data_dir: PathBuf,
    /// Number of nodes in a new cluster, from 1 to 32 [default: 5].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=32))]
    pub nodes: Option<u16>,
    /// Zones to assign to the nodes in turn, including nodes that are added later.
    #[arg(long, value_name = "ZONE,...", value_delimiter = ',')]
    pub zones: Vec<Zone>,
    /// First client port. Node N listens on this port + N [default: 8443].
    #[arg(long, value_name = "PORT")]
    pub https_port: Option<u16>,
    /// First port for traffic between nodes. Node N listens on this port + N [default: 7420].
    #[arg(long, value_name = "PORT")]
    pub peer_port: Option<u16>,
    /// Port on which the first node serves etcd's API in plaintext, or `off`. If it is taken, the
    /// cluster starts without it [default: 2379, but off with --https-port or --program].
    #[arg(long, value_name = "PORT", value_parser = etcd::parse_port)]
    pub etcd_port: Option<u16>,
    /// Number of data groups in a new cluster. Use `rdbctl group` to change it later [default: 2].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub groups: Option<u32>,
    /// Override a setting on every node, or add to etcd.listen on the first. May be repeated.
    #[arg(long, value_name = "GROUP.KEY=VALUE")]
    pub set: Vec<String>,
    /// Delete the previous cluster in the directory and start a new one. Certificates are kept.
    #[arg(long)]
    pub fresh: bool,
    /// Create the cluster from a backup file, a backup in a directory or in S3, or an etcd
    /// snapshot. The data directory must not contain another cluster.
    #[arg(long, value_name = "SOURCE")]
    pub restore: Option<PathBuf>,
    /// Which backup to restore, and how to read it.
    #[command(flatten)]
    pub source: SourceArgs,
    /// What becomes of the backup's tokens.
    #[command(flatten)]
    pub tokens: TokenFlags,
    /// Where the restored revisions continue.
    #[command(flatten)]
    pub bump: BumpFlag,
    /// Whether the restored cluster replaces that of the backup.
    #[command(flatten)]
    pub copy: CopyFlag,
    /// How long to wait for the cluster to come up.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration)]
    pub timeout: Duration,
    /// Run the nodes with a different rdb binary.
    #[arg(long, value_name = "PATH")]
    pub program: Option<PathBuf>,
}

impl DevArgs {
    /// Whether an option was given that only applies when a cluster is started.
    pub(crate) fn has_startup_options(&self) -> bool {
        self.nodes.or(self.https_port).or(self.peer_port).or(self.etcd_port).is_some()
            || self.groups.is_some()
            || self.program.is_some()
            || self.fresh
            || self.restore.is_some()
            || !self.set.is_empty()
            || !self.zones.is_empty()
    }
}

/// An I/O error on one of the files of `rdb dev` is a general failure, not a node's storage fault.
impl From<Fault> for Failure {
    fn from(fault: Fault) -> Self {
        Self::new(Exit::Failure, fault)
    }
}

impl From<rcgen::Error> for Failure {
    fn from(error: rcgen::Error) -> Self {
        Self::cannot("generate a certificate")(error)
    }
}

/// Runs the cluster until a stop signal arrives.
pub fn run(args: &DevArgs) -> Result<Exit, Failure> {
    // Verify the backup before --fresh wipes anything.
    let restore = restore::prepare(args)?;

    let root = directory(&args.data_dir)?;
    let _lock = DirectoryLock::take(&root).map_err(|error| supervised(&root, error))?;
    let marker_lock = marker::lock(&root)?;
    let mut earlier = Marker::load(&root)?;
    if earlier.is_none() {
        marker::reject_foreign(&root)?;
    }

    let to_wipe = earlier.take_if(|_| args.fresh);
    let plan = Plan::resolve(root, args, earlier.as_ref())?;
    let roster = if args.fresh { Roster::default() } else { Roster::read(&plan) };
    // Check before wiping, so that a mistyped option does not cost the old cluster.
    settings::check(&plan, &roster)?;
    if let Some(marker) = to_wipe {
        marker.wipe(&plan.root)?;
    }

    let count = roster.present(&plan).count();
    if count == 0 {
        let root = plan.root.display();
        let message = format!("all nodes in {root} were removed; start over with --fresh");
        return Err(Failure::new(Exit::Removed, message));
    }
    plan.reject_other_count(args.nodes, count)?;
    let nodes = if count == 1 { "node" } else { "nodes" };
    output::progress(format_args!("cluster of {count} {nodes} in {}", plan.root.display()));

    let changed = earlier.as_ref() != Some(&plan.marker);
    if changed {
        marker::reject_running(&plan, "options cannot change while nodes are running")?;
    }

    disk::file::remove_if_present(&plan::report_file(&plan.root))?;
    if let Some(earlier) = earlier.as_ref().filter(|_| roster.is_bootstrapped()) {
        settings::ignored_set_warnings(&plan.marker.set, &earlier.set).for_each(output::warning);
    }
    plan.marker.store(&plan.root)?;
    let certificates = ca::ensure(&plan.certificates(), plan.nodes.iter().map(|node| &*node.name))?;
    output::progress(format_args!("certificates: {certificates}"));
    settings::write(&plan, &roster, changed)?;
    drop(marker_lock);

    let supervisor = Supervisor::new(plan, roster);
    runtime::current_thread()?.block_on(supervisor.run(
        earlier.is_none(),
        restore.as_deref(),
        args.timeout,
    ))
}

/// `rdb dev certs`: generates certificates for these nodes, as for a dev cluster in `data_dir`.
pub fn certs(data_dir: &Path, names: &[String]) -> Result<Exit, Failure> {
    let is_taken = |name: &str| matches!(name, "ca" | "client" | "admin");
    if let Some(name) = names.iter().find(|name| !is_name(name) || is_taken(name)) {
        return Err(Failure::usage(format!("`{name}` is not a valid node name, or is reserved")));
    }
    let root = directory(data_dir)?;
    let _one_at_a_time = marker::lock(&root)?;
    let made = ca::ensure(&root.join("certs"), names.iter().map(String::as_str))?;
    output::progress(format_args!("certificates: {made}"));
    Ok(Exit::Success)
}

fn directory(named: &Path) -> Result<PathBuf, Failure> {
    let made = fs::create_dir_all(named).and_then(|()| fs::canonicalize(named));
    made.map_err(|error| Fault::io("create directory", named, error).into())
}

fn supervised(root: &Path, error: LockError) -> Failure {
    match error {
        LockError::Held { holder, .. } => {
            let pid = holder.map(|pid| format!(" (pid {pid})")).unwrap_or_default();
            Failure::refused(format!(
                "another `rdb dev`{pid} is running in {}; stop it, or use a different --data-dir",
                root.display()
            ))
        }
        LockError::Fault(fault) => fault.into(),
    }
}
