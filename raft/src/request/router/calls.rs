//! Calls: what the doors may ask of a node, each in the router's steps.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use api::auth::audit::Record;
use api::auth::{self, AuthStore, Changed, Enforcement, TokenId};
use api::backup::{BackupId, Cut, Spool};
use api::cluster::{AdminOp, Map, Moves, Plan};
use api::meta::{BeginDrop, CreateCollection};
use api::metrics::Metrics;
use api::service::{
    Ack, Admin, Auth, Call, Consistency, Found, Get, Kv, Monitor, Page, RequestError, Scan, Write,
    Written,
};
use api::snapshot::SnapshotRequested;
use api::status::{Diagnostics, Status};
use api::{GroupId, Unavailable, Verdict};

use super::{Router, too_many_collections};

impl Kv for Router {
    async fn write(&self, call: Call, write: Write) -> Result<Written, RequestError> {
        let cluster = self.node.cluster()?;
        let mut attempts = self.attempts(call);
        let version = write.operation().cluster_version();
        if version > 0 {
            Box::pin(self.require_version(&cluster, version, attempts.left())).await?;
        }
        self.run(&cluster, &write, &mut attempts).await
    }

    async fn get(&self, call: Call, get: Get) -> Result<Found, RequestError> {
        let cluster = self.node.cluster()?;
        self.read_row(&cluster, &get, &mut self.attempts(call)).await
    }

    async fn scan(&self, call: Call, scan: Scan) -> Result<Page, RequestError> {
        let cluster = self.node.cluster()?;
        let mut attempts = self.attempts(call);
        loop {
            let stale = scan.consistency == Consistency::Stale;
            let collection = if stale {
                cluster.meta()?.active(&scan.collection)
            } else {
                self.collection(&cluster, &scan.collection, &mut attempts).await?
            };
            let Some(collection) = collection else { return Ok(Page::default()) };
            if scan.range.is_by_value() {
                self.index_values(&cluster, &scan.collection, collection, &mut attempts).await?;
            }
            if let Some(page) = self.page(&cluster, collection, &scan, &mut attempts).await? {
                return Ok(page);
            }
            attempts.pause(&cluster.access(GroupId::META)?).await?;
        }
    }

    async fn create_collection(&self, call: Call, name: String) -> Result<Ack, RequestError> {
        let cluster = self.node.cluster()?;
        let operation = CreateCollection(name);
        let (outcome, replay) = self.meta_write(&cluster, call, operation).await?;
        match outcome.verdict {
            Verdict::TooLarge => Err(too_many_collections()),
            _ => Ok(Ack { replay }),
        }
    }

    async fn drop_collection(&self, call: Call, name: String) -> Result<Ack, RequestError> {
        let cluster = self.node.cluster()?;
        let (started, timeout) = (Instant::now(), call.timeout);
        let operation = BeginDrop(name);
        let (outcome, replay) = self.meta_write(&cluster, call, operation).await?;
        if outcome.verdict == Verdict::NotFound {
            return Ok(Ack { replay });
        }
        // From here on the drop goes on whatever happens to this request.
        let dropping = outcome.collection;
        let unknown = || Unavailable::Unknown { group: GroupId::META, waited: started.elapsed() };
        let left = timeout.saturating_sub(started.elapsed());
        let mut attempts = self.attempts(Call::within(left));
        // This node may not have seen the drop begin yet.
        let meta = &cluster.access(GroupId::META)?;
        self.linearize(meta, &mut attempts).await.map_err(|_| unknown())?;
        let meta = cluster.group(GroupId::META).map_err(|_| unknown())?;
        let mut views = meta.store.meta().ok_or_else(unknown)?;
        let gone = views.wait_for(|view| !view.is_collection_dropping(dropping));
        let gone = tokio::time::timeout(attempts.left(), gone);
        tokio::select! {
            biased;
            gone = gone => match gone {
                Ok(Ok(_)) => Ok(Ack { replay }),
                Ok(Err(_)) | Err(_) => Err(unknown().into()),
            },
            () = meta.stopped() => Err(unknown().into()),
        }
    }

    async fn list_collections(&self, call: Call) -> Result<Vec<String>, RequestError> {
        let cluster = self.node.cluster()?;
        let view = self.fresh_meta_view(&cluster, &mut self.attempts(call)).await?;
        Ok(view.collection_names())
    }

    fn has_groups(&self) -> bool {
        self.node.cluster().and_then(|it| it.meta()).is_ok_and(|meta| !meta.groups.is_empty())
    }
}

impl Admin for Router {
    async fn administer(
        &self,
        call: Call,
        order: AdminOp,
        dry_run: bool,
    ) -> Result<Plan, RequestError> {
        self.take_order(call, &order, dry_run).await
    }

    async fn map(&self, call: Call, number: Option<u64>) -> Result<Map, RequestError> {
        self.read_map(call, number).await
    }

    async fn moves(&self, call: Call) -> Result<Moves, RequestError> {
        self.read_moves(call).await
    }

    fn request_snapshots(&self) -> Result<SnapshotRequested, RequestError> {
        Ok(self.node.ask_snapshots()?)
    }

    async fn start_backup(&self, call: Call) -> Result<Cut, RequestError> {
        self.take_cut(call).await
    }

    async fn read_backup(
        &self,
        id: BackupId,
        spool: Spool,
        offset: u64,
    ) -> Result<Bytes, RequestError> {
        self.fetch_frames(id, spool, offset).await
    }

    async fn release_backup(&self, id: BackupId) {
        self.release_spools(id).await;
    }
}

impl Auth for Router {
    async fn change_auth(&self, call: Call, change: auth::Change) -> Result<Changed, RequestError> {
        self.order_rights(call, change).await
    }

    async fn auth_store(&self, call: Call) -> Result<Arc<AuthStore>, RequestError> {
        self.read_rights(call).await
    }

    async fn audit(&self, call: Call, after: u64) -> Result<Vec<Record>, RequestError> {
        self.read_audit(call, after).await
    }

    fn enforcement(&self) -> Enforcement {
        self.node.enforcement()
    }

    fn note_use(&self, token: TokenId) {
        self.node.auth.note_use(token);
    }
}

impl Monitor for Router {
    fn status(&self) -> Status {
        self.node.status()
    }

    fn diagnostics(&self) -> Diagnostics {
        self.node.diagnostics()
    }

    fn readiness(&self) -> Vec<api::service::Check> {
        self.node.readiness()
    }

    fn metrics(&self) -> Metrics {
        self.node.metrics()
    }
}
