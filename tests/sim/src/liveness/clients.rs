//! Clients that run on one node, and show whether it serves. They are not part of the history.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::collection::Layout;
use api::row::LeaseId;
use api::service::{Call, Grant, Kv, Leases as _, OutsideId, RequestError};
use api::{Condition, RequestId, ShardSet};
use parking_lot::Mutex;
use tokio::sync::oneshot::Receiver;
use tokio::time::sleep;

use crate::node::{EPOCH_MS, millis};
use crate::scene::calls::{LONG_CALL, get, put};
use crate::testbed::Testbed;
use crate::twin::Served;

const ROWS: &str = "liveness";
const LEASES: &str = "liveness-leases";

/// More than fits into one packet.
const VALUE_BYTES: usize = 3_000;
const PROBE_PAUSE: Duration = Duration::from_millis(500);

/// Longer than a leader needs to notice blocked links, and shorter than the failover.
const TTL: Duration = Duration::from_millis(3_500);

/// Writes and reads a new row of each group in turn, until it is dropped.
pub struct Prober {
    /// The node that it calls.
    pub node: usize,
    results: Arc<Mutex<ProbeResults>>,
}

#[derive(Default)]
struct ProbeResults {
    /// When a write last timed out.
    last_timeout: Option<Duration>,
    last_success: Duration,
    acknowledged: Served,
    last_failure: Option<(Duration, RequestError)>,
}

impl Prober {
    /// Starts probing node `n`.
    pub fn start(testbed: &Testbed<'_>, n: usize) -> Self {
        Self::start_with(testbed, n, |_| LONG_CALL)
    }

    /// Starts probing with writes that carry the true time, as those of a gateway do.
    pub fn start_stamped(testbed: &Testbed<'_>, n: usize) -> Self {
        Self::start_with(testbed, n, move |now| {
            let id = RequestId::from_proxy(format!("{n} {now:?}").as_bytes());
            let request_id = Some(OutsideId::Dated { id, sent_at_ms: EPOCH_MS + millis(now) });
            Call { request_id, ..LONG_CALL }
        })
    }

    fn start_with(
        testbed: &Testbed<'_>,
        n: usize,
        call_at: impl Fn(Duration) -> Call + Send + Sync + 'static,
    ) -> Self {
        let meta = testbed.meta();
        let groups = BTreeSet::from_iter(ShardSet::ALL.iter().filter_map(|it| meta.owner(it)));
        let owner = move |key: &str| meta.owner(Layout::Hashed.shard(ROWS, key.as_bytes()));
        let mut keys = (0_u64..).map(move |number| format!("{n}-{number}"));

        let results = Arc::<Mutex<ProbeResults>>::default();
        let shared = Arc::downgrade(&results);
        testbed.node(n).call(async move |control| {
            let value = "v".repeat(VALUE_BYTES);
            for gid in groups.iter().cycle().skip(n) {
                let Some(results) = shared.upgrade() else { return };
                let now = || turmoil::sim_elapsed().unwrap_or_default();

                // Overwriting a row of this size would exceed an entry's work budget under tiny
                // bounds. The group would then turn probes away for a reason other than the defect.
                let key = &keys.find(|key| owner(key) == Some(*gid)).expect("keys never end");

                let began = now();
                let write = put(ROWS, key, &value, Condition::Always);
                let written = control.write(call_at(began), write).await;
                if written.is_err() && now() >= began + LONG_CALL.timeout {
                    results.lock().last_timeout = Some(now());
                }

                if written.is_ok() {
                    *results.lock().acknowledged.entry(*gid).or_default() += 1;
                }

                let result = match written {
                    Ok(_) => control.get(LONG_CALL, get(ROWS, key)).await,
                    Err(error) => Err(error),
                };
                match result {
                    Ok(_) => results.lock().last_success = now(),
                    Err(error) => results.lock().last_failure = Some((now(), error)),
                }
                sleep(PROBE_PAUSE).await;
            }
        });
        Self { node: n, results }
    }

    /// Returns how many of its writes each group has acknowledged.
    pub fn acknowledged(&self) -> Served {
        self.results.lock().acknowledged.clone()
    }

    /// Whether a write has timed out after `time`.
    pub fn has_timed_out_after(&self, time: Duration) -> bool {
        self.results.lock().last_timeout.is_some_and(|at| at > time)
    }

    /// Checks that some probes have ended since `time`, and that all of them succeeded.
    pub fn check_served_from(&self, time: Duration) -> Result<(), String> {
        let results = self.results.lock();
        let n = self.node;
        match &results.last_failure {
            Some((at, error)) if *at >= time => Err(format!("node {n} failed at {at:?}: {error}")),
            _ if results.last_success < time => Err(format!("node {n} serves nothing")),
            _ => Ok(()),
        }
    }
}

/// A lease that is renewed until this is dropped, and one that is never renewed.
pub struct Leases {
    node: usize,
    renewed: Arc<LeaseId>,
    abandoned: LeaseId,
}

impl Leases {
    /// Grants both leases, and starts the renewals through node `n`.
    pub fn grant(testbed: &mut Testbed<'_>, n: usize) -> Result<Self, String> {
        let renewed = Arc::new(Self::grant_one(testbed, n, TTL)?);
        let held = Arc::downgrade(&renewed);
        testbed.node(n).call(async move |control| {
            while let Some(id) = held.upgrade() {
                let renewal = control.renew_lease(LONG_CALL, LEASES.to_owned(), *id).await;
                sleep(if renewal.is_ok() { TTL / 3 } else { PROBE_PAUSE }).await;
            }
        });
        Ok(Self { node: n, renewed, abandoned: Self::grant_one(testbed, n, TTL)? })
    }

    /// Grants one lease through node `n`.
    pub fn grant_one(
        testbed: &mut Testbed<'_>,
        n: usize,
        ttl: Duration,
    ) -> Result<LeaseId, String> {
        let grant = Grant { id: None, ttl_ms: millis(ttl), owner: String::new() };
        let call = testbed.node(n).call(async move |control| {
            control.grant_lease(LONG_CALL, LEASES.to_owned(), grant).await
        });
        let granted = wait_for(testbed, call)?;
        granted.map(|granted| granted.id).map_err(|error| format!("a grant failed: {error}"))
    }

    /// Returns whether a lease exists, according to node `n`.
    pub fn exists(testbed: &mut Testbed<'_>, n: usize, id: LeaseId) -> Result<bool, String> {
        let call = testbed.node(n).call(async move |control| {
            control.lease(LONG_CALL, LEASES.to_owned(), id, false).await
        });
        match wait_for(testbed, call)? {
            Ok(_) => Ok(true),
            Err(RequestError::NoSuchLease { .. }) => Ok(false),
            Err(error) => Err(format!("cannot read a lease: {error}")),
        }
    }

    /// Checks that only the abandoned lease has ended, and revokes the other.
    pub fn check(self, testbed: &mut Testbed<'_>) -> Result<(), String> {
        if Self::exists(testbed, self.node, self.abandoned)? {
            return Err("an abandoned lease has not ended".to_owned());
        }

        let id = *self.renewed;
        let call = testbed.node(self.node).call(async move |control| {
            control.revoke_lease(LONG_CALL, LEASES.to_owned(), id).await
        });
        wait_for(testbed, call)?.map(drop).map_err(|error| format!("a renewed lease: {error}"))
    }
}

fn wait_for<T>(testbed: &mut Testbed<'_>, mut call: Receiver<T>) -> Result<T, String> {
    let deadline = testbed.sim.elapsed() + 2 * LONG_CALL.timeout;
    while call.is_empty() && testbed.sim.elapsed() < deadline && !testbed.ended {
        testbed.step();
    }
    call.try_recv().map_err(|_| "a call did not end".to_owned())
}
