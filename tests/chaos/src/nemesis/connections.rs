//! Faults that exhaust a node's connections or file descriptors.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::Struck;
use crate::flood;
use crate::testbed::Stand;

/// Enough for a node and some clients.
const FEW_FILES: usize = 320;

impl Stand {
    /// Opens more connections than the node accepts.
    pub(super) async fn flood(&self, dice: &mut SmallRng, hold: Duration) -> Struck {
        let (n, size) = (self.one(dice), dice.random_range(600..900));
        let crowd = flood::flood(self.member(n).node.client.base(), size, hold).await;
        match crowd.entered * 2 > size {
            true => Ok(format!("{} {crowd:?}", self.names(&[n]))),
            false => Err(format!("only {} of {size} clients connected", crowd.entered)),
        }
    }

    /// Lowers the node's open file limit, and opens more connections than it leaves space for.
    pub(super) async fn leave_few_files(&self, dice: &mut SmallRng, hold: Duration) -> Struck {
        let n = self.one(dice);
        let member = self.member(n);
        let mut ran = member.kill().await;
        let limit = format!("--nofile={FEW_FILES}:{FEW_FILES}");
        member.start_through(&self.ground, &["prlimit".to_owned(), limit]);
        self.until_ready_again(n).await?;
        let crowd = flood::flood(member.node.client.base(), FEW_FILES, hold).await;
        // The node may need a moment to notice that all connections have closed.
        self.until_ready_again(n).await?;
        ran &= member.kill().await;
        match ran && crowd.shown_out > 0 {
            true => Ok(format!("{} {crowd:?}", self.names(&[n]))),
            false => Err(format!("the node exited or closed no connection: {crowd:?}")),
        }
    }

    pub(super) async fn drip(&self, dice: &mut SmallRng, hold: Duration) -> Struck {
        let (n, size) = (self.one(dice), dice.random_range(100..250));
        let ca = self.stage.ca.clone();
        let crowd = flood::drip(self.member(n).node.client.base(), &ca, size, hold * 2).await;
        match crowd.entered * 2 > size {
            true => Ok(format!("{} {crowd:?}", self.names(&[n]))),
            false => Err(format!("only {} of {size} clients connected", crowd.entered)),
        }
    }
}
