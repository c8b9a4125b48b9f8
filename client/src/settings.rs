//! The settings that a client and a stream share.

use std::time::Duration;

use http::header::HeaderValue;

use crate::retry::Policy;
use crate::trace::Trace;

/// The default timeout of a call, including all its attempts.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// The default limit on the silence of one attempt. It is longer than an election, and a node that
/// hangs delays a call by this much.
const ATTEMPT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(3);

/// The settings for authentication, timeouts, retries and tracing.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) timeout: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) policy: Policy,
    pub(crate) trace: Trace,
    /// The value of the `Authorization` header.
    pub(crate) bearer: Option<HeaderValue>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            timeout: TIMEOUT_DEFAULT,
            attempt_timeout: ATTEMPT_TIMEOUT_DEFAULT,
            policy: Policy::default(),
            trace: Trace::default(),
            bearer: None,
        }
    }
}
