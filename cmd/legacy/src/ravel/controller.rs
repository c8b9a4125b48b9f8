//! The `ravel_cluster_admin` command, which runs a controller: a node that holds no rows.
//!
//! The first controller bootstraps a cluster without data groups.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Parser;

use super::{REPLICAS, bootstrap_controller};
use crate::address::loopback;
use crate::machine::{self, Machine, Node};
use crate::{Failure, programs};

const EXAMPLES: &str = "Examples:
  ravel_cluster_admin --http=localhost:5000 --grpc=localhost:42000 --backupPath=~/ravel_admin
  ravel_cluster_admin --http=localhost:5001 --grpc=localhost:42001 --backupPath=~/second \\
      --join=localhost:42000

Requests get 503 until `ravel_node start -l` has added a group.";

/// Runs an rdb controller with the flags of Ravel's cluster admin.
#[derive(Parser)]
#[command(name = "ravel_cluster_admin", version, after_help = EXAMPLES, max_term_width = 100)]
struct ControllerArgs {
    /// The address on which to serve clients.
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    http: SocketAddr,
    /// The address that `ravel_node` connects to.
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    grpc: SocketAddr,
    /// The data directory.
    #[arg(long = "backupPath", value_name = "DIR")]
    backup_path: PathBuf,
    /// Join an existing cluster, given the --grpc address of its first controller.
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    join: Option<SocketAddr>,
}

/// Parses the command line, and replaces this process with `rdb node`.
pub fn run() -> Result<(), Failure> {
    let ControllerArgs { http, grpc, backup_path, join } = ControllerArgs::parse();
    let machine = Machine::open()?;
    let (mut name, peers) = bootstrap_controller(&machine, grpc)?;
    if join.is_some() {
        name = format!("controller-{}", grpc.port());
    }
    let seeds = match join {
        Some(first) => vec![bootstrap_controller(&machine, first)?],
        None => Vec::new(),
    };
    let data = &machine::expand_home(&backup_path)?;
    let mut node = machine.node(Node { name: &name, data, clients: http, peers, seeds })?;
    node.args(["--https-also-listen", &grpc.to_string(), "--node-controller"]);
    node.args(["--cluster-groups", "0", "--cluster-replicas", REPLICAS]);
    programs::exec(&mut node)
}
