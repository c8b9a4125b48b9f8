//! Scenarios in which two attempts of one lock request run at the same time.

use std::sync::Arc;
use std::time::Duration;

use api::RequestId;
use api::service::{
    Call, Grant, LockLease, LockName, LockRequest, LockState, Locks, OutsideId, RequestError,
};
use bytes::Bytes;
use control::Control;
use runtime::detached;
use tokio::time::{sleep, timeout};

use crate::scenario::Scenario;
use crate::scene::calls::LONG_CALL;
use crate::scene::members::one_of;
use crate::scene::{Checked, Scene, ensure, same};

/// Retries of lock requests.
pub const ALL: [Scenario; 3] = [
    Scenario::new("retried_try_lock", 3, retried_try_lock)
        .with_replicas(1)
        .about("A retry does not get a lock that its first attempt is about to give up"),
    Scenario::new("retried_lock_lasts", 3, retried_lock_lasts)
        .about("A retried lock lasts for its TTL from the retry"),
    Scenario::new("abandoned_waiter", 3, abandoned_waiter)
        .about("A waiter whose client has left leaves the queue, unless a retry reports its place"),
];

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

/// A request with a new lease of 6 s, and a call with an id for it.
fn keyed(name: String, wait: bool) -> (Call, LockRequest) {
    let request_id = Some(OutsideId::Client(RequestId::from_idempotency_key(name.as_bytes())));
    let lock = LockName { collection: "locks".to_owned(), name: name.into() };
    let lease = LockLease::New(Grant { id: None, ttl_ms: 6_000, owner: String::new() });
    (Call { request_id, ..LONG_CALL }, LockRequest { lock, lease, value: Bytes::new(), wait })
}

async fn race(control: &Control, pause_at_ms: u64) -> Result<Tokens, RequestError> {
    let (call, request) = keyed(format!("lock-{pause_at_ms}"), false);
    let lock = request.lock.clone();
    let holder = control.lock(LONG_CALL, request.clone()).await?;
    let attempt = async || match control.lock(call.clone(), request.clone()).await {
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

fn retried_lock_lasts(scene: &mut Scene<'_, '_>) -> Checked {
    let (call, request) = keyed("lock".to_owned(), false);
    let lock = request.lock.clone();
    let attempt = async move |control: Arc<Control>| control.lock(call, request).await;

    let first = scene.call(0, attempt.clone())??;
    scene.pass(Duration::from_secs(4))?;
    let retry = scene.call(1, attempt)??;
    scene.pass(Duration::from_secs(5))?;

    let holder =
        scene.call(2, async move |control| control.lock_holder(LONG_CALL, lock).await)??;
    same("token", holder.map(|holder| holder.token), first.token)?;
    same("retry", retry, LockState { replay: true, ..first })
}

fn abandoned_waiter(scene: &mut Scene<'_, '_>) -> Checked {
    let mut races = Vec::new();
    for leaves_at_ms in (0..200).step_by(5) {
        races.push(scene.call(0, async move |control| abandon(&control, leaves_at_ms).await)??);
    }

    let agree = races.iter().all(|[_, reported, held]| reported.is_some() && reported == held);
    ensure(agree, || format!("a retry lost its lock: {races:?}"))?;
    let kept = races.iter().filter(|[first, _, held]| first == held).count();
    ensure((1..races.len()).contains(&kept), || format!("there was no race: {races:?}"))
}

/// A waiter's turn comes while its first attempt is paused. A retry then races with the end of
/// that attempt. Returns the tokens of the first attempt, the retry and the holder.
async fn abandon(control: &Control, leaves_at_ms: u64) -> Result<[Option<u64>; 3], RequestError> {
    let (call, request) = keyed(format!("lock-{leaves_at_ms}"), true);
    let holder = control.lock(LONG_CALL, request.clone()).await?;
    let mut first = Box::pin(control.lock(call.clone(), request.clone()));
    timeout(Duration::from_millis(300), &mut first).await.expect_err("the lock is held");
    control.unlock(LONG_CALL, request.lock.clone(), holder.lease).await?;
    let held = async || {
        let holder = control.lock_holder(LONG_CALL, request.lock.clone()).await;
        holder.map(|holder| holder.map(|holder| holder.token))
    };
    let first_token = held().await?;

    let leave = async {
        sleep(Duration::from_millis(leaves_at_ms)).await;
        detached::finish(first).await
    };
    let (_, retry) = tokio::join!(leave, Box::pin(control.lock(call, request.clone())));

    Ok([first_token, retry?.token, held().await?])
}
