//! Controller: `ravel_cluster_admin` founds a cluster without data groups, and takes no replicas.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Parser;

use super::{REPLICAS, founder};
use crate::address::loopback;
use crate::machine::{self, Machine, Node};
use crate::{Failure, programs};

const EXAMPLES: &str = "Examples:
  ravel_cluster_admin --http=localhost:5000 --grpc=localhost:42000 --backupPath=~/ravel_admin
  ravel_cluster_admin --http=localhost:5001 --grpc=localhost:42001 --backupPath=~/second \\
      --join=localhost:42000

Requests get 503 until `ravel_node start -l` has added a group.";

/// Runs a controller of rdb with the flags of Ravel's cluster admin.
#[derive(Parser)]
#[command(name = "ravel_cluster_admin", version, after_help = EXAMPLES, max_term_width = 100)]
struct Args {
    /// Where clients reach it.
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    http: SocketAddr,
    /// Where `ravel_node` reaches it.
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    grpc: SocketAddr,
    /// Its data directory.
    #[arg(long = "backupPath", value_name = "DIR")]
    backup_path: PathBuf,
    /// For a further controller: the --grpc of the first.
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    join: Option<SocketAddr>,
}

/// Becomes the controller.
pub fn run() -> Result<(), Failure> {
    let Args { http, grpc, backup_path, join } = Args::parse();
    let machine = Machine::open()?;
    let (mut name, peers) = founder(&machine, grpc)?;
    if join.is_some() {
        name = format!("controller-{}", grpc.port());
    }
    let seeds = Vec::from_iter(join.map(|first| founder(&machine, first)).transpose()?);
    let data = &machine::expanded(&backup_path)?;
    let mut node = machine.node(Node { name: &name, data, clients: http, peers, seeds })?;
    node.args(["--https-also-listen", &grpc.to_string(), "--node-controller"]);
    node.args(["--cluster-groups", "0", "--cluster-replicas", REPLICAS]);
    programs::replace_by(&mut node)
}
