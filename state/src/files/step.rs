//! Lets this crate's tests act at crash points.
//!
//! File operations report each point between two effects. A test's hook can copy the directory as a
//! crash would leave it, or fail the step.

use std::sync::Arc;

use disk::Fault;
use failpoints::CrashPoint;

type Hook = dyn Fn(CrashPoint) -> Result<(), Fault> + Send + Sync;

/// An optional hook that is called at each crash point. Only tests set one.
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

    /// Reports that the operation has reached `step`.
    pub(crate) fn reach(&self, step: CrashPoint) -> Result<(), Fault> {
        step.reached();
        match &self.hook {
            Some(hook) => hook(step),
            None => Ok(()),
        }
    }
}
