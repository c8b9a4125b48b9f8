//! The administrative roles of the in-memory node: topology, auth and monitoring.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use api::auth::audit::{Act, ActOutcome, Record, Start};
use api::auth::{self, AuthStore, Changed, Enforcement, TokenId};
use api::cluster::{
    AdminOp, AdminRequest, AdminResponse, FinishedUpgrade, Map, Moves, Overview, Plan,
};
use api::metrics::Metrics;
use api::service::{
    Admin, Auth, Call, Check, LocalStore, Monitor, PeerReport, Reporter, RequestError, Topic,
};
use api::snapshot::{Goal, SnapshotRequested};
use api::stall::CutOff;
use api::status::{Diagnostics, GroupStatus, Status};
use api::timeline::Timeline;
use api::{ClusterId, GroupId, MetaOperation};
use bytes::Bytes;

use super::Fake;

impl Admin for Fake {
    /// Builds the plan from [`Self::known`], without changing it. `AddGroup` names its last group.
    async fn administer(
        &self,
        call: Call,
        request: AdminRequest,
        dry_run: bool,
    ) -> Result<AdminResponse, RequestError> {
        let op = request.op().clone();
        let after = self.fault(call).await?;

        let overview = self.status().cluster.unwrap_or_default();
        let node_id = match &op {
            AdminOp::Drain(name)
            | AdminOp::Shrink(name)
            | AdminOp::Undrain(name)
            | AdminOp::Remove(name) => {
                let absent = RequestError::NoSuchNode { name: name.clone(), nodes: vec![] };
                Some(overview.node(name).ok_or(absent)?.node_id)
            }
            _ => None,
        };
        let group = match op {
            AdminOp::AddGroup { .. } => overview.groups.last().map(|group| group.gid),
            AdminOp::RemoveGroup { gid, .. }
            | AdminOp::KeepGroup(gid)
            | AdminOp::Pin { to: gid, .. } => Some(gid),
            _ => None,
        };

        self.admin_ops.lock().push((op, dry_run));
        *self.last_admin_request.lock() = Some(request);
        let Overview { version, steps, config, transfers, handovers, .. } = overview;
        let plan = Plan { version, dry_run, node_id, steps, config, group, transfers, handovers };
        after.map_or(Ok(plan.into()), Err)
    }

    /// Reports the step from the version in [`Self::known`] to the latest, without changing it.
    async fn finish_upgrade(
        &self,
        call: Call,
        dry_run: bool,
    ) -> Result<FinishedUpgrade, RequestError> {
        let after = self.fault(call).await?;

        let mut finished = FinishedUpgrade::default();
        finished.previous_level = self.status().cluster.unwrap_or_default().level;
        finished.level = api::version::latest();
        finished.dry_run = dry_run;
        after.map_or(Ok(finished), Err)
    }

    async fn map(&self, call: Call, number: Option<u64>) -> Result<Map, RequestError> {
        self.fault(call).await?;
        let map = self.map.lock().clone();
        match number.filter(|number| *number != map.number) {
            Some(number) => {
                Err(RequestError::NoSuchMap { number, oldest: map.number, latest: map.number })
            }
            None => Ok(map),
        }
    }

    async fn moves(&self, call: Call) -> Result<Moves, RequestError> {
        self.fault(call).await?;
        Ok(self.moves.lock().clone())
    }

    fn request_snapshots(&self) -> Result<SnapshotRequested, RequestError> {
        self.snapshot_requests.fetch_add(1, Ordering::SeqCst);
        if let Some(failure) = self.snapshot_error.lock().clone() {
            return Err(failure);
        }
        let Status { node, groups, .. } = self.status();
        let goal = |group: &GroupStatus| Goal { gid: group.gid, index: group.applied };
        Ok(SnapshotRequested { node, groups: groups.iter().map(goal).collect() })
    }

    async fn start_backup(&self, _: Call) -> Result<api::backup::Backup, RequestError> {
        Err(RequestError::NoGroups)
    }

    async fn read_backup(
        &self,
        _: api::backup::BackupId,
        _: api::backup::Spool,
        _: u64,
    ) -> Result<Bytes, RequestError> {
        Err(RequestError::NoGroups)
    }

    async fn release_backup(&self, _: api::backup::BackupId) {}
}

impl Auth for Fake {
    async fn change_auth(&self, call: Call, change: auth::Change) -> Result<Changed, RequestError> {
        self.fault(call.clone()).await?;
        self.grant(&change).map_err(|verdict| change.to_error(verdict))?;
        let mut audit = self.audit.lock();
        let actor = Arc::unwrap_or_clone(call.actor.unwrap());
        let when = (audit.len() as u64 + 1, 0);
        let operation = MetaOperation::Auth(change);
        audit.push(Record::new(when, actor, (&operation, GroupId(0)), &<_>::default()));
        let unconfirmed = self.unconfirmed.lock().clone();
        Ok(Changed { version: self.auth.lock().version(), unconfirmed })
    }

    async fn auth_store(&self, call: Call) -> Result<Arc<AuthStore>, RequestError> {
        self.fault(call).await?;
        Ok(self.auth.lock().clone())
    }

    /// Returns pages of two records.
    async fn audit(&self, call: Call, start: Start) -> Result<Vec<Record>, RequestError> {
        self.fault(call).await?;
        let after = match start {
            Start::After(number) => number,
            Start::Last(count) => (self.audit.lock().len() as u64).saturating_sub(count),
        };
        Ok(self
            .audit
            .lock()
            .iter()
            .filter(|record| record.number > after)
            .take(2)
            .cloned()
            .collect())
    }

    fn report_act(&self, call: Call, act: Act, outcome: ActOutcome) {
        let Some(actor) = call.actor.map(Arc::unwrap_or_clone) else { return };
        let mut audit = self.audit.lock();
        let when = (audit.len() as u64 + 1, 0);
        let operation = MetaOperation::Report { act, outcome };
        audit.push(Record::new(when, actor, (&operation, GroupId(0)), &<_>::default()));
    }

    fn enforcement(&self) -> Enforcement {
        let auth = self.auth.lock().clone();
        let own = auth.switch.map(|_| Enforcement::On { auth, may_be_old: false });
        self.enforcement.lock().clone().or(own).unwrap_or(Enforcement::Off)
    }

    fn record_use(&self, token: TokenId) {
        self.grant(&auth::Change::Used([token].into())).unwrap();
    }
}

impl Monitor for Fake {
    fn status(&self) -> Status {
        let alone =
            || Status { node: "n1".to_owned(), node_id: 1, ready: true, ..Status::default() };
        self.known.lock().clone().unwrap_or_else(alone)
    }

    fn diagnostics(&self) -> Diagnostics {
        self.diagnostics.lock().clone()
    }

    fn readiness(&self) -> Vec<Check> {
        vec![Check { name: "storage", failure: self.unready.lock().clone() }]
    }

    fn cut_off(&self) -> Option<CutOff> {
        *self.cut_off.lock()
    }

    fn is_stalled(&self) -> bool {
        self.cut_off().is_some()
    }

    fn timeline(&self) -> Option<Timeline> {
        Some(Timeline { cluster: ClusterId::default(), number: 0 })
    }

    fn cluster_time_ms(&self) -> u64 {
        let now = std::time::UNIX_EPOCH.elapsed().expect("the clock is after 1970");
        self.time_ms.lock().unwrap_or(now.as_millis().try_into().expect("the time fits"))
    }

    fn lacks_leader(&self, _: &str) -> bool {
        self.cut_off().is_some()
    }

    fn group_of(&self, _: &str, _: Option<&[u8]>) -> Option<GroupId> {
        None
    }

    fn metrics(&self) -> Metrics {
        self.metrics.lock().clone()
    }

    async fn local_store(&self, _: String) -> LocalStore {
        LocalStore::default()
    }

    fn set_reporter(&self, reporter: Reporter) {
        *self.reporter.lock() = Some(reporter);
    }

    async fn peer_reports(&self, topic: Topic) -> Vec<PeerReport> {
        let report = |peer: &Arc<Self>| PeerReport {
            node: peer.status().node,
            body: peer.reporter.lock().as_ref().and_then(|report| report(topic)),
        };
        self.peers.lock().iter().map(report).collect()
    }
}
