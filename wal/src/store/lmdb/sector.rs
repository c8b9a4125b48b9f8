//! Splits journal batches into checksummed sectors, the unit that a disk writes atomically.
//!
//! A sector is `seal:8 | batch:8 | left:2 | length:2 | body`, padded with zeros to 512 bytes. The
//! seal is the XXH3-64 of the sector's number and everything after the seal, seeded with the
//! journal's salt. Clients know neither, so they cannot craft data that passes for a sector.
//! `left` is the number of sectors of the same batch that follow this one.
//!
//! Each batch starts on a new sector, so writing it never changes a durable batch. A disk with
//! larger physical sectors rewrites the neighbouring bytes, and must keep them in a power loss.

use xxhash_rust::xxh3::Xxh3;

/// The number of bytes that a disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;

const SEAL_BYTES: usize = 8;
const HEAD_BYTES: usize = SEAL_BYTES + 8 + 2 + 2;

/// The capacity of a sector's body.
const BODY_BYTES: usize = SECTOR_BYTES - HEAD_BYTES;

/// A parsed sector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sector<'b> {
    /// The number of the sector's batch.
    pub batch: u64,
    /// The number of sectors of that batch that follow.
    pub left: u16,
    /// This sector's part of the batch.
    pub body: &'b [u8],
}

/// The error for a sector that is neither blank nor intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Damaged;

/// Returns how many sectors a batch of `bytes` occupies.
pub(super) fn sectors(bytes: usize) -> usize {
    bytes.div_ceil(BODY_BYTES).max(1)
}

/// Encodes a batch as consecutive sectors, starting at sector number `first`.
pub(super) fn seal(salt: u64, first: usize, batch: u64, body: &[u8]) -> Vec<u8> {
    let count = sectors(body.len());
    let mut sealed = vec![0; count * SECTOR_BYTES];
    let mut parts = body.chunks(BODY_BYTES);
    for (index, sector) in sealed.chunks_exact_mut(SECTOR_BYTES).enumerate() {
        let part = parts.next().unwrap_or_default();
        let (seal, rest) = sector.split_at_mut(SEAL_BYTES);
        let (head, space) = rest.split_at_mut(HEAD_BYTES - SEAL_BYTES);
        let left = u16::try_from(count - 1 - index).expect("a batch fits into a half");
        let length = u16::try_from(part.len()).expect("a part fits into a sector");
        let fields = [&batch.to_be_bytes()[..], &left.to_be_bytes(), &length.to_be_bytes()];
        head.copy_from_slice(&fields.concat());
        space.iter_mut().zip(part).for_each(|(to, from)| *to = *from);
        seal.copy_from_slice(&sum(salt, first + index, rest).to_be_bytes());
    }
    sealed
}

/// Encodes sector `number` of a new journal. It belongs to batch 0, which is never replayed.
pub(super) fn seal_unused(salt: u64, number: usize) -> Vec<u8> {
    seal(salt, number, 0, &[])
}

/// Verifies and parses sector `number`. Returns `None` if it is all zeros.
pub(super) fn open(salt: u64, number: usize, sector: &[u8]) -> Result<Option<Sector<'_>>, Damaged> {
    let (seal, rest) = sector.split_first_chunk::<SEAL_BYTES>().ok_or(Damaged)?;
    if u64::from_be_bytes(*seal) != sum(salt, number, rest) {
        let is_blank = sector.iter().all(|byte| *byte == 0);
        return if is_blank { Ok(None) } else { Err(Damaged) };
    }
    let (batch, rest) = rest.split_first_chunk::<8>().ok_or(Damaged)?;
    let (left, rest) = rest.split_first_chunk::<2>().ok_or(Damaged)?;
    let (length, body) = rest.split_first_chunk::<2>().ok_or(Damaged)?;
    let length = usize::from(u16::from_be_bytes(*length));
    let body = body.get(..length).ok_or(Damaged)?;
    Ok(Some(Sector { batch: u64::from_be_bytes(*batch), left: u16::from_be_bytes(*left), body }))
}

/// Parses a sector that [`open`] has rejected, if only its padding is damaged.
pub(super) fn salvage(salt: u64, number: usize, sector: &[u8]) -> Option<Sector<'_>> {
    let (head, space) = sector.split_first_chunk::<HEAD_BYTES>()?;
    let length = usize::from(u16::from_be_bytes(*head.last_chunk()?));
    let body = space.get(..length)?;

    let mut restored = [head.as_slice(), body].concat();
    restored.resize(SECTOR_BYTES, 0);
    let Sector { batch, left, .. } = open(salt, number, &restored).ok()??;
    Some(Sector { batch, left, body })
}

fn sum(salt: u64, number: usize, rest: &[u8]) -> u64 {
    let mut hasher = Xxh3::with_seed(salt);
    hasher.update(&(number as u64).to_be_bytes());
    hasher.update(rest);
    hasher.digest()
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    const SALT: u64 = 7;

    #[test]
    fn a_batch_of_any_length_comes_back() {
        for length in [0, 1, BODY_BYTES - 1, BODY_BYTES, BODY_BYTES + 1, 5 * BODY_BYTES + 3] {
            let body: Vec<u8> = (0..length).map(|n| u8::try_from(n % 251).unwrap()).collect();
            let sealed = seal(SALT, 3, 9, &body);
            assert_eq!(sealed.len(), sectors(length) * SECTOR_BYTES);
            let mut read = Vec::new();
            for (index, sector) in sealed.chunks(SECTOR_BYTES).enumerate() {
                let sector = open(SALT, 3 + index, sector).unwrap().unwrap();
                assert_eq!(usize::from(sector.left), sectors(length) - 1 - index);
                assert_eq!(sector.batch, 9);
                read.extend_from_slice(sector.body);
            }
            assert_eq!(read, body);
        }
    }

    #[test]
    fn a_sector_opens_in_its_own_place_and_journal_only() {
        let sector = seal(SALT, 3, 9, b"body");
        assert!(open(SALT, 3, &sector).is_ok());
        assert_eq!(open(SALT, 4, &sector), Err(Damaged));
        assert_eq!(open(SALT + 1, 3, &sector), Err(Damaged));
        assert_eq!(open(SALT, 3, &[0; SECTOR_BYTES]), Ok(None));
    }

    #[test]
    fn every_flipped_bit_is_found() {
        for sector in [seal(SALT, 3, 9, b"body"), vec![0; SECTOR_BYTES]] {
            for bit in 0..SECTOR_BYTES * 8 {
                let mut flipped = sector.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(open(SALT, 3, &flipped), Err(Damaged), "bit {bit}");
            }
        }
    }

    #[test]
    fn a_sector_is_salvaged_only_if_the_flipped_bit_is_in_its_padding() {
        let sector = seal(SALT, 3, 9, b"body");
        let intact = open(SALT, 3, &sector).unwrap();
        for bit in 0..SECTOR_BYTES * 8 {
            let mut flipped = sector.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let expected = if bit / 8 < HEAD_BYTES + b"body".len() { None } else { intact };
            assert_eq!(salvage(SALT, 3, &flipped), expected, "bit {bit}");
        }

        let mut headless = sector;
        headless[..HEAD_BYTES].fill(0);
        assert_eq!(salvage(SALT, 3, &headless), None);
    }

    #[test]
    fn fuzz_salvaged_sectors() {
        let seeds = [seal_unused(SALT, 0), seal(SALT, 0, 2, b"body")];
        Target::new("salvaged sectors", seeds).memory(|bytes| 2 * bytes + 4096).run(|input| {
            match input.decode(|_| salvage(SALT, 0, input.bytes)) {
                Some(sector) => {
                    assert!(sector.body.is_empty() || sector.body == b"body");
                    Taken::Read
                }
                None => Taken::refused("damaged"),
            }
        });
    }

    #[test]
    fn fuzz_sectors() {
        let seeds = [seal(SALT, 0, 1, b""), seal(SALT, 0, 2, b"body"), vec![0; SECTOR_BYTES]];
        Target::new("sectors", seeds).memory(|_| 0).run(|input| {
            match input.decode(|_| open(SALT, 0, input.bytes)) {
                Ok(Some(sector)) => {
                    assert!(sector.body.len() <= BODY_BYTES);
                    Taken::Read
                }
                Ok(None) => Taken::Read,
                Err(Damaged) => Taken::refused("damaged"),
            }
        });
    }
}
