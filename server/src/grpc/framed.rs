//! Calls the methods of `rdb.v1` that tonic's servers do not frame (ADR 0043).

use api::wire::kv::kv_server::Kv;
use api::wire::kv::lock_server::Lock;
use api::wire::kv::watch_server::Watch;
use axum::extract::Request;

use super::admission::Responding;
use super::call::GrpcCall;
use super::inbox::{self, Inbox};
use super::txn;
use crate::framing::response;
use crate::http::reply::Endless;

/// Serves `Kv.Txn`, whose parts are counted before they are decoded.
pub(crate) fn txn(call: GrpcCall, request: Request<Inbox>) -> Responding {
    Box::pin(async move {
        let request = request.into_body().only(txn::decode).await?;
        let (metadata, message, _) = call.txn(request).await?.into_parts();
        let mut response = response::message(message);
        response.headers_mut().extend(metadata.into_headers());
        Ok(response)
    })
}

/// Serves `Watch.Watch`.
pub(crate) fn watch(call: GrpcCall, request: Request<Inbox>) -> Responding {
    Box::pin(async move {
        let request = request.into_body().only(inbox::decode).await?;
        Ok(Endless::mark(response::messages(call.watch(request).await?.into_inner())))
    })
}

/// Serves `Lock.Observe`.
pub(crate) fn observe(call: GrpcCall, request: Request<Inbox>) -> Responding {
    Box::pin(async move {
        let request = request.into_body().only(inbox::decode).await?;
        Ok(Endless::mark(response::messages(call.observe(request).await?.into_inner())))
    })
}
