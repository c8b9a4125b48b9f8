//! Sorts keys by their revisions in bounded memory, which is an external merge sort.
//!
//! The caller has each full run written to an unlinked file. The last run stays in memory, so a
//! store with few keys needs no file.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::file::create_unlinked;

/// A key with the revision of its last write. In the file, it is `revision:8 | length:2 | key`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RevisedKey {
    pub(super) revision: u64,
    pub(super) key: Box<[u8]>,
}

type Run = Box<dyn Iterator<Item = io::Result<RevisedKey>> + Send>;

/// Collects the keys.
#[derive(Default)]
pub(super) struct Sorter {
    unsorted: Vec<RevisedKey>,
    key_bytes: usize,
    runs: Vec<Run>,
    file: Option<Arc<File>>,
    file_bytes: u64,
}

/// Returns the keys in order.
pub(super) struct SortedKeys {
    runs: Vec<Run>,
    /// The next key of each run that has one, with the run's index.
    heads: BinaryHeap<Reverse<(RevisedKey, usize)>>,
}

/// Reads a shared file from a position of its own.
struct FileCursor {
    file: Arc<File>,
    offset: u64,
}

impl Sorter {
    pub(super) fn push(&mut self, key: RevisedKey) {
        self.key_bytes += key.key.len();
        self.unsorted.push(key);
    }

    /// The memory of the current run, whose vector may be twice as large as it needs to be.
    pub(super) fn memory_bytes(&self) -> usize {
        self.key_bytes + 2 * size_of_val(&self.unsorted[..])
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// Moves the current run to the file, which the first call creates at `path`.
    pub(super) fn spill(&mut self, path: &Path) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(create_unlinked(path)?)),
        };

        let mut from =
            BufReader::new(FileCursor { file: Arc::clone(file), offset: self.file_bytes });
        self.runs.push(Box::new((0..self.unsorted.len()).map(move |_| read_key(&mut from))));

        self.unsorted.sort_unstable();
        let mut to = BufWriter::new(&**file);
        for RevisedKey { revision, key } in self.unsorted.drain(..) {
            to.write_all(&revision.to_be_bytes())?;
            to.write_all(&u16::try_from(key.len()).expect("keys are short").to_be_bytes())?;
            to.write_all(&key)?;
        }
        to.flush()?;

        self.key_bytes = 0;
        self.file_bytes = file.metadata()?.len();
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<SortedKeys> {
        self.unsorted.sort_unstable();
        self.runs.push(Box::new(self.unsorted.into_iter().map(Ok)));
        let mut sorted = SortedKeys { runs: self.runs, heads: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|run| sorted.advance(run))?;
        Ok(sorted)
    }
}

impl SortedKeys {
    pub(super) fn pop(&mut self) -> io::Result<Option<RevisedKey>> {
        let Some(Reverse((key, run))) = self.heads.pop() else { return Ok(None) };
        self.advance(run).map(|()| Some(key))
    }

    fn advance(&mut self, run: usize) -> io::Result<()> {
        if let Some(key) = self.runs.get_mut(run).and_then(Iterator::next) {
            self.heads.push(Reverse((key?, run)));
        }
        Ok(())
    }
}

impl Read for FileCursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

fn read_key(from: &mut impl Read) -> io::Result<RevisedKey> {
    let mut head = [0; 10];
    from.read_exact(&mut head)?;
    let [revision @ .., high, low] = head;
    let mut key = vec![0; u16::from_be_bytes([high, low]).into()];
    from.read_exact(&mut key)?;
    Ok(RevisedKey { revision: u64::from_be_bytes(revision), key: key.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_sorted_with_any_number_of_runs_and_leave_no_file() {
        let path = std::env::temp_dir().join(format!("rdb-sort-{}", rand::random::<u64>()));
        let keys = Vec::from_iter((0..500_usize).map(|n| RevisedKey {
            revision: n as u64 * 37 % 90,
            key: n.to_string().repeat(n % 7 * 50 + 1).into_bytes().into(),
        }));
        let mut expected = keys.clone();
        expected.sort();
        for run_bytes in [0, 2_000, 50_000, usize::MAX] {
            let mut sorter = Sorter::default();
            for key in &keys {
                sorter.push(key.clone());
                if sorter.memory_bytes() > run_bytes {
                    sorter.spill(&path).unwrap();
                }
            }
            assert!(!path.exists());
            let mut sorted = sorter.finish().unwrap();
            assert_eq!(Vec::from_iter(std::iter::from_fn(|| sorted.pop().unwrap())), expected);
        }
    }
}
