//! Faults that make a disk slow, failing, full or damaged.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::statvfs;
use rand::RngExt;
use rand::rngs::SmallRng;
use tests::Command;
use tokio::time::sleep;

use super::Injected;
use crate::member::STORAGE_FAULT;
use crate::testbed::Testbed;
use crate::tracer::{Syncs, Tracer};

/// How long a node may take to exit after a disk failure. Every write syncs, so it notices soon.
const BREAK_MAX: Duration = Duration::from_secs(20);
/// The free space on a full disk: below the node's reserve, but enough to keep running.
const LEFT_BYTES: u64 = 40 << 20;
/// The maximum number of attempts to allocate the remaining space.
const FILLED_MAX: usize = 200;
/// An attempt that finds the disk full is undone, so a large one would waste seconds.
const FILLED_BYTES_MAX: u64 = 16 << 20;
const NOTICED_MAX: Duration = Duration::from_secs(5);
/// How long a node with a full disk may reject writes while all others have free space.
const WRITES_MAX: Duration = Duration::from_secs(10);
/// The length of the two pages at the start of an LMDB file.
const META_PAGES_BYTES: usize = 2 << 12;

/// A file that occupies disk space until it is dropped.
struct Filler(PathBuf);

impl Testbed {
    pub(super) async fn slow_disk(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.some_leader(rng).await?;
        let late = Duration::from_millis(rng.random_range(20..400));
        let tracer = self.trace(n, Syncs::Late(late)).await?;
        sleep(hold).await;
        let injected = tracer.injected();
        drop(tracer);
        match injected {
            0 => Err("no sync was delayed".to_owned()),
            _ => Ok(format!("{} by {late:?}", self.names(&[n]))),
        }
    }

    pub(super) async fn break_disk(&self, rng: &mut SmallRng) -> Injected {
        let n = self.one(rng);
        let member = self.member(n);
        member.expect(&[STORAGE_FAULT]);
        let tracer = self.trace(n, Syncs::FailOnce).await?;
        let gone = member.is_gone_within(BREAK_MAX).await;
        let injected = tracer.injected();
        drop(tracer);
        match (gone, injected) {
            (true, 1..) => Ok(self.names(&[n])),
            (_, 0) => Err("no sync failed".to_owned()),
            (false, _) => {
                let name = &member.node.name;
                self.context.violated(format!("{name} kept running after a failed sync"));
                Ok(self.names(&[n]))
            }
        }
    }

    /// Fills a leader's disk. Writes must continue, also through that node.
    pub(super) async fn fill_disk(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.some_leader(rng).await?;
        let member = self.member(n);
        let filler = Filler::fill(&member.disk, LEFT_BYTES)?;
        let start = Instant::now();
        let noticed = loop {
            let status = member.node.status().await;
            let storage = status.ok().and_then(|status| status.storage);
            if storage.is_some_and(|storage| storage.free_bytes < storage.reserve_bytes) {
                break true;
            }
            if start.elapsed() > NOTICED_MAX || !member.is_running() {
                break !member.is_running();
            }
            sleep(Duration::from_millis(50)).await;
        };
        sleep(hold).await;
        let rejected = self.rejects_writes(n).await;
        drop(filler);
        if let Some(response) = rejected {
            let name = &member.node.name;
            self.context.violated(format!("{name} has a full disk and rejects writes: {response}"));
        }
        match noticed {
            true => Ok(self.names(&[n])),
            false => Err("the node did not notice that its disk is full".to_owned()),
        }
    }

    /// Returns the last response if the node keeps running but rejects writes for too long.
    async fn rejects_writes(&self, n: usize) -> Option<String> {
        let member = self.member(n);
        let start = Instant::now();
        while member.is_running() {
            let response = match member.node.send(&Command::put_key("full-disk", "k", "v")).await {
                Ok(response) if response.status == 200 => return None,
                other => format!("{other:?}"),
            };
            if start.elapsed() > WRITES_MAX {
                return Some(response);
            }
            sleep(Duration::from_millis(50)).await;
        }
        None
    }

    /// Fills a disk completely, so that the next write fails. The node must return by itself.
    pub(super) async fn end_disk(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let member = self.member(n);
        let filler = Filler::fill(&member.disk, 0)?;
        sleep(hold.max(NOTICED_MAX)).await;
        let has_noticed = !member.node.client.is_ready().await;
        drop(filler);

        self.until_ready_again(n).await?;
        match has_noticed {
            true => Ok(self.names(&[n])),
            false => Err("the node did not notice that its disk is full".to_owned()),
        }
    }

    /// Overwrites the pages of a killed node's state. The node must repair it.
    pub(super) async fn damage_state(&self, rng: &mut SmallRng) -> Injected {
        let gid = self.some_group(rng);
        let n = self.some_voter(gid, rng);
        let member = self.member(n);
        self.kill(&[n], Duration::ZERO).await?;

        // Earlier repairs must not count towards the node's limit.
        let repairs = member.node.data.join("repairs");
        let _absent = fs::remove_file(&repairs);
        let data = member.node.state(gid).join("data.mdb");
        let mut bytes = fs::read(&data).map_err(|error| error.to_string())?;
        bytes.iter_mut().skip(META_PAGES_BYTES).for_each(|byte| *byte = !*byte);
        fs::write(&data, bytes).map_err(|error| error.to_string())?;
        // Unchecked, these pages could crash the node, and nothing here would start it again.
        member.node.forget_last_check();

        member.start(&self.sandbox);
        self.until_ready_again(n).await?;
        match repairs.exists() {
            true => Ok(format!("group {gid} on {}", self.names(&[n]))),
            false => Err("the node has recorded no repair".to_owned()),
        }
    }

    pub(super) async fn trace(&self, n: usize, syncs: Syncs) -> Result<Tracer, String> {
        let member = self.member(n);
        let pid = member.pid().ok_or("the node is not running")?;
        let output = member.disk.with_extension("strace");
        Tracer::attach(pid, syncs, &output).await
    }
}

impl Filler {
    /// Allocates all free space except `left` bytes. The node may allocate some concurrently.
    fn fill(disk: &Path, left: u64) -> Result<Self, String> {
        let filler = Self(disk.join("filler"));
        let describe = |error: &dyn std::fmt::Display| format!("{}: {error}", disk.display());
        let file = File::create(&filler.0).map_err(|error| describe(&error))?;
        let mut taken = 0;
        for _ in 0..FILLED_MAX {
            let space = statvfs(disk).map_err(|error| describe(&error))?;
            let free = space.blocks_available() * space.fragment_size();
            let take = free.saturating_sub(left).min(FILLED_BYTES_MAX).cast_signed();
            if take == 0 {
                break;
            }
            match fallocate(&file, FallocateFlags::empty(), taken, take) {
                Ok(()) => taken += take,
                Err(Errno::ENOSPC) => {}
                Err(error) => return Err(describe(&error)),
            }
        }
        Ok(filler)
    }
}

impl Drop for Filler {
    fn drop(&mut self) {
        let _gone = fs::remove_file(&self.0);
    }
}
