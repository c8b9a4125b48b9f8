//! Reads the spools of a cut in turn, and keeps them alive while their consumer is slow.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use api::backup::Spool;
use api::codec::Reader;
use api::limits::BACKUP_IDLE_MAX;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

/// The time between keepalives. It is well below [`api::backup::ABANDONED_AFTER`].
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a download waits while the nodes write nothing, for example because a disk hangs.
pub const FRAMES_WAIT_MAX: Duration = Duration::from_secs(60);

/// Why a download has failed.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError<E> {
    /// The error of the function that fetches frames.
    #[error(transparent)]
    Fetch(E),
    /// No spool has grown for [`FRAMES_WAIT_MAX`].
    #[error("the leader of group {group} has sent no rows for {FRAMES_WAIT_MAX:?}")]
    Stalled {
        /// A group whose spool is unfinished.
        group: u32,
    },
}

/// The download of one backup's frames. One consumer calls [`Download::next`] from within
/// [`Download::keep_alive_during`].
pub struct Download<F> {
    fetch: F,
    /// Keepalives end once the consumer has not read for this long.
    idle_max: Duration,
    /// The consumer and the keepalives share this.
    position: Mutex<Position>,
}

struct Position {
    /// The unfinished spools with their offsets. The first is read next.
    open: VecDeque<(Spool, u64)>,
    read_at: Instant,
    /// Since when all reads have been empty.
    empty_since: Option<Instant>,
}

impl<F, R, E> Download<F>
where
    F: Fn(Spool, u64) -> R,
    R: Future<Output = Result<Bytes, E>>,
{
    /// Prepares to read `spools`. `fetch` returns the frames of a spool from an offset.
    pub fn new(spools: &[Spool], fetch: F) -> Self {
        let open = spools.iter().map(|spool| (*spool, 0)).collect();
        let position = Mutex::new(Position { open, read_at: Instant::now(), empty_since: None });
        Self { fetch, idle_max: BACKUP_IDLE_MAX, position }
    }

    /// Keeps the spools however slow the consumer is, because it detects its own stalls.
    #[must_use]
    pub fn without_idle_limit(self) -> Self {
        Self { idle_max: Duration::MAX, ..self }
    }

    /// Returns the next frames for [`Writer::add`](crate::Writer::add), or `None` after the last
    /// ones. They are empty if their node has not written any more yet. A failed call can be
    /// repeated.
    pub async fn next(&self) -> Result<Option<Bytes>, DownloadError<E>> {
        let first = self.position.lock().open.front().copied();
        let Some((spool, offset)) = first else { return Ok(None) };
        let frames = (self.fetch)(spool, offset).await.map_err(DownloadError::Fetch)?;

        let mut position = self.position.lock();
        position.read_at = Instant::now();
        if !frames.is_empty() {
            position.empty_since = None;
        } else if position.empty_since.get_or_insert_with(Instant::now).elapsed() > FRAMES_WAIT_MAX
        {
            return Err(DownloadError::Stalled { group: spool.group });
        }

        position.open.pop_front();
        if !ends_spool(frames.clone()) {
            position.open.push_back((spool, offset + frames.len() as u64));
        }
        Ok(Some(frames))
    }

    /// Runs `consumer`, and keeps the backup's slot meanwhile. The spools still expire if the
    /// consumer stalls for [`BACKUP_IDLE_MAX`].
    pub async fn keep_alive_during<T>(&self, consumer: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            result = consumer => result,
            never = self.keep_alive() => match never {},
        }
    }

    /// Keeps reading past the end of the spools.
    async fn keep_alive(&self) -> Infallible {
        loop {
            sleep(KEEPALIVE_INTERVAL).await;
            let _next_reports_errors =
                timeout(2 * KEEPALIVE_INTERVAL, join_all(self.keepalives())).await;
        }
    }

    /// Returns one read for each node, because a read keeps all spools on its node alive.
    fn keepalives(&self) -> Vec<R> {
        let position = self.position.lock();
        if position.read_at.elapsed() >= self.idle_max {
            return Vec::new();
        }
        let by_node: BTreeMap<_, _> =
            position.open.iter().map(|(spool, _)| (spool.node, *spool)).collect();
        by_node.into_values().map(|spool| (self.fetch)(spool, u64::MAX)).collect()
    }
}

/// Whether the frames include the empty one that ends a spool. The writer rejects damaged frames.
fn ends_spool(frames: Bytes) -> bool {
    let mut frames = Reader::new(frames);
    std::iter::from_fn(|| frames.bytes("frame").ok()).any(|frame| frame.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_spool_that_stops_growing_fails_the_download() {
        let spools = [1, 2].map(|group| Spool { group, node: 1 });
        let download = Download::new(&spools, async |spool: Spool, _| {
            sleep(Duration::from_secs(1)).await;
            let end_of_spool = Bytes::from_static(&[0; 4]);
            Ok::<_, Infallible>(if spool.group == 1 { end_of_spool } else { Bytes::new() })
        });

        let started = Instant::now();
        let error = loop {
            if let Err(error) = download.next().await {
                break error;
            }
            assert!(started.elapsed() < 2 * FRAMES_WAIT_MAX);
        };
        assert!(matches!(error, DownloadError::Stalled { group: 2 }));
        assert!(started.elapsed() > FRAMES_WAIT_MAX);
    }
}
