//! Frees expired dedup records in a group that gets few writes.
//!
//! Applying any log entry deletes some expired records. A group that is idle or rejects all writes
//! gets no entries, so its leader proposes empty ones.

use api::Content;
use state::View;

use super::Maintainer;
use crate::control_loop::{ControlLoop, Step, StepResult};

/// An idle group with enough space keeps up to this much of expired records.
const IDLE_BYTES_MAX: usize = 4 << 20;

/// A record that has been expired for this long shows that clients' entries do not delete it.
const OVERDUE_MS: u64 = 5_000;

impl Maintainer<'_> {
    pub(super) async fn run_dedup(self) {
        ControlLoop::on_leader(self.cluster, self.group).run(|| self.expire_requests()).await;
    }

    async fn expire_requests(&self) -> StepResult {
        let group = self.group;
        let is_full = group.admit_bytes(0).is_err();
        let expired_by_ms = group.now_ms().saturating_sub(if is_full { 0 } else { OVERDUE_MS });
        let is_due = (is_full || group.read(View::request_bytes)? > IDLE_BYTES_MAX)
            && group.read(|state| state.has_expired_requests(expired_by_ms))?;

        if is_due {
            group.take_step(Content::Commands(Vec::new())).await?;
        }
        Ok(Step::after(is_due))
    }
}
