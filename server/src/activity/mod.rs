//! Finds out which clients cause a node's load, and which requests are slow.
//!
//! A request collects its labels and its cost in a [`Trace`]. When it has ended, it is added to the
//! totals in [`top`], and may enter the list in [`slow`]. [`keys`] has what they keep of its keys,
//! and [`settings`] the log settings that an operator can override.
//!
//! # Invariants
//!
//! * DIAG-1: memory and log volume are bounded, whatever clients send.
//! * DIAG-2: no value is kept, nor a key or a bound that is derived from one.

mod keys;
mod settings;
mod slow;
mod top;
mod trace;

use std::sync::Arc;

use tracing::{debug, trace};

use crate::backend::Backend;
use crate::options::LogOptions;
use settings::LogSettings;
use slow::SlowRequests;
use top::Top;
use trace::Record;

pub(crate) use keys::Keys;
pub use slow::SLOW_REQUEST_TARGET;
pub(crate) use trace::{StreamTrace, Trace};

/// The recent requests of one node.
#[derive(Debug)]
pub(crate) struct Activity {
    service: Arc<dyn Backend>,
    pub(crate) settings: LogSettings,
    pub(crate) top: Top,
    pub(crate) slow: SlowRequests,
}

impl Activity {
    pub(crate) fn new(service: Arc<dyn Backend>, options: &LogOptions) -> Self {
        Self {
            service,
            settings: LogSettings::new(options.clone()),
            top: Top::new(),
            slow: SlowRequests::new(options.slow_keys),
        }
    }

    fn record(&self, mut request: Record) {
        let Record { api, code, labels, keys, totals, .. } = &request;
        let principal = labels.principal.as_deref();
        let address = labels.address.map(tracing::field::display);
        let duration_ms = rounded(totals.duration_ms);
        if request.has_failed() {
            debug!(api, op = labels.op, code, principal, address, duration_ms, "request");
        } else {
            trace!(api, op = labels.op, code, principal, address, duration_ms, "request");
        }

        if self.settings.is_slow(duration_ms) {
            // A request that timed out has no route, and its group is of the most interest.
            let collection = labels.collection.as_deref();
            let group = collection.and_then(|name| self.service.group_of(name, keys.whole_key()));
            self.slow.add(&request, group);
        }

        request.totals.requests = 1;
        request.totals.errors = request.has_failed().into();
        self.top.add(request.labels, request.keys, request.totals);
    }
}

/// Rounds milliseconds to whole microseconds.
fn rounded(duration_ms: f64) -> f64 {
    (duration_ms * 1e3).round() / 1e3
}
