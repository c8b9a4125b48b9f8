//! Implements the roles of [`api::service`] by delegating each call to the module that owns it.
//! `coordination` and `watch` implement their roles themselves.

use std::sync::Arc;

use bytes::Bytes;

use api::GroupId;
use api::auth::audit::{Act, ActOutcome, Record, Start};
use api::auth::{self, AuthStore, Changed, Enforcement, TokenId};
use api::backup::{Backup, BackupId, Spool};
use api::cluster::{AdminRequest, AdminResponse, FinishedUpgrade, Map, Moves};
use api::collection::Layout;
use api::metrics::Metrics;
use api::service::{
    Admin, Auth, Call, Check, Count, Counted, Found, Get, Kv, LocalStore, Monitor, Page,
    PeerReport, Reporter, RequestError, Response, Scan, Topic, Transacted, Transaction, Write,
    Written,
};
use api::snapshot::SnapshotRequested;
use api::stall::CutOff;
use api::status::{Diagnostics, Status};
use api::timeline::Timeline;

use crate::{Control, backup, coordination, placement, quotas, reports, sharding, upgrade};

impl Kv for Control {
    fn write(&self, call: Call, write: Write) -> impl Response<Written> {
        self.router.write(call, write)
    }

    fn get(&self, call: Call, get: Get) -> impl Response<Found> {
        self.router.get(call, get)
    }

    fn scan(&self, call: Call, scan: Scan) -> impl Response<Page> {
        self.router.scan(call, scan)
    }

    fn count(&self, call: Call, count: Count) -> impl Response<Counted> {
        self.counts.count(&self.router, call, count)
    }

    async fn txn(&self, call: Call, transaction: Transaction) -> Result<Transacted, RequestError> {
        coordination::transaction::run(&self.router, call, &transaction).await
    }

    fn has_groups(&self) -> bool {
        self.router.has_groups()
    }
}

impl Admin for Control {
    async fn administer(
        &self,
        call: Call,
        request: AdminRequest,
        dry_run: bool,
    ) -> Result<AdminResponse, RequestError> {
        placement::admin::execute(&self.router, call, &request, dry_run).await
    }

    fn finish_upgrade(&self, call: Call, dry_run: bool) -> impl Response<FinishedUpgrade> {
        upgrade::finish(&self.router, call, dry_run)
    }

    fn map(&self, call: Call, number: Option<u64>) -> impl Response<Map> {
        sharding::progress::read_map(&self.router, call, number)
    }

    fn moves(&self, call: Call) -> impl Response<Moves> {
        sharding::progress::read_moves(&self.router, call)
    }

    fn request_snapshots(&self) -> Result<SnapshotRequested, RequestError> {
        Ok(self.node.request_snapshots()?)
    }

    fn start_backup(&self, call: Call) -> impl Response<Backup> {
        self.take_cut(call)
    }

    fn read_backup(&self, id: BackupId, spool: Spool, offset: u64) -> impl Response<Bytes> {
        self.fetch_frames(id, spool, offset)
    }

    async fn release_backup(&self, id: BackupId) {
        backup::release(&self.spools, id).await;
    }
}

impl Auth for Control {
    fn change_auth(&self, call: Call, change: auth::Change) -> impl Response<Changed> {
        crate::auth::admin::change(&self.router, call, change)
    }

    fn auth_store(&self, call: Call) -> impl Response<Arc<AuthStore>> {
        crate::auth::admin::read_store(&self.router, call)
    }

    fn audit(&self, call: Call, start: Start) -> impl Response<Vec<Record>> {
        crate::auth::admin::read_audit(&self.router, call, start)
    }

    fn report_act(&self, call: Call, act: Act, outcome: ActOutcome) {
        self.acts.start(&self.router, &call, act, outcome);
    }

    fn enforcement(&self) -> Enforcement {
        self.auth.enforcement(&self.node)
    }

    fn record_use(&self, token: TokenId) {
        self.auth.record_use(token);
    }
}

impl Monitor for Control {
    fn status(&self) -> Status {
        let member = self.node.member.get();
        let cluster = member.map(|cluster| placement::overview::build(&self.node, cluster));
        Status { cluster, ..self.node.status() }
    }

    fn diagnostics(&self) -> Diagnostics {
        let mut diagnostics = self.node.diagnostics();
        diagnostics.short_histories = self.maintenance_warnings.short.names();
        diagnostics.low_space_histories = self.maintenance_warnings.low_space.names();
        diagnostics.waiting_leases = self.maintenance_warnings.waiting_leases.names();
        diagnostics.quotas = quotas::usages(&self.router);
        diagnostics.backups = self.scheduler.get().map(|scheduler| scheduler.status(self));
        if let Some(cluster) = self.node.member.get() {
            diagnostics.placement = placement::overview::placement(cluster);
            diagnostics.open_upgrade = self.upgrade_wait.report(&self.node, cluster);
        }
        diagnostics
    }

    fn readiness(&self) -> Vec<Check> {
        self.node.readiness()
    }

    fn cut_off(&self) -> Option<CutOff> {
        self.node.member.get()?.view().standing.cut_off
    }

    fn is_stalled(&self) -> bool {
        self.node.member.get().is_some_and(|cluster| cluster.view().standing.is_stalled())
    }

    fn timeline(&self) -> Option<Timeline> {
        let cluster = self.node.member.get()?;
        let topology = cluster.topology();
        let timeline = Timeline { cluster: cluster.id, number: topology.timeline() };
        topology.restoring.is_none().then_some(timeline)
    }

    fn cluster_time_ms(&self) -> u64 {
        self.node.cluster_time_ms()
    }

    fn lacks_leader(&self, collection: &str) -> bool {
        coordination::local_store::lacks_leader(&self.node, collection)
    }

    fn group_of(&self, collection: &str, key: Option<&[u8]>) -> Option<GroupId> {
        let meta = self.node.member.get()?.meta().ok()?;
        let layout = meta.collection(collection)?.settings.layout;
        let key = match layout {
            Layout::Hashed => key?,
            Layout::Ordered => &[],
        };
        meta.owner(layout.shard(collection, key))
    }

    fn metrics(&self) -> Metrics {
        self.node.metrics()
    }

    async fn local_store(&self, name: String) -> LocalStore {
        coordination::local_store::describe(&self.node, &name).await.unwrap_or_default()
    }

    fn set_reporter(&self, reporter: Reporter) {
        self.reporter.get_or_init(|| reporter);
    }

    async fn peer_reports(&self, topic: Topic) -> Vec<PeerReport> {
        reports::collect(&self.node, topic).await
    }
}
