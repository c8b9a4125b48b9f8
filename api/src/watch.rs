//! The changes that a watch delivers, and its position in each shard's history.

use bytes::{BufMut, BytesMut};

use crate::codec::{Malformed, Reader};
use crate::encode::Encode;
use crate::limits::SHARDS;
use crate::row::Row;
use crate::{Author, ShardId, ShardSet, encode_enum, encode_struct};

/// One change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The row's shard.
    pub shard: ShardId,
    /// What happened.
    pub kind: EventKind,
    /// The row after a put. After a delete it has only the key, and the version of the delete.
    pub row: Row,
    /// The row before the change, if there was one and it was asked for.
    pub previous: Option<Row>,
    /// The shard time of the change.
    pub time_ms: u64,
    /// Who made the change. An expiry has no author, nor has a write while auth is disabled.
    pub author: Option<Author>,
}

/// The time and the author travel beside the encoded events, in `LookupResponse`.
impl Encode for Event {
    fn put(&self, to: &mut BytesMut) {
        self.shard.put(to);
        self.kind.put(to);
        self.row.put(to);
        self.previous.put(to);
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self {
            shard: Encode::take(reader)?,
            kind: Encode::take(reader)?,
            row: Encode::take(reader)?,
            previous: Encode::take(reader)?,
            time_ms: 0,
            author: None,
        })
    }
}

impl Event {
    /// Roughly the memory that the event takes.
    pub fn bytes(&self) -> usize {
        let previous_bytes = self.previous.as_ref().map_or(0, Row::bytes);
        let author_bytes = self.author.as_ref().map_or(0, |author| author.as_str().len());
        size_of::<Self>() + self.row.bytes() + previous_bytes + author_bytes
    }
}

/// What happened to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// It was created or overwritten.
    Put,
    /// It was deleted.
    Delete(Cause),
}

encode_enum!(EventKind { 1 => Put, 2 => Delete(cause) });

/// Why a row was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A client deleted it.
    Client,
    /// Its TTL passed.
    Ttl,
    /// Its lease expired or was revoked.
    Lease,
}

encode_enum!(Cause { 1 => Client, 2 => Ttl, 3 => Lease });

impl Cause {
    /// The cause's name in the APIs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Ttl => "ttl",
            Self::Lease => "lease",
        }
    }
}

/// For each watched shard, the version up to which all changes have been delivered.
///
/// Shards that one group serves share a position, so there are about as many entries as groups. A
/// position names no group or node, and stays valid when its shard moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Positions {
    /// Disjoint sets with distinct positions.
    entries: Vec<(ShardSet, u64)>,
}

encode_struct!(Positions { entries });

impl Positions {
    /// The same position for all of `shards`.
    pub fn uniform(shards: ShardSet, position: u64) -> Self {
        let mut positions = Self::default();
        positions.advance(shards, position);
        positions
    }

    /// The shards that have a position.
    pub fn shards(&self) -> ShardSet {
        self.entries.iter().fold(ShardSet::default(), |all, (shards, _)| all | *shards)
    }

    /// The position of one shard.
    pub fn get(&self, shard: ShardId) -> Option<u64> {
        self.entries.iter().find(|(shards, _)| shards.contains(shard)).map(|entry| entry.1)
    }

    /// The lowest position of any shard.
    pub fn lowest(&self) -> Option<u64> {
        self.entries.iter().map(|entry| entry.1).min()
    }

    /// The highest position of any shard.
    pub fn highest(&self) -> Option<u64> {
        self.entries.iter().map(|entry| entry.1).max()
    }

    /// Raises each shard's position to the one in `other`.
    pub fn merge(&mut self, other: &Self) {
        other.entries.iter().for_each(|(shards, position)| self.advance(*shards, *position));
    }

    /// The positions of only these shards.
    pub fn subset(&self, wanted: ShardSet) -> Self {
        let entries = self.entries.iter().map(|(shards, position)| (*shards & wanted, *position));
        Self { entries: entries.filter(|(shards, _)| !shards.is_empty()).collect() }
    }

    /// Raises the position of `shards`. A position never decreases.
    pub fn advance(&mut self, mut shards: ShardSet, position: u64) {
        for (known, at) in &mut self.entries {
            if *at > position {
                shards = shards - *known;
            }
        }
        for (known, at) in &mut self.entries {
            *known = if *at == position { *known | shards } else { *known - shards };
        }
        if self.entries.iter().all(|entry| entry.1 != position) {
            self.entries.push((shards, position));
        }
        self.entries.retain(|(shards, _)| !shards.is_empty());
    }

    /// Appends a compact encoding for cursors: for each position, the runs of its shards.
    pub fn pack(&self, to: &mut BytesMut) {
        const LAST_RUN: u16 = 1 << 15;
        for (shards, position) in &self.entries {
            to.put_u64(*position);
            let mut shards = shards.iter().map(|shard| shard.0).peekable();
            while let Some(first) = shards.next() {
                let mut last = first;
                while let Some(next) = shards.next_if_eq(&(last + 1)) {
                    last = next;
                }
                to.put_u16(first);
                to.put_u16(if shards.peek().is_none() { last | LAST_RUN } else { last });
            }
        }
    }

    /// Reads what [`Self::pack`] wrote, up to the end of `reader`.
    pub fn unpack(reader: &mut Reader) -> Option<Self> {
        let mut positions = Self::default();
        let mut seen = ShardSet::default();
        while !reader.is_empty() {
            let position = reader.u64("position").ok()?;
            let mut shards = ShardSet::default();
            let mut is_last = false;
            while !is_last {
                let first = reader.u16("shard").ok()?;
                let last = reader.u16("shard").ok()?;
                is_last = last >> 15 == 1;
                let last = Some(last << 1 >> 1).filter(|last| (first..SHARDS).contains(last))?;
                let run = (first..=last).map(ShardId).collect();
                (!seen.overlaps(run)).then_some(())?;
                shards = shards | run;
                seen = seen | run;
            }
            positions.advance(shards, position);
        }
        Some(positions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shards(text: &str) -> ShardSet {
        text.parse().unwrap()
    }

    #[test]
    fn a_position_never_decreases_and_equal_ones_merge() {
        let mut positions = Positions::uniform(shards("0-9"), 5);
        positions.advance(shards("0-3"), 8);
        positions.advance(shards("2-5"), 7);
        let of = |shard| positions.get(ShardId(shard));
        assert_eq!([0, 3, 4, 6, 10].map(of), [Some(8), Some(8), Some(7), Some(5), None]);
        positions.advance(shards("0-9"), 8);
        assert_eq!(positions, Positions::uniform(shards("0-9"), 8));
    }

    #[test]
    fn packed_positions_are_short_and_unpack_to_themselves() {
        let mut positions = Positions::uniform(ShardSet::ALL, 3);
        positions.advance(shards("7,512-1023"), u64::MAX);
        let mut packed = BytesMut::new();
        positions.pack(&mut packed);
        let unpack = |bytes: &[u8]| Positions::unpack(&mut Reader::new(bytes.to_vec().into()));
        assert_eq!((packed.len(), unpack(&packed)), (32, Some(positions)));
        assert_eq!(unpack(&packed[..31]), None);
        assert_eq!(unpack(&packed.repeat(2)), None, "a shard has two positions");
    }
}
