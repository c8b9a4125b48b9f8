//! Frees expired dedup records in a group that is out of space.
//!
//! Applying any log entry deletes some expired records. A group that rejects all writes gets no
//! entries, so its leader proposes empty ones.

use api::Content;

use super::Maintainer;
use crate::control_loop::{ControlLoop, Step, StepResult};

impl Maintainer<'_> {
    pub(super) async fn run_dedup(self) {
        ControlLoop::on_leader(self.cluster, self.group).run(|| self.expire_requests()).await;
    }

    async fn expire_requests(&self) -> StepResult {
        let group = self.group;
        let is_due = group.admit_bytes(0).is_err()
            && group.read(|state| state.has_expired_requests(group.now_ms()))?;
        if is_due {
            group.take_step(Content::Commands(Vec::new())).await?;
        }
        Ok(Step::after(is_due))
    }
}
