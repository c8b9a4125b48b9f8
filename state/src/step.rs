//! Step: lets this crate's tests act at crash points.
//!
//! Work on files announces every point between two effects. A test hooks in, and keeps a copy of
//! the folder as a crash would leave it, or fails the step.

use std::sync::Arc;

use disk::Fault;
use failpoints::CrashPoint;

type Hook = dyn Fn(CrashPoint) -> Result<(), Fault> + Send + Sync;

/// Who is told about steps. Nobody, outside tests.
#[derive(Clone, Default)]
pub(crate) struct Steps {
    hook: Option<Arc<Hook>>,
}

impl Steps {
    /// Calls `hook` at every step.
    #[cfg(test)]
    pub(crate) fn hooked(
        hook: impl Fn(CrashPoint) -> Result<(), Fault> + Send + Sync + 'static,
    ) -> Self {
        Self { hook: Some(Arc::new(hook)) }
    }

    /// The work has come to `step`.
    pub(crate) fn reach(&self, step: CrashPoint) -> Result<(), Fault> {
        step.reached();
        match &self.hook {
            Some(hook) => hook(step),
            None => Ok(()),
        }
    }
}
