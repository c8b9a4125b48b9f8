//! Background work in data groups: expires rows and leases, and starts, stops and trims history.
//!
//! The leader decides from its view what is due, and proposes it as ordinary commands. They queue
//! with clients' commands, and ownership and fences are checked when they are applied. Each command
//! is harmless if it is repeated or late, so a former leader can do no damage.

mod dedup;
mod expiry;
mod history;
mod lull;
mod timers;
mod warnings;

use std::collections::BTreeMap;

use api::action::{Action, Maintenance};
use api::row::LeaseId;
use api::{
    ApplyError, CollectionId, Command, CommandResult, Fingerprint, Header, RequestClass, RequestId,
    Unavailable,
};
use bytes::Bytes;
use disk::Fault;
use node::Router;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::group::writer::Origin;
use raft::request::INTERNAL_CALL;
use state::{Partition, View};

pub(crate) use warnings::MaintenanceWarnings;

/// The most commands of one kind in one step. Their log entry has a budget of rows as well.
const COMMANDS_MAX: usize = 256;

/// The most leases that a node reports as waiting for space.
const WAITING_LEASES_MAX: usize = 8;

/// The maintenance of one data group on one node.
#[derive(Clone, Copy)]
pub(crate) struct Maintainer<'a> {
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) group: &'a Group,
    pub(crate) warnings: &'a MaintenanceWarnings,
}

impl Maintainer<'_> {
    /// Runs until the group stops.
    pub(crate) async fn run(self) {
        tokio::join!(biased; self.run_expiry(), self.run_history(), self.run_dedup());
    }

    /// Proposes the steps, and waits until this node's view shows their effect. Returns whether any
    /// of them ran.
    async fn propose(&self, steps: Vec<(Partition, Maintenance)>) -> Result<bool, Unavailable> {
        if steps.is_empty() {
            return Ok(false);
        }
        let commands = steps.iter().map(|(partition, step)| encode(*partition, step.clone()));
        let written =
            self.group.writer.write(commands.collect(), Origin::Peer, INTERNAL_CALL.timeout);
        let results = written.await?;
        for ((partition, step), result) in steps.iter().zip(&results) {
            if let Maintenance::Elapse { lease, .. } = step
                && *result == CommandResult::Rejected(ApplyError::NoSpace)
            {
                self.warn_of_waiting_lease(partition.collection, *lease);
            }
        }

        self.group.store.settle().await.map_err(|_| Unavailable::Stopping)?;
        Ok(results.iter().any(|result| matches!(result, CommandResult::Executed { .. })))
    }

    fn warn_of_waiting_lease(&self, id: CollectionId, lease: LeaseId) {
        // Leases also wait for a moment behind other deletes, and the first few show that.
        if self.warnings.waiting_leases.names().len() >= WAITING_LEASES_MAX {
            return;
        }
        let Ok(meta) = self.cluster.meta() else { return };
        let Some((name, _)) = meta.collections.iter().find(|(_, collection)| collection.id == id)
        else {
            return;
        };
        if self.warnings.waiting_leases.insert(&format!("{name}/{lease}").into()) {
            let collection = &**name;
            tracing::warn!(collection, %lease, "a lease is waiting for disk space to expire");
        }
    }
}

fn encode(partition: Partition, step: Maintenance) -> Bytes {
    let Partition { shard, collection } = partition;
    // Maintenance is not deduplicated, so the id and the time are never read.
    let header = Header {
        id: RequestId([0; 16]),
        class: RequestClass::Internal,
        issued_at_ms: 0,
        fingerprint: Fingerprint(0),
        shard,
        collection,
    };
    Command { header, action: Action::Maintain(step), author: None }.encode()
}

/// Remembers for one view which partitions accept commands.
struct Served<'v> {
    view: &'v View,
    known: BTreeMap<Partition, bool>,
}

impl<'v> Served<'v> {
    fn new(view: &'v View) -> Self {
        Self { view, known: BTreeMap::new() }
    }

    fn contains(&mut self, partition: Partition) -> Result<bool, Fault> {
        if let Some(known) = self.known.get(&partition) {
            return Ok(*known);
        }
        let is_served = self.view.summary().served().contains(partition.shard)
            && self.view.fence(partition.collection)?.is_none()
            && !self.view.summary().is_loading(partition);
        Ok(*self.known.entry(partition).or_insert(is_served))
    }
}
