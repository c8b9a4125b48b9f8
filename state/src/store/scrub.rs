//! Verifies the stored data of a running group in the background.
//!
//! A pass reads everything once, in steps: the environment's pages, the small tables, each shard,
//! the dedup table, and the snapshots. Each step uses one view, so counts and digests are compared
//! with the rows of the same instant, and a view stays open only as long as one shard takes. Any
//! corruption is a fault, and stops the store (G4).
//!
//! # Limits
//!
//! A step covers one shard, [`STEP_REQUESTS`] dedup rows, one snapshot, or the pages of the whole
//! environment. The page check blocks the reuse of freed pages for as long as a snapshot's copy
//! does.

use api::ShardId;
use disk::Fault;

use super::recovery;
use super::{Shared, Store};
use crate::data::verify::{self, VerifyReport};
use crate::snapshot::BadSnapshot;

/// How many dedup rows one step reads.
pub const STEP_REQUESTS: u64 = 4_096;

const OPERATION: &str = "scrub state";

/// The progress of a scrub pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    at: At,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum At {
    #[default]
    Pages,
    Small,
    /// The shards from this one on.
    Shard(ShardId),
    /// The dedup rows after this key.
    Requests(Option<Vec<u8>>),
    /// The snapshots, except those with these hashes, which were already read.
    Snapshots(Vec<[u8; 32]>),
    End,
}

impl Pass {
    /// Whether the pass has finished.
    pub fn is_over(&self) -> bool {
        self.at == At::End
    }
}

impl Store {
    /// Estimates the number of steps in a pass.
    pub fn scrub_steps(&self) -> Result<u64, Fault> {
        let view = self.view()?;
        let shards = view.owned_shards()?.len() as u64;
        Ok(4 + shards + view.request_rows()? / STEP_REQUESTS)
    }

    /// Runs the next step of a pass. Returns the number of rows read.
    ///
    /// Blocks on the disk.
    pub fn scrub(&self, pass: &mut Pass) -> Result<u64, Fault> {
        let shared = &self.shared;
        shared.health.check()?;
        let of_snapshot = matches!(pass.at, At::Snapshots(_));
        step(shared, pass).map_err(|fault| {
            let fault = if of_snapshot { fault } else { recovery::advised(fault, self.group()) };
            shared.health.fail_unless_closing(&fault);
            fault
        })
    }
}

fn step(shared: &Shared, pass: &mut Pass) -> Result<u64, Fault> {
    let mut report = VerifyReport::default();
    let next = match std::mem::take(&mut pass.at) {
        At::Pages => {
            shared.gate.environment()?.check_pages()?;
            At::Small
        }
        At::Small => {
            verify::verify_sealed(&shared.gate.view()?, &mut report)?;
            At::Shard(ShardId(0))
        }
        At::Shard(from) => {
            let view = shared.gate.view()?;
            match view.shard_from(from)? {
                None => At::Requests(None),
                Some(shard) => {
                    view.verify_shard(shard, &mut report)?;
                    shard.0.checked_add(1).map(ShardId).map_or(At::Requests(None), At::Shard)
                }
            }
        }
        At::Requests(after) => {
            let view = shared.gate.view()?;
            let last = verify::verify_dedup(&view, after.as_deref(), STEP_REQUESTS, &mut report)?;
            last.map_or(At::Snapshots(Vec::new()), |last| At::Requests(Some(last)))
        }
        At::Snapshots(read) => check_snapshot(shared, read)?,
        At::End => At::End,
    };
    let report = report.into_fault(OPERATION, shared.folder.path())?;
    pass.at = next;
    Ok(report.rows_read)
}

/// Verifies one snapshot whose hash is not in `read`.
fn check_snapshot(shared: &Shared, mut read: Vec<[u8; 32]>) -> Result<At, Fault> {
    let files = shared.snapshots.files();
    let Some(file) = files.into_iter().find(|file| !read.contains(&file.sha256())) else {
        return Ok(At::End);
    };
    match file.verify_hash() {
        Ok(()) => {}
        Err(bad) if file.path().exists() => return Err(damaged(bad, &file)),
        // The file was replaced by a newer snapshot in the meantime.
        Err(_gone) => {}
    }
    read.push(file.sha256());
    Ok(At::Snapshots(read))
}

fn damaged(bad: BadSnapshot, file: &crate::snapshot::SnapshotFile) -> Fault {
    match bad {
        BadSnapshot::Fault(fault) => fault,
        bad => {
            let what = format!("{bad}; remove the file");
            Fault::corrupt("scrub snapshot", file.path(), what)
        }
    }
}
