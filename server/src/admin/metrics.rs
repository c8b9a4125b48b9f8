//! Serves `GET /metrics` in the Prometheus formats.
//!
//! Each component keeps its own counts, and a scrape reads them. Nothing is pushed.
//!
//! * [`catalogue`] defines every metric's name, type, labels and help text. The table in the
//!   manual mirrors it.
//! * [`page`] maps the node's measurements to those metrics.
//! * [`etcd`] does both for the page of an etcd listener.
//! * [`exposition`] writes the two text formats.
//!
//! # Limits
//!
//! Up to [`SCRAPES_MAX`](crate::options::SCRAPES_MAX) scrapes run at once, and further ones get
//! 503. Labels have few values, all known to the node: never a key or a client, and a collection
//! only if it has a quota.

mod catalogue;
mod etcd;
mod exposition;
mod page;

use std::sync::Arc;

use axum::http::StatusCode;
use tokio::task::spawn_blocking;
use tracing::error;

use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::metrics::store::StoreMeters;
use crate::request::Request;
use crate::state::ServerState;
use exposition::Format;

/// `GET /metrics`.
pub(crate) async fn scrape(request: Request<'_>) -> Result<Reply, HttpError> {
    respond(request, page::write).await
}

/// `GET /metrics` at an etcd listener.
pub(crate) async fn scrape_store(request: Request<'_>) -> Result<Reply, HttpError> {
    let meters = request.head.extensions.get().expect("the route adds them");
    let meters = Arc::<StoreMeters>::clone(meters);
    let store = request.state().service.local_store(meters.name.clone()).await;
    respond(request, move |state, format| etcd::write(state, &meters, &store, format)).await
}

async fn respond(
    request: Request<'_>,
    write: impl FnOnce(&ServerState, Format) -> String + Send + 'static,
) -> Result<Reply, HttpError> {
    let state = Arc::clone(request.state());
    let Ok(permit) = Arc::clone(&state.scrapes).try_acquire_owned() else {
        let text = "busy: too many concurrent scrapes";
        return Ok(Reply::text(StatusCode::SERVICE_UNAVAILABLE, text));
    };
    let format = Format::accepted(&request.head.headers);
    // Some metrics are read from the disk.
    let written = spawn_blocking(move || {
        let page = write(&state, format);
        drop(permit);
        page
    });
    Ok(match written.await {
        Ok(page) => Reply::new(format.content_type(), page),
        Err(panic) => {
            error!(%panic, "failed to collect metrics");
            Reply::bare(StatusCode::INTERNAL_SERVER_ERROR)
        }
    })
}
