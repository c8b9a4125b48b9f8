//! An in-memory node that implements `Service`, with failures that a test can plan.

mod admin;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::auth::audit::Record;
use api::auth::{self, AuthStore, Enforcement};
use api::cluster::{self, AdminOp, AdminRequest, Map, Moves, Overview, Step};
use api::collection::{History, Layout, Settings};
use api::limits::{RANGE_BYTES_MAX, REPLAY_RESULT_BYTES_MAX};
use api::load::Load;
use api::metrics::Metrics;
use api::outcome::Value;
use api::query::Stats;
use api::row::Lifetime;
use api::service::{
    Ack, Bounds, Call, Collections, Configured, Consistency, Count, Counted, Created, Description,
    EtcdSnapshot, Found, Get, Kv, Loaded, Monitor, OutsideId, Page, Range, Reporter, RequestError,
    Revised, Route, Row, Scan, Transacted, Transaction, Write, WriteResult, Written,
};
use api::stall::CutOff;
use api::status::{Diagnostics, Status};
use api::{GroupId, RequestId, Verdict};
use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::world::{Rows, World};
use crate::{Received, Script};

/// A node in memory.
#[derive(Default)]
pub struct Fake {
    world: Mutex<World>,
    plan: Mutex<VecDeque<Fault>>,
    calls: AtomicUsize,
    resumed: Notify,
    /// The reason why the node is not ready, if it is not.
    pub unready: Mutex<Option<String>>,
    /// What the node reports that it does not reach.
    pub cut_off: Mutex<Option<CutOff>>,
    /// The cluster's time, if it differs from this machine's.
    pub time_ms: Mutex<Option<u64>>,
    /// The status to report instead of the minimal default.
    pub known: Mutex<Option<Status>>,
    /// The diagnostics to report.
    pub diagnostics: Mutex<Diagnostics>,
    /// The metrics that it reports.
    pub metrics: Mutex<Metrics>,
    /// The number of snapshot requests.
    pub snapshot_requests: AtomicUsize,
    /// The error that snapshot requests get.
    pub snapshot_error: Mutex<Option<RequestError>>,
    /// The admin operations received, and whether each was a dry run.
    pub admin_ops: Mutex<Vec<(AdminOp, bool)>>,
    /// The last of those operations, with all of its arguments.
    pub last_admin_request: Mutex<Option<AdminRequest>>,
    /// The only shard map that the node has.
    pub map: Mutex<Map>,
    /// The shard moves that it reports.
    pub moves: Mutex<Moves>,
    /// The id, timeout and actor of the last call.
    pub last_call: Mutex<Option<Call>>,
    /// The consistency of the last read.
    pub last_consistency: Mutex<Option<Consistency>>,
    /// The revision that the last read requested.
    pub last_revision: Mutex<Option<u64>>,
    /// The transactions, compactions, watches, and changes of leases and locks received.
    pub received: Mutex<Vec<Received>>,
    /// The responses to those requests.
    pub script: Mutex<Script>,
    /// The scans received.
    pub scans: Mutex<Vec<Scan>>,
    /// The roles and tokens.
    pub auth: Mutex<Arc<AuthStore>>,
    /// Overrides the enforcement that follows from `auth`.
    pub enforcement: Mutex<Option<Enforcement>>,
    /// The nodes to report as unconfirmed after an auth change.
    pub unconfirmed: Mutex<Vec<String>>,
    /// The other nodes. One without a server does not respond.
    pub peers: Mutex<Vec<Arc<Self>>>,
    reporter: Mutex<Option<Reporter>>,
    audit: Mutex<Vec<Record>>,
}

/// A fault to inject into one call.
#[derive(Clone, Debug)]
pub enum Fault {
    /// The call runs normally.
    Smooth,
    /// The call fails without effect.
    Fail(RequestError),
    /// The call takes effect, and then fails.
    RunThenFail(RequestError),
    /// The call is delayed by this long.
    Slow(Duration),
    /// The call waits for [`Fake::resume`].
    Held,
    /// The call panics.
    Panic,
}

impl Fake {
    /// Returns the number of calls so far.
    pub fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }

    /// Queues faults for the next calls, one per call.
    pub fn plan(&self, faults: impl IntoIterator<Item = Fault>) {
        self.plan.lock().extend(faults);
    }

    /// Lets one call with [`Fault::Held`] continue.
    pub fn resume(&self) {
        self.resumed.notify_one();
    }

    /// Clears the queued faults.
    pub fn forget_plan(&self) {
        self.plan.lock().clear();
    }

    /// Reports an overview with the next version, in which this node is `n1` and has `state`. While
    /// the node is draining or leaving, one step remains.
    pub fn becomes(&self, state: cluster::NodeState) {
        let mut status = self.status();
        let version = status.cluster.map_or(1, |overview| overview.version + 1);
        let replicas = vec![cluster::Replica { gid: 0, role: cluster::Role::Learner }];
        let node =
            cluster::Node { name: "n1".into(), node_id: 1, state, replicas, ..<_>::default() };
        let goes = matches!(state, cluster::NodeState::Draining | cluster::NodeState::Leaving);
        let step = Step { gid: 1, node: "n1".into(), node_id: 1, action: cluster::Action::Drop };
        let steps = if goes { vec![step] } else { Vec::new() };
        status.cluster = Some(Overview { version, nodes: vec![node], steps, ..<_>::default() });
        *self.known.lock() = Some(status);
    }

    /// Writes a row directly, bypassing the server.
    pub fn plant(&self, collection: &str, key: &[u8], value: &[u8]) {
        let mut world = self.world.lock();
        world.version += 1;
        let version = world.version;
        let rows = world.collections.entry(collection.to_owned()).or_default();
        rows.insert(Bytes::copy_from_slice(key), (Bytes::copy_from_slice(value), version));
    }

    /// Reads a value directly, bypassing the server.
    pub fn value(&self, collection: &str, key: &[u8]) -> Option<Bytes> {
        let world = self.world.lock();
        world.collections.get(collection)?.get(key).map(|(value, _)| value.clone())
    }

    /// Whether the collection exists.
    pub fn has_collection(&self, collection: &str) -> bool {
        self.world.lock().collections.contains_key(collection)
    }

    /// Applies an auth change directly, bypassing the server.
    pub fn grant(&self, change: &auth::Change) -> Result<(), Verdict> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let now_ms = now.as_millis().try_into().unwrap();
        Arc::make_mut(&mut self.auth.lock()).apply(change, now_ms).map(drop)
    }

    pub(crate) async fn fault(&self, call: Call) -> Result<Option<RequestError>, RequestError> {
        self.calls.fetch_add(1, Ordering::SeqCst);
        *self.last_call.lock() = Some(call);
        let fault = self.plan.lock().pop_front().unwrap_or(Fault::Smooth);
        match fault {
            Fault::Smooth => Ok(None),
            Fault::Fail(failure) => Err(failure),
            Fault::RunThenFail(failure) => Ok(Some(failure)),
            Fault::Slow(time) => {
                tokio::time::sleep(time).await;
                Ok(None)
            }
            Fault::Held => {
                self.resumed.notified().await;
                Ok(None)
            }
            Fault::Panic => panic!("planned"),
        }
    }
}

fn named(call: &Call) -> Option<RequestId> {
    Some(match call.request_id? {
        OutsideId::Client(id) | OutsideId::Dated { id, .. } | OutsideId::Renamed { id, .. } => id,
    })
}

impl Kv for Fake {
    async fn write(&self, call: Call, write: Write) -> Result<Written, RequestError> {
        let after = self.fault(call.clone()).await?;
        let collection = write.collection();
        let operation = write.operation();
        let route = route(collection, operation.key());
        let fingerprint = write.action().fingerprint(collection);

        let mut world = self.world.lock();
        if let Some((first, outcome)) = named(&call).and_then(|id| world.seen.get(&id)) {
            if *first != fingerprint {
                return Err(RequestError::IdReused);
            }
            let mut outcome = outcome.clone();
            if matches!(&outcome.value, Value::Bytes(b) if b.len() > REPLAY_RESULT_BYTES_MAX) {
                outcome.value = Value::Omitted;
            }
            return Ok(Written {
                result: WriteResult::decode(operation, outcome)?,
                replay: true,
                route: Some(route),
            });
        }

        let before = world.version;
        let outcome = world.apply(collection, operation);
        if outcome.number > before && write.lifetime() != Lifetime::Forever {
            world.lifetimes.insert(outcome.number, write.lifetime());
        }
        if let Some(id) = named(&call) {
            world.seen.insert(id, (fingerprint, outcome.clone()));
        }

        match after {
            Some(failure) => Err(failure),
            None => Ok(Written {
                result: WriteResult::decode(operation, outcome)?,
                replay: false,
                route: Some(route),
            }),
        }
    }

    async fn get(&self, call: Call, get: Get) -> Result<Found, RequestError> {
        self.fault(call).await?;
        *self.last_consistency.lock() = Some(get.consistency);
        *self.last_revision.lock() = get.revision;
        let world = self.world.lock();
        let Some(rows) = world.collections.get(&get.collection) else {
            return Ok(Found { row: None, route: None });
        };
        let row = rows.get(&get.key).map(|stored| world.row(&get.collection, &get.key, stored));
        Ok(Found { row, route: Some(route(&get.collection, &get.key)) })
    }

    async fn scan(&self, call: Call, scan: Scan) -> Result<Page, RequestError> {
        self.fault(call).await?;
        *self.last_consistency.lock() = Some(scan.consistency);
        *self.last_revision.lock() = scan.revision;
        self.scans.lock().push(scan.clone());

        let skip = match &scan.cursor {
            None => 0,
            Some(cursor) => cursor.parse().map_err(|_| RequestError::BadCursor)?,
        };

        let world = self.world.lock();
        let mut rows: Vec<Row> = world
            .collections
            .get(&scan.collection)
            .into_iter()
            .flatten()
            .map(|(key, stored)| world.row(&scan.collection, key, stored))
            .filter(|row| in_range(&scan.range, row))
            .collect();
        if let Range::Values(_) = scan.range {
            rows.sort_by(|a, b| (&a.value, &a.key).cmp(&(&b.value, &b.key)));
        }

        let projection = &scan.projection;
        rows.dedup_by(|row, kept| {
            projection.common_prefix(&kept.key).is_some_and(|prefix| row.key.starts_with(prefix))
        });
        rows.iter_mut()
            .filter(|row| !projection.has_value(&row.key))
            .for_each(|row| row.value.clear());

        let mut bytes = 0;
        let all = rows.len();
        let page: Vec<Row> = rows
            .into_iter()
            .skip(skip)
            .take(scan.limit)
            .take_while(|row| {
                bytes += row.key.len() + row.value.len();
                bytes <= RANGE_BYTES_MAX
            })
            .collect();
        let next = skip + page.len();
        let revision = world.revision(&scan.collection, scan.revision);
        Ok(Page { cursor: (next < all).then(|| next.to_string()), rows: page, revision })
    }

    async fn count(&self, call: Call, count: Count) -> Result<Counted, RequestError> {
        self.fault(call).await?;
        *self.last_consistency.lock() = Some(count.consistency);
        *self.last_revision.lock() = count.revision;
        let world = self.world.lock();
        let keys = world.collections.get(&count.collection).into_iter().flat_map(Rows::keys);
        let rows = keys.filter(|key| count.range.contains(key)).count() as u64;
        Ok(Counted { rows, revision: world.revision(&count.collection, count.revision) })
    }

    /// Returns the next of [`Script::txns`], or else a success whose results are omitted.
    async fn txn(&self, call: Call, transaction: Transaction) -> Result<Transacted, RequestError> {
        let after = self.receive(call, Received::Txn(transaction)).await?;
        let revision = self.world.lock().version;
        let omitted =
            Transacted { succeeded: true, revision, results: None, replay: false, route: None };
        after.map_or(Ok(self.script.lock().txns.pop_front().unwrap_or(omitted)), Err)
    }

    fn has_groups(&self) -> bool {
        true
    }
}

impl Collections for Fake {
    async fn create_collection(
        &self,
        call: Call,
        name: String,
        settings: Option<Settings>,
    ) -> Result<Created, RequestError> {
        let after = self.fault(call).await?;
        let mut world = self.world.lock();
        let existing = world.settings(&name).ok();
        match (existing, settings) {
            (Some(Settings { layout, .. }), Some(wanted)) if layout != wanted.layout => {
                return Err(RequestError::LayoutMismatch { collection: name, layout });
            }
            (Some(_), _) => {}
            (None, _) => {
                world.settings.insert(name.clone(), settings.unwrap_or_default());
                world.collections.insert(name, Rows::new());
            }
        }
        let layout = settings.unwrap_or_default().layout;
        after.map_or(Ok(Created { is_new: existing.is_none(), layout, replay: false }), Err)
    }

    async fn drop_collection(&self, call: Call, name: String) -> Result<Ack, RequestError> {
        let after = self.fault(call).await?;
        let mut world = self.world.lock();
        world.collections.remove(&name);
        world.settings.remove(&name);
        after.map_or(Ok(Ack { replay: false }), Err)
    }

    async fn list_collections(&self, call: Call) -> Result<Vec<(String, Layout)>, RequestError> {
        self.fault(call).await?;
        let world = self.world.lock();
        let listed = |name: &String| Ok((name.clone(), world.settings(name)?.layout));
        world.collections.keys().map(listed).collect()
    }

    async fn list_settings(&self, call: Call) -> Result<Vec<Configured>, RequestError> {
        self.fault(call).await?;
        let world = self.world.lock();
        let configured = |name: &String| {
            Ok(Configured {
                name: name.clone(),
                settings: world.settings(name)?,
                quota_bytes: None,
            })
        };
        world.collections.keys().map(configured).collect()
    }

    async fn collection_settings(
        &self,
        call: Call,
        name: String,
    ) -> Result<Settings, RequestError> {
        self.fault(call).await?;
        self.world.lock().settings(&name)
    }

    async fn describe_collection(
        &self,
        call: Call,
        name: String,
    ) -> Result<Description, RequestError> {
        self.fault(call).await?;
        let world = self.world.lock();
        let settings = world.settings(&name)?;
        let revision = world.revision(&name, None);
        let mut stats = Stats { oldest_revision: revision.is_some().into(), ..Stats::default() };
        for (key, (value, _)) in world.collections.get(&name).into_iter().flatten() {
            stats.rows += 1;
            stats.bytes += (key.len() + value.len()) as u64;
        }
        let quota_bytes = world.quotas.get(&name).copied().flatten();
        Ok(Description { settings, stats, revision, position: None, quota_bytes })
    }

    async fn quota(&self, _: Call, name: String) -> Result<Option<u64>, RequestError> {
        Ok(self.world.lock().quotas.get(&name).copied().flatten())
    }

    async fn set_quota(
        &self,
        call: Call,
        name: String,
        bytes: Option<u64>,
    ) -> Result<Ack, RequestError> {
        let after = self.fault(call).await?;
        let mut world = self.world.lock();
        world.settings(&name)?;
        world.quotas.insert(name, bytes);
        after.map_or(Ok(Ack { replay: false }), Err)
    }

    async fn set_history(
        &self,
        call: Call,
        name: String,
        history: History,
    ) -> Result<Ack, RequestError> {
        let after = self.fault(call).await?;
        let mut world = self.world.lock();
        let layout = world.settings(&name)?.layout;
        if (layout, history) == (Layout::Ordered, History::Disabled) {
            return Err(RequestError::HistoryRequired { collection: name });
        }
        world.settings.insert(name, Settings { layout, history });
        after.map_or(Ok(Ack { replay: false }), Err)
    }

    async fn compact(
        &self,
        call: Call,
        name: String,
        revision: u64,
    ) -> Result<Revised, RequestError> {
        let after = self.receive(call, Received::Compact(name, revision)).await?;
        after.map_or(Ok(Revised { revision, replay: false }), Err)
    }

    /// The file never ends, so that a test can interrupt it.
    async fn etcd_snapshot(&self, call: Call, _name: String) -> Result<EtcdSnapshot, RequestError> {
        self.fault(call).await?;
        let blobs = stream::repeat(Ok(Bytes::from(vec![0; 32 << 10]))).boxed();
        Ok(EtcdSnapshot { revision: 1, file_bytes: u64::MAX, blobs })
    }

    async fn load(&self, call: Call, name: String, step: Load) -> Result<Loaded, RequestError> {
        let after = self.receive(call, Received::Load(name, step)).await?;
        after.map_or(Ok(Loaded { collection: api::CollectionId(1), replay: false }), Err)
    }
}

fn in_range(range: &Range, row: &Row) -> bool {
    let within = |bounds: &Bounds, bytes: &Bytes| {
        *bytes >= bounds.start
            && bounds.end.as_ref().is_none_or(|end| bytes < end)
            && bytes.starts_with(&bounds.prefix)
    };
    match range {
        Range::Values(bounds) => within(bounds, &row.value),
        Range::Keys(bounds) => within(bounds, &row.key),
        Range::Value(value) => row.value == *value,
    }
}

fn route(collection: &str, key: &[u8]) -> Route {
    let leader = Some("rdb_replica_3".to_owned());
    Route { shard: api::shard::for_key(collection, key), group: GroupId(1), leader }
}
