//! Observes a recovery as a client does: times it, writes meanwhile, and counts the objects.

use std::cell::Cell;
use std::time::{Duration, Instant};

use api::wire::etcd::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use tokio::time::{sleep, timeout};

use crate::call::GrpcConnection;
use crate::server::Server;
use crate::table::NO_VALUE;

/// The pause between two writes, and between two attempts.
const INTERVAL: Duration = Duration::from_millis(50);

/// An attempt outlasts the servers' own timeouts, and the retries outlast a long stall.
const ATTEMPT_MAX: Duration = Duration::from_secs(20);
const RETRIES_MAX: Duration = Duration::from_secs(300);

/// A write that was forwarded to a dead leader would wait long after the election.
const FIRST_WRITE_ATTEMPT_MAX: Duration = Duration::from_secs(1);

/// The result of one phase.
pub(super) struct Timing {
    pub(super) seconds: f64,
    /// Includes the write's retries.
    pub(super) slowest_write_ms: f64,
    /// The number of attempts to write that failed, and were retried.
    pub(super) write_errors: f64,
}

/// Times `work` without writes.
pub(super) async fn time(work: impl Future<Output = Result<(), String>>) -> Result<Timing, String> {
    let start = Instant::now();
    work.await?;
    let seconds = start.elapsed().as_secs_f64();
    Ok(Timing { seconds, slowest_write_ms: NO_VALUE, write_errors: NO_VALUE })
}

/// Times `work`, while one client writes through the member on `port`.
pub(super) async fn time_with_writes(
    port: u16,
    work: impl Future<Output = Result<(), String>>,
) -> Result<Timing, String> {
    let connection = GrpcConnection::to(Server::plain(port));
    let request = PutRequest { key: "/probe".into(), value: "x".into(), ..Default::default() };
    let put = || Box::pin(connection.call::<PutResponse>("/etcdserverpb.KV/Put", &request));
    // The stopped member may have been the leader, and the election is not part of the phase.
    retry_within(FIRST_WRITE_ATTEMPT_MAX, put).await?;

    let is_over = Cell::new(false);
    let timed = async { time(work).await.inspect(|_timing| is_over.set(true)) };
    let writes = async {
        let mut slowest = Duration::ZERO;
        let mut errors = 0_u32;
        while !is_over.get() {
            sleep(INTERVAL).await;
            let start = Instant::now();
            let attempts = Cell::new(0);
            let counted_put = || {
                attempts.update(|count| count + 1);
                put()
            };
            retry(counted_put).await.map_err(|why| format!("the probe's write: {why}"))?;
            slowest = slowest.max(start.elapsed());
            errors += attempts.get() - 1;
        }
        Ok::<_, String>((slowest, errors))
    };

    let (timing, (slowest, errors)) = tokio::try_join!(timed, writes)?;
    let slowest_write_ms = slowest.as_secs_f64() * 1e3;
    Ok(Timing { slowest_write_ms, write_errors: errors.into(), ..timing })
}

/// Fails unless a linearizable count on the member on `port` finds this many objects.
pub(super) async fn verify_count(port: u16, objects: u32) -> Result<(), String> {
    let connection = GrpcConnection::to(Server::plain(port));
    let request = RangeRequest {
        key: "/registry/".into(),
        range_end: "/registry0".into(),
        count_only: true,
        ..Default::default()
    };
    let range = || Box::pin(connection.call::<RangeResponse>("/etcdserverpb.KV/Range", &request));
    let count = retry(range).await?.message.count;
    if count != i64::from(objects) {
        return Err(format!("a member counts {count} objects instead of {objects}"));
    }
    Ok(())
}

/// Repeats `attempt` until it succeeds, or returns its last error after [`RETRIES_MAX`].
pub(super) async fn retry<T, F>(attempt: impl Fn() -> F) -> Result<T, String>
where
    F: Future<Output = Result<T, String>>,
{
    retry_within(ATTEMPT_MAX, attempt).await
}

async fn retry_within<T, F>(attempt_max: Duration, attempt: impl Fn() -> F) -> Result<T, String>
where
    F: Future<Output = Result<T, String>>,
{
    let start = Instant::now();
    loop {
        let result = timeout(attempt_max, attempt()).await;
        let result = result.unwrap_or_else(|late| Err(late.to_string()));
        if result.is_ok() || start.elapsed() > RETRIES_MAX {
            return result;
        }
        sleep(INTERVAL).await;
    }
}
