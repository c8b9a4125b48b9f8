//! Directories: what a node finds is not what it left.

use std::fs;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use tests::node::copy_directory;
use tokio::time::sleep;

use super::{LOOK_EVERY, Struck};
use crate::member::REFUSED;
use crate::stand::Stand;

/// How long a node may take to see that what it found is not what it left.
const SEEN_MAX: Duration = Duration::from_secs(20);
/// What a node says that the others know, and that remembers nothing.
const WIPED: &str = "wiped";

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

    /// The node's data is gone for a while. It must take no part and say why.
    pub(super) async fn lose_disk(&self, dice: &mut SmallRng, hold: Duration) -> Struck {
        let n = self.one(dice);
        let member = self.member(n);
        let (data, kept) = (&member.node.data, member.disk.join("kept"));
        let told = |error: io::Error| format!("{}: {error}", data.display());
        let mut killed = member.kill().await;
        fs::rename(data, &kept).and_then(|()| fs::create_dir(data)).map_err(told)?;
        member.start(&self.ground);
        let says = self.says_wiped(n).await;
        sleep(hold).await;
        if member.node.client.is_ready().await {
            self.stage.violated(format!("{} serves without its data", member.node.name));
        }
        killed &= member.kill().await;
        put_back(data, &kept).map_err(told)?;
        match (killed, says) {
            (true, true) => Ok(self.names(&[n])),
            (true, false) => Err("it did not say that it was wiped".to_owned()),
            (false, _) => Err("a life had ended by itself".to_owned()),
        }
    }

    async fn says_wiped(&self, n: usize) -> bool {
        let (client, start) = (&self.member(n).node.client, Instant::now());
        while start.elapsed() < SEEN_MAX {
            let page = client.page("/readyz?verbose").await;
            if page.is_ok_and(|page| page.status == 503 && page.text().contains(WIPED)) {
                return true;
            }
            sleep(LOOK_EVERY).await;
        }
        false
    }
}

/// Puts `other` in the place of `data`, which is kept.
fn swap(data: &Path, kept: &Path, other: &Path) -> io::Result<()> {
    fs::rename(data, kept)?;
    fs::rename(other, data)
}

/// Puts what was kept where it belongs, in the place of what is there.
fn put_back(data: &Path, kept: &Path) -> io::Result<()> {
    fs::remove_dir_all(data)?;
    fs::rename(kept, data)
}
