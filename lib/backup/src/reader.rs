//! Reads a backup part by part.
//!
//! The checksum comes last, so the parts are only known to be intact once the end is reached.

use std::io::{self, BufRead, ErrorKind, Read};

use api::CollectionId;
use api::backup::{Extension, Manifest};
use api::moves::Part;
use bytes::Bytes;
use flate2::bufread::GzDecoder;
use xxhash_rust::xxh3::Xxh3Default;

use crate::hasher::Hasher;
use crate::tally::Tally;
use crate::{Error, FRAME_BYTES_MAX, MAGIC, Summary, damaged};

/// A frame's declared length may be wrong, so a larger buffer grows only as its bytes arrive.
const RESERVED_BYTES_MAX: u64 = 1 << 20;

const GZIP: [u8; 2] = [0x1f, 0x8b];

/// A streaming reader of a backup file.
pub struct Reader<R> {
    /// Everything in the backup other than the shards' data.
    pub manifest: Manifest,
    /// What format 2 adds to the manifest, or `None` in format 1.
    pub extension: Option<Extension>,
    stream: Stream<R>,
    tally: Tally,
}

struct Stream<R> {
    packed: GzDecoder<R>,
    check: Check,
    /// A fast checksum of the bytes that the SHA-256 covers.
    checksum: Box<Xxh3Default>,
}

/// What shows that the file is intact.
enum Check {
    Sha256(Hasher),
    /// It has the checksum of an earlier pass, which has verified the SHA-256.
    Unchanged(u128),
}

/// A backup that was read to its end, and is intact.
#[derive(Debug)]
pub struct Verified {
    /// Its contents.
    pub summary: Summary,
    checksum: u128,
}

/// Reads and verifies a whole backup, calling `progress` with the number of rows read so far.
pub fn verify(from: impl BufRead, progress: impl FnMut(u64)) -> Result<Summary, Error> {
    Ok(Verified::read(from, progress)?.summary)
}

impl Verified {
    /// Does the same as [`verify`], for a backup that will be read again.
    pub fn read(from: impl BufRead, mut progress: impl FnMut(u64)) -> Result<Self, Error> {
        let mut reader = Reader::open(from)?;
        while reader.part()?.is_some() {
            progress(reader.rows());
        }

        Ok(Self { summary: reader.tally.finish()?, checksum: reader.stream.checksum.digest128() })
    }

    /// Reads the same backup again. That costs less, because it only checks for changes.
    pub fn reopen<R: BufRead>(&self, from: R) -> Result<Reader<R>, Error> {
        let reader = Reader::open_with(from, Check::Unchanged(self.checksum))?;
        Ok(reader.with_digests_of(CollectionId::NONE))
    }
}

impl<R: BufRead> Reader<R> {
    /// Reads the header and the manifest.
    pub fn open(from: R) -> Result<Self, Error> {
        Self::open_with(from, Check::Sha256(Hasher::for_frames().map_err(Error::Io)?))
    }

    fn open_with(mut from: R, check: Check) -> Result<Self, Error> {
        let start = from.fill_buf().map_err(unreadable)?;
        if !start.iter().zip(GZIP).all(|(byte, expected)| *byte == expected) {
            return Err(identify(start));
        }

        let mut stream = Stream { packed: GzDecoder::new(from), check, checksum: Box::default() };
        for expected in MAGIC {
            let mut start = stream.array::<1>()?.to_vec();
            if start != [*expected] {
                let _as_far_as_readable = stream.packed.take(64).read_to_end(&mut start);
                return Err(identify(&start));
            }
        }
        let is_extended = match stream.array()? {
            [1] => false,
            [2] => true,
            [other] => return Err(Error::Format(other)),
        };

        let manifest = serde_json::from_slice(&stream.frame()?).map_err(damaged)?;
        let extension =
            is_extended.then(|| serde_json::from_slice(&stream.frame()?).map_err(damaged));
        let extension = extension.transpose()?;
        Ok(Self { tally: Tally::new(&manifest, extension.as_ref())?, manifest, extension, stream })
    }

    /// Compares only this collection with its digests. Older releases compared none when they wrote
    /// a backup, and a wrong row must not cost the other collections.
    #[must_use]
    pub fn with_digests_of(mut self, collection: CollectionId) -> Self {
        self.tally.shards.only = Some(collection);
        self
    }

    /// Returns the number of user rows read so far.
    pub fn rows(&self) -> u64 {
        self.tally.summary.rows
    }

    /// Returns the next part, or `None` once the whole file has been read and verified.
    pub fn part(&mut self) -> Result<Option<Part>, Error> {
        let encoded = self.stream.frame()?;
        if !encoded.is_empty() {
            return self.tally.take(encoded).map(Some);
        }
        self.stream.end()?;
        self.tally.finish().map(|_| None)
    }
}

impl<R: BufRead> Stream<R> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.packed.read_exact(&mut bytes).map_err(unreadable)?;
        self.hash(&Bytes::copy_from_slice(&bytes));
        Ok(bytes)
    }

    fn frame(&mut self) -> Result<Bytes, Error> {
        let length = u64::from(u32::from_be_bytes(self.array()?));
        if length > FRAME_BYTES_MAX {
            return Err(damaged("a frame is too long"));
        }

        let reserved = usize::try_from(length.min(RESERVED_BYTES_MAX)).expect("the limit is small");
        let mut encoded = Vec::with_capacity(reserved);
        (&mut self.packed).take(length).read_to_end(&mut encoded).map_err(unreadable)?;
        let encoded = Bytes::from(encoded);
        self.hash(&encoded);
        if encoded.len() as u64 == length { Ok(encoded) } else { Err(Error::Cut) }
    }

    fn hash(&mut self, bytes: &Bytes) {
        self.checksum.update(bytes);
        if let Check::Sha256(hasher) = &self.check {
            hasher.update(bytes.clone());
        }
    }

    /// Reads the SHA-256 and the end of the file, and checks everything before them.
    fn end(&mut self) -> Result<(), Error> {
        let mut stored = [0; 32];
        self.packed.read_exact(&mut stored).map_err(unreadable)?;
        match &self.check {
            Check::Sha256(hasher) if stored != hasher.digest().as_ref() => {
                return Err(damaged("SHA-256 checksum mismatch"));
            }
            Check::Unchanged(checksum) if *checksum != self.checksum.digest128() => {
                return Err(damaged("it has changed since it was verified"));
            }
            Check::Sha256(_) | Check::Unchanged(_) => {}
        }

        if self.packed.read(&mut [0]).map_err(unreadable)? > 0
            || !self.packed.get_mut().fill_buf().map_err(unreadable)?.is_empty()
        {
            return Err(damaged("unexpected bytes after the end"));
        }
        Ok(())
    }
}

/// Explains a file, or the content of a gzip file, that starts with these bytes instead.
fn identify(start: &[u8]) -> Error {
    if bbolt::has_signature(start) {
        return Error::EtcdSnapshot;
    }

    let (what, advice) = if start.starts_with(MAGIC) {
        ("a backup that was unpacked", "compress it again with `gzip`")
    } else if start.starts_with(&GZIP) || start.starts_with(b"age-encryption.org/") {
        ("compressed or encrypted a second time", "remove one layer with `gunzip` or `age -d`")
    } else if start.starts_with(b"-----BEGIN AGE") {
        ("encrypted in age's armored form", "decrypt it with `age -d`")
    } else {
        return Error::Foreign;
    };
    Error::Related { what, advice }
}

fn unreadable(error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::UnexpectedEof => Error::Cut,
        ErrorKind::InvalidData | ErrorKind::InvalidInput => damaged(error),
        _ => Error::Io(error),
    }
}
