//! Implements the services `rdb.v1.Lease` and `rdb.v1.Lock`.

use std::sync::Arc;

use api::query;
use api::row::{LeaseId, Lifetime};
use api::service::{Call, Grant, Granted, Holder, LockLease, LockName, LockRequest, LockState};
use api::wire::kv;
use bytes::Bytes;
use futures::TryStreamExt;
use tonic::Request;

use crate::grpc::fields::{self, ack, collection};
use crate::grpc::watch::Messages;
use crate::grpc::{Calls, GrpcResult};
use crate::guard::Guard;
use crate::http::error::HttpError;

pub(super) async fn grant(
    guard: Arc<Guard>,
    call: Call,
    message: kv::GrantLeaseRequest,
) -> Result<kv::LeaseResponse, HttpError> {
    let name = collection(message.collection)?;
    guard.grant_lease(call, name, new_lease(message.ttl_ms)).await.map(granted)
}

pub(super) async fn renew(
    guard: Arc<Guard>,
    call: Call,
    message: kv::LeaseRequest,
) -> Result<kv::LeaseResponse, HttpError> {
    let (name, id) = named(message)?;
    guard.renew_lease(call, name, id).await.map(granted)
}

pub(super) async fn revoke(
    guard: Arc<Guard>,
    call: Call,
    message: kv::LeaseRequest,
) -> Result<kv::Ack, HttpError> {
    let (name, id) = named(message)?;
    guard.revoke_lease(call, name, id).await.map(ack)
}

pub(super) async fn get(
    guard: Arc<Guard>,
    call: Call,
    message: kv::LeaseRequest,
) -> Result<kv::LeaseInfo, HttpError> {
    let (name, id) = named(message)?;
    guard.lease(call, name, id, true).await.map(info)
}

pub(super) async fn list(
    guard: Arc<Guard>,
    call: Call,
    message: kv::ListLeasesRequest,
) -> Result<kv::ListLeasesResponse, HttpError> {
    let leases = guard.list_leases(call, collection(message.collection)?).await?;
    Ok(kv::ListLeasesResponse { leases: leases.into_iter().map(info).collect() })
}

pub(super) async fn lock(
    guard: Arc<Guard>,
    call: Call,
    message: kv::LockRequest,
) -> Result<kv::LockResponse, HttpError> {
    let request = lock_request(message)?;
    let LockState { lease, ttl_ms, key, token } = guard.lock(call, request).await?;
    Ok(kv::LockResponse { lease: lease.get(), ttl_ms, key, token })
}

pub(super) async fn unlock(
    guard: Arc<Guard>,
    call: Call,
    message: kv::UnlockRequest,
) -> Result<kv::Ack, HttpError> {
    let lock = lock_name(message.collection, message.name)?;
    guard.unlock(call, lock, fields::lease(message.lease)?).await.map(ack)
}

pub(super) async fn holder(
    guard: Arc<Guard>,
    call: Call,
    message: kv::HolderRequest,
) -> Result<kv::HolderResponse, HttpError> {
    guard.lock_holder(call, lock_name(message.collection, message.name)?).await.map(held_by)
}

pub(super) async fn observe(
    calls: &Calls,
    request: Request<kv::HolderRequest>,
) -> GrpcResult<Messages<kv::HolderResponse>> {
    let open = |guard: Arc<Guard>, call, message: kv::HolderRequest| async move {
        let lock = lock_name(message.collection, message.name)?;
        Ok(guard.observe_lock(call, lock).await?.map_ok(held_by))
    };
    calls.follow("lock", request, open).await
}

fn named(message: kv::LeaseRequest) -> Result<(String, LeaseId), HttpError> {
    Ok((collection(message.collection)?, fields::lease(message.lease)?))
}

/// Builds a request for a new lease. The guard validates the TTL, and sets the owner.
fn new_lease(ttl_ms: u64) -> Grant {
    Grant { id: None, ttl_ms, owner: String::new() }
}

fn granted(Granted { id, ttl_ms, replay, .. }: Granted) -> kv::LeaseResponse {
    kv::LeaseResponse { lease: id.get(), ttl_ms, replay }
}

fn info(lease: query::Lease) -> kv::LeaseInfo {
    let query::Lease { id, ttl_ms, remaining_ms, rows, keys, .. } = lease;
    kv::LeaseInfo { lease: id.get(), ttl_ms, remaining_ms, rows, keys }
}

fn lock_name(collection: String, name: Bytes) -> Result<LockName, HttpError> {
    Ok(LockName { collection: fields::collection(collection)?, name })
}

fn lock_request(message: kv::LockRequest) -> Result<LockRequest, HttpError> {
    let kv::LockRequest { collection, name, ttl_ms, lease, value, wait } = message;
    let lease = match fields::lifetime(ttl_ms, lease)? {
        Lifetime::Ttl(ttl_ms) => LockLease::New(new_lease(ttl_ms)),
        Lifetime::Lease(id) => LockLease::Existing(id),
        Lifetime::Forever => {
            return Err(HttpError::bad_request("a lock needs a lease: give ttl_ms or lease"));
        }
    };
    Ok(LockRequest { lock: lock_name(collection, name)?, lease, value, wait })
}

fn held_by(holder: Option<Holder>) -> kv::HolderResponse {
    let holder = holder.map(|Holder { key, lease, value, token }| kv::LockHolder {
        key,
        value,
        lease: lease.map(LeaseId::get),
        token,
    });
    kv::HolderResponse { holder }
}
