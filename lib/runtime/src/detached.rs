//! Tells a write that nobody waits for its response any more.
//!
//! A read is simply dropped when its client leaves. A write runs to its end in a task of its own,
//! but should skip the work that only serves the response.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

tokio::task_local! {
    static DETACHED: ();
}

/// Runs the rest of a call whose client has left.
pub async fn finish<T>(call: impl Future<Output = T>) -> T {
    DETACHED.scope((), call).await
}

/// Runs a part of a call. Drops it and returns `None` once the call is passed to [`finish`].
pub async fn while_awaited<T>(part: impl Future<Output = T>) -> Option<T> {
    let mut part = pin!(part);
    // No waker is needed, because `finish` starts by polling the call.
    poll_fn(|cx| match DETACHED.try_with(|()| ()) {
        Ok(()) => Poll::Ready(None),
        Err(_) => part.as_mut().poll(cx).map(Some),
    })
    .await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_pending_part_ends_when_its_call_is_detached() {
        let mut call = pin!(while_awaited(std::future::pending::<()>()));
        assert_eq!(call.as_mut().now_or_never(), None);
        assert_eq!(finish(call).now_or_never(), Some(None));
    }
}
