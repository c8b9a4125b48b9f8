//! The metadata of a snapshot: its cluster, group, log position and size.
//!
//! It is stored as one subfield, `rd`, of the gzip header's extra field:
//! `version:1 | cluster:16 | group:4 | has last:1 | term:8 | node:8 | index:8 |
//! raw bytes:8 | membership length:4 | membership | xxh3_64 of all before:8`.
//! The membership is encoded as in the system row.

use api::codec::{Malformed, Reader};
use api::{ClusterId, GroupId};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::format::membership::{LogId, StoredMembership};
use crate::format::system::{self, FORMAT};

/// The metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The cluster that the snapshot belongs to.
    pub cluster: ClusterId,
    /// The group that the snapshot belongs to.
    pub group: GroupId,
    /// The last log entry that the snapshot includes.
    pub last: Option<LogId>,
    /// The last membership that the snapshot includes.
    pub membership: StoredMembership,
    /// The size of the uncompressed data file.
    pub raw_bytes: u64,
}

const SUBFIELD: [u8; 2] = *b"rd";
const SUM_BYTES: usize = 8;

impl Header {
    /// Encodes the header as a gzip extra field. Returns `None` if it is too long for one.
    pub(crate) fn to_extra(&self) -> Option<Vec<u8>> {
        let mut encoded = vec![FORMAT];
        encoded.extend_from_slice(&self.cluster.0);
        encoded.extend_from_slice(&self.group.0.to_be_bytes());
        system::put_optional_log_id(&mut encoded, self.last.as_ref());
        encoded.extend_from_slice(&self.raw_bytes.to_be_bytes());
        let membership = system::encode_membership(&self.membership);
        encoded.extend_from_slice(&u32::try_from(membership.len()).ok()?.to_be_bytes());
        encoded.extend_from_slice(&membership);
        encoded.extend_from_slice(&xxh3_64(&encoded).to_be_bytes());

        // RFC 1952: two identifying bytes, then the length, low byte first.
        // The whole field has a 16-bit length too.
        let mut length = u16::try_from(encoded.len()).ok()?.to_be_bytes();
        length.reverse();
        let extra = [SUBFIELD.as_slice(), &length, &encoded].concat();
        u16::try_from(extra.len()).ok()?;
        Some(extra)
    }

    /// Decodes the header from a gzip extra field.
    pub(crate) fn from_extra(extra: &[u8]) -> Result<Self, Malformed> {
        let short = Malformed::Short { field: "snapshot header" };
        let (id, rest) = extra.split_first_chunk::<2>().ok_or(short.clone())?;
        let (length, encoded) = rest.split_first_chunk::<2>().ok_or(short.clone())?;
        let mut length = *length;
        length.reverse();
        if *id != SUBFIELD || usize::from(u16::from_be_bytes(length)) != encoded.len() {
            return Err(short);
        }
        let (fields, sum) = encoded.split_last_chunk::<SUM_BYTES>().ok_or(short.clone())?;
        if xxh3_64(fields).to_be_bytes() != *sum {
            return Err(short);
        }
        Self::decode(Bytes::copy_from_slice(fields))
    }

    fn decode(fields: Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(fields);
        let version = reader.u8("snapshot version")?;
        if version != FORMAT {
            return Err(Malformed::UnknownTag { field: "snapshot version", tag: version.into() });
        }
        let header = Self {
            cluster: ClusterId(reader.array("cluster id")?),
            group: GroupId(reader.u32("group id")?),
            last: system::read_optional_log_id(&mut reader)?,
            raw_bytes: reader.u64("raw bytes")?,
            membership: system::decode_membership(reader.bytes("membership")?)?,
        };
        reader.end()?;
        Ok(header)
    }

    /// Describes a snapshot's owner, for error messages.
    pub(crate) fn owner(cluster: ClusterId, group: GroupId) -> String {
        format!("group {group} of cluster {cluster}")
    }

    /// The index of the last log entry that the snapshot includes.
    pub fn last_index(&self) -> Option<u64> {
        self.last.map(|last| last.index)
    }
}

#[cfg(test)]
impl Header {
    /// Returns a sample header for content of `raw_bytes` bytes.
    pub(super) fn sample(raw_bytes: u64) -> Self {
        Self {
            cluster: ClusterId([7; 16]),
            group: GroupId(3),
            last: Some(crate::format::membership::log_id(2, api::NodeId(1), 99)),
            membership: StoredMembership::default(),
            raw_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target, every_damage};

    use super::*;

    #[test]
    fn a_header_survives_the_extra_field_and_no_prefix_or_flip_passes() {
        let header = Header::sample(1 << 40);
        let extra = header.to_extra().unwrap();
        assert_eq!(Header::from_extra(&extra), Ok(header));
        every_damage(&extra, |what, damaged| {
            assert!(Header::from_extra(damaged).is_err(), "{what}");
        });
    }

    #[test]
    fn fuzz_snapshot_headers() {
        let header = Header::sample(1 << 40);
        let empty = Header { last: None, ..header.clone() };
        let seeds = [empty, header].map(|header| header.to_extra().unwrap());
        let memory = |bytes| 128 * bytes + 8192;
        Target::new("snapshot headers", seeds).memory(memory).run(|input| {
            // The checksum stops random damage but not a forgery, so also decode without it.
            let forged =
                input.bytes.get(4..).and_then(|encoded| encoded.split_last_chunk::<SUM_BYTES>());
            if let Some((fields, _)) = forged
                && let Ok(read) = input.decode(|_| Header::decode(Bytes::copy_from_slice(fields)))
            {
                let again = read.to_extra().expect("it was decoded from an extra field");
                assert_eq!(Header::from_extra(&again), Ok(read));
            }
            match input.decode(Header::from_extra) {
                Ok(_) => Taken::Read,
                Err(why) => Taken::refused(why),
            }
        });
    }
}
