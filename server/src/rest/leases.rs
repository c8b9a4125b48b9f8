//! Serves `/v1/leases`.

use std::borrow::Cow;

use api::query::Lease;
use api::row::LeaseId;
use api::service::{Grant, Granted};
use axum::http::StatusCode;
use serde::Serialize;

use super::collections::done;
use super::fields::Encoding;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::request::Request;

/// A lease that was granted or renewed.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct GrantedLease {
    /// The lease's id: 16 hex digits.
    lease: String,
    /// How long the lease lasts after each renewal.
    ttl_ms: u64,
}

/// A lease, without its keys.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ListedLease {
    #[serde(flatten)]
    granted: GrantedLease,
    /// An estimate of the time left. The lease may last longer, for example after a restart.
    remaining_ms: u64,
    /// The number of rows that are bound to the lease.
    rows: u64,
}

/// The leases of a collection that the principal may use.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LeaseList {
    /// The leases, in the order of their ids.
    leases: Vec<ListedLease>,
}

/// A lease with its keys.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LeaseInfo<'l> {
    #[serde(flatten)]
    lease: ListedLease,
    /// The keys of its rows that the principal may read.
    keys: Vec<Cow<'l, str>>,
    encoding: Encoding,
}

/// Handles `POST /v1/leases/C`.
pub(crate) async fn grant(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.reject_body().await?;
    let collection = request.collection()?;
    let ttl_ms = request.query(&["ttl_ms"])?.number("ttl_ms")?.ok_or_else(|| {
        HttpError::bad_request("query parameter ttl_ms is missing: give the lease's TTL")
    })?;
    let grant = Grant { id: None, ttl_ms, owner: String::new() };
    let granted = request.run(|guard, call| async move {
        Ok(granted(guard.grant_lease(call, collection, grant).await?).status(StatusCode::CREATED))
    });
    granted.await
}

/// Handles `POST /v1/leases/C/ID/renew`.
pub(crate) async fn renew(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.reject_body().await?;
    let (collection, id) = lease_in_path(&request)?;
    let renewed = request.run(|guard, call| async move {
        guard.renew_lease(call, collection, id).await.map(granted)
    });
    renewed.await
}

/// Handles `DELETE /v1/leases/C/ID`.
pub(crate) async fn revoke(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.reject_body().await?;
    let (collection, id) = lease_in_path(&request)?;
    let revoked = request
        .run(|guard, call| async move { guard.revoke_lease(call, collection, id).await.map(done) });
    revoked.await
}

/// Handles `GET /v1/leases/C/ID`.
pub(crate) async fn get(request: Request<'_>) -> Result<Reply, HttpError> {
    let (collection, id) = lease_in_path(&request)?;
    let found = request.run(|guard, call| async move {
        let lease = guard.lease(call, collection, id, true).await?;
        let encoding = Encoding::for_fields(&lease.keys);
        let keys = lease.keys.iter().map(|key| encoding.encode(key)).collect();
        Ok(Reply::json(&LeaseInfo { lease: listed(&lease), keys, encoding }))
    });
    found.await
}

/// Handles `GET /v1/leases/C`.
pub(crate) async fn list(request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let collection = request.collection()?;
    let found = request.run(|guard, call| async move {
        let leases = guard.list_leases(call, collection).await?;
        Ok(Reply::json(&LeaseList { leases: leases.iter().map(listed).collect() }))
    });
    found.await
}

fn lease_in_path(request: &Request<'_>) -> Result<(String, LeaseId), HttpError> {
    request.query(&[])?;
    let id = request.rest_of_path().split('/').next().unwrap_or_default();
    Ok((request.collection()?, bounds::lease_id(id, "the lease in the path")?))
}

fn granted(Granted { id, ttl_ms, replay, .. }: Granted) -> Reply {
    Reply::json(&GrantedLease { lease: id.into(), ttl_ms }).replay(replay)
}

fn listed(lease: &Lease) -> ListedLease {
    let granted = GrantedLease { lease: lease.id.into(), ttl_ms: lease.ttl_ms };
    ListedLease { granted, remaining_ms: lease.remaining_ms, rows: lease.rows }
}
