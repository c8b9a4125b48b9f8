//! Implements the services `Election` and `Lock`. A lock is an election without a value.

use std::future::ready;
use std::sync::Arc;

use api::limits::KEY_BYTES_MAX;
use api::service::{Candidate, Leader, LockName, Ticket};
use api::txn::InvalidTxn;
use api::wire::etcd as wire;
use api::wire::etcd::compare::{CompareTarget, TargetUnion};
use api::wire::etcd::request_op::Request as Op;
use api::wire::etcd_election::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use api::wire::etcd_lock::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use super::error::{EMPTY_KEY, Error, LEASE_NOT_FOUND};
use super::session::{Session, Store};
use super::{keys, lease, txn};
use crate::call::Access;

/// The TTL of the lease that a request without one gets.
const DEFAULT_TTL_SECONDS: i64 = 60;

const NOT_LEADER: &str = "election: not leader";

pub(super) async fn lock(
    session: Arc<Session>,
    LockRequest { name, lease }: LockRequest,
    deadline: Option<Instant>,
) -> Result<LockResponse, Error> {
    let store = Arc::clone(&session.store);
    let candidate = candidate(&session, name, lease).await?;
    let ticket = acquire(session, candidate, deadline).await?;
    let ticket = ticket.ok_or_else(|| failed("mutex: session is expired"))?;
    Ok(LockResponse { header: store.header(ticket.revision), key: ticket.key })
}

pub(super) async fn unlock(
    session: &Arc<Session>,
    request: UnlockRequest,
) -> Result<UnlockResponse, Error> {
    let deleted = txn::delete(session, delete(request.key)).await?;
    Ok(UnlockResponse { header: deleted.header })
}

pub(super) async fn campaign(
    session: Arc<Session>,
    CampaignRequest { name, lease, value }: CampaignRequest,
    deadline: Option<Instant>,
) -> Result<CampaignResponse, Error> {
    let store = Arc::clone(&session.store);
    if value.len() > store.state.options.etcd_bytes_max() {
        return Err(Error::too_large());
    }

    let candidate = Candidate { value: Some(value), ..candidate(&session, name, lease).await? };
    let lease = keys::lease_number(candidate.lease);
    let ticket = acquire(session, candidate, deadline).await?.ok_or_else(|| failed(NOT_LEADER))?;
    let rev = ticket.created.cast_signed();
    let leader = Some(LeaderKey { name: ticket.lock.name, key: ticket.key, rev, lease });
    Ok(CampaignResponse { header: store.header(ticket.revision), leader })
}

pub(super) async fn proclaim(
    session: &Arc<Session>,
    ProclaimRequest { leader, value }: ProclaimRequest,
) -> Result<ProclaimResponse, Error> {
    let leader = required(leader)?;
    let put = wire::PutRequest {
        key: leader.key.clone(),
        value,
        lease: leader.lease,
        // A leader's key without a lease would never expire.
        ignore_lease: leader.lease == 0,
        ..Default::default()
    };

    let done = txn::txn(session, if_leading(leader, Op::RequestPut(put))).await?;
    if !done.succeeded {
        return Err(failed(NOT_LEADER));
    }
    Ok(ProclaimResponse { header: done.header })
}

pub(super) async fn resign(
    session: &Arc<Session>,
    request: ResignRequest,
) -> Result<ResignResponse, Error> {
    let leader = required(request.leader)?;
    let op = Op::RequestDeleteRange(delete(leader.key.clone()));
    let done = txn::txn(session, if_leading(leader, op)).await?;
    Ok(ResignResponse { header: done.header })
}

pub(super) async fn leader(
    session: &Arc<Session>,
    request: LeaderRequest,
) -> Result<LeaderResponse, Error> {
    let lock = lock_name(&session.store, request.name)?;
    let leader = session.run(Access::Read, |session, call, _| async move {
        session.guard.election_leader(call, lock).await
    });
    leader_response(&session.store, leader.await?).ok_or_else(|| failed("election: no leader"))
}

/// Streams each value of each leader. The stream counts as a watch.
pub(super) async fn observe(
    session: &Arc<Session>,
    request: LeaderRequest,
) -> Result<BoxStream<'static, Result<LeaderResponse, Error>>, Error> {
    let store = Arc::clone(&session.store);
    let lock = lock_name(&store, request.name)?;
    let permit = store.state.admit_watch(session.guard.pool)?;
    let leaders = session.run_creating(Access::Read, move |session, call, _| {
        let lock = lock.clone();
        async move { session.guard.observe_election(call, lock).await }
    });
    let mut last_revision = None;
    let responses = leaders.await?.err_into().try_filter_map(move |leader| {
        let _held = &permit;
        let is_new = last_revision.replace(leader.revision) != Some(leader.revision);
        ready(Ok(leader_response(&store, leader).filter(|_| is_new)))
    });
    Ok(responses.boxed())
}

/// Builds a candidate without a value. If `lease` is 0, this grants one.
async fn candidate(
    session: &Arc<Session>,
    name: Bytes,
    mut lease: i64,
) -> Result<Candidate, Error> {
    let lock = lock_name(&session.store, name)?;
    if lease == 0 {
        let grant = wire::LeaseGrantRequest { ttl: DEFAULT_TTL_SECONDS, id: 0 };
        lease = lease::grant(session, grant).await?.id;
    }
    // Go formats a negative number with a sign, also in hex.
    let suffix = format!("{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
    let key = Bytes::from([&lock.prefix()[..], suffix.as_bytes()].concat());
    if key.len() > KEY_BYTES_MAX {
        return Err(InvalidTxn::Key.into());
    }
    let lease = keys::lease(lease).ok_or_else(Error::no_such_lease)?;
    Ok(Candidate { lock, key, lease, value: None })
}

/// Joins the queue, ends the session, and waits. Returns `None` if the candidate's key was deleted.
async fn acquire(
    session: Arc<Session>,
    candidate: Candidate,
    deadline: Option<Instant>,
) -> Result<Option<Ticket>, Error> {
    let waiter = session
        .run(Access::Write, |session, call, _| async move {
            session.guard.enqueue(call, candidate).await
        })
        .await?;
    drop(session);
    let Some(deadline) = deadline else { return Ok(waiter.turn().await?) };
    let expired = |_| Error::new(Code::DeadlineExceeded, "context deadline exceeded");
    Ok(timeout_at(deadline, waiter.turn()).await.map_err(expired)??)
}

/// Copies the name, which would otherwise keep its whole request in memory during a wait.
fn lock_name(store: &Store, name: Bytes) -> Result<LockName, Error> {
    if name.len() >= KEY_BYTES_MAX {
        return Err(InvalidTxn::Key.into());
    }
    Ok(LockName { collection: store.name.clone(), name: Bytes::copy_from_slice(&name) })
}

fn leader_response(store: &Store, leader: Leader) -> Option<LeaderResponse> {
    let kv = Some(leader.row?.into());
    Some(LeaderResponse { header: store.header(leader.revision), kv })
}

/// Builds a transaction that runs `op` unless the leader's key was deleted since its campaign.
fn if_leading(leader: LeaderKey, op: Op) -> wire::TxnRequest {
    let compare = wire::Compare {
        key: leader.key,
        target: CompareTarget::Create.into(),
        target_union: Some(TargetUnion::CreateRevision(leader.rev)),
        ..Default::default()
    };
    let success = vec![wire::RequestOp { request: Some(op) }];
    wire::TxnRequest { compare: vec![compare], success, failure: Vec::new() }
}

fn delete(key: Bytes) -> wire::DeleteRangeRequest {
    wire::DeleteRangeRequest { key, ..Default::default() }
}

fn required(leader: Option<LeaderKey>) -> Result<LeaderKey, Error> {
    leader.ok_or_else(|| failed(r#""leader" field must be provided"#))
}

/// Drops the code of an error that the request caused, as etcd does. Other errors keep theirs, so
/// that clients know to retry or to log in again.
pub(super) fn recode(error: Error) -> Error {
    let (_, text) = error.status();
    match [EMPTY_KEY, LEASE_NOT_FOUND].into_iter().find(|known| *known == text) {
        Some(text) => error.reworded(Code::Unknown, text),
        None => error,
    }
}

/// etcd gives the errors of these services no code.
fn failed(text: &'static str) -> Error {
    Error::new(Code::Unknown, text)
}
