//! Implements the services `rdb.v1.Lease` and `rdb.v1.Lock`.

use api::query;
use api::row::{LeaseId, Lifetime};
use api::service::{Grant, Granted, Holder, LockLease, LockName, LockRequest, LockState};
use api::wire::kv;
use api::wire::kv::lease_server::Lease;
use api::wire::kv::lock_server::Lock;
use bytes::Bytes;
use futures::TryStreamExt;
use tonic::Request;

use crate::grpc::call::{GrpcCall, GrpcResult};
use crate::grpc::fields::{self, ack, collection};
use crate::grpc::watch::Messages;
use crate::http::error::HttpError;

#[tonic::async_trait]
impl Lease for GrpcCall {
    async fn grant(
        &self,
        request: Request<kv::GrantLeaseRequest>,
    ) -> GrpcResult<kv::LeaseResponse> {
        self.change("lease", request, |guard, call, message| async move {
            let name = collection(message.collection)?;
            guard.grant_lease(call, name, new_lease(message.ttl_ms)).await.map(granted)
        })
        .await
    }

    async fn renew(&self, request: Request<kv::LeaseRequest>) -> GrpcResult<kv::LeaseResponse> {
        self.change("lease", request, |guard, call, message| async move {
            let (name, id) = named(message)?;
            guard.renew_lease(call, name, id).await.map(granted)
        })
        .await
    }

    async fn revoke(&self, request: Request<kv::LeaseRequest>) -> GrpcResult<kv::Ack> {
        self.change("lease", request, |guard, call, message| async move {
            let (name, id) = named(message)?;
            guard.revoke_lease(call, name, id).await.map(ack)
        })
        .await
    }

    async fn get(&self, request: Request<kv::LeaseRequest>) -> GrpcResult<kv::LeaseInfo> {
        self.read("lease", request, |guard, call, message| async move {
            let (name, id) = named(message)?;
            guard.lease(call, name, id, true).await.map(info)
        })
        .await
    }

    async fn list(
        &self,
        request: Request<kv::ListLeasesRequest>,
    ) -> GrpcResult<kv::ListLeasesResponse> {
        self.read("lease", request, |guard, call, message| async move {
            let leases = guard.list_leases(call, collection(message.collection)?).await?;
            Ok(kv::ListLeasesResponse { leases: leases.into_iter().map(info).collect() })
        })
        .await
    }
}

#[tonic::async_trait]
impl Lock for GrpcCall {
    type ObserveStream = Messages<kv::HolderResponse>;

    async fn lock(&self, request: Request<kv::LockRequest>) -> GrpcResult<kv::LockResponse> {
        self.change("lock", request, |guard, call, message| async move {
            let request = lock_request(message)?;
            let LockState { lease, ttl_ms, key, token, replay } = guard.lock(call, request).await?;
            Ok(kv::LockResponse { lease: lease.get(), ttl_ms, key, token, replay })
        })
        .await
    }

    async fn unlock(&self, request: Request<kv::UnlockRequest>) -> GrpcResult<kv::Ack> {
        self.change("lock", request, |guard, call, message| async move {
            let lock = lock_name(message.collection, message.name)?;
            guard.unlock(call, lock, fields::lease(message.lease)?).await.map(ack)
        })
        .await
    }

    async fn holder(&self, request: Request<kv::HolderRequest>) -> GrpcResult<kv::HolderResponse> {
        self.read("lock", request, |guard, call, message| async move {
            guard.lock_holder(call, lock_name(message.collection, message.name)?).await.map(held_by)
        })
        .await
    }

    async fn observe(
        &self,
        request: Request<kv::HolderRequest>,
    ) -> GrpcResult<Self::ObserveStream> {
        self.follow("lock", request, |guard, call, message| async move {
            let lock = lock_name(message.collection, message.name)?;
            Ok(guard.observe_lock(call, lock).await?.map_ok(held_by))
        })
        .await
    }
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
    Ok(LockName {
        collection: fields::collection(collection)?,
        name: Bytes::copy_from_slice(&name),
    })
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
