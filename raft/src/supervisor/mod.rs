//! Tasks: what runs on a node, from its start until it stops?

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use api::GroupId;
use state::MetaView;

use crate::auth;
use crate::campaign::{failover, handover, idle};
use crate::membership::identity::Adopted;
use crate::membership::reconciler::Reconciler;
use crate::membership::view::{Cluster, View};
use crate::membership::{founding, gossip};
use crate::node::group::Group;
use crate::node::{Fatal, Node, opening, scrubber, sizes};
use crate::placement::driver::Driver;
use crate::placement::keeper::Keeper;
use crate::placement::{controller, leaders, overview, planner};
use crate::request::remote;
use crate::request::router::Router;
use crate::sharding::Mover;
use crate::snapshot::housekeeping::Housekeeper;
use crate::transport::listener;

/// How often free space is measured.
const SPACE_EVERY: Duration = Duration::from_secs(1);

impl Node {
    /// Starts the node's tasks. They run until [`Node::stop`].
    pub fn start(self: &Arc<Self>, router: Arc<Router>) {
        let transport = Arc::clone(&self.world.transport);
        self.tasks.spawn(listener::serve(transport, Arc::clone(&router), self.stop.clone()));
        self.spawn(Arc::clone(self).watch_space());
        self.spawn(Arc::clone(self).run(router));
    }

    fn spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> tokio::task::JoinHandle<Option<()>> {
        let task: futures::future::BoxFuture<'static, ()> = Box::pin(task);
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(task))
    }

    /// Runs a task for each of the view's `items`, for as long as that is in the view.
    fn spawn_each<T: Send + Sync + 'static, F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        items: fn(&View) -> Vec<Arc<T>>,
        task: impl Fn(Arc<Self>, Arc<Cluster>, Arc<T>) -> F + Send + 'static,
    ) {
        let (node, cluster, mut views) =
            (Arc::clone(self), Arc::clone(cluster), cluster.subscribe());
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

    /// Finds the cluster, and opens the groups once a majority knows this directory's
    /// generation (I6).
    async fn run(self: Arc<Self>, router: Arc<Router>) {
        founding::search(&self).await;
        let adopted = self.registry.adopted().await;
        let cluster = Arc::new(Cluster::new(&adopted, Arc::clone(&self.peers)));
        let _once = self.member.set(Arc::clone(&cluster));
        let (tell, mut known) = watch::channel(false);
        let serve = async {
            known.wait_for(|known| *known).await.expect("`tell` outlives this");
            self.reason.send_replace("opening its data".to_owned());
            if let Err(error) = self.open_all(&cluster, &adopted).await {
                tracing::error!(%error, "cannot open this node's data");
                return error.into();
            }
            self.reason.send_replace("catching up with the cluster".to_owned());
            self.look_after(&cluster, adopted.clone(), router);
            std::future::pending().await
        };
        let greet = gossip::run(&self, &cluster, &adopted, &tell);
        (self.world.on_fatal)(tokio::select! {
            biased;
            _ = self.removed() => return,
            why = greet => Fatal::Refused(why),
            fatal = serve => fatal,
        });
    }

    /// Starts what the groups need beside consensus.
    fn look_after(self: &Arc<Self>, cluster: &Arc<Cluster>, adopted: Adopted, router: Arc<Router>) {
        let (Some(opened), Ok(meta)) = (self.opened.get(), cluster.watch_meta()) else { return };
        self.spawn(Arc::clone(self).place(Arc::clone(cluster), Arc::clone(&router)));
        let groups = |view: &View| view.groups.values().cloned().collect();
        self.spawn_each(cluster, groups, move |node, cluster, group| {
            let (router, adopted) = (Arc::clone(&router), adopted.clone());
            let reconciler = Reconciler { group, cluster, router, adopted };
            async move {
                let Reconciler { group, cluster, router, adopted } = &reconciler;
                let initialize = opening::initialize(group, cluster, adopted);
                let driver = Box::pin(Driver { router, cluster, group }.run());
                let mover = Mover { router, cluster, group }.run();
                let duties = async {
                    // A restore gives the data groups their shards by itself.
                    let is_open = |view: &Arc<View>| view.topology.restoring.is_none();
                    if group.gid != GroupId::META {
                        drop(cluster.subscribe().wait_for(is_open).await);
                    }
                    tokio::join!(biased; reconciler.run(), mover);
                };
                let catch_up = node.catch_up(cluster, group, adopted);
                tokio::join!(biased; initialize, duties, driver, catch_up);
            }
        });
        let peers = |view: &View| view.peers.values().cloned().collect();
        self.spawn_each(cluster, peers, |node, cluster, peer| async move {
            failover::watch(&cluster, &node.space, &peer, node.options.timers.heartbeat).await;
        });
        let (node, cluster) = (|| Arc::clone(self), || Arc::clone(cluster));
        self.spawn(node().follow(cluster(), meta.clone()));
        self.spawn(node().note_founded(meta));
        self.spawn(handover::make_way(node(), cluster()));
        self.spawn(idle::run(cluster(), self.options.timers));
        self.spawn(scrubber::run(node(), cluster(), opened.wal.clone()));
        self.spawn(sizes::follow(node(), cluster(), opened.wal.clone()));
        let (space, asked) = (Arc::clone(&self.space), Arc::clone(&self.asked));
        self.spawn(Housekeeper::new(cluster(), space, self.options.storage.snapshot, asked).run());
    }

    /// Runs the planners, and what each group needs whether it has a replica here or not.
    async fn place(self: Arc<Self>, cluster: Arc<Cluster>, router: Arc<Router>) {
        let start = |gid| {
            let (cluster, router) = (Arc::clone(&cluster), Arc::clone(&router));
            if gid != GroupId::META {
                self.spawn(remote::follow(Arc::clone(&cluster), gid));
            }
            self.spawn(
                async move { Keeper { router: &router, cluster: &cluster, gid }.run().await },
            );
        };
        let groups = async {
            // Also those that ended while this node was away.
            let mut started = BTreeSet::from_iter(self.stored_groups().await);
            started.iter().copied().for_each(start);
            let mut views = cluster.subscribe();
            views.mark_changed();
            while views.changed().await.is_ok() {
                let topology = cluster.topology();
                started.retain(|gid| !topology.has_ended(*gid));
                topology.groups.keys().copied().filter(|gid| started.insert(*gid)).for_each(start);
            }
        };
        let planner = planner::run(&router, &cluster);
        let auth = Box::pin(auth::run(&router, &cluster));
        let controller = Box::pin(controller::run(&router, &cluster));
        tokio::join!(biased; groups, planner, leaders::run(&self, &cluster), auth, controller);
    }

    /// Feeds the view from the meta group.
    async fn follow(self: Arc<Self>, cluster: Arc<Cluster>, mut meta: watch::Receiver<MetaView>) {
        meta.mark_changed();
        while meta.changed().await.is_ok() {
            let state = Arc::clone(&meta.borrow());
            let _not_founded_yet = self.learn_from(&cluster, &state).await;
        }
    }

    /// Waits until the group has applied what was committed when it first asked.
    async fn catch_up(&self, cluster: &Cluster, group: &Group, adopted: &Adopted) {
        const PATIENCE: Duration = Duration::from_secs(5);
        const PAUSE: Duration = Duration::from_millis(50);
        while group.catch_up(PATIENCE).await.is_err() {
            sleep(PAUSE).await;
        }
        // Before the founding is applied, nobody knows who owns a shard.
        if let Some(mut meta) = group.store.meta() {
            self.auth.caught_up(Instant::now());
            drop(meta.wait_for(|meta| meta.cluster().is_some()).await);
            // All founders vote at first; `cluster.replicas` may ask for fewer.
            let (state, until) = (Arc::clone(&meta.borrow()), Instant::now() + PATIENCE);
            let is_new = !adopted.founded && self.learn_from(cluster, &state).await.is_ok();
            while is_new && Instant::now() < until && !overview::of(self, cluster).steps.is_empty()
            {
                sleep(PAUSE).await;
            }
        }
        let mut behind = self.behind.lock();
        if behind.remove(&group.gid) && behind.is_empty() {
            tracing::info!("ready: all groups have caught up");
            self.reason.send_replace(String::new());
        }
    }

    /// Notes durably that the cluster is founded, once it is.
    async fn note_founded(self: Arc<Self>, mut meta: watch::Receiver<MetaView>) {
        if meta.wait_for(|meta| meta.cluster().is_some()).await.is_err() {
            return;
        }
        let note = move || self.registry.note(|adopted| adopted.founded = true);
        if let Ok(Err(error)) = disk::blocking::run(note).await {
            tracing::error!(error, "cannot note that the cluster is founded");
        }
    }

    async fn watch_space(self: Arc<Self>) {
        loop {
            // A disk that stands still must not hold up the node's other tasks.
            let space = Arc::clone(&self.space);
            match disk::blocking::run(move || space.refresh()).await {
                Ok(Ok(Ok(()))) => {}
                Ok(Ok(Err(free_bytes))) => (self.world.on_fatal)(Fatal::DiskFull { free_bytes }),
                Ok(Err(fault)) => drop(self.fault(&fault)),
                Err(_) => return,
            }
            sleep(SPACE_EVERY).await;
        }
    }
}
