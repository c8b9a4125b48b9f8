//! Opens, verifies and unpacks a snapshot file.

use std::fs;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use api::{ClusterId, GroupId};
use disk::device::DeviceFile;
use disk::fault::OrFault;
use flate2::bufread::GzDecoder;
use sha2::{Digest, Sha256};

use super::{BadSnapshot, Header};

const PREFIX: &str = "state_";
const SUFFIX: &str = ".gz";

/// How many characters of an invalid name an error shows. A valid name is shorter.
const NAME_CHARS_SHOWN: usize = 100;

/// One snapshot file whose name and header were read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    path: PathBuf,
    bytes: u64,
    sha256: [u8; 32],
    header: Header,
}

impl SnapshotFile {
    /// Reads the name, size and header of the file at `path`. Does not verify its content.
    pub fn open(path: &Path) -> Result<Self, BadSnapshot> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let sha256 = parse_name(&name)?;
        let file = DeviceFile::open(path).or_fault("open snapshot", path)?;
        let bytes = fs::metadata(path).or_fault("measure snapshot", path)?.len();
        let header = read_header(&mut GzDecoder::new(BufReader::new(file)), path)?;
        Ok(Self { path: path.to_owned(), bytes, sha256, header })
    }

    pub(super) fn packed(path: PathBuf, bytes: u64, sha256: [u8; 32], header: Header) -> Self {
        Self { path, bytes, sha256, header }
    }

    /// The file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The file's name, `state_<sha256>.gz`.
    pub fn name(&self) -> String {
        name_of(&self.sha256)
    }

    /// The file's size.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The SHA-256 of the file.
    pub fn sha256(&self) -> [u8; 32] {
        self.sha256
    }

    /// The snapshot's metadata.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Checks that the file's hash matches its name.
    pub fn verify_hash(&self) -> Result<(), BadSnapshot> {
        verify_hash(&self.path)
    }

    /// Checks that the snapshot belongs to this cluster and group.
    pub(crate) fn verify_owner(
        &self,
        cluster: ClusterId,
        group: GroupId,
    ) -> Result<(), BadSnapshot> {
        let header = &self.header;
        if (header.cluster, header.group) != (cluster, group) {
            let found = Header::owner(header.cluster, header.group);
            return Err(BadSnapshot::Foreign { found, expected: Header::owner(cluster, group) });
        }
        Ok(())
    }

    /// Checks that the snapshot unpacks to at most `bytes_max`. This applies only to snapshots from
    /// peers: a node's own state has no such limit.
    pub(crate) fn verify_size(&self, bytes_max: u64) -> Result<(), BadSnapshot> {
        let bytes = self.header.raw_bytes;
        if bytes > bytes_max {
            return Err(BadSnapshot::TooLarge { bytes, bytes_max });
        }
        Ok(())
    }

    /// Verifies the hash and the whole file, by unpacking it and discarding the output.
    pub fn verify_content(&self) -> Result<(), BadSnapshot> {
        self.unpack_into(&mut io::sink())
    }

    /// Unpacks the data file into `to`, and stops once it exceeds the size in the header. Returns
    /// `Ok` only if the whole file was read and its hash matches.
    pub(super) fn unpack_into(&self, to: &mut impl io::Write) -> Result<(), BadSnapshot> {
        let file = DeviceFile::open(&self.path).or_fault("open snapshot", &self.path)?;
        let mut decoder = GzDecoder::new(BufReader::with_capacity(CHUNK, Hashing::new(file)));
        if read_header(&mut decoder, &self.path)? != self.header {
            return Err(BadSnapshot::Content { what: "the header has changed".to_owned() });
        }

        let bytes_max = self.header.raw_bytes;
        let mut limited = decoder.take(bytes_max.saturating_add(1));
        let bytes = copy(&mut limited, to, &self.path)?;
        if bytes > bytes_max {
            return Err(BadSnapshot::TooLarge { bytes, bytes_max });
        }

        let mut rest = limited.into_inner().into_inner();
        let trailing =
            io::copy(&mut rest, &mut io::sink()).or_fault("read snapshot", &self.path)?;
        if trailing != 0 {
            return Err(malformed(format!("{trailing} trailing bytes")));
        }
        expect_hash(self.sha256, rest.into_inner().finish())?;
        if bytes != bytes_max {
            let what = format!("{bytes} bytes, not {bytes_max}");
            return Err(BadSnapshot::Content { what });
        }
        Ok(())
    }

    /// Returns a handle to this file after it was moved or copied to `path`.
    pub(crate) fn moved_to(&self, path: PathBuf) -> Self {
        Self { path, ..self.clone() }
    }

    /// Removes the file. A missing file is not an error.
    pub(crate) fn remove(&self) -> Result<(), disk::Fault> {
        disk::file::remove_if_present(&self.path)
    }

    /// Whether the file still exists with the same size.
    pub(super) fn still_there(&self) -> bool {
        fs::metadata(&self.path).is_ok_and(|file| file.len() == self.bytes)
    }
}

/// Checks that the file at `path` has the hash in its name, whatever its header says.
pub(crate) fn verify_hash(path: &Path) -> Result<(), BadSnapshot> {
    let named = parse_name(&path.file_name().unwrap_or_default().to_string_lossy())?;
    let mut reader = Hashing::new(DeviceFile::open(path).or_fault("open snapshot", path)?);
    copy(&mut reader, &mut io::sink(), path)?;
    expect_hash(named, reader.finish())
}

fn expect_hash(named: [u8; 32], found: [u8; 32]) -> Result<(), BadSnapshot> {
    if found == named {
        return Ok(());
    }
    Err(BadSnapshot::Hash { named: hex::encode(named), found: hex::encode(found) })
}

const CHUNK: usize = 1 << 18;

/// Returns the file name of a snapshot with this hash.
pub(crate) fn name_of(sha256: &[u8; 32]) -> String {
    format!("{PREFIX}{}{SUFFIX}", hex::encode(sha256))
}

/// Parses the hash from a snapshot's name. Only an exact snapshot name is accepted, so a name from
/// a peer cannot escape the directory.
pub(crate) fn parse_name(name: &str) -> Result<[u8; 32], BadSnapshot> {
    let mut sha256 = [0; 32];
    let digits = name.strip_prefix(PREFIX).and_then(|rest| rest.strip_suffix(SUFFIX));
    let decoded = digits.map(|digits| hex::decode_to_slice(digits, &mut sha256));
    match decoded {
        Some(Ok(())) if name_of(&sha256) == name => Ok(sha256),
        // Truncate the name, because it may come from a peer and is logged.
        _ => Err(BadSnapshot::Name { name: name.chars().take(NAME_CHARS_SHOWN).collect() }),
    }
}

fn read_header(
    decoder: &mut GzDecoder<impl io::BufRead>,
    path: &Path,
) -> Result<Header, BadSnapshot> {
    // The decoder tells why it has no header only at the first read, and it may be the disk.
    if decoder.header().is_none()
        && let Err(error) = decoder.read(&mut [0])
        && !is_bad_gzip(&error)
    {
        return Err(disk::Fault::io("read snapshot", path, error).into());
    }

    let extra = decoder.header().and_then(flate2::GzHeader::extra);
    let extra = extra.ok_or_else(|| malformed("no gzip header with snapshot metadata"))?;
    Header::from_extra(extra).map_err(|error| malformed(error.to_string()))
}

/// Copies `from` to `to`, and distinguishes a malformed source from a disk error.
fn copy(from: &mut impl Read, to: &mut impl io::Write, path: &Path) -> Result<u64, BadSnapshot> {
    let mut buffer = vec![0; CHUNK];
    let mut bytes = 0;
    loop {
        let read = match from.read(&mut buffer) {
            Ok(0) => return Ok(bytes),
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) if is_bad_gzip(&error) => return Err(malformed(error.to_string())),
            Err(error) => return Err(disk::Fault::io("read snapshot", path, error).into()),
        };
        let chunk = buffer.get(..read).unwrap_or_default();
        to.write_all(chunk).or_fault("unpack snapshot", path)?;
        bytes += chunk.len() as u64;
    }
}

fn is_bad_gzip(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof)
}

fn malformed(what: impl Into<String>) -> BadSnapshot {
    BadSnapshot::Malformed { what: what.into() }
}

/// A reader or writer that hashes the bytes passing through it.
pub(super) struct Hashing<F> {
    inner: F,
    hasher: Sha256,
    bytes: u64,
}

impl<F> Hashing<F> {
    pub(super) fn new(inner: F) -> Self {
        Self { inner, hasher: Sha256::new(), bytes: 0 }
    }

    pub(super) fn inner(&self) -> &F {
        &self.inner
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn finish(self) -> [u8; 32] {
        self.hasher.finalize().into()
    }

    fn passed(&mut self, chunk: &[u8]) {
        self.hasher.update(chunk);
        self.bytes += chunk.len() as u64;
    }
}

impl<F: Read> Read for Hashing<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(buffer)?;
        self.passed(buffer.get(..read).unwrap_or_default());
        Ok(read)
    }
}

impl<F: io::Write> io::Write for Hashing<F> {
    fn write(&mut self, chunk: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(chunk)?;
        self.passed(chunk.get(..written).unwrap_or_default());
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_snapshot_names_are_names() {
        let good = name_of(&[0xab; 32]);
        assert_eq!(parse_name(&good).unwrap(), [0xab; 32]);
        let upper = good.to_uppercase();
        let short = good.replace("ab.gz", ".gz");
        for bad in ["", "state_.gz", "../state_00.gz", &format!("../{good}"), &upper, &short] {
            assert!(matches!(parse_name(bad), Err(BadSnapshot::Name { .. })), "{bad}");
        }
    }
}
