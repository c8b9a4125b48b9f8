//! Implements the services `Election` and `Lock`. A lock is an election without a value.

use std::future::ready;
use std::sync::Arc;

use api::limits::KEY_BYTES_MAX;
use api::service::{Candidate, Leader, LockName, Ticket};
use api::txn::InvalidTxn;
use api::wire::etcd as wire;
use api::wire::etcd::compare::{CompareTarget, TargetUnion};
use api::wire::etcd::request_op::Request as Op;
use api::wire::etcd_election::election_server::Election;
use api::wire::etcd_election::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use api::wire::etcd_lock::lock_server::Lock;
use api::wire::etcd_lock::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Request, Response, Status};

use super::error::{EMPTY_KEY, Error, LEASE_NOT_FOUND};
use super::services::WaitingCall;
use super::session::{Session, Store};
use super::{keys, lease, txn};
use crate::call::Access;
use crate::grpc::call::GrpcResult;

/// The TTL of the lease that a request without one gets.
const DEFAULT_TTL_SECONDS: i64 = 60;

const NOT_LEADER: &str = "election: not leader";

#[tonic::async_trait]
impl Lock for WaitingCall {
    async fn lock(&self, request: Request<LockRequest>) -> GrpcResult<LockResponse> {
        let LockRequest { name, lease } = request.into_inner();
        let session = self.take_session();
        let candidate = candidate(&session, name, lease).await?;
        let ticket = acquire(session, candidate, self.deadline).await?;
        let ticket = ticket.ok_or_else(|| failed("mutex: session is expired"))?;
        let header = self.store.header(ticket.revision);
        Ok(Response::new(LockResponse { header, key: ticket.key }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> GrpcResult<UnlockResponse> {
        let deleted = txn::delete(&self.take_session(), delete(request.into_inner().key)).await?;
        Ok(Response::new(UnlockResponse { header: deleted.header }))
    }
}

#[tonic::async_trait]
impl Election for WaitingCall {
    type ObserveStream = BoxStream<'static, Result<LeaderResponse, Status>>;

    async fn campaign(&self, request: Request<CampaignRequest>) -> GrpcResult<CampaignResponse> {
        let CampaignRequest { name, lease, value } = request.into_inner();
        if value.len() > self.store.state.options.etcd_bytes_max() {
            return Err(Error::too_large().into());
        }
        let session = self.take_session();
        let candidate = Candidate { value: Some(value), ..candidate(&session, name, lease).await? };
        let lease = keys::lease_number(candidate.lease);
        let ticket =
            acquire(session, candidate, self.deadline).await?.ok_or_else(|| failed(NOT_LEADER))?;
        let rev = ticket.created.cast_signed();
        let leader = Some(LeaderKey { name: ticket.lock.name, key: ticket.key, rev, lease });
        Ok(Response::new(CampaignResponse { header: self.store.header(ticket.revision), leader }))
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> GrpcResult<ProclaimResponse> {
        let ProclaimRequest { leader, value } = request.into_inner();
        let leader = required(leader)?;
        let put = wire::PutRequest {
            key: leader.key.clone(),
            value,
            lease: leader.lease,
            // A leader's key without a lease would never expire.
            ignore_lease: leader.lease == 0,
            ..Default::default()
        };

        let done = txn::txn(&self.take_session(), if_leading(leader, Op::RequestPut(put))).await?;
        if !done.succeeded {
            return Err(failed(NOT_LEADER).into());
        }
        Ok(Response::new(ProclaimResponse { header: done.header }))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> GrpcResult<ResignResponse> {
        let leader = required(request.into_inner().leader)?;
        let op = Op::RequestDeleteRange(delete(leader.key.clone()));
        let done = txn::txn(&self.take_session(), if_leading(leader, op)).await?;
        Ok(Response::new(ResignResponse { header: done.header }))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> GrpcResult<LeaderResponse> {
        let lock = lock_name(&self.store, request.into_inner().name)?;
        let session = self.take_session();
        let leader = session.run(Access::Read, |session, call, _| async move {
            session.guard.election_leader(call, lock).await
        });
        let response = leader_response(&self.store, leader.await?);
        Ok(Response::new(response.ok_or_else(|| failed("election: no leader"))?))
    }

    async fn observe(&self, request: Request<LeaderRequest>) -> GrpcResult<Self::ObserveStream> {
        let responses = observe(&self.take_session(), request.into_inner()).await?;
        Ok(Response::new(responses.err_into().boxed()))
    }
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
