//! A sorted, immutable part of the dedup index, in a scratch file.
//!
//! The file has the entries in order, and then one `start:8 | end:8 | checksum:8` for each
//! *bucket*, which is an equal range of hashes. Every read checks its bucket, so damage never hides
//! an entry. The file ends with its process, so its layout is not a stored format.

use std::io;
use std::path::Path;

use bytes::Bytes;
use disk::scratch;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::rows::Address;

/// The average size of a bucket. A lookup reads a few cache lines.
const BUCKET_ENTRIES: usize = 16;

const ENTRY_BYTES: usize = 4 + 8;

/// The hash of a request id, and the address of its item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(Rust, packed(4))]
pub(super) struct Entry {
    pub(super) hash: u32,
    pub(super) address: Address,
}

/// A bucket does not match its checksum.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the index of request ids is damaged")]
pub(super) struct Damaged;

/// Why a run could not be written.
#[derive(Debug, thiserror::Error)]
pub(super) enum MergeError {
    #[error(transparent)]
    Damaged(#[from] Damaged),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Entries in the order of their hashes.
#[derive(Default)]
pub(super) struct Run {
    entries: Bytes,
    table: Bytes,
}

impl Run {
    pub(super) fn len(&self) -> usize {
        self.entries.len() / ENTRY_BYTES
    }

    /// Returns the entries that may have this hash.
    pub(super) fn near(&self, hash: u32) -> Result<impl Iterator<Item = Entry>, Damaged> {
        self.bucket(bucket_of(hash, self.buckets().len()))
    }

    /// Writes a run with these entries and the sorted `added`, except those below `oldest`.
    pub(super) fn merge(
        &self,
        added: &[Entry],
        oldest: Address,
        directory: &Path,
    ) -> Result<Self, MergeError> {
        let mut writer = RunWriter::create(directory, self.len() + added.len())?;
        let is_live = |entry: &Entry| entry.address >= oldest;
        let mut added = added.iter().copied().filter(is_live).peekable();

        for number in 0..self.buckets().len() {
            for stored in self.bucket(number)?.filter(is_live) {
                while let Some(entry) = added.next_if(|entry| entry.hash < stored.hash) {
                    writer.push(entry)?;
                }
                writer.push(stored)?;
            }
        }
        added.try_for_each(|entry| writer.push(entry))?;

        Ok(writer.finish()?)
    }

    fn buckets(&self) -> &[[[u8; 8]; 3]] {
        self.table.as_chunks().0.as_chunks().0
    }

    fn bucket(&self, number: usize) -> Result<impl Iterator<Item = Entry>, Damaged> {
        let mut bytes: &[u8] = &[];
        if let Some(fields) = self.buckets().get(number) {
            let [start, end, sum] = fields.map(u64::from_be_bytes);
            let offset = |offset| usize::try_from(offset).map_err(|_| Damaged);
            let found = self.entries.get(offset(start)?..offset(end)?);
            bytes = found.filter(|bytes| checksum(bytes, number) == sum).ok_or(Damaged)?;
        }

        Ok(bytes.as_chunks::<ENTRY_BYTES>().0.iter().map(|&[a, b, c, d, address @ ..]| Entry {
            hash: u32::from_be_bytes([a, b, c, d]),
            address: u64::from_be_bytes(address),
        }))
    }

    /// Returns a copy in which `damage` has changed the file.
    #[cfg(test)]
    pub(super) fn damaged(&self, damage: impl FnOnce(&mut [u8])) -> Self {
        let mut file = [&self.entries[..], &self.table].concat();
        damage(&mut file);
        let table = file.split_off(self.entries.len());
        Self { entries: file.into(), table: table.into() }
    }
}

struct RunWriter {
    file: scratch::Writer,
    written_bytes: usize,
    buckets: usize,
    /// The entries of the first bucket that is not in `table`.
    bucket: Vec<u8>,
    table: Vec<[[u8; 8]; 3]>,
}

impl RunWriter {
    fn create(directory: &Path, entries_max: usize) -> io::Result<Self> {
        let file = scratch::Writer::create(directory)?;
        let buckets = entries_max / BUCKET_ENTRIES + 1;
        let table = Vec::with_capacity(buckets);
        Ok(Self { file, written_bytes: 0, buckets, bucket: Vec::new(), table })
    }

    fn push(&mut self, Entry { hash, address }: Entry) -> io::Result<()> {
        self.advance_to(bucket_of(hash, self.buckets))?;
        self.bucket.extend_from_slice(&hash.to_be_bytes());
        self.bucket.extend_from_slice(&address.to_be_bytes());
        Ok(())
    }

    /// Writes all buckets before this one.
    fn advance_to(&mut self, number: usize) -> io::Result<()> {
        while self.table.len() < number {
            let start = self.written_bytes;
            self.file.append(&self.bucket)?;
            self.written_bytes += self.bucket.len();

            let sum = checksum(&self.bucket, self.table.len());
            self.table.push([start as u64, self.written_bytes as u64, sum].map(u64::to_be_bytes));
            self.bucket.clear();
        }
        Ok(())
    }

    fn finish(mut self) -> io::Result<Run> {
        self.advance_to(self.buckets)?;
        if self.written_bytes == 0 {
            return Ok(Run::default());
        }

        self.file.append(self.table.as_flattened().as_flattened())?;
        let mut entries = Bytes::from_owner(self.file.map()?);
        let table = entries.split_off(self.written_bytes);
        Ok(Run { entries, table })
    }
}

fn bucket_of(hash: u32, buckets: usize) -> usize {
    ((u64::from(hash) * buckets as u64) >> 32) as usize
}

fn checksum(bucket: &[u8], number: usize) -> u64 {
    xxh3_64_with_seed(bucket, number as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_flipped_bit_hides_an_entry_or_survives_a_merge() {
        let dir = tempfile::tempdir().unwrap();
        let entries = Vec::from_iter((0..40).map(|n| Entry { hash: n << 26, address: n.into() }));
        let run = Run::default().merge(&entries, 0, dir.path()).unwrap();
        let finds = |run: &Run, entry: &Entry| {
            run.near(entry.hash).map(|mut near| near.any(|found| found == *entry))
        };
        assert!(entries.iter().all(|entry| finds(&run, entry) == Ok(true)));

        for byte in 0..run.entries.len() + run.table.len() {
            let damaged = run.damaged(|file| file[byte] ^= 1 << (byte % 8));
            assert!(entries.iter().all(|entry| finds(&damaged, entry) != Ok(false)));
            assert!(matches!(damaged.merge(&[], 0, dir.path()), Err(MergeError::Damaged(_))));
        }
    }
}
