//! Takes one backup, and streams it to a destination.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use api::backup::{Backup, BackupId, Spool};
use api::limits::REQUEST_TIMEOUT_MAX;
use api::service::{Call, RequestError};
use archive::{Destination, NewBackup, StoreOptions, Stored};
use backup::Download;

use super::{ScheduleError, space};
use crate::Control;
use crate::backup::release;
use crate::control_loop::throttle;

/// After each chunk, a backup pauses for as long as the chunk took, which leaves CPU time and
/// bandwidth to clients.
const THROTTLE_PERCENT: u32 = 100;

/// A broken connection does not cost the whole backup, but a dead node is given up within seconds.
const FETCH_ATTEMPTS: u32 = 4;
const FETCH_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Takes a backup, and returns it once it is complete in the destination.
pub(super) async fn run(
    control: &Control,
    to: Arc<dyn Destination>,
    options: &StoreOptions,
    stop: &CancellationToken,
) -> Result<Stored, ScheduleError> {
    let cut = Box::pin(control.take_cut(Call::within(REQUEST_TIMEOUT_MAX))).await?;
    let written = Box::pin(write(control, &cut, to, options, stop)).await;
    release(&control.spools, cut.manifest.id).await;
    Ok(Box::pin(written?.finish(|_| ())).await?)
}

/// Writes all frames to a new file, and removes that file if it fails.
async fn write(
    control: &Control,
    cut: &Backup,
    to: Arc<dyn Destination>,
    options: &StoreOptions,
    stop: &CancellationToken,
) -> Result<NewBackup, ScheduleError> {
    let download =
        Download::new(&cut.spools, |spool, offset| fetch(control, cut.manifest.id, spool, offset))
            .without_idle_limit();
    let beginning = Box::pin(NewBackup::begin(Arc::clone(&to), cut, options));
    let mut file = download.keep_alive_during(beginning).await?;

    let copy = Box::pin(async {
        while let Some(frames) = download.next().await? {
            if !frames.is_empty() {
                let started = Instant::now();
                space::admit(&control.node, &*to, frames.len() as u64).await?;
                file.add(frames).await?;
                throttle(started, THROTTLE_PERCENT).await;
            }
        }
        Ok(())
    });

    let copied = stop.run_until_cancelled(download.keep_alive_during(copy)).await;
    if let Err(error) = copied.unwrap_or(Err(ScheduleError::Stopping)) {
        file.abort().await;
        return Err(error);
    }
    Ok(file)
}

async fn fetch(
    control: &Control,
    id: BackupId,
    spool: Spool,
    offset: u64,
) -> Result<Bytes, RequestError> {
    for _ in 1..FETCH_ATTEMPTS {
        match control.fetch_frames(id, spool, offset).await {
            Err(RequestError::BackupFailed { retryable: true, .. }) => {}
            result => return result,
        }
        sleep(FETCH_RETRY_DELAY).await;
    }
    control.fetch_frames(id, spool, offset).await
}
