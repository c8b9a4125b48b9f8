//! The `dkv` command, which runs one node of a cluster with a single data group.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Parser;

use crate::machine::{self, Machine, Node};
use crate::{Failure, address, programs};

const EXAMPLE: &str = r#"Example for node a (start b and c likewise, with their own ports):
  DKV_NODE_ID=a DKV_RPC_PORT=7070 DKV_REST_PORT=7071 DKV_DB_PATH=a.db \
  DKV_CLUSTER=a@127.0.0.1:7070,b@127.0.0.1:8080,c@127.0.0.1:9090 dkv
  curl localhost:7071/v0/kv -d '{"key":"aGVsbG8=","value":"d29ybGQ="}'

The cluster bootstraps once all its nodes are running. Any node serves any request."#;

/// Runs an rdb node that is configured by dkv's environment variables.
#[derive(Parser)]
#[command(name = "dkv", version, after_help = EXAMPLE, max_term_width = 100)]
struct DkvArgs {
    /// This node's id. A numeric id gets the prefix `node-`.
    #[arg(long, env = "DKV_NODE_ID")]
    node_id: String,
    /// The port for gRPC.
    #[arg(long, env = "DKV_RPC_PORT")]
    rpc_port: u16,
    /// The port for HTTP.
    #[arg(long, env = "DKV_REST_PORT")]
    rest_port: u16,
    /// The data directory.
    #[arg(long, env = "DKV_DB_PATH")]
    db_path: PathBuf,
    /// All nodes of the cluster, as comma-separated id@host:port with their gRPC ports.
    #[arg(long, env = "DKV_CLUSTER", value_delimiter = ',', value_parser = member, required = true)]
    cluster: Vec<(String, SocketAddr)>,
    /// The log level: error, warn, info, debug or trace.
    #[arg(long, env = "DKV_LOG_LEVEL", default_value = "info")]
    log_level: String,
}

fn member(text: &str) -> Result<(String, SocketAddr), String> {
    let (id, address) = text.split_once('@').ok_or("expected id@host:port")?;
    Ok((name(id), address::loopback(address)?))
}

/// Converts a dkv id to a node name. A number is not a valid name in a certificate.
fn name(id: &str) -> String {
    let id = id.trim();
    if id.parse::<u64>().is_ok() { format!("node-{id}") } else { id.to_owned() }
}

/// Parses the command line, and replaces this process with `rdb node`.
pub fn run() -> Result<(), Failure> {
    let DkvArgs { node_id, rpc_port, rest_port, db_path, cluster, log_level } = DkvArgs::parse();
    let name = &name(&node_id);
    let own = cluster.iter().find(|(id, rpc)| id == name && rpc.port() == rpc_port);
    let &(_, rpc) = own.ok_or_else(|| {
        Failure::usage(format!("DKV_CLUSTER has no entry for {node_id} with port {rpc_port}"))
    })?;

    let machine = Machine::open()?;
    let mut seeds = Vec::new();
    for (id, rpc) in cluster.iter().filter(|(id, _)| id != name) {
        seeds.push((id.clone(), machine.peer_address(rpc.port())?));
    }
    let data = &machine::expand_home(&db_path)?;
    let peers = machine.peer_address(rpc_port)?;
    let clients = SocketAddr::new(rpc.ip(), rest_port);
    let mut node = machine.node(Node { name, data, clients, peers, seeds })?;

    let level = match log_level.to_lowercase().as_str() {
        "warning" => "warn".to_owned(),
        "fatal" | "panic" => "error".to_owned(),
        level => level.to_owned(),
    };
    let advertised: Vec<_> = cluster.iter().map(|(id, rpc)| format!("{id}={rpc}")).collect();
    node.args(["--https-also-listen", &rpc.to_string()]);
    node.args(["--https-advertised", &advertised.join(",")]);
    node.args(["--log-level", &level]);
    // Every node lists all members, so none can bootstrap a second cluster. No delay is needed.
    node.args(["--cluster-groups", "1", "--cluster-founding-delay", "0s"]);
    programs::exec(&mut node)
}
