//! Faults that replace or empty a node's data directory.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tests::node::copy_directory;
use tokio::time::sleep;

use super::Injected;
use crate::member::REFUSED;
use crate::testbed::Testbed;

/// How long a node may take to detect that its directory is an old copy.
const SEEN_MAX: Duration = Duration::from_secs(20);
/// Longer than an empty node waits before it bootstraps a cluster.
const EMPTY: Duration = Duration::from_secs(4);

impl Testbed {
    /// Starts a node on a copy of its data from before its last start. The node must exit.
    pub(super) async fn put_back_an_old_copy(
        &self,
        rng: &mut SmallRng,
        hold: Duration,
    ) -> Injected {
        let n = self.one(rng);
        let member = self.member(n);
        let data = &member.node.data;
        let [old, newest] = ["old", "newest"].map(|name| member.disk.join(name));
        let describe = |error: io::Error| format!("{}: {error}", data.display());
        let mut killed = member.kill().await;
        copy_directory(data, &old).map_err(describe)?;
        member.start(&self.sandbox);
        self.until_ready_again(n).await?;
        sleep(hold / 2).await;
        killed &= member.kill().await;
        swap(data, &newest, &old).map_err(describe)?;
        member.expect(&[REFUSED]);
        member.start(&self.sandbox);
        let rejected = member.is_gone_within(SEEN_MAX).await;
        if !rejected {
            self.context.violated(format!("{} runs on an old copy", member.node.name));
            let _ran = member.kill().await;
        }
        put_back(data, &newest).map_err(describe)?;
        match killed {
            true => Ok(self.names(&[n])),
            false => Err("the node had already exited".to_owned()),
        }
    }

    /// Temporarily empties the directories of a majority of the meta group's voters. No quorum can
    /// admit these nodes, and they must not bootstrap a new cluster.
    pub(super) async fn lose_disks(&self, rng: &mut SmallRng) -> Injected {
        let mut nodes = self.voters(0);
        nodes.shuffle(rng);
        nodes.truncate(nodes.len() / 2 + 1);
        let members = || nodes.iter().map(|&n| self.member(n));
        let describe = |error: io::Error| format!("move a directory: {error}");
        self.kill(&nodes, Duration::ZERO).await?;
        for member in members() {
            fs::rename(&member.node.data, member.disk.join("kept")).map_err(describe)?;
            member.wipe()?;
            member.start(&self.sandbox);
        }
        sleep(EMPTY).await;
        let mut responded = Ok(());
        for member in members() {
            match member.node.status().await {
                Ok(status) if !status.ready && status.node_id == 0 && status.reason.is_some() => {}
                Ok(status) => self
                    .context
                    .violated(format!("an empty node is not waiting to join: {status:?}")),
                Err(why) => responded = Err(why),
            }
        }
        let killed = self.kill(&nodes, Duration::ZERO).await;
        for member in members() {
            put_back(&member.node.data, &member.disk.join("kept")).map_err(describe)?;
        }
        responded.and(killed)
    }
}

/// Moves `data` to `kept`, and `other` to `data`.
fn swap(data: &Path, kept: &Path, other: &Path) -> io::Result<()> {
    fs::rename(data, kept)?;
    fs::rename(other, data)
}

/// Replaces `data` with `kept`.
pub(super) fn put_back(data: &Path, kept: &Path) -> io::Result<()> {
    fs::remove_dir_all(data)?;
    fs::rename(kept, data)
}
