//! Metrics: what does the node tell a monitoring system?
//!
//! `GET /metrics`, for Prometheus and whoever reads its formats. Nothing is
//! pushed or kept for it: whoever does something counts it, and a scrape reads
//! the counts.
//!
//! * [`catalogue`]: every metric's name, type, labels and meaning; the one
//!   place where names are decided. docs/metrics.md repeats it.
//! * [`page`]: which figure is shown under which name.
//! * [`exposition`]: the two text formats.
//! * [`requests`]: what each interface counts of its requests.
//! * [`process`]: what the system says about this process.
//!
//! # Limits
//!
//! [`SCRAPES_MAX`] scrapes at once; beyond, busy. Labels have few values, all
//! known to the node: never a key, a collection or a client.

mod catalogue;
mod exposition;
mod page;
mod process;
pub(crate) mod requests;

use std::sync::Arc;

use api::service::Service;
use axum::http::{HeaderMap, StatusCode};
use tokio::task::spawn_blocking;
use tracing::error;

use crate::door::Door;
use crate::reply::Reply;
use exposition::Dialect;

/// Scrapes at once. Each holds a thread, and a disk that stands still holds it long.
pub(crate) const SCRAPES_MAX: usize = 2;

/// `GET /metrics`.
pub(crate) async fn scrape<S: Service>(door: Arc<Door<S>>, headers: &HeaderMap) -> Reply {
    let Ok(permit) = Arc::clone(&door.scrapes).try_acquire_owned() else {
        let text = "busy: other scrapes have not ended yet";
        return Reply::text(StatusCode::SERVICE_UNAVAILABLE, text);
    };
    let dialect = Dialect::accepted(headers);
    // Some figures are read from the disk.
    let written = spawn_blocking(move || {
        let page = page::write(&door, dialect);
        drop(permit);
        page
    });
    match written.await {
        Ok(page) => Reply::of(dialect.content_type(), page),
        Err(panic) => {
            error!(%panic, "read the figures");
            Reply::bare(StatusCode::INTERNAL_SERVER_ERROR)
        }
    }
}
