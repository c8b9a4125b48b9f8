//! Limits how much of a node one principal may use.
//!
//! A role may limit requests and bytes per second. Each principal also gets only a share of each
//! bounded queue, so that it is rejected before other principals get `busy`. Likewise, all
//! principals of a role together leave a part to other roles.
//!
//! A principal's renewals have a second quota, so that its own bulk work cannot cost it a lease.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use api::auth::Limit;
use api::limits::{
    CERTIFICATES_MAX, ETCD_SNAPSHOTS_MAX, QUEUE_BYTES_MAX, QUEUE_PERCENT_DEFAULT, SCANS_MAX,
    TOKENS_MAX,
};
use api::service::{ErrorCode, Tenant};
use axum::http::StatusCode;
use parking_lot::Mutex;
use runtime::budget::MemoryBudget;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::pool::Pool;
use super::principal::{Names, Principal};
use super::rate::RateLimiter;
use crate::http::error::HttpError;
use crate::options::{GRPC_STREAMS_MAX, Options};

/// The allowed burst, as time at the full rate.
const BURST: Duration = Duration::from_secs(1);

/// The share of all principals of one role together, unless each of them has a larger one.
const ROLE_PERCENT: u64 = 80;

/// Above this many quotas, the unused ones are evicted: their principals may no longer exist.
const QUOTAS_MAX: usize = 2 * (TOKENS_MAX + CERTIFICATES_MAX);

/// The quotas of all principals, and the node's limits that they are shares of.
#[derive(Debug)]
pub(crate) struct Quotas {
    /// Held for a lookup only.
    requests: Mutex<QuotaTable>,
    /// Like `requests`, for lease renewals.
    renewals: Mutex<QuotaTable>,
    options: Options,
}

#[derive(Debug, Default)]
struct QuotaTable {
    principals: HashMap<Names, Arc<Quota>>,
    /// Only the shares of these are used.
    roles: HashMap<String, Arc<Quota>>,
}

/// The rate limiters and queue shares of one principal.
#[derive(Debug)]
pub(crate) struct Quota {
    /// The role's limits when the quota was created.
    limits: BTreeMap<Limit, u64>,
    /// Held for an addition only.
    limiters: Mutex<BTreeMap<Limit, RateLimiter>>,
    /// The shares of its role, which its own are a part of.
    role: Option<Arc<Quota>>,
    pub(crate) tenant: Tenant,
    requests: Share,
    pub(crate) scans: Share,
    pub(crate) streams: Share,
    pub(crate) watches: Share,
    /// The share of etcd's streams of watches or renewals.
    pub(crate) watch_streams: Share,
    /// The share of the [rationed](Options::connections_rationed) connections.
    pub(crate) connections: Share,
    pub(crate) snapshots: Share,
    /// The share of the bytes that are queued for a group's log.
    pub(crate) writes: Share,
    pub(crate) bodies: MemoryBudget,
    pub(crate) responses: MemoryBudget,
}

/// A principal's share of one queue.
#[derive(Debug)]
pub(crate) struct Share {
    of: &'static str,
    size: usize,
    free: Arc<Semaphore>,
}

/// A part of a principal's share and of its role's, which is returned on drop.
#[derive(Debug)]
pub(crate) struct SharePermit {
    _own: OwnedSemaphorePermit,
    _role: Option<OwnedSemaphorePermit>,
}

/// One request's use of its principal's quota, including a permit from the share of requests. The
/// default is unlimited, for public routes and while auth is disabled.
#[derive(Debug, Default)]
pub(crate) struct Allowance(Option<(Arc<Quota>, SharePermit)>);

impl Allowance {
    /// Counts a request against the quota, or rejects it.
    pub(crate) fn begin(quota: Arc<Quota>) -> Result<Self, HttpError> {
        let permit = quota.take(|quota| &quota.requests, 1)?;
        quota.count_request()?;
        Ok(Self(Some((quota, permit))))
    }

    pub(crate) fn quota(&self) -> Option<&Arc<Quota>> {
        self.0.as_ref().map(|(quota, _)| quota)
    }

    /// Takes `units` of one of the quota's shares, until the permit is dropped.
    pub(crate) fn take(
        &self,
        share: fn(&Quota) -> &Share,
        units: usize,
    ) -> Result<Option<SharePermit>, HttpError> {
        self.quota().map(|quota| quota.take(share, units)).transpose()
    }

    /// Charges bytes of keys and values. Later requests pay the debt, so no request is too large.
    pub(crate) fn spend(&self, bytes: usize) {
        if let Some(quota) = self.quota() {
            quota.spend(bytes);
        }
    }
}

impl Quotas {
    pub(crate) fn new(options: &Options) -> Self {
        Self { requests: Mutex::default(), renewals: Mutex::default(), options: options.clone() }
    }

    /// Returns the principal's quota, which is reset when the role's limits change.
    pub(crate) fn for_principal(&self, principal: &Principal, pool: Pool) -> Arc<Quota> {
        let table = if pool == Pool::Renewals { &self.renewals } else { &self.requests };
        let QuotaTable { principals, roles } = &mut *table.lock();
        let limits = &principal.role.limits;
        let is_current = |quota: &&Arc<Quota>| quota.limits == *limits;
        if let Some(quota) = principals.get(&principal.names).filter(is_current) {
            return Arc::clone(quota);
        }
        if principals.len() >= QUOTAS_MAX {
            principals.retain(|_, quota| Arc::strong_count(quota) > 1);
            roles.retain(|_, quota| Arc::strong_count(quota) > 1);
        }
        let percent = *limits.get(&Limit::QueuePercent).unwrap_or(&QUEUE_PERCENT_DEFAULT);
        let name = principal.role_name();
        if roles.get(name).filter(is_current).is_none() {
            let role = Quota::new(self, principal, percent.max(ROLE_PERCENT), None);
            roles.insert(name.to_owned(), Arc::new(role));
        }
        let role = roles.get(name).filter(|_| pool != Pool::Operator).cloned();
        let quota = Arc::new(Quota::new(self, principal, percent, role));
        principals.insert(principal.names.clone(), Arc::clone(&quota));
        quota
    }
}

impl Quota {
    fn new(node: &Quotas, principal: &Principal, percent: u64, role: Option<Arc<Self>>) -> Self {
        let limits = principal.role.limits.clone();
        let bodies = role.as_ref().map_or(&node.options.memory.requests, |role| &role.bodies);
        let responses =
            role.as_ref().map_or(&node.options.memory.responses, |role| &role.responses);

        let part = |whole: usize| match usize::try_from(percent) {
            Ok(percent @ ..100) => whole.saturating_mul(percent).div_ceil(100),
            // At 100 percent, the queue's own limit applies.
            _ => usize::MAX,
        };
        let part = |whole| part(whole).min(Semaphore::MAX_PERMITS);
        let share = |of, whole| Share::new(of, part(whole));
        // With the quota of its renewals, a role gets half of them.
        let connections = match percent {
            ..100 => node.options.connections_rationed().div_ceil(4),
            _ => Semaphore::MAX_PERMITS,
        };
        // Every share must fit the largest body or page.
        let memory = |parent: &MemoryBudget, whole: &MemoryBudget| {
            parent.share(part(whole.capacity()).max(2 * node.options.body_bytes_max()))
        };

        let rates = limits.iter().filter(|(limit, _)| **limit != Limit::QueuePercent);
        let limiters = rates.map(|(limit, rate)| (*limit, RateLimiter::new(*rate, Instant::now())));
        Self {
            limiters: Mutex::new(limiters.collect()),
            requests: share("requests", node.options.requests_max),
            scans: share("scans", SCANS_MAX),
            streams: share("streams", GRPC_STREAMS_MAX),
            watches: share("watches", node.options.watches_max),
            watch_streams: share("streams", node.options.watches_max),
            connections: Share::new("connections", connections),
            snapshots: share("etcd snapshots", ETCD_SNAPSHOTS_MAX),
            writes: share("waiting writes", QUEUE_BYTES_MAX),
            bodies: memory(bodies, &node.options.memory.requests),
            responses: memory(responses, &node.options.memory.responses),
            tenant: Tenant::role(principal.role_name(), percent),
            role,
            limits,
        }
    }

    fn take(&self, share: fn(&Self) -> &Share, units: usize) -> Result<SharePermit, HttpError> {
        let own = share(self).take(units)?;
        let role = self.role.as_ref().map(|role| share(role).take(units)).transpose()?;
        Ok(SharePermit { _own: own, _role: role })
    }

    /// Charges bytes of keys and values to the byte rate.
    pub(crate) fn spend(&self, bytes: usize) {
        charge(&mut self.limiters.lock(), Limit::BytesPerSecond, bytes as u64);
    }

    /// Counts a request, or rejects it if the principal is over a rate limit.
    fn count_request(&self) -> Result<(), HttpError> {
        let mut limiters = self.limiters.lock();
        let worst =
            limiters.iter().map(|(limit, limiter)| (limiter.debt(Instant::now()), limit)).max();
        if let Some((debt, limit)) = worst
            && let Some(wait) = debt.checked_sub(BURST)
        {
            let retry_after_ms = u64::try_from(wait.as_millis() + 1).unwrap_or(u64::MAX);
            let error =
                slow_down(ErrorCode::RateLimited, format!("this client is over its {limit}"));
            return Err(HttpError { retry_after_ms, ..error });
        }
        charge(&mut limiters, Limit::RequestsPerSecond, 1);
        Ok(())
    }
}

fn charge(limiters: &mut BTreeMap<Limit, RateLimiter>, limit: Limit, units: u64) {
    if let Some(limiter) = limiters.get_mut(&limit) {
        limiter.charge(units, Instant::now());
    }
}

impl Share {
    fn new(of: &'static str, size: usize) -> Self {
        Self { of, size, free: Semaphore::new(size).into() }
    }

    /// Takes `units` of the share, or the whole share if that is smaller.
    fn take(&self, units: usize) -> Result<OwnedSemaphorePermit, HttpError> {
        let units = u32::try_from(units.min(self.size)).unwrap_or(u32::MAX);
        Arc::clone(&self.free).try_acquire_many_owned(units).map_err(|_| {
            slow_down(
                ErrorCode::OverShare,
                format!("this client has used up its share of the {}", self.of),
            )
        })
    }
}

fn slow_down(code: ErrorCode, why: String) -> HttpError {
    let text = format!("{why}; back off, or have an administrator change its role's limits");
    HttpError { retryable: true, ..HttpError::new(StatusCode::TOO_MANY_REQUESTS, code, text) }
}
