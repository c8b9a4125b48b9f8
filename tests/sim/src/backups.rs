//! Takes backups during a run.
//!
//! A fault may make a backup fail with an error. But if every call succeeds, the frames must form a
//! complete and consistent file. The healed cluster must complete a backup.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use api::backup::Backup;
use api::service::{Admin, Call, RequestError};
use backup::{Summary, Writer};
use control::Control;
use rand::RngExt;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::sleep;

use crate::testbed::Testbed;

const CUT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The outer error is one that a node reported, and the inner one is damage that it did not report.
type Taken = Result<Result<Summary, backup::Error>, RequestError>;

/// The backup that is being taken, if any.
#[derive(Default)]
pub struct Backups(Option<Receiver<Taken>>);

impl Backups {
    /// Starts a backup at a random node, unless one is being taken.
    pub fn start(&mut self, testbed: &mut Testbed<'_>) {
        let n = testbed.rng.random_range(0..testbed.nodes.len());
        if self.0.is_none() && testbed.node(n).overview().is_some() {
            self.0 = Some(testbed.node(n).call(take));
        }
    }

    /// Checks the backup if it has ended.
    ///
    /// # Errors
    ///
    /// Unless a backup has just completed.
    pub fn poll(&mut self, testbed: &mut Testbed<'_>) -> Result<(), String> {
        let taken = match self.0.as_mut().map(Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return Err("a backup ends".to_owned()),
            Some(taken) => taken,
        };
        self.0 = None;
        testbed.stage.trace.add_event(testbed.sim.elapsed(), "backup", format_args!("{taken:?}"));
        if let Ok(Ok(Err(damage))) = &taken {
            testbed.violations.push(format!("a backup succeeded, but {damage}"));
        }
        if let Ok(Ok(_)) = taken { Ok(()) } else { Err(format!("a backup succeeds: {taken:?}")) }
    }
}

/// Takes a backup as `rdbctl backup` does, and discards its bytes.
pub(crate) async fn take(control: Arc<Control>) -> Taken {
    let cut = control.start_backup(Call::within(CUT_TIMEOUT)).await?;
    let taken = read(&control, &cut).await;
    control.release_backup(cut.manifest.id).await;
    taken
}

async fn read(control: &Control, cut: &Backup) -> Taken {
    let mut writer = match Writer::begin(io::sink(), &cut.manifest, cut.extension.as_ref()) {
        Ok(writer) => writer,
        Err(error) => return Ok(Err(error)),
    };
    for &spool in &cut.spools {
        let mut offset = 0;
        loop {
            let frames = control.read_backup(cut.manifest.id, spool, offset).await?;
            offset += frames.len() as u64;
            match writer.add(frames) {
                Ok(true) => break,
                Ok(false) => sleep(POLL_INTERVAL).await,
                Err(error) => return Ok(Err(error)),
            }
        }
    }
    Ok(writer.finish())
}
