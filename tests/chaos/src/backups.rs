//! Takes backups during a run.
//!
//! A fault may make a backup fail with an error. But if every request succeeds, the frames must
//! form a complete and consistent file. The healed cluster must complete a backup.

use std::convert::Infallible;
use std::time::Duration;

use api::backup::{Backup, FORMAT, Spool};
use backup::Writer;
use rand::RngExt;
use rand::rngs::SmallRng;
use tests::{Client, Response};
use tokio::time::{sleep, timeout};

use crate::plan::NODES;
use crate::testbed::Testbed;

/// The pause between two backups.
const PAUSE_MS: std::ops::Range<u64> = 5_000..20_000;
/// How long one backup may take before the client gives up.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the healed cluster is asked. Abandoned backups may hold all slots for a while.
const FINAL_ATTEMPTS_MAX: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Takes backups through random nodes, and verifies them.
#[derive(Debug)]
pub struct Backups<'a> {
    testbed: &'a Testbed,
    rng: SmallRng,
    /// The number of backups that were complete.
    pub completed: u64,
}

impl<'a> Backups<'a> {
    /// Prepares to take backups of a bootstrapped cluster.
    pub fn new(testbed: &'a Testbed, rng: SmallRng) -> Self {
        Self { testbed, rng, completed: 0 }
    }

    /// Takes backups until the future is dropped.
    pub async fn run(&mut self) -> Infallible {
        loop {
            sleep(Duration::from_millis(self.rng.random_range(PAUSE_MS))).await;
            let _may_fail = self.take().await;
        }
    }

    /// Returns a backup of the healed cluster. It is a violation if that keeps failing.
    pub async fn finish(&mut self) -> Option<Vec<u8>> {
        let mut last = String::new();
        for _ in 0..FINAL_ATTEMPTS_MAX {
            match self.take().await {
                Ok(file) => return Some(file),
                Err(why) => last = why,
            }
            sleep(RETRY_PAUSE).await;
        }
        self.testbed.context.violated(format!("the healed cluster takes no backup: {last}"));
        None
    }

    async fn take(&mut self) -> Result<Vec<u8>, String> {
        let client = self.testbed.operator(self.rng.random_range(0..NODES));
        let started = request(&client, "POST", &format!("/v1/backups?format={FORMAT}")).await?;
        let backup: Backup =
            serde_json::from_slice(&started.body).map_err(|it| self.damaged(it))?;
        let path = format!("/v1/backups/{}", backup.manifest.id);
        let read = timeout(BACKUP_TIMEOUT, self.read(&client, &path, &backup)).await;
        let _released_or_abandoned = request(&client, "DELETE", &path).await;
        let file = read.map_err(|late| late.to_string())??;
        self.completed += 1;
        Ok(file)
    }

    async fn read(&self, client: &Client, path: &str, backup: &Backup) -> Result<Vec<u8>, String> {
        let mut file = Vec::new();
        let writer = Writer::begin(&mut file, &backup.manifest, backup.extension.as_ref());
        let mut writer = writer.map_err(|error| self.damaged(error))?;
        for Spool { group, node } in &backup.spools {
            let mut offset = 0;
            loop {
                let path = format!("{path}?group={group}&node={node}&offset={offset}");
                let frames = request(client, "GET", &path).await?.body;
                offset += frames.len();
                if writer.add(frames).map_err(|error| self.damaged(error))? {
                    break;
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        writer.finish().map_err(|error| self.damaged(error))?;
        Ok(file)
    }

    /// Records damage that no node reported.
    fn damaged(&self, error: impl std::fmt::Display) -> String {
        let what = format!("a backup succeeded, but is invalid: {error}");
        self.testbed.context.violated(what.clone());
        what
    }
}

async fn request(client: &Client, method: &str, path: &str) -> Result<Response, String> {
    let response = client.request(method, path, "").await.map_err(|none| none.why)?;
    if response.status < 300 { Ok(response) } else { Err(response.text()) }
}
