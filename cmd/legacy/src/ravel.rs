//! Ravel's commands.
//!
//! Ravel's cluster admin maps to a [`controller`], each of its replicas to a [`node`], and each of
//! its clusters to a data group.

pub mod controller;
mod kill;
pub mod node;
mod storage;

use std::net::SocketAddr;

use crate::Failure;
use crate::machine::Machine;

/// The number of replicas of every group.
const REPLICAS: &str = "3";

/// Returns the name and peer address of the controller that bootstraps the cluster, given its gRPC
/// address. Only the node whose name sorts first bootstraps, and `admin-` sorts before all others.
fn bootstrap_controller(
    machine: &Machine,
    grpc: SocketAddr,
) -> Result<(String, SocketAddr), Failure> {
    Ok((format!("admin-{}", grpc.port()), machine.peer_address(grpc.port())?))
}
