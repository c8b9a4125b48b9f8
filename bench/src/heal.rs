//! Measures how soon a wiped node is a voter again, and how that affects clients.
//!
//! Clients send puts and gets in equal parts to the other nodes over gRPC. The wiped node first
//! waits for a new id under its name, and then copies the data. The two phases are reported
//! separately: one node fewer is working in the first, which would flatter the second.

use std::sync::Arc;
use std::time::Instant;

use api::cluster::Role;
use tests::Node;

use crate::grpc::Nodes;
use crate::phases::{Setup, report, until};

pub(crate) async fn run(setup: &Setup) -> Result<(), String> {
    let (cluster, bases) = setup.start().await?;
    let wiped = cluster.holder(&cluster.groups()).await;
    let others: Vec<_> = bases.into_iter().filter(|it| it != wiped.client.base()).collect();
    let others = Nodes::at(&others, &cluster.ca, None)?;
    eprintln!("bench: {} will be wiped", wiped.name);
    let before = load::run(&others, &setup.plan(), &Arc::default()).await?;

    wiped.kill();
    wiped.wipe();
    wiped.start();
    let start = Instant::now();
    let has_id = async || wiped.status().await.is_ok_and(|status| status.node_id != 0);
    let (waiting, ()) = setup.run_during(&others, until(has_id)).await?;
    println!("the node has a new id after {:.1?}", start.elapsed());
    let votes = async || votes_everywhere(wiped).await;
    let (copying, ()) = setup.run_during(&others, until(votes)).await?;
    println!("the node is a voter of every group after {:.1?}", start.elapsed());
    report(&[("before", before), ("waiting", waiting), ("copying", copying)])
}

async fn votes_everywhere(node: &Node) -> bool {
    let Ok(overview) = node.client.overview().await else { return false };
    overview.node(&node.name).is_some_and(|new| {
        let votes = new.replicas.iter().filter(|replica| replica.role == Role::Voter);
        new.node_id != node.node_id && votes.count() == overview.groups.len()
    })
}
