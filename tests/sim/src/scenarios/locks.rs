//! Scenarios in which two attempts of one lock request run at the same time.

use std::time::Duration;

use api::RequestId;
use api::service::{
    Call, Grant, LockLease, LockName, LockRequest, LockState, Locks, OutsideId, RequestError,
};
use bytes::Bytes;
use control::Control;
use tokio::time::timeout;

use crate::scenario::Scenario;
use crate::scene::calls::LONG_CALL;
use crate::scene::members::one_of;
use crate::scene::{Checked, Scene, ensure};

/// Retries of lock requests.
pub const ALL: [Scenario; 1] = [Scenario::new("retried_try_lock", 3, retried_try_lock)
    .with_replicas(1)
    .about("A retry does not get a lock that its first attempt is about to give up")];

/// The token of each attempt, or `None` if it found the lock held.
type Tokens = [Option<u64>; 2];

/// A request that does not wait is paused, at each millisecond of its way. Meanwhile the holder
/// unlocks, and the request is retried. If one attempt leaves the queue, the other must not report
/// that it holds the lock.
fn retried_try_lock(scene: &mut Scene<'_, '_>) -> Checked {
    // A node without a replica gets its read of the queue from another, possibly during the pause.
    let entry = one_of(&scene.connected(), &scene.holders())?;
    let races = scene.call(entry, async |it| {
        let mut races = Vec::new();
        for pause_at_ms in 0..50 {
            races.push(race(&it, pause_at_ms).await);
        }
        races.into_iter().collect::<Result<Vec<_>, _>>()
    })??;
    let agree = races.iter().all(|[first, retry]| first == retry);
    ensure(agree, || format!("attempts differ: {races:?}"))?;
    let has_both = [true, false].iter().all(|won| races.iter().any(|[it, _]| it.is_some() == *won));
    ensure(has_both, || format!("the unlock never raced with the request: {races:?}"))
}

async fn race(control: &Control, pause_at_ms: u64) -> Result<Tokens, RequestError> {
    let name = format!("lock-{pause_at_ms}");
    let request_id = Some(OutsideId::Client(RequestId::from_idempotency_key(name.as_bytes())));
    let lock = LockName { collection: "locks".to_owned(), name: name.into() };
    let lease = LockLease::New(Grant { id: None, ttl_ms: 60_000, owner: String::new() });
    let request = LockRequest { lock: lock.clone(), lease, value: Bytes::new(), wait: false };
    let holder = control.lock(LONG_CALL, request.clone()).await?;
    let attempt =
        async || match control.lock(Call { request_id, ..LONG_CALL }, request.clone()).await {
            Ok(LockState { token, .. }) => Ok(token),
            Err(RequestError::Locked) => Ok(None),
            Err(error) => Err(error),
        };
    let mut first = Box::pin(attempt());
    let early = timeout(Duration::from_millis(pause_at_ms), &mut first).await;
    control.unlock(LONG_CALL, lock, holder.lease).await?;
    let retry = attempt().await?;
    let first = if let Ok(ended) = early { ended } else { first.await };
    Ok([first?, retry])
}
