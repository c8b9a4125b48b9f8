//! Serves backups: `POST /v1/backups` takes the cut, `GET /v1/backups/{id}` reads its spools, and
//! `DELETE` releases them.
//!
//! Every response is short, and every request can be retried at any node. A backup therefore works
//! through the proxy, and survives the loss of the node that began it. The client writes the file.

use std::sync::Arc;

use api::backup::{BackupId, Spool};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};

use crate::auth::Need;
use crate::guard::Guard;
use crate::http::body::RequestBody;
use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::query::Query;
use crate::http::reply::Reply;

/// A parsed backup request.
enum BackupAction {
    /// Takes a cut for a client that can write backup formats up to this one.
    Cut(u8),
    Read(BackupId, Spool, u64),
    Release(BackupId),
}

/// Takes a cut or, with an id, reads or releases its spools.
pub(crate) async fn handle(
    guard: Guard,
    (caller, head, _): (&Caller, &Parts, RequestBody),
    id: Option<String>,
) -> Result<Reply, HttpError> {
    let action = action(id.as_deref(), head)?;
    let state = &guard.state;
    let call = guard.authorize(state.call(caller, &head.headers)?, Need::KnownAdmin)?;
    let (service, timeout) = (Arc::clone(&state.service), call.timeout);
    let read = async move {
        let read = match action {
            BackupAction::Cut(format_max) => {
                service.start_backup(call, format_max).await.map(|backup| Reply::json(&backup))
            }
            BackupAction::Read(id, spool, offset) => {
                let frames = service.read_backup(id, spool, offset).await;
                frames.map(|frames| Reply::of("application/octet-stream", frames))
            }
            BackupAction::Release(id) => {
                service.release_backup(id).await;
                Ok(Reply::bare(StatusCode::NO_CONTENT))
            }
        };
        read.map_err(|failure| HttpError::from_service(&failure, false))
    };
    let reply = state.execute(timeout, false, Default::default(), read).await?;
    reply.private().reserve(guard.response_budget(), false)
}

fn action(id: Option<&str>, head: &Parts) -> Result<BackupAction, HttpError> {
    let Some(id) = id else {
        let format = Query::parse(head.uri.query(), &["format"])?.number("format")?.unwrap_or(1);
        let format = u8::try_from(format).ok().filter(|format| *format > 0);
        let invalid = || HttpError::bad_request("format must be between 1 and 255");
        return format.map(BackupAction::Cut).ok_or_else(invalid);
    };
    if head.method == Method::DELETE {
        Query::parse(head.uri.query(), &[])?;
        let invalid = |_| HttpError::bad_request("give the id that POST /v1/backups returned");
        return id.parse().map(BackupAction::Release).map_err(invalid);
    }
    let query = Query::parse(head.uri.query(), &["group", "node", "offset"])?;
    let group = query.number("group")?.and_then(|group| group.try_into().ok());
    match (id.parse(), group, query.number("node")?) {
        (Ok(id), Some(group), Some(node)) => {
            Ok(BackupAction::Read(id, Spool { group, node }, query.number("offset")?.unwrap_or(0)))
        }
        _ => Err(HttpError::bad_request("give the id, group and node from POST /v1/backups")),
    }
}
