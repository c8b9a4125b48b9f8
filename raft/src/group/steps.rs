//! The reads and proposals that a group's leader makes on its own behalf.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use api::{CommandResults, Content, Unavailable};
use disk::Fault;

use crate::group::Group;

impl Group {
    /// Reads the state. Damage starts a repair, and any other fault only fails this call.
    pub fn read<T>(
        &self,
        read: impl FnOnce(&state::View) -> Result<T, Fault>,
    ) -> Result<T, Unavailable> {
        self.store.view().and_then(|state| read(&state)).map_err(|fault| self.broken(&fault))
    }

    /// Proposes an entry and waits until it is applied.
    pub async fn propose(&self, content: Content) -> Result<CommandResults, Unavailable> {
        let _under_way = self.proposals.read().await;
        let payload = self.shared.payload(&content);
        drop(content);
        self.handle.propose(self.gid, payload, Arc::clone(&self.commits)).await
    }

    /// Proposes an entry and waits until its effect is visible to [`read`](Self::read).
    pub async fn take_step(&self, content: Content) -> Result<CommandResults, Unavailable> {
        let results = self.propose(content).await?;
        self.store.settle().await.map_err(|fault| self.broken(&fault))?;
        Ok(results)
    }

    /// Waits until everything that the group committed before the call is visible to
    /// [`read`](Self::read).
    pub async fn catch_up(&self, timeout: Duration) -> Result<(), Unavailable> {
        let read = self.reader.read_index(false, timeout).await?;
        self.wait_applied(read, Instant::now() + timeout).await
    }

    fn broken(&self, fault: &Fault) -> Unavailable {
        if !self.is_closed() {
            if !fault.is_echo() {
                tracing::error!(group = %self.gid, %fault, "cannot read the group's state");
            }
            self.store.report_damage(fault);
        }
        Unavailable::Stopping
    }
}
