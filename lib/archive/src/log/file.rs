//! The format of segments and bases: `body | footer | length of the footer:4 | SHA-256`.
//!
//! The body is a gzip stream of frames, encrypted like a backup. A frame is `group:4 | time:8 |
//! length:4 | data`. The footer is plain JSON, so that a node can continue the log without a key.
//! The hash covers all that precedes it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

use api::{ClusterId, GroupId};
use bytes::{Buf, BufMut, Bytes};
use flate2::bufread::GzDecoder;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{Error, ErrorKind, Identities, Recipient};

/// The format that this release writes.
pub(super) const FORMAT: u8 = 1;

const HASH_BYTES: usize = 32;
const TRAILER_BYTES: u64 = 4 + HASH_BYTES as u64;
const FRAME_HEADER_BYTES: usize = 16;

/// Where the log of each group ends after a segment.
pub type GroupEnds = BTreeMap<GroupId, GroupEnd>;

/// Where the archived log of one group ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupEnd {
    /// The first index that is not archived.
    pub next: u64,
    /// Whether the group has confirmed that it had committed nothing else when the round began.
    pub is_confirmed: bool,
}

/// One entry of a segment, or a piece of a state in a base.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The group.
    pub group: GroupId,
    /// The entry's date by the cluster's clock, or 0 in a base.
    pub time_ms: u64,
    /// The entry as the log encodes it, or the next bytes of the state's file.
    pub data: Bytes,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Footer {
    pub(super) format: u8,
    pub(super) release: String,
    pub(super) cluster: ClusterId,
    /// The file's own name, so that no other file can stand in for it.
    pub(super) name: String,
    pub(super) groups: GroupEnds,
    /// The result of [`fingerprint`].
    pub(super) recipients: Option<String>,
}

/// Identifies the keys that a file is encrypted to, if any.
pub(super) fn fingerprint(recipients: &[Recipient]) -> Option<String> {
    let keys: BTreeSet<_> = recipients.iter().map(ToString::to_string).collect();
    (!keys.is_empty()).then(|| hex::encode(Sha256::digest(String::from_iter(keys))))
}

/// A segment or a base whose hash is verified.
pub struct LogFile {
    /// The file's name within the log.
    pub name: String,
    /// Where the groups' logs end after the segment, or at the start of the base.
    pub groups: GroupEnds,
    body: Box<dyn BufRead + Send>,
}

impl Frame {
    pub(super) fn encode(&self, to: &mut Vec<u8>) {
        to.put_u32(self.group.0);
        to.put_u64(self.time_ms);
        to.put_u32(self.data.len().try_into().expect("entries and pieces are bounded"));
        to.put_slice(&self.data);
    }
}

impl Footer {
    /// Returns the bytes between the body and the hash.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("a footer is valid JSON");
        bytes.put_u32(bytes.len().try_into().expect("the groups are bounded"));
        bytes
    }

    /// Verifies the footer in the `end` of a file. `hash` has all bytes before that end. Returns
    /// the footer, and the number of bytes that follow the body.
    pub(super) fn verify(
        hash: Sha256,
        end: &[u8],
        cluster: ClusterId,
        name: &str,
    ) -> Result<(Self, u64), Error> {
        let cut = || damaged("it is truncated or corrupt (SHA-256 mismatch)");
        let (hashed, sum) = end.split_last_chunk::<HASH_BYTES>().ok_or_else(cut)?;
        if hash.chain_update(hashed).finalize()[..] != sum[..] {
            return Err(cut());
        }

        let invalid = || damaged("its footer is invalid");
        let (before, length) = hashed.split_last_chunk().ok_or_else(invalid)?;
        let length = u32::from_be_bytes(*length);
        let start = before.len().checked_sub(length as usize).ok_or_else(invalid)?;
        let footer: Self =
            serde_json::from_slice(before.split_at(start).1).map_err(|_| invalid())?;

        if footer.format != FORMAT {
            let release = footer.release;
            return Err(Error::invalid(format!("it needs release {release:.32} or later")));
        }
        if footer.cluster != cluster || footer.name != name {
            return Err(damaged("it has the content of another file"));
        }
        Ok((footer, u64::from(length) + TRAILER_BYTES))
    }
}

/// Hashes a file as it is read, and keeps the end that has its footer.
#[derive(Default)]
pub(super) struct Verifier {
    hash: Sha256,
    end: Vec<u8>,
}

impl Verifier {
    /// Far more than the footer of the most groups takes.
    const END_BYTES: usize = 1 << 20;

    pub(super) fn with(mut self, bytes: &[u8]) -> Self {
        self.end.extend_from_slice(bytes);
        let hashed = self.end.len().saturating_sub(Self::END_BYTES);
        self.hash.update(self.end.drain(..hashed));
        self
    }

    /// Returns the footer, and the number of bytes that follow the body.
    pub(super) fn finish(self, cluster: ClusterId, name: &str) -> Result<(Footer, u64), Error> {
        Footer::verify(self.hash, &self.end, cluster, name)
    }
}

impl LogFile {
    /// Opens a file that a [`Verifier`] has accepted with this result.
    pub(super) fn open(
        mut file: impl Read + Seek + Send + 'static,
        (footer, end_bytes): (Footer, u64),
        identities: &Identities,
    ) -> Result<Self, Error> {
        let body_bytes = file.seek(SeekFrom::End(0))?.saturating_sub(end_bytes);
        file.rewind()?;

        let packed = identities.decrypt(file.take(body_bytes))?;
        let body = Box::new(BufReader::new(GzDecoder::new(packed)));
        Ok(Self { name: footer.name, groups: footer.groups, body })
    }

    /// Returns the next frame, or `None` at the end of the file.
    pub fn frame(&mut self) -> Result<Option<Frame>, Error> {
        use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};

        self.read_frame().map_err(|error| match error.kind() {
            InvalidData | InvalidInput | UnexpectedEof => damaged("its content is invalid"),
            _ => error.into(),
        })
    }

    fn read_frame(&mut self) -> io::Result<Option<Frame>> {
        if self.body.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut header = [0; FRAME_HEADER_BYTES];
        self.body.read_exact(&mut header)?;
        let mut header = &header[..];
        let group = GroupId(header.get_u32());
        let time_ms = header.get_u64();
        let length = u64::from(header.get_u32());

        // A wrong length must not allocate more than the file has.
        let mut data = Vec::new();
        if self.body.by_ref().take(length).read_to_end(&mut data)? as u64 != length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(Some(Frame { group, time_ms, data: data.into() }))
    }
}

fn damaged(why: &str) -> Error {
    Error::new(ErrorKind::Damaged, why)
}
