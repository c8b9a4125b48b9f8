//! Reads the journal after a crash, and decides whether its damage may have cost a batch.
//!
//! Most of the journal is unused or checkpointed, and damage there is harmless. It matters only
//! where the batch after the last readable one would be: that batch may have been acknowledged,
//! and nothing else records whether it existed.

use std::fs;
use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use disk::Fault;
use disk::device::DeviceFile;
use disk::fault::OrFault;

use super::base::{Checkpoint, JournalState};
use super::batch;
use super::journal::{FILE, FILE_BYTES, HALF_SECTORS};
use super::recent::Generation;
use super::sector::{self, Damaged, SECTOR_BYTES, Sector};

/// The unit in which a file system fails a read.
const BLOCK_BYTES: usize = 4096;

/// Stands for the bytes that cannot be read. Zeros could pass for a sector that was never written.
const UNREADABLE: u8 = 0xff;

/// What the journal holds after the checkpoint.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The batches before the first damage.
    pub batches: Generation,
    /// The damage that may have cost later batches.
    pub damage: Option<Fault>,
}

/// A sector as it was read. `None` if it was never written.
type Slot<'b> = Result<Option<Sector<'b>>, Damaged>;

/// What one place in the journal holds of a batch.
enum Found {
    /// All of it, in these sectors.
    Whole(Range<usize>),
    /// An intact sector shows that the batch was never completely written here.
    Absent,
    /// The batch may have been complete until this sector was damaged.
    Unknown(usize),
}

/// Reads the batches of the journal in `directory` that follow the checkpoint, if there is one.
pub(super) fn read(directory: &Path, checkpointed: Option<Checkpoint>) -> Result<Replay, Fault> {
    let Some(checkpointed) = checkpointed else { return Ok(Replay::default()) };
    let mut batches = Generation { last: checkpointed.last, ..Generation::default() };
    if checkpointed.journal == JournalState::Idle {
        return Ok(Replay { batches, damage: None });
    }

    let path = directory.join(FILE);
    let damaged = |what: String| Fault::corrupt("read journal", &path, what);
    let file = match DeviceFile::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let what = "the file is missing, but may have held the latest writes";
            return Ok(Replay { batches, damage: Some(damaged(what.to_owned())) });
        }
        opened => opened.or_fault("open journal", &path)?,
    };
    let length = fs::metadata(&path).or_fault("measure journal", &path)?.len();

    let content = read_content(|buffer, offset| file.read_exact_at(buffer, offset));
    let content = content.or_fault("read journal", &path)?;
    let slots = parse(&content, checkpointed);
    let mut damage = collect(&slots, &mut batches).err();
    if length != FILE_BYTES as u64 {
        damage = Some(format!("found {length} bytes, expected {FILE_BYTES}"));
    }
    Ok(Replay { batches, damage: damage.map(damaged) })
}

/// Returns the journal's bytes. A block that is bad or missing is left as damaged sectors. Other
/// errors, such as those of the path to the disk, say nothing about the file.
fn read_content(read_at: impl Fn(&mut [u8], u64) -> io::Result<()>) -> io::Result<Vec<u8>> {
    let mut content = vec![UNREADABLE; FILE_BYTES];
    if read_at(&mut content, 0).is_ok() {
        return Ok(content);
    }

    for (block, offset) in content.chunks_mut(BLOCK_BYTES).zip((0..).step_by(BLOCK_BYTES)) {
        if let Err(error) = read_at(block, offset)
            && !matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
        {
            return Err(error);
        }
    }
    Ok(content)
}

fn parse(content: &[u8], checkpointed: Checkpoint) -> Vec<Slot<'_>> {
    let Checkpoint { salt, journal, .. } = checkpointed;
    let sectors = content.chunks(SECTOR_BYTES).enumerate();
    let slots = sectors.map(|(number, bytes)| match sector::open(salt, number, bytes) {
        Ok(None) if journal == JournalState::Formatted => Err(Damaged),
        Err(Damaged) => sector::salvage(salt, number, bytes).map(Some).ok_or(Damaged),
        intact => intact,
    });
    slots.collect()
}

/// Adds the consecutive batches that follow `batches`. The error describes the damage at their end.
fn collect(slots: &[Slot<'_>], batches: &mut Generation) -> Result<(), String> {
    // A checkpoint covers whole halves, and does not record which one is filled next.
    let mut starts = vec![0, HALF_SECTORS];
    while let Some(place) = locate(slots, &starts, batches.last + 1)? {
        let number = batches.last + 1;
        let parts = slots.get(place.clone()).into_iter().flatten();
        let bodies: Vec<_> = parts.flatten().flatten().map(|part| part.body).collect();
        let changes = batch::decode(Bytes::from(bodies.concat()));
        batches.add(number, &changes.ok_or_else(|| format!("batch {number} is malformed"))?);
        starts = starts_after(&place);
    }

    // Only the next batch, whose sync was interrupted, may have left sectors behind (J2).
    let next = batches.last + 1;
    let newest = slots.iter().flatten().flatten().map(|sector| sector.batch).max().unwrap_or(0);
    if newest > next {
        return Err(format!("batch {next} is incomplete, but batch {newest} exists"));
    }
    Ok(())
}

/// Returns the sectors at which the batch that follows the one in `place` may start.
fn starts_after(place: &Range<usize>) -> Vec<usize> {
    let half = place.start / HALF_SECTORS;
    let free = (half + 1) * HALF_SECTORS - place.end;
    let mut starts = Vec::new();
    if free > 0 {
        starts.push(place.end);
    }
    if free < sector::sectors(batch::BYTES_MAX) {
        starts.push((1 - half) * HALF_SECTORS);
    }
    starts
}

/// Returns the sectors of batch `number`, or `None` if it is certain that it was never complete.
fn locate(
    slots: &[Slot<'_>],
    starts: &[usize],
    number: u64,
) -> Result<Option<Range<usize>>, String> {
    let mut verdict = Ok(None);
    for start in starts {
        match examine(slots, *start, number) {
            Found::Whole(place) => return Ok(Some(place)),
            Found::Absent => {}
            Found::Unknown(sector) => {
                let lost = format!("may have held batch {number}");
                verdict = Err(format!("sector {sector} is damaged or unreadable, and {lost}"));
            }
        }
    }
    verdict
}

/// Checks whether batch `number` starts at sector `start`.
fn examine(slots: &[Slot<'_>], start: usize, number: u64) -> Found {
    let place = match slots.get(start) {
        Some(Ok(Some(first))) => start..start + usize::from(first.left) + 1,
        Some(Err(Damaged)) => return Found::Unknown(start),
        Some(Ok(None)) | None => return Found::Absent,
    };

    let mut found = Found::Whole(place.clone());
    for (left, sector) in place.rev().enumerate() {
        match slots.get(sector) {
            Some(Ok(Some(part))) if part.batch == number && usize::from(part.left) == left => {}
            Some(Err(Damaged)) => found = Found::Unknown(sector),
            Some(Ok(_)) | None => return Found::Absent,
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_block_damages_only_its_own_sectors() {
        let bad_block = BLOCK_BYTES as u64..2 * BLOCK_BYTES as u64;
        let content = read_content(|buffer, offset| {
            if offset < bad_block.end && bad_block.start < offset + buffer.len() as u64 {
                return Err(io::ErrorKind::InvalidData.into());
            }
            buffer.fill(0);
            Ok(())
        });

        let checkpointed = Checkpoint { salt: 7, last: 1, journal: JournalState::Unformatted };
        let content = content.unwrap();
        let slots = parse(&content, checkpointed);
        let damaged = (0..slots.len()).filter(|number| slots[*number].is_err());
        assert_eq!(Vec::from_iter(damaged), Vec::from_iter(8..16));
    }

    #[test]
    fn a_timeout_is_an_error_and_no_damage() {
        let error = read_content(|_, _| Err(io::ErrorKind::TimedOut.into())).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
