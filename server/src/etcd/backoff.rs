//! Delays a stream's message while it is over a limit.
//!
//! etcd's streams have no error for a single message. Failing one would end all of the stream's
//! watches or renewals.

use std::time::Duration;

use axum::http::StatusCode;
use tokio::time::sleep;

use super::error::Error;

/// The shortest pause, for a limit that does not say how long to wait.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause, so that a raised limit takes effect soon.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Whether the error is that of a rate limit, or of a full queue.
pub(super) fn is_limit(error: &Error) -> bool {
    error.cause().status == StatusCode::TOO_MANY_REQUESTS
}

/// Repeats an attempt while its error `is_temporary`. Only the end of the stream bounds this.
pub(super) async fn retry<T, F: Future<Output = Result<T, Error>>>(
    is_temporary: impl Fn(&Error) -> bool,
    attempt: impl Fn() -> F,
) -> Result<T, Error> {
    loop {
        let wait_ms = match attempt().await {
            Err(error) if is_temporary(&error) => error.cause().retry_after_ms,
            result => return result,
        };
        sleep(Duration::from_millis(wait_ms).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
