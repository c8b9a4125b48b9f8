//! Sorts keys by a number in bounded memory, which is an external merge sort.
//!
//! Each full run goes to a scratch file. The last run stays in memory, so a store with few keys
//! needs no file.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use failpoints::bounds::or_tiny;

/// The memory of one run.
const RUN_BYTES: usize = 16 << 20;

/// A key with the number to sort it by. In the file, it is `number:8 | length:2 | key`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NumberedKey {
    pub(super) number: u64,
    pub(super) key: Box<[u8]>,
}

type Run = Box<dyn Iterator<Item = io::Result<NumberedKey>> + Send>;

/// Collects the keys.
pub(super) struct Sorter {
    directory: PathBuf,
    /// The free disk space that the file must leave.
    reserve_bytes: u64,
    run_bytes: usize,
    unsorted: Vec<NumberedKey>,
    key_bytes: usize,
    runs: Vec<Run>,
    file: Option<Arc<File>>,
    file_bytes: u64,
}

/// Returns the keys in order.
pub(super) struct SortedKeys {
    runs: Vec<Run>,
    /// The next key of each run that has one, with the run's index.
    heads: BinaryHeap<Reverse<(NumberedKey, usize)>>,
}

/// Reads a shared file from a position of its own.
struct FileCursor {
    file: Arc<File>,
    offset: u64,
}

impl Sorter {
    /// Creates a sorter whose file, if it needs one, is on the file system of `directory`.
    pub(super) fn new(directory: &Path, reserve_bytes: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            reserve_bytes,
            run_bytes: or_tiny(RUN_BYTES, 4 << 10),
            unsorted: Vec::new(),
            key_bytes: 0,
            runs: Vec::new(),
            file: None,
            file_bytes: 0,
        }
    }

    pub(super) fn push(&mut self, number: u64, key: &[u8]) -> io::Result<()> {
        self.key_bytes += key.len();
        self.unsorted.push(NumberedKey { number, key: key.into() });

        // The vector may be twice as large as it needs to be.
        let memory_bytes = self.key_bytes + 2 * size_of_val(&self.unsorted[..]);
        if memory_bytes > self.run_bytes { self.spill() } else { Ok(()) }
    }

    /// Moves the current run to the file.
    fn spill(&mut self) -> io::Result<()> {
        let free_bytes = disk::machine::space(&self.directory)?.free_bytes;
        if free_bytes < self.reserve_bytes.saturating_add(self.run_bytes as u64) {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(disk::scratch::file(&self.directory)?)),
        };

        let mut from =
            BufReader::new(FileCursor { file: Arc::clone(file), offset: self.file_bytes });
        self.runs.push(Box::new((0..self.unsorted.len()).map(move |_| read_key(&mut from))));

        self.unsorted.sort_unstable();
        let mut to = BufWriter::new(&**file);
        for NumberedKey { number, key } in self.unsorted.drain(..) {
            to.write_all(&number.to_be_bytes())?;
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
    pub(super) fn pop(&mut self) -> io::Result<Option<NumberedKey>> {
        let Some(Reverse((key, run))) = self.heads.pop() else { return Ok(None) };
        self.advance(run).map(|()| Some(key))
    }

    /// Returns the next keys, of which there are fewer only at the end.
    pub(super) fn pop_many(&mut self, keys: usize) -> io::Result<Vec<NumberedKey>> {
        std::iter::from_fn(|| self.pop().transpose()).take(keys).collect()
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

fn read_key(from: &mut impl Read) -> io::Result<NumberedKey> {
    let mut head = [0; 10];
    from.read_exact(&mut head)?;
    let [number @ .., high, low] = head;
    let mut key = vec![0; u16::from_be_bytes([high, low]).into()];
    from.read_exact(&mut key)?;
    Ok(NumberedKey { number: u64::from_be_bytes(number), key: key.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_sorted_with_any_number_of_runs_and_leave_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let keys = Vec::from_iter((0..500_usize).map(|n| NumberedKey {
            number: n as u64 * 37 % 90,
            key: n.to_string().repeat(n % 7 * 50 + 1).into_bytes().into(),
        }));
        let mut expected = keys.clone();
        expected.sort();
        for run_bytes in [0, 2_000, 50_000, 1 << 20] {
            let mut sorter = Sorter { run_bytes, ..Sorter::new(directory.path(), 0) };
            keys.iter().for_each(|it| sorter.push(it.number, &it.key).unwrap());
            assert_eq!(directory.path().read_dir().unwrap().count(), 0);
            let mut sorted = sorter.finish().unwrap();
            assert_eq!(Vec::from_iter(std::iter::from_fn(|| sorted.pop().unwrap())), expected);
        }
    }

    #[test]
    fn the_file_leaves_the_reserve_alone() {
        let directory = tempfile::tempdir().unwrap();
        let mut sorter = Sorter { run_bytes: 0, ..Sorter::new(directory.path(), u64::MAX) };
        assert_eq!(sorter.push(1, b"key").unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
