//! Stores bases beside the rounds, so that a replay is short and old segments can be deleted.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use api::GroupId;
use archive::log::{self, Base, Frame, LogWriter};
use raft::snapshot::STALL_MAX;
use space::Work;

use super::{ArchiveError, Archiver, PERIOD, Series, source};
use crate::control_loop::throttle;

/// A small state gets a new base only after this much log, which takes seconds to replay.
const SEGMENT_BYTES_MIN: u64 = 64 << 20;

/// A cluster that writes anything gets a base this often, so that retention can delete segments.
const AGE_MS_MAX: u64 = 86_400_000;

/// The longest pause after failures. Each attempt may grow the files of the states.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(600);

/// The longest pause of a node that had no space to begin with, and so has copied nothing.
const SPACE_DELAY_MAX: Duration = Duration::from_secs(20);

/// After each chunk, a base pauses for as long as the chunk took, as a scheduled backup does.
const THROTTLE_PERCENT: u32 = 100;

impl Series {
    fn needs_base(&self) -> bool {
        self.base.is_none_or(|(ready_ms, bytes)| {
            self.segment_bytes > bytes.max(SEGMENT_BYTES_MIN)
                || self.head.to_ms.saturating_sub(ready_ms) > AGE_MS_MAX
        })
    }
}

impl Archiver<'_> {
    /// Stores each base that is due. A failure ends the turn, because another node may succeed.
    pub(super) async fn run_bases(&self, series: &watch::Sender<Series>) -> ArchiveError {
        loop {
            // A series that was found in the destination may turn out to have a gap.
            let is_due = |series: &Series| series.complete_at.is_some() && series.needs_base();
            let start = wait_for(series, is_due).await;

            if let Err(cause) = self.check_space() {
                return self.give_up(cause, SPACE_DELAY_MAX).await;
            }
            if let Err(cause) = self.store_base(series, &start).await {
                return self.give_up(cause, RETRY_DELAY_MAX).await;
            }

            self.scheduler.archiving.send_modify(|archiving| {
                archiving.base_error = None;
                archiving.base_delay = Duration::ZERO;
            });
        }
    }

    /// Reports a failed base, and returns its error after a pause that grows with each failure.
    async fn give_up(&self, cause: ArchiveError, delay_max: Duration) -> ArchiveError {
        let archiving = &self.scheduler.archiving;
        let error = ArchiveError::Base(Box::new(cause));
        let delay = (2 * archiving.borrow().base_delay).clamp(PERIOD, delay_max);
        archiving.send_modify(|archiving| {
            archiving.base_error = Some(error.to_string());
            archiving.base_delay = delay;
        });
        tracing::warn!(%error, "the continuous backup needs a new base");

        // The rounds go on meanwhile, and no other node tries, in case all have the problem.
        sleep(delay).await;
        error
    }

    /// A state cannot reuse its pages while it is copied, and a low disk trims histories.
    fn check_space(&self) -> Result<(), ArchiveError> {
        let has_space = self.control.node.space.allows(Work::Background);
        has_space.then_some(()).ok_or(ArchiveError::LowDisk)
    }

    async fn store_base(
        &self,
        series: &watch::Sender<Series>,
        start: &Series,
    ) -> Result<(), ArchiveError> {
        let cluster = self.cluster.id;
        let [a, b, c, d, ..] = self.control.node.world.entropy.id();
        let id = u32::from_be_bytes([a, b, c, d]);
        let base = Base { series: start.head.series, from_ms: start.head.to_ms, id };
        let recipients = &self.scheduler.schedule.recipients;

        let mut file = LogWriter::base(Arc::clone(&self.to), cluster, base, recipients).await?;
        for (gid, end) in &start.groups {
            // A group without an archived entry is replayed from the start of its log.
            let has_ended = self.cluster.topology().has_ended(*gid);
            if let Some(last) = end.next.checked_sub(1).filter(|_| !has_ended) {
                file = self.add_state(file, *gid, last).await?;
            }
        }
        let copied_at = Instant::now();
        let bytes = file.finish(start.groups.clone()).await?;

        // The states may have entries that no segment had. A round that begins now takes them all.
        self.hurry.notify_one();
        let later = wait_for(series, |series| series.complete_at >= Some(copied_at)).await;
        let ready_ms = later.head.to_ms;
        log::mark_ready(&*self.to, cluster, base, ready_ms).await?;
        tracing::info!(bytes, "stored and verified a base of the continuous backup");

        series.send_modify(|series| {
            series.base = Some((ready_ms, bytes));
            series.segment_bytes -= start.segment_bytes;
        });
        self.hurry.notify_one();
        Ok(())
    }

    async fn add_state(
        &self,
        mut file: LogWriter,
        gid: GroupId,
        at_least: u64,
    ) -> Result<LogWriter, ArchiveError> {
        let failed = |why: &str| ArchiveError::Group(gid, why.to_owned());
        let (mut remaining, mut chunks) = source::copy(self.cluster, gid, at_least).await?;

        while remaining > 0 {
            self.check_space()?;

            let started = Instant::now();
            let chunk = timeout(STALL_MAX, chunks.try_next()).await;
            let chunk = chunk.map_err(|_| failed("its copy has stalled"))?;
            let chunk = chunk.map_err(|status| failed(status.message()))?;
            let data = chunk.ok_or_else(|| failed("its copy has ended early"))?.data;

            remaining = remaining.saturating_sub(data.len() as u64);
            file = self.add_frames(file, &[Frame { group: gid, time_ms: 0, data }]).await?;
            throttle(started, THROTTLE_PERCENT).await;
        }
        Ok(file)
    }
}

async fn wait_for(series: &watch::Sender<Series>, holds: impl FnMut(&Series) -> bool) -> Series {
    series.subscribe().wait_for(holds).await.expect("the sender is borrowed").clone()
}
