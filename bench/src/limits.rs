//! Measures how many synced writes per second the disk sustains.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use disk::{Environment, Options, Sync};

use crate::folder;

/// The approximate size of a small log entry.
const RECORD_BYTES: usize = 512;
const MAP_BYTES: usize = 64 << 20;

/// Measures sequential synced writes per second, and returns a summary line.
pub(crate) fn measure(time: Duration) -> Result<String, String> {
    let folder = folder::temporary()?;
    let file = synced_writes(folder.path(), time)?;
    let lmdb = commits(folder.path(), time)?;
    Ok(format!("one writer: {file:.0} fdatasync/s, {lmdb:.0} LMDB commits/s"))
}

fn synced_writes(folder: &Path, time: Duration) -> Result<f64, String> {
    let describe = |error: std::io::Error| format!("write and sync: {error}");
    let mut file = File::create(folder.join("file")).map_err(describe)?;
    rate(time, || {
        file.write_all(&[7; RECORD_BYTES]).map_err(describe)?;
        file.sync_data().map_err(describe)
    })
}

fn commits(folder: &Path, time: Duration) -> Result<f64, String> {
    let describe = |error: heed::Error| format!("commit: {error}");
    let path = folder.join("lmdb");
    std::fs::create_dir(&path).map_err(|error| format!("create a directory: {error}"))?;
    let (databases, readers, sync) = (1, 8, Sync::EveryCommit);
    let options = Options { map_bytes: MAP_BYTES, databases, readers, sync };
    let environment = Environment::open(&path, &options).map_err(|fault| fault.to_string())?;
    let heed = environment.heed();
    let mut transaction = heed.write_txn().map_err(describe)?;
    let table =
        heed.create_database::<heed::types::Bytes, heed::types::Bytes>(&mut transaction, None);
    let table = table.map_err(describe)?;
    transaction.commit().map_err(describe)?;
    let mut key = 0_u64;
    rate(time, || {
        let mut transaction = heed.write_txn().map_err(describe)?;
        key += 1;
        table.put(&mut transaction, &key.to_be_bytes(), &[7; RECORD_BYTES]).map_err(describe)?;
        // Delete old records, as a log does.
        let old = key.saturating_sub(1_000);
        table.delete(&mut transaction, &old.to_be_bytes()).map_err(describe)?;
        transaction.commit().map_err(describe)
    })
}

fn rate(time: Duration, mut once: impl FnMut() -> Result<(), String>) -> Result<f64, String> {
    let (start, mut done) = (Instant::now(), 0.0);
    while start.elapsed() < time {
        once()?;
        done += 1.0;
    }
    Ok(done / start.elapsed().as_secs_f64())
}
