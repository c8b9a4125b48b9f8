//! Serves backups: `POST /v1/backups` takes the cut, `GET /v1/backups/{id}` reads its spools, and
//! `DELETE` releases them.
//!
//! Every response is short, and every request can be retried at any node. A backup therefore works
//! through the proxy, and survives the loss of the node that began it. The client writes the file.

use std::sync::Arc;

use api::backup::{BackupId, Spool};
use axum::http::StatusCode;

use crate::auth::Need;
use crate::call::Access;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::request::Request;

/// A parsed backup request.
enum BackupAction {
    /// Takes a cut for a client that can write backup formats up to this one.
    Cut(u8),
    Read(BackupId, Spool, u64),
    Release(BackupId),
}

/// Handles `POST /v1/backups`.
pub(crate) async fn cut(request: Request<'_>) -> Result<Reply, HttpError> {
    let format = request.query(&["format"])?.number("format")?.unwrap_or(1);
    let format = u8::try_from(format).ok().filter(|format| *format > 0);
    let format =
        format.ok_or_else(|| HttpError::bad_request("format must be between 1 and 255"))?;
    run(request, BackupAction::Cut(format)).await
}

/// Handles `GET /v1/backups/ID`.
pub(crate) async fn read(request: Request<'_>) -> Result<Reply, HttpError> {
    let query = request.query(&["group", "node", "offset"])?;
    let group = query.number("group")?.and_then(|group| group.try_into().ok());
    let node = query.number("node")?;
    let (Ok(id), Some(group), Some(node)) = (request.segment(2).parse(), group, node) else {
        return Err(HttpError::bad_request("give the id, group and node from POST /v1/backups"));
    };
    let offset = query.number("offset")?.unwrap_or(0);
    run(request, BackupAction::Read(id, Spool { group, node }, offset)).await
}

/// Handles `DELETE /v1/backups/ID`.
pub(crate) async fn release(request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let invalid = |_| HttpError::bad_request("give the id that POST /v1/backups returned");
    let id = request.segment(2).parse().map_err(invalid)?;
    run(request, BackupAction::Release(id)).await
}

async fn run(mut request: Request<'_>, action: BackupAction) -> Result<Reply, HttpError> {
    let call = request.guard.authorize(request.call()?, Need::KnownAdmin)?;
    let service = Arc::clone(&request.state().service);
    let timeout = call.timeout;
    let read = async move {
        let read = match action {
            BackupAction::Cut(format_max) => {
                service.start_backup(call, format_max).await.map(|backup| Reply::json(&backup))
            }
            BackupAction::Read(id, spool, offset) => {
                let frames = service.read_backup(id, spool, offset).await;
                frames.map(|frames| Reply::new("application/octet-stream", frames))
            }
            BackupAction::Release(id) => {
                service.release_backup(id).await;
                Ok(Reply::bare(StatusCode::NO_CONTENT))
            }
        };
        read.map_err(|failure| HttpError::from_service(&failure, false))
    };
    let reply = request.execute(timeout, Access::Read, read).await?;
    reply.private().reserve(request.guard.account(), false)
}
