//! Implements the service `Lease`, whose TTLs are in seconds.

use std::sync::Arc;

use api::limits::LEASE_TTL_MS;
use api::service::{ErrorCode, Grant};
use api::wire::etcd as wire;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use tonic::Code;

use super::error::Error;
use super::session::{Session, Store};
use super::{backoff, keys, leader};
use crate::activity::Trace;
use crate::auth::Need;
use crate::call::Access;
use crate::guard::Guard;
use crate::http::error::HttpError;
use crate::metrics::requests::OK;

/// The most renewals of one stream that run at once. They share log entries.
const RENEWALS_MAX: usize = 256;

pub(super) async fn grant(
    session: &Arc<Session>,
    request: wire::LeaseGrantRequest,
) -> Result<wire::LeaseGrantResponse, Error> {
    let ttl_ms = u64::try_from(request.ttl).unwrap_or(0).saturating_mul(1_000);
    if ttl_ms > *LEASE_TTL_MS.end() {
        return Err(Error::new(Code::OutOfRange, "etcdserver: too large lease TTL"));
    }

    let id = keys::lease(request.id);
    let ttl_ms = ttl_ms.max(*LEASE_TTL_MS.start());
    let granted = session.run(Access::Write, |session, call, name| async move {
        session.guard.grant_lease(call, name, Grant { id, ttl_ms, owner: String::new() }).await
    });
    let granted = granted.await?;

    Ok(wire::LeaseGrantResponse {
        header: session.store.header(granted.revision),
        id: keys::lease_number(granted.id),
        ttl: seconds(granted.ttl_ms),
        error: String::new(),
    })
}

pub(super) async fn revoke(
    session: &Arc<Session>,
    request: wire::LeaseRevokeRequest,
) -> Result<wire::LeaseRevokeResponse, Error> {
    let id = keys::lease(request.id).ok_or_else(Error::no_such_lease)?;
    let revoked = session.run(Access::Write, |session, call, name| async move {
        session.guard.revoke_lease(call, name, id).await
    });
    Ok(wire::LeaseRevokeResponse { header: session.store.header(revoked.await?.revision) })
}

pub(super) async fn time_to_live(
    session: &Arc<Session>,
    wire::LeaseTimeToLiveRequest { id, keys }: wire::LeaseTimeToLiveRequest,
) -> Result<wire::LeaseTimeToLiveResponse, Error> {
    let header = session.store.header(session.revision().await?);
    let missing = wire::LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() };
    let Some(lease) = keys::lease(id) else { return Ok(missing) };
    let found = session.run(Access::Read, |session, call, name| async move {
        existing(session.guard.lease(call, name, lease, keys).await)
    });
    let Some(lease) = found.await? else { return Ok(missing) };
    let ttl = seconds(lease.remaining_ms);
    let granted_ttl = seconds(lease.ttl_ms);
    Ok(wire::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys: lease.keys })
}

/// Lists the leases, the earliest expiry first.
pub(super) async fn list(session: &Arc<Session>) -> Result<wire::LeaseLeasesResponse, Error> {
    let header = session.store.header(session.revision().await?);
    let listed = session.run(Access::Read, |session, call, name| async move {
        session.guard.list_leases(call, name).await
    });
    let mut leases = listed.await?;
    leases.sort_by_key(|lease| (lease.remaining_ms, lease.renewal));
    let ids = leases.into_iter().map(|lease| keys::lease_number(lease.id));
    Ok(wire::LeaseLeasesResponse {
        header,
        leases: ids.map(|id| wire::LeaseStatus { id }).collect(),
    })
}

/// Renews the leases that a stream names, and responds in order.
///
/// It ends with its credentials. Its leases then last for the rest of their TTL.
pub(super) fn keep_alive(
    store: Arc<Store>,
    guard: &Guard,
    requests: BoxStream<'static, Result<wire::LeaseKeepAliveRequest, Error>>,
) -> Result<BoxStream<'static, Result<wire::LeaseKeepAliveResponse, Error>>, Error> {
    let permit = guard.admit_stream()?;

    let draining = store.state.draining.clone();
    let revocation = permit.revocation.clone();
    let ended = async move {
        tokio::select! {
            () = draining.cancelled() => Error::stopping(),
            error = revocation.wait() => error.into(),
        }
    };
    let ended = ended.shared();

    let requests = requests.take_until(ended.clone());
    let supervised = Arc::clone(&store);
    let renewals = requests.map_ok(move |request: wire::LeaseKeepAliveRequest| {
        let _held = &permit;
        let store = Arc::clone(&store);
        backoff::retry(backoff::is_limit, move || spawn_renewal(Arc::clone(&store), request.id))
    });

    let stopped = stream::once(async move { stream::iter(ended.peek().cloned().map(Err)) });
    let responses = renewals.try_buffered(RENEWALS_MAX).chain(stopped.flatten());
    Ok(leader::supervise(supervised, responses.boxed()))
}

/// The stream is polled only while its client reads, so a renewal needs its own task.
async fn spawn_renewal(store: Arc<Store>, id: i64) -> Result<wire::LeaseKeepAliveResponse, Error> {
    let calls = store.state.calls.clone();
    let renewal = calls.spawn(async move {
        let mut timer = store.state.etcd_requests.begin();
        timer.set_op("lease");
        let trace = Trace::begin(&store.state.activity, "etcd");
        let response = renew(&store, id, &trace).await;
        store.state.record(timer, &trace, response.as_ref().map(|_| OK).map_err(Error::cause));
        response
    });
    renewal.await.unwrap_or_else(|_| Err(Error::stopping()))
}

/// Renews one lease. A lease that does not exist has the TTL 0.
async fn renew(
    store: &Arc<Store>,
    id: i64,
    trace: &Arc<Trace>,
) -> Result<wire::LeaseKeepAliveResponse, Error> {
    let session = store.admit(Need::Renewal, trace)?;
    let renewed = session.run(Access::Write, |session, call, name| async move {
        let Some(lease) = keys::lease(id) else { return Ok(None) };
        existing(session.guard.renew_lease(call, name, lease).await)
    });
    let (revision, ttl) = match renewed.await? {
        Some(renewed) => (renewed.revision, seconds(renewed.ttl_ms)),
        None => (session.revision().await?, 0),
    };
    Ok(wire::LeaseKeepAliveResponse { header: store.header(revision), id, ttl })
}

fn existing<T>(result: Result<T, HttpError>) -> Result<Option<T>, HttpError> {
    match result {
        Err(error) if error.code == ErrorCode::NoSuchLease => Ok(None),
        result => result.map(Some),
    }
}

/// Rounds down, so that a client never counts on more time than it has.
fn seconds(ms: u64) -> i64 {
    (ms / 1_000).cast_signed()
}
