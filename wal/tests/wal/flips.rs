//! Tests that a bit flipped anywhere in a stopped node's log is either detected or harmless.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use api::GroupId;
use disk::environment::DATA_FILE;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use wal::Wal;

use crate::binding::{Entry, Log, LogId, Plain, Vote, entry, log_id, vote};
use crate::harness::{identity, options};

/// The number of flips in each of a cleanly closed log and a crashed one.
const FLIPS: usize = 250;

/// The start of the journal, which the last appends of [`fill`] occupy. The rest is unused.
const JOURNAL_USED_BYTES: u64 = 192 << 10;

const GROUPS: [GroupId; 3] = [GroupId(0), GroupId(1), GroupId(2)];

type Shown = Vec<(Option<Vote>, Option<LogId>, Option<LogId>, Vec<Entry>)>;

/// Creates a temporary directory, on a tmpfs if possible because there are many runs.
fn directory() -> TempDir {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }.unwrap()
}

fn open(dir: &Path) -> Result<(Wal, Vec<Log>), String> {
    let wal = Wal::open(dir, identity(1), options(), |_| {}).map_err(|error| error.to_string())?;
    let logs = GROUPS.into_iter().map(|gid| wal.group(gid, Plain));
    let logs = logs.collect::<Result<Vec<_>, _>>().map_err(|fault| fault.to_string())?;
    Ok((wal, logs))
}

async fn shown(logs: &mut [Log]) -> Result<Shown, String> {
    let mut shown = Shown::new();
    for log in logs {
        let mut reader = log.get_log_reader().await;
        let to_message = |error: std::io::Error| error.to_string();
        shown.push((
            reader.read_vote().await.map_err(to_message)?,
            log.get_log_state().await.map_err(to_message)?.last_purged_log_id,
            log.read_committed().await.map_err(to_message)?,
            reader.try_get_log_entries(..).await.map_err(to_message)?,
        ));
    }
    Ok(shown)
}

/// Appends entries of varying sizes up to `last` to each group.
async fn append(logs: &mut [Log], from: u64, last: u64) {
    for log in logs {
        for start in (from..=last).step_by(16) {
            let entries = start..=last.min(start + 15);
            let entries = entries.map(|index| {
                let bytes = [5, 40, 300, 2_500, 7_000][usize::try_from(index % 5).unwrap()];
                entry(2, index, &"x".repeat(bytes))
            });
            log.blocking_append(entries.collect::<Vec<_>>()).await.unwrap();
        }
    }
}

/// Fills the logs with entries, votes, purges and a truncation.
async fn fill(logs: &mut [Log]) {
    append(logs, 0, 150).await;
    for log in &mut *logs {
        log.save_vote(&vote(2)).await.unwrap();
        log.truncate_after(Some(log_id(2, 140))).await.unwrap();
        log.save_committed(Some(log_id(2, 130))).await.unwrap();
        log.purge(log_id(2, 60)).await.unwrap();
    }
    append(logs, 141, 180).await;
}

fn copy(from: &Path, to: &Path) {
    for file in [DATA_FILE, "lock.mdb", "journal"] {
        let _absent = fs::remove_file(to.join(file));
        fs::copy(from.join(file), to.join(file)).unwrap();
    }
}

/// Flips one bit in a copy of `from`. Returns whether the log was rejected or unharmed.
async fn flip(
    from: &Path,
    to: &Path,
    (file, bit): (&str, u64),
    (before, later): (&Shown, &Shown),
) -> &'static str {
    copy(from, to);
    let open_file = File::options().read(true).write(true).open(to.join(file)).unwrap();
    let mut byte = [0];
    open_file.read_exact_at(&mut byte, bit / 8).unwrap();
    byte[0] ^= 1 << (bit % 8);
    open_file.write_all_at(&byte, bit / 8).unwrap();
    let what = format!("{file} bit {bit}");
    let Ok((wal, mut logs)) = open(to) else { return "rejected" };
    assert!(shown(&mut logs).await.unwrap() == *before, "{what}: the log has changed");
    append(&mut logs, 181, 240).await;
    drop(logs);
    wal.close().unwrap();
    let (wal, mut logs) = open(to).unwrap_or_else(|error| panic!("{what}, later: {error}"));
    assert!(shown(&mut logs).await.unwrap() == *later, "{what}: the log differs after appending");
    drop(logs);
    wal.close().unwrap();
    "harmless"
}

#[tokio::test]
async fn a_bit_flipped_anywhere_in_a_stopped_log_is_rejected_or_harmless() {
    let [running, closed, killed, flipped] = [(); 4].map(|()| directory());
    let (wal, mut logs) = open(running.path()).unwrap();
    fill(&mut logs).await;
    let before = shown(&mut logs).await.unwrap();
    copy(running.path(), killed.path());
    drop(logs);
    wal.close().unwrap();
    copy(running.path(), closed.path());
    let (wal, mut logs) = open(running.path()).unwrap();
    append(&mut logs, 181, 240).await;
    let later = shown(&mut logs).await.unwrap();
    drop(logs);
    wal.close().unwrap();

    let mut random = StdRng::seed_from_u64(2);
    let mut ends = BTreeMap::<_, usize>::new();
    for from in [closed.path(), killed.path()] {
        for run in 0..FLIPS {
            let file = match run % 10 {
                0 => "lock.mdb",
                1..=3 => "journal",
                _ => DATA_FILE,
            };
            let mut bytes = fs::metadata(from.join(file)).unwrap().len();
            if file == "journal" && run % 50 != 1 {
                bytes = JOURNAL_USED_BYTES;
            }
            let place = (file, random.random_range(0..bytes * 8));
            let end = flip(from, flipped.path(), place, (&before, &later)).await;
            *ends.entry(end).or_default() += 1;
        }
    }
    println!("{ends:?}");
    assert_eq!(ends.values().sum::<usize>(), 2 * FLIPS);
    assert!(ends["rejected"] > FLIPS / 2 && ends["harmless"] > 10, "{ends:?}");
}
