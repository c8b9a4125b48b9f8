//! Starts the node, and the control loops that run on it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::service::Routes;

use api::GroupId;
use api::wire::peer::backup_server::BackupServer;
use api::wire::peer::monitoring_server::MonitoringServer;
use api::wire::peer::sharding_server::ShardingServer;
use raft::group::Group;
use raft::group::view::{Cluster, View};
use raft::identity::Adopted;
use raft::transport::peers::MESSAGE_BYTES_MAX;

use crate::backup::BackupService;
use crate::bootstrap::Bootstrap;
use crate::maintenance::Maintainer;
use crate::placement::driver::Driver;
use crate::placement::replica::ReplicaReconciler;
use crate::placement::{controller, joining, leaders, overview, planner};
use crate::reconciler::Reconciler;
use crate::reports::MonitoringService;
use crate::sharding::Mover;
use crate::sharding::source::ShardingService;
use crate::{Control, auth, minimum_version, quotas};

/// How long one attempt to catch up may take, and how long a new cluster may take to settle.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Control {
    /// Starts the node and its control plane. They run until [`node::Node::stop`].
    pub fn start(self: &Arc<Self>) {
        let backup = BackupService {
            spools: Arc::clone(&self.spools),
            tickets: Arc::clone(&self.tickets),
            recovery_point: Arc::clone(&self.recovery_point),
        };
        let backup = BackupServer::new(backup).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let sharding = ShardingServer::new(ShardingService(Arc::clone(&self.node)));
        let monitoring = MonitoringServer::new(MonitoringService {
            node: Arc::clone(&self.node),
            reporter: Arc::clone(&self.reporter),
        });

        let control = Arc::clone(self);
        let on_open = move |cluster: &Arc<Cluster>, adopted: Adopted| {
            let node = Arc::clone(&control.node);
            node.spawn(Arc::clone(&control).run_node_loops(Arc::clone(cluster)));
            node.spawn_each(cluster, View::open_groups, move |_, cluster, group| {
                Arc::clone(&control).run_group_loops(cluster, group, adopted.clone())
            });
        };

        self.node.start(
            Arc::clone(&self.router),
            Routes::new(backup).add_service(sharding).add_service(monitoring),
            Box::new(on_open),
        );
    }

    /// Runs the loops that need no replica of a data group on this node.
    async fn run_node_loops(self: Arc<Self>, cluster: Arc<Cluster>) {
        let Self { node, router, .. } = &*self;
        Box::pin(minimum_version::raise(router, &cluster)).await;

        let reconcile = |gid| {
            let cluster = Arc::clone(&cluster);
            let router = Arc::clone(router);
            node.spawn(async move {
                ReplicaReconciler { router: &router, cluster: &cluster, gid }.run().await;
            });
        };
        let replicas = async {
            // The stored groups include any that ended while this node was down, which it must
            // delete.
            let stored = node.stored_groups().await.into_iter().collect();
            cluster.for_each_group(stored, reconcile).await;
        };

        tokio::join!(
            biased;
            replicas,
            planner::run(router, &cluster, &self.upgrade_wait),
            leaders::run(node, &cluster),
            Box::pin(auth::run(&self, &cluster)),
            Box::pin(controller::run(router, &cluster)),
            Box::pin(joining::run(router, &cluster)),
            Box::pin(quotas::run(router, &cluster)),
        );
    }

    /// Runs the loops of one open group. Most of them act only while this node leads it.
    async fn run_group_loops(
        self: Arc<Self>,
        cluster: Arc<Cluster>,
        group: Arc<Group>,
        adopted: Adopted,
    ) {
        let router = &*self.router;
        let cluster = &*cluster;
        let group = &group;
        let adopted = &adopted;

        let bootstrap = async {
            if group.gid == GroupId::META {
                Bootstrap { router, cluster, adopted }.run(group).await;
            }
        };

        let mover = Mover { router, cluster, group }.run();
        let reconcile = async {
            if group.gid == GroupId::META {
                return mover.await;
            }
            // During a restore, the restore itself gives the data groups their shards.
            drop(cluster.subscribe().wait_for(|view| view.topology.restoring.is_none()).await);
            let warnings = &self.maintenance_warnings;
            let maintainer = Box::pin(Maintainer { router, cluster, group, warnings }.run());
            tokio::join!(biased; Reconciler { router, cluster, group }.run(), mover, maintainer);
        };

        let driver = Box::pin(Driver { router, cluster, group }.run());
        let serve = async {
            minimum_version::wait(cluster).await;
            tokio::join!(biased; reconcile, driver, self.catch_up(cluster, group, adopted));
        };
        tokio::join!(biased; bootstrap, serve);
    }

    /// Waits until the group has applied everything that was committed when the node started, and
    /// then counts it as ready.
    async fn catch_up(&self, cluster: &Cluster, group: &Group, adopted: &Adopted) {
        while group.catch_up(CATCH_UP_TIMEOUT).await.is_err() {
            sleep(CATCH_UP_POLL_INTERVAL).await;
        }

        if let Some(mut meta) = group.store.meta() {
            self.auth.caught_up(Instant::now());
            // No shard has an owner until the bootstrap is applied.
            drop(meta.wait_for(|meta| meta.cluster().is_some()).await);

            // All initial members vote at first, but `cluster.replicas` may ask for fewer.
            let state = Arc::clone(&meta.borrow());
            let until = Instant::now() + CATCH_UP_TIMEOUT;
            let is_new = !adopted.founded && self.node.learn_from(cluster, &state).await.is_ok();
            let is_settling = || !overview::build(&self.node, cluster).steps.is_empty();
            while is_new && Instant::now() < until && is_settling() {
                sleep(CATCH_UP_POLL_INTERVAL).await;
            }
        }

        // In an idle group, a replica is up to date even if the leader cannot connect to it, for
        // example because of a stale DNS record. It would be of no use to a majority.
        while !group.is_replicating() {
            sleep(CATCH_UP_POLL_INTERVAL).await;
        }
        self.node.set_caught_up(group.gid);
    }
}
