//! Faults that exhaust a node's connections or file descriptors.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::Injected;
use crate::flood;
use crate::testbed::Testbed;

/// Enough for a node and some clients.
const FEW_FILES: usize = 320;

impl Testbed {
    /// Opens more connections than the node accepts.
    pub(super) async fn flood(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let (n, size) = (self.one(rng), rng.random_range(600..900));
        let stats = flood::flood(self.member(n).node.client.base(), size, hold).await;
        match stats.opened * 2 > size {
            true => Ok(format!("{} {stats:?}", self.names(&[n]))),
            false => Err(format!("only {} of {size} clients connected", stats.opened)),
        }
    }

    /// Lowers the node's open file limit, and opens more connections than it leaves space for.
    pub(super) async fn leave_few_files(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let member = self.member(n);
        let mut ran = member.kill().await;
        let limit = format!("--nofile={FEW_FILES}:{FEW_FILES}");
        member.start_through(&self.sandbox, &["prlimit".to_owned(), limit]);
        self.until_ready_again(n).await?;
        let stats = flood::flood(member.node.client.base(), FEW_FILES, hold).await;
        // The node may need a moment to notice that all connections have closed.
        self.until_ready_again(n).await?;
        ran &= member.kill().await;
        match ran && stats.disconnected > 0 {
            true => Ok(format!("{} {stats:?}", self.names(&[n]))),
            false => Err(format!("the node exited or closed no connection: {stats:?}")),
        }
    }

    pub(super) async fn drip(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let (n, size) = (self.one(rng), rng.random_range(100..250));
        let ca = self.context.ca.clone();
        let stats = flood::drip(self.member(n).node.client.base(), &ca, size, hold * 2).await;
        match stats.opened * 2 > size {
            true => Ok(format!("{} {stats:?}", self.names(&[n]))),
            false => Err(format!("only {} of {size} clients connected", stats.opened)),
        }
    }
}
