//! Implements the service `rdb.v1.Watch`, and opens the streams that `Lock.Observe` shares with it.
//!
//! A stream has no task of its own. Its connection polls it, so a slow client is never read ahead.

use std::sync::Arc;

use api::service::{Call, WatchMessage, WatchRequest};
use api::watch::{Cause, Event, EventKind};
use api::wire::kv;
use api::wire::kv::event;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use tonic::{Request, Status};

use crate::framing::segments;
use crate::grpc::call::{Executing, GrpcCall, GrpcResult};
use crate::grpc::{fields, status};
use crate::guard::Guard;
use crate::http::error::HttpError;
use crate::http::outlet::Segments;

/// The responses of a streaming method. The last item is an error.
pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// The number of the field `WatchResponse.events`.
const EVENTS: u32 = 2;

impl GrpcCall {
    /// Opens a watch, and frames its responses.
    pub(super) async fn watch(
        &self,
        request: Request<kv::WatchRequest>,
    ) -> GrpcResult<Messages<Segments>> {
        self.follow("watch", request, |guard, call, message| async move {
            let kv::WatchRequest { collection, keys, cursor, previous } = message;
            let collection = fields::collection(collection)?;
            let range = fields::keys(keys)?.unwrap_or_default();
            let cursor = (!cursor.is_empty()).then_some(cursor);
            let request = WatchRequest { previous, ..WatchRequest::new(collection, range, cursor) };
            Ok(guard.watch(call, request).await?.map_ok(move |message| response(message, previous)))
        })
        .await
    }

    /// Opens a stream of responses. Opening counts as a request, and the stream as a watch.
    pub(super) async fn follow<M, T, R, F>(
        &self,
        op: &'static str,
        request: Request<M>,
        open: impl FnOnce(Arc<Guard>, Call, M) -> F,
    ) -> GrpcResult<Messages<T>>
    where
        T: 'static,
        R: Stream<Item = Result<T, HttpError>> + Send + 'static,
        F: Executing<R>,
    {
        self.read(op, request, |guard, call, message| {
            let permit = guard.state.admit_watch(guard.pool);
            let opening = open(guard, call, message);
            async move {
                let permit = permit?;
                let messages = opening.await?.map_err(move |error| {
                    let _held = &permit;
                    status::from_error(&error)
                });
                Ok(messages.boxed())
            }
        })
        .await
    }
}

fn response(message: WatchMessage, with_previous: bool) -> Segments {
    let head = kv::WatchResponse {
        cursor: message.cursor,
        events: Vec::new(),
        stalled: message.stalled.iter().map(|shard| shard.0.into()).collect(),
    };
    segments::framed(&head, EVENTS, message.events, move |change| event(change, with_previous))
}

fn event(change: &Event, with_previous: bool) -> kv::Event {
    let (kind, cause) = match change.kind {
        EventKind::Put => (event::Type::Put, event::Cause::Unspecified),
        EventKind::Delete(Cause::Client) => (event::Type::Delete, event::Cause::Client),
        EventKind::Delete(Cause::Ttl) => (event::Type::Delete, event::Cause::Ttl),
        EventKind::Delete(Cause::Lease) => (event::Type::Delete, event::Cause::Lease),
    };
    kv::Event {
        r#type: kind.into(),
        row: Some(fields::row(change.row.clone())),
        previous: change.previous.as_ref().filter(|_| with_previous).cloned().map(fields::row),
        cause: cause.into(),
    }
}
