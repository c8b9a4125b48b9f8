//! Directories: what a node finds is not what it left.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tests::node::copy_directory;
use tokio::time::sleep;

use super::Struck;
use crate::member::REFUSED;
use crate::stand::Stand;

/// How long a node may take to see that what it found is not what it left.
const SEEN_MAX: Duration = Duration::from_secs(20);
/// Longer than an empty node waits before it founds a cluster.
const EMPTY: Duration = Duration::from_secs(4);

impl Stand {
    /// A copy from before the node's last life is in the place of its data for a while.
    pub(super) async fn put_back_an_old_copy(&self, dice: &mut SmallRng, hold: Duration) -> Struck {
        let n = self.one(dice);
        let member = self.member(n);
        let data = &member.node.data;
        let [old, newest] = ["old", "newest"].map(|name| member.disk.join(name));
        let told = |error: io::Error| format!("{}: {error}", data.display());
        let mut killed = member.kill().await;
        copy_directory(data, &old).map_err(told)?;
        member.start(&self.ground);
        self.until_ready_again(n).await?;
        sleep(hold / 2).await;
        killed &= member.kill().await;
        swap(data, &newest, &old).map_err(told)?;
        member.expect(&[REFUSED]);
        member.start(&self.ground);
        let refused = member.is_gone_within(SEEN_MAX).await;
        if !refused {
            self.stage.violated(format!("{} runs on an old copy", member.node.name));
            let _ran = member.kill().await;
        }
        put_back(data, &newest).map_err(told)?;
        match killed {
            true => Ok(self.names(&[n])),
            false => Err("a life had ended by itself".to_owned()),
        }
    }

    /// The data of most voters of the meta group is gone for a while. Nobody can let them in,
    /// and they must not found a cluster of their own.
    pub(super) async fn lose_disks(&self, dice: &mut SmallRng) -> Struck {
        let mut nodes = self.voters(0);
        nodes.shuffle(dice);
        nodes.truncate(nodes.len() / 2 + 1);
        let members = || nodes.iter().map(|&n| self.member(n));
        let told = |error: io::Error| format!("move a directory: {error}");
        self.kill(&nodes, Duration::ZERO).await?;
        for member in members() {
            fs::rename(&member.node.data, member.disk.join("kept")).map_err(told)?;
            member.wipe()?;
            member.start(&self.ground);
        }
        sleep(EMPTY).await;
        let mut answered = Ok(());
        for member in members() {
            match member.node.status().await {
                Ok(status) if !status.ready && status.node_id == 0 && status.reason.is_some() => {}
                Ok(status) => self.stage.violated(format!("an empty node goes on: {status:?}")),
                Err(why) => answered = Err(why),
            }
        }
        let killed = self.kill(&nodes, Duration::ZERO).await;
        for member in members() {
            put_back(&member.node.data, &member.disk.join("kept")).map_err(told)?;
        }
        answered.and(killed)
    }
}

/// Puts `other` in the place of `data`, which is kept.
fn swap(data: &Path, kept: &Path, other: &Path) -> io::Result<()> {
    fs::rename(data, kept)?;
    fs::rename(other, data)
}

/// Puts what was kept where it belongs, in the place of what is there.
pub(super) fn put_back(data: &Path, kept: &Path) -> io::Result<()> {
    fs::remove_dir_all(data)?;
    fs::rename(kept, data)
}
