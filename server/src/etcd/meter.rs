//! Measures each call as etcd does: from its headers to the end of its response or stream.
//!
//! Only a store with a listener on this node has meters, so clients cannot add series.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use api::wire::etcd::TxnResponse;
use api::wire::etcd::response_op::Response as OpResponse;
use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::error::Error;
use super::method::{self, Method};
use super::session::Store;
use super::{Exchange, json};
use crate::metrics::store::{MethodMeters, StoreMeters};
use crate::state::ServerState;

/// Returns the meters of a store, and creates them for its first listener.
pub(crate) fn register(state: &ServerState, name: &str) -> Arc<StoreMeters> {
    let methods = method::all().map(|method| {
        let described = json::describe(method);
        Arc::new(MethodMeters {
            method: described.name().to_owned(),
            service: described.parent_service().full_name().to_owned(),
            kind: match (described.is_client_streaming(), described.is_server_streaming()) {
                (true, _) => "bidi_stream",
                (false, true) => "server_stream",
                (false, false) => "unary",
            },
            ..MethodMeters::default()
        })
    });
    let meters = Arc::new(StoreMeters {
        name: name.to_owned(),
        methods: methods.collect(),
        ..StoreMeters::default()
    });
    Arc::clone(state.etcd_meters.lock().entry(name.to_owned()).or_insert(meters))
}

/// Counts the operations that a transaction has run.
pub(super) fn count_operations(meters: &StoreMeters, txn: &TxnResponse) {
    for response in txn.responses.iter().filter_map(|op| op.response.as_ref()) {
        match response {
            OpResponse::ResponseRange(_) => _ = meters.ranges.add(),
            OpResponse::ResponsePut(_) => _ = meters.puts.add(),
            OpResponse::ResponseDeleteRange(_) => _ = meters.deletes.add(),
            OpResponse::ResponseTxn(nested) => count_operations(meters, nested),
        }
    }
}

/// A call in progress, which is recorded on drop.
pub(super) struct MeteredCall {
    meters: Arc<MethodMeters>,
    since: Instant,
    /// `None` until the call ends, and if its client leaves before that.
    code: Option<Code>,
}

impl MeteredCall {
    /// Starts to measure a call and its request, unless its store has no meters.
    pub(super) fn start(exchange: &Exchange, method: Method, request: &mut Body) -> Option<Self> {
        let name = Store::name(exchange).ok()?;
        let index = method::all().position(|other| other == method)?;
        let meters = Arc::clone(exchange.state.etcd_meters.lock().get(&*name)?.methods.get(index)?);
        meters.started.add();
        let call = Self { meters: Arc::clone(&meters), since: Instant::now(), code: None };
        *request = Body::new(std::mem::take(request).map_frame(move |frame| {
            meters.received_bytes.add_many(data_bytes(&frame));
            frame
        }));
        Some(call)
    }

    /// Records a failed call at once, and any other when its response ends.
    pub(super) fn finish(mut self, result: &mut Result<Response, Error>) {
        match result {
            Ok(response) => {
                let body = std::mem::take(response.body_mut());
                *response.body_mut() = Body::new(MeteredBody { body, call: self });
            }
            Err(error) => self.code = Some(error.status().0),
        }
    }
}

impl Drop for MeteredCall {
    fn drop(&mut self) {
        let code = self.code.unwrap_or(Code::Cancelled);
        self.meters.handled.get(code as usize).expect("every code has a counter").add();
        self.meters.took.record(self.since.elapsed());
    }
}

struct MeteredBody {
    body: Body,
    call: MeteredCall,
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let next = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &next {
            self.call.meters.sent_bytes.add_many(data_bytes(frame));
            let status =
                frame.trailers_ref().and_then(|trailers| trailers.get(Status::GRPC_STATUS));
            self.call.code = status.map(|status| Code::from_bytes(status.as_bytes()));
        }
        // JSON has no trailers.
        if next.is_none() || self.body.is_end_stream() {
            self.call.code.get_or_insert(Code::Ok);
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn data_bytes(frame: &Frame<Bytes>) -> u64 {
    frame.data_ref().map_or(0, |data| data.len() as u64)
}
