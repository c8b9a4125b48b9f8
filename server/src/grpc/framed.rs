//! Calls the methods of `rdb.v1` that tonic's servers do not frame (ADR 0043).

use api::wire::kv::kv_server::Kv;
use api::wire::kv::lock_server::Lock;
use axum::extract::Request;
use axum::response::Response;
use futures::StreamExt;

use super::admission::Responding;
use super::call::GrpcCall;
use super::inbox::{self, Inbox};
use super::watch::Messages;
use super::{stream, txn};
use crate::framing::response;
use crate::http::outlet::{Chunking, Segments};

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
        Ok(respond(&call, call.watch(request).await?.into_inner()))
    })
}

/// Serves `Lock.Observe`.
pub(crate) fn observe(call: GrpcCall, request: Request<Inbox>) -> Responding {
    Box::pin(async move {
        let request = request.into_body().only(inbox::decode).await?;
        let outlet = call.guard.outlet();
        let holders = call.observe(request).await?.into_inner();
        let messages = holders.map(move |holder| Ok(outlet.reserve(response::framed(&holder?))?));
        Ok(respond(&call, messages.boxed()))
    })
}

/// Serves `Kv.Stream`. tonic would keep buffers for the largest messages until the stream ends.
pub(crate) fn stream(call: GrpcCall, request: Request<Inbox>) -> Responding {
    Box::pin(async move { Ok(respond(&call, stream::open(&call, request)?)) })
}

fn respond(call: &GrpcCall, messages: Messages<Segments>) -> Response {
    response::parts(call.guard.outlet().chunks(messages, Chunking::Joined))
}
