//! Serves backups: `POST /v1/backups` takes the cut, `GET /v1/backups/{id}` reads its spools, and
//! `DELETE` releases them.
//!
//! Every response is short, and every request can be retried at any node. A backup therefore works
//! through the proxy, and survives the loss of the node that began it. The client writes the file.

use std::sync::Arc;

use api::auth::audit::{Act, ActOutcome};
use api::backup::{BackupId, FORMAT, Spool};
use axum::http::StatusCode;

use crate::auth::Need;
use crate::call::Access;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::request::Request;

/// A parsed backup request.
enum BackupAction {
    Cut,
    Read(BackupId, Spool, u64),
    Release(BackupId),
}

/// Handles `POST /v1/backups`.
pub(crate) async fn cut(request: Request<'_>) -> Result<Reply, HttpError> {
    // The newest format that the client can write. It has no default, because a client that does
    // not know of `extension` would silently leave it out of its file.
    let format = request.query(&["format"])?.number("format")?;
    let format = format.and_then(|format| u8::try_from(format).ok());
    if format.is_none_or(|format| format < FORMAT) {
        return Err(HttpError::bad_request(
            "format must be between 2 and 255: send POST /v1/backups?format=2, and store the \
             response's extension with its manifest",
        ));
    }

    run(request, BackupAction::Cut).await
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
    let call = request.guard.authorize(request.call()?, Need::Backup)?;
    let state = Arc::clone(request.state());
    let timeout = call.timeout;
    let read = async move {
        let service = &state.service;
        let read = match action {
            BackupAction::Cut => service.start_backup(call.clone()).await.map(|mut backup| {
                service.report_act(call, Act::Backup { id: backup.manifest.id }, ActOutcome::Done);
                backup.recipients.clone_from(&state.options.backup_recipients);
                Reply::json(&backup)
            }),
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
