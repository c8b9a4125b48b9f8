//! Measures the collections that have a quota, and admits their writes.
//!
//! A hashed collection spans groups, so no state machine knows its size. Instead, each node adds up
//! the groups' counts periodically, and again whenever it has admitted its share of the space that
//! was free. Measurements thus become more frequent as a collection fills up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use api::action::Action;
use api::limits::NODES_MAX;
use api::query::{Query, Read, Stats};
use api::quota::QuotaUsage;
use api::service::{Call, Consistency, RequestError, Tenant};
use api::{CollectionId, ConfigVersion};
use state::MetaState;

use super::{Router, Target};
use crate::request::LocalNode;
use crate::request::lookup::{self, Freshness};

/// How long a measurement may take. Without one, the last known size decides.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(1);

/// A node admits at least 1/n of the quota between measurements. Otherwise every overwrite in a
/// nearly full collection would need one.
const CREDIT_PARTS: u64 = 256;

/// How often the collections of an idle cluster are measured. A replica on another node may have
/// been behind at the last time.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// The meter of each collection with a quota. The locks are held only to read or replace an item.
#[derive(Default)]
pub(super) struct Meters {
    by_collection: Mutex<BTreeMap<CollectionId, Arc<Meter>>>,
    /// When all of them were last measured, and how far the cluster had come before that.
    last_round: Mutex<Option<(Instant, Progress)>>,
}

/// The configuration, and the applied index of each group. No size changes while these stay.
type Progress = (ConfigVersion, Vec<u64>);

#[derive(Default)]
struct Meter {
    /// Never held during a measurement.
    reading: Mutex<Reading>,
    /// Held during a measurement, so that concurrent writes share one.
    measuring: tokio::sync::Mutex<()>,
}

/// What this node knows about the size of one collection.
#[derive(Default)]
struct Reading {
    stats: Stats,
    /// When the measurement began.
    measured_at: Option<Instant>,
    /// Whether the last measurement failed. Writes then do not wait for the next one.
    has_failed: bool,
    /// The size of the writes that this node has admitted since.
    admitted_bytes: u64,
}

impl Reading {
    /// Whether a write must wait for a measurement. Only one that began after the write `arrived`
    /// may reject it, so that a delete helps at once.
    fn is_outdated(&self, max_bytes: u64, arrived: Instant) -> bool {
        let usage = QuotaUsage::new(max_bytes, self.stats);
        let credit_bytes = (usage.free_bytes() / NODES_MAX as u64).max(max_bytes / CREDIT_PARTS);
        match self.measured_at {
            _ if self.has_failed => false,
            None => true,
            Some(measured_at) if usage.exceeded => measured_at <= arrived,
            Some(_) => self.admitted_bytes > credit_bytes,
        }
    }

    /// Without a measurement, every admitted write is assumed to have added its size.
    fn usage(&self, max_bytes: u64) -> QuotaUsage {
        let bytes = self.stats.bytes + if self.has_failed { self.admitted_bytes } else { 0 };
        QuotaUsage::new(max_bytes, Stats { bytes, ..self.stats })
    }
}

impl Meters {
    fn meter(&self, collection: CollectionId) -> Arc<Meter> {
        Arc::clone(self.by_collection.lock().entry(collection).or_default())
    }
}

impl<N: LocalNode> Router<N> {
    /// Admits an action that adds data, unless the collection has used up its quota.
    pub(super) async fn admit(
        &self,
        target: Target<'_>,
        action: &Action,
        time_left: Duration,
    ) -> Result<(), RequestError> {
        let Some(max_bytes) = target.quota_bytes else { return Ok(()) };
        let meter = self.quotas.meter(target.id);

        let arrived = Instant::now();
        let is_outdated = || meter.reading.lock().is_outdated(max_bytes, arrived);
        if is_outdated() {
            let update = async {
                let _measuring = meter.measuring.lock().await;
                // Another request may have measured while this one waited for the lock.
                if is_outdated() {
                    self.measure(target, &meter).await;
                }
            };
            let _late = timeout(time_left / 2, update).await;
        }

        let mut reading = meter.reading.lock();
        let usage = reading.usage(max_bytes);
        if usage.exceeded {
            let collection = target.name.into();
            return Err(RequestError::QuotaExceeded { collection, usage: usage.into() });
        }
        reading.admitted_bytes += size(action) as u64;
        Ok(())
    }

    /// Measures every collection that has a quota, unless nothing has changed. Forgets all others.
    pub async fn measure_quotas(&self, meta: &MetaState) {
        let began = Instant::now();
        let progress =
            if meta.quotas().next().is_some() { self.progress(meta).await } else { None };
        let last_round = self.quotas.last_round.lock().clone();
        if last_round.is_some_and(|(at, last)| progress == Some(last) && began < at + IDLE_INTERVAL)
        {
            return;
        }

        let targets = meta.quotas().filter_map(|(name, _)| Target::find(meta, name));
        let targets: BTreeMap<_, _> = targets.map(|target| (target.id, target)).collect();
        self.quotas.by_collection.lock().retain(|id, _| targets.contains_key(id));

        let mut is_complete = true;
        for target in targets.into_values() {
            let meter = self.quotas.meter(target.id);
            let _measuring = meter.measuring.lock().await;
            self.measure(target, &meter).await;
            is_complete &= !meter.reading.lock().has_failed;
        }
        *self.quotas.last_round.lock() = progress.filter(|_| is_complete).map(|it| (began, it));
    }

    /// Returns `None` if a group does not respond.
    async fn progress(&self, meta: &MetaState) -> Option<Progress> {
        let deadline = Instant::now() + MEASURE_TIMEOUT;
        let applied = meta.owners().into_iter().map(|(gid, shards)| async move {
            let query = Query { collection: CollectionId::NONE, shards, read: Read::Stats };
            let sent =
                lookup::send(&*self.node, gid, query, Freshness::Stale, deadline, Tenant::Unnamed);
            Some(sent.await.ok()?.ok()?.applied)
        });
        Some((meta.config, join_all(applied).await.into_iter().collect::<Option<_>>()?))
    }

    /// Returns the last known usage of a collection's quota.
    pub fn quota_usage(&self, meta: &MetaState, name: &str) -> Option<QuotaUsage> {
        let collection = meta.collection(name)?;
        let max_bytes = collection.quota_bytes?;
        Some(self.quotas.meter(collection.id).reading.lock().usage(max_bytes))
    }

    async fn measure(&self, target: Target<'_>, meter: &Meter) {
        let measured_at = Some(Instant::now());
        let call = Call::within(MEASURE_TIMEOUT);
        let result =
            self.query(call, target, target.shards(), Read::Stats, Consistency::Stale).await;
        let mut reading = meter.reading.lock();
        if let Ok(Ok(replies)) = result {
            *reading = Reading { stats: Stats::sum(&replies), measured_at, ..Reading::default() };
        } else {
            // A group is unreachable, or a bulk load is running, during which nothing can be read.
            reading.has_failed = true;
            *self.quotas.last_round.lock() = None;
        }
    }
}

/// The length of the keys and values that an action carries.
fn size(action: &Action) -> usize {
    match action {
        Action::Write { operation, .. } => operation.size(),
        Action::Txn(txn) => txn.bytes(),
        Action::Load(step) => step.bytes(),
        Action::Lease(_) | Action::Compact(_) | Action::Maintain(_) => 0,
    }
}
