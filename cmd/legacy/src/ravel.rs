//! Ravel: its admin is a [`controller`], its replicas are [`node`]s, and its clusters are groups.

pub mod controller;
mod kill;
pub mod node;
mod storage;

use std::net::SocketAddr;

use crate::Failure;
use crate::machine::Machine;

/// Replicas of every group.
const REPLICAS: &str = "3";

/// The name and peer address of the controller that founds the cluster, by its gRPC address.
/// Only the first by name founds one, and every other name sorts behind this.
fn founder(machine: &Machine, grpc: SocketAddr) -> Result<(String, SocketAddr), Failure> {
    Ok((format!("admin-{}", grpc.port()), machine.peers_of(grpc.port())?))
}
