//! Starts and stops a node, and owns the tasks that its groups need beside consensus.
//!
//! A node first listens for peers, and then bootstraps or joins its cluster. Once a majority knows
//! its directory's generation, it opens its groups.

mod closing;
mod floor;
pub mod opening;
mod shrinker;
mod verification;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::Routes;

use api::GroupId;
use api::wire::peer::founding_server::FoundingServer;
use disk::Fault;
use raft::campaign::{failover, idle, survey, transfer};
use raft::group::view::{Cluster, View};
use raft::host::storage::blocking;
use raft::identity::Adopted;
use raft::request::remote;
use raft::snapshot::housekeeping::Housekeeper;
use raft::start::{self, first_membership};
use raft::transport::listener;
use state::MetaView;

use self::opening::OpenError;
use crate::membership::hello::MembershipService;
use crate::membership::{bootstrap, gossip};
use crate::progress::{self, probes};
use crate::repair;
use crate::shared::Router;
use crate::shared::last_check::Phase;
use crate::shared::repairs::Part;
use crate::shared::{Fatal, Node, kept_files, scrubber, sizes};

/// The callback of [`Node::start`]. It is boxed, so that this crate compiles the node's tasks.
pub type OnOpen = Box<dyn FnOnce(&Arc<Cluster>, Adopted) + Send>;

impl Node {
    /// Starts the node's tasks, which run until [`Node::stop`].
    ///
    /// Peers can call `services` in addition to those of this crate. `on_open` is called once the
    /// node has a cluster and has opened its groups.
    pub fn start(self: &Arc<Self>, router: Arc<Router>, services: Routes, on_open: OnOpen) {
        let transport = Arc::clone(&self.world.transport);
        let peers = Arc::clone(&self.peers);
        let membership = FoundingServer::new(MembershipService::new(router));
        let services = start::add_services(services, self).add_service(membership);
        self.tasks.spawn(listener::serve(transport, peers, services, self.stop.clone()));
        self.spawn(floor::watch(Arc::clone(self)));
        if let Some(known_ips) = self.world.transport.known_ips().cloned() {
            self.spawn(async move { known_ips.keep_saved().await });
        }
        self.spawn(Arc::clone(self).run(on_open));
    }

    /// Marks the node as not ready, so that proxies send it no new requests, and transfers its
    /// leaderships to other nodes. The node keeps serving.
    pub async fn retire(&self) {
        self.draining.store(true, Ordering::Relaxed);
        if let Some(cluster) = self.groups.cluster() {
            transfer::transfer_all(&cluster).await;
        }
    }

    /// Retires the node, ends all of its tasks, and closes its files.
    pub async fn stop(&self) {
        self.retire().await;
        self.stop.cancel();
        self.groups.set(None);
        self.tasks.close();
        let has_closed_replicas = !self.closed_states.lock().is_empty();
        let closed = match self.opened.get() {
            Some(opened) => opened.close(has_closed_replicas).await,
            None => None,
        };
        self.tasks.wait().await;

        verification::record(self, closed, Phase::Stopped).await;
    }

    /// Runs a task until the node stops.
    pub fn spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> tokio::task::JoinHandle<Option<()>> {
        let task: futures::future::BoxFuture<'static, ()> = Box::pin(task);
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(task))
    }

    /// Runs a task for each of the view's `items`, and aborts it when the item leaves the view.
    pub fn spawn_each<T: Send + Sync + 'static, F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        items: fn(&View) -> Vec<Arc<T>>,
        task: impl Fn(Arc<Self>, Arc<Cluster>, Arc<T>) -> F + Send + 'static,
    ) {
        let node = Arc::clone(self);
        let cluster = Arc::clone(cluster);
        let mut views = cluster.subscribe();
        views.mark_changed();

        self.spawn(async move {
            let mut running = Vec::new();
            while views.changed().await.is_ok() {
                let items = items(&cluster.view());
                running.retain(|(old, _)| items.iter().any(|item| Arc::ptr_eq(old, item)));
                for item in items {
                    if !running.iter().any(|(old, _)| Arc::ptr_eq(old, &item)) {
                        let task = task(Arc::clone(&node), Arc::clone(&cluster), Arc::clone(&item));
                        running.push((item, AbortOnDropHandle::new(node.spawn(task))));
                    }
                }
            }
        });
    }

    /// Bootstraps or joins a cluster, and opens the groups once a majority knows this directory's
    /// generation (I6).
    async fn run(self: Arc<Self>, on_open: OnOpen) {
        floor::wait_to_open(&self).await;
        self.wait_for_tools().await;
        bootstrap::search(&self).await;

        let adopted = self.registry.adopted().await;
        let cluster = Cluster::new(&adopted, Arc::clone(&self.peers));
        let cluster = Arc::new(cluster.with_registry(Arc::clone(&self.registry)));
        let _once = self.member.set(Arc::clone(&cluster));

        let (may_start, mut known) = watch::channel(false);
        let serve = async {
            if let Err(error) = repair::diverged::prepare(&self).await {
                return self.fatal_of(&error.into());
            }
            self.spawn(kept_files::watch(Arc::clone(&self)));

            known.wait_for(|known| *known).await.expect("the sender outlives this future");
            self.reason.send_replace("opening its data".to_owned());
            if let Err(error) = self.open_all(&cluster, &adopted).await {
                return self.fail_to_open(&cluster, &error).await;
            }
            self.reason.send_replace("catching up with the cluster".to_owned());
            self.start_group_tasks(&cluster, adopted.clone());
            on_open(&cluster, adopted.clone());
            std::future::pending().await
        };

        let greet = gossip::run(&self, &cluster, &adopted, &may_start);
        (self.world.on_fatal)(tokio::select! {
            biased;
            _ = self.removed() => return,
            why = greet => Fatal::Refused(why),
            fatal = serve => fatal,
        });
    }

    /// Waits until none of LMDB's tools has the log or a state open.
    async fn wait_for_tools(&self) {
        loop {
            let storage = Arc::clone(&self.world.disk);
            let data = self.options.data.clone();
            let Some(folder) = blocking(move || storage.held_by_tool(&data)).await else { return };

            self.waits_for(format!(
                "another program, such as mdb_dump, has {} open; close it, and the node continues",
                folder.display()
            ));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Repairs the log if that is the cause, and returns how the process ends.
    async fn fail_to_open(&self, cluster: &Cluster, error: &OpenError) -> Fatal {
        // The repair deletes the node's data, so two processes must have found the damage. Some
        // devices report an outage like a bad sector.
        let is_confirmed = self.faults.repairs.is_pending(Part::Log);
        let fatal = self.fatal_of(error);
        let is_in_log = |fault: &&Fault| self.faults.repairable_part(fault) == Some(Part::Log);
        // With a group open, the node restarts first, and then opens none.
        let may_repair =
            is_confirmed && matches!(fatal, Fatal::Restart(_)) && cluster.view().groups.is_empty();
        let Some(damage) = error.fault().filter(is_in_log).filter(|_| may_repair) else {
            return fatal;
        };

        tracing::error!(damage = damage.without_advice(), "the log is damaged; repairing it");
        repair::log::run(self, cluster, damage).await
    }

    fn start_group_tasks(self: &Arc<Self>, cluster: &Arc<Cluster>, adopted: Adopted) {
        let Some(opened) = self.opened.get() else { return };
        let Ok(meta) = cluster.watch_meta() else { return };

        self.spawn(Arc::clone(self).follow_remotes(Arc::clone(cluster)));
        self.spawn_each(cluster, View::open_groups, move |_, cluster, group| {
            let adopted = adopted.clone();
            async move { first_membership::campaign(&group, &cluster, &adopted).await }
        });
        self.spawn_each(cluster, View::open_groups, |_, cluster, group| {
            survey::run(cluster, group)
        });

        self.spawn_each(cluster, View::open_groups, repair::diverged::watch);

        let peers = |view: &View| view.peers.values().cloned().collect();
        self.spawn_each(cluster, peers, |node, cluster, peer| async move {
            let failover = failover::watch(&cluster, &peer, node.options.timers.heartbeat);
            tokio::join!(biased; failover, probes::run(&cluster, &peer));
        });

        let node = || Arc::clone(self);
        let cluster = || Arc::clone(cluster);
        self.spawn(node().follow(cluster(), meta.clone()));
        self.spawn(node().record_bootstrapped(meta));
        self.spawn(idle::run(cluster(), self.options.timers));
        self.spawn(progress::run(node(), cluster(), opened.wal.clone()));
        self.spawn(scrubber::run(node(), cluster(), opened.wal.clone()));
        self.spawn(verification::keep_record(node(), cluster()));
        self.spawn(sizes::follow(node(), cluster(), opened.wal.clone()));
        self.spawn(shrinker::run(node(), cluster(), opened.wal.clone()));
        let space = Arc::clone(&self.space);
        let requests = Arc::clone(&self.snapshot_requests);
        self.spawn(Housekeeper::new(cluster(), space, self.options.storage, requests).run());
    }

    /// Keeps a route to every data group, for use while this node has no replica of it.
    async fn follow_remotes(self: Arc<Self>, cluster: Arc<Cluster>) {
        let follow = |gid| {
            if gid != GroupId::META {
                self.spawn(remote::follow(Arc::clone(&cluster), gid));
            }
        };
        cluster.for_each_group(BTreeSet::new(), follow).await;
    }

    /// Updates the view's topology whenever the meta group's state changes.
    async fn follow(self: Arc<Self>, cluster: Arc<Cluster>, mut meta: watch::Receiver<MetaView>) {
        meta.mark_changed();
        while meta.changed().await.is_ok() {
            let state = Arc::clone(&meta.borrow());
            let _not_bootstrapped_yet = self.learn_from(&cluster, &state).await;
        }
    }

    /// Waits until the bootstrap is complete, and records that in the identity file.
    async fn record_bootstrapped(self: Arc<Self>, mut meta: watch::Receiver<MetaView>) {
        if meta.wait_for(|meta| meta.cluster().is_some()).await.is_err() {
            return;
        }
        let update = move || self.registry.update(|adopted| adopted.founded = true);
        if let Ok(Err(error)) = disk::blocking::run(update).await {
            tracing::error!(error, "cannot record that the cluster is bootstrapped");
        }
    }
}
