//! Reports the attempts of each call to a callback, for logging and debugging.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// An event during a call, as passed to the callback of [`Builder::trace`](crate::Builder::trace).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step<'s> {
    /// The client is sending a request to an endpoint. A stream reports this when it connects.
    Asked {
        /// The endpoint, as `https://host:port`.
        endpoint: &'s str,
        /// The name of the request: an action such as `put`, or a path.
        what: &'s str,
    },
    /// An attempt failed.
    Failed {
        /// The endpoint, as `https://host:port`.
        endpoint: &'s str,
        /// The error code, as in [`Error`](crate::Error).
        code: &'s str,
        /// A description of the failure.
        message: &'s str,
        /// The pause before the next attempt, or `None` if the client gives up.
        again: Option<Duration>,
    },
}

/// The trace callback, if one is set.
#[derive(Clone, Default)]
pub(crate) struct Trace(Option<Arc<Callback>>);

type Callback = dyn Fn(Step<'_>) + Send + Sync;

impl Trace {
    pub(crate) fn new(callback: impl Fn(Step<'_>) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(callback)))
    }

    pub(crate) fn step(&self, step: Step<'_>) {
        if let Some(callback) = &self.0 {
            callback(step);
        }
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Trace(enabled)" } else { "Trace(disabled)" })
    }
}
