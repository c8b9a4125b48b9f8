//! The control plane: decides the cluster's desired state, and drives the cluster towards it.
//!
//! [`Control`] wraps a [`node::Node`], and is the [`Service`](api::service::Service) that the
//! server calls. Requests for rows pass straight through to the node's router. `coordination`
//! builds transactions, leases and locks on the router, `watch` streams changes, and `reports`
//! collects the status of other nodes.
//!
//! All other work is done by control loops, which read replicated state and take the next missing
//! step:
//!
//! * `placement` chooses the nodes that hold each group, and moves replicas.
//! * `sharding` chooses the group that owns each shard, and moves shards.
//! * `reconciler` applies the meta group's decisions about shards and collections in each group.
//! * `maintenance` expires rows and leases, and trims history.
//! * `bootstrap` writes a new cluster's first state.
//! * `upgrade` raises the cluster version, once an upgrade no longer needs its way back.
//!   `minimum_version` raises that of old data before a node serves.
//! * `backup` copies the whole cluster as of one instant, also on a schedule, archives its logs,
//!   and restores a copy.
//! * `auth` keeps this node's copy of the roles and tokens fresh.
//!
//! [`recovery`] runs without a node. It builds a backup from the surviving data directories of a
//! cluster that has lost its majority, or from its archived logs.

mod auth;
mod backup;
mod bootstrap;
mod control_loop;
mod coordination;
mod maintenance;
mod minimum_version;
mod placement;
mod quotas;
mod reconciler;
pub mod recovery;
mod reports;
mod service;
mod sharding;
mod tasks;
mod upgrade;
mod watch;

use std::sync::{Arc, OnceLock, Weak};

use api::service::Reporter;
use node::{Node, Router};

use crate::auth::AuthState;
use crate::auth::acts::Reports;
use crate::backup::continuous::RecoveryPoint;
use crate::backup::schedule::Scheduler;
use crate::backup::schedule::turn::Tickets;
use crate::backup::spool::Spools;
use crate::coordination::count::RecentCounts;
use crate::coordination::renewals::Renewals;
use crate::maintenance::MaintenanceWarnings;
use crate::upgrade::UpgradeWait;
use crate::watch::Feeds;

pub use crate::backup::schedule::periods::Periods;
pub use crate::backup::schedule::{Connect, Schedule};

/// A node with its control plane.
pub struct Control {
    node: Arc<Node>,
    router: Arc<Router>,
    auth: AuthState,
    acts: Reports,
    spools: Arc<Spools>,
    scheduler: OnceLock<Scheduler>,
    tickets: Arc<Tickets>,
    recovery_point: Arc<RecoveryPoint>,
    feeds: Arc<Feeds>,
    counts: RecentCounts,
    renewals: Renewals,
    maintenance_warnings: MaintenanceWarnings,
    upgrade_wait: UpgradeWait,
    reporter: Arc<OnceLock<Reporter>>,
    this: Weak<Self>,
}

impl Control {
    /// Wraps a node that has not started yet. `nonce` must be random for each process start,
    /// because request ids are derived from it.
    pub fn new(node: Arc<Node>, nonce: u64) -> Arc<Self> {
        let router = Arc::new(Router::new(Arc::clone(&node), nonce));
        let spools = Arc::new(Spools::new(Arc::clone(&node)));
        Arc::new_cyclic(|this| Self {
            node,
            router,
            auth: AuthState::default(),
            acts: Reports::default(),
            spools,
            scheduler: OnceLock::new(),
            tickets: Arc::default(),
            recovery_point: Arc::default(),
            feeds: Arc::default(),
            counts: RecentCounts::default(),
            renewals: Renewals::default(),
            maintenance_warnings: MaintenanceWarnings::default(),
            upgrade_wait: UpgradeWait::default(),
            reporter: Arc::default(),
            this: this.clone(),
        })
    }

    /// Returns a handle for a stream that outlives its call.
    fn shared(&self) -> Arc<Self> {
        self.this.upgrade().expect("a borrowed `Control` has an owner")
    }

    /// Returns the wrapped node.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }
}
