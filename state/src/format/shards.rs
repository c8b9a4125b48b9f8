//! A group's record of each shard: its ownership, epoch and version counter.
//!
//! `shard:2` -> sealed `state:1 | epoch:8 | last migration:8 | sequence:8 | [time offset:8]`. A
//! shard that the group never owned has no record.
//!
//! * epoch: the config in which the owner was decided. It never decreases.
//! * last migration: the shard's last move in this group. It is kept after the shard has left.
//! * sequence: the number of changes executed in the shard, and the source of row versions. It
//!   moves with the shard and is never reset, so no version is used twice.
//! * time offset: see [`crate::data::shard_time`]. It is stored only if it is not zero.

use api::codec::{Malformed, Reader};
use api::{Epoch, ShardId};
use bytes::Bytes;

use super::seal::Record;
use super::tables::{Table, Tables};
use super::time::TimeOffset;

/// The state of a shard in one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shard {
    /// Whether the group serves the shard.
    pub state: Ownership,
    /// The config in which the shard's owner was decided.
    pub epoch: Epoch,
    /// The id of the last move that the shard was part of.
    pub last_migration: u64,
    /// The number of changes executed in the shard.
    pub sequence: u64,
    /// How the shard's time differs from group time.
    pub time_offset: TimeOffset,
}

/// Whether a group serves a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// The group has no data of the shard.
    #[default]
    Absent,
    /// The group owns and serves the shard.
    Serving,
    /// The group serves the shard while it is being copied, and records which rows change.
    Sending,
    /// The group has all rows of the shard, and they no longer change.
    Frozen,
    /// The group is importing the shard's rows.
    Arriving,
    /// The group is deleting the shard's rows.
    Leaving,
}

impl Ownership {
    /// All states, in the order of their tags.
    const ALL: [Self; 6] =
        [Self::Absent, Self::Serving, Self::Sending, Self::Frozen, Self::Arriving, Self::Leaving];
}

impl Shard {
    pub(crate) fn is_served(&self) -> bool {
        matches!(self.state, Ownership::Serving | Ownership::Sending)
    }

    /// Returns the shard's state after it is assigned to this group in `epoch`. Rows and sequence
    /// are unaffected.
    ///
    /// The assignment is ignored if it is older than the known epoch. It is also ignored if the
    /// shard has been part of a move, because only moves decide its ownership from then on (O1).
    pub(crate) fn assigned(self, epoch: Epoch) -> Self {
        if epoch < self.epoch || self.last_migration > 0 {
            return self;
        }
        Self { state: Ownership::Serving, epoch, ..self }
    }
}

impl Record for Shard {
    type Key = ShardId;

    const NAME: &str = "shard row";
    const READ: &str = "read shard row";
    const WRITE: &str = "write shard row";
    const READ_ALL: &str = "read shard rows";

    fn table(tables: &Tables) -> Table {
        tables.shards
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(1 + 8 + 8 + 8 + 8);
        body.push(self.state as u8);
        body.extend_from_slice(&self.epoch.0.to_be_bytes());
        body.extend_from_slice(&self.last_migration.to_be_bytes());
        body.extend_from_slice(&self.sequence.to_be_bytes());
        if self.time_offset != TimeOffset::ZERO {
            body.extend_from_slice(&self.time_offset.0.to_be_bytes());
        }
        body
    }

    fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(Bytes::copy_from_slice(body));
        let field = "shard state";
        let tag = reader.u8(field)?;
        let state = Ownership::ALL.get(usize::from(tag));
        let state = *state.ok_or(Malformed::UnknownTag { field, tag: tag.into() })?;

        let shard = Self {
            state,
            epoch: Epoch(reader.u64("epoch")?),
            last_migration: reader.u64("last migration")?,
            sequence: reader.u64("sequence")?,
            time_offset: match (!reader.is_empty())
                .then(|| reader.u64("time offset"))
                .transpose()?
            {
                Some(0) => return Err(Malformed::UnknownForm { field: "time offset" }),
                stored => TimeOffset(stored.unwrap_or(0).cast_signed()),
            },
        };
        reader.end()?;
        Ok(shard)
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn a_shard_decodes_to_itself_and_nothing_else_decodes() {
        let shard = Shard {
            state: Ownership::Serving,
            epoch: Epoch(2),
            last_migration: 3,
            sequence: 4,
            time_offset: TimeOffset(-5),
        };
        let body = shard.encode();
        assert_eq!(Shard::decode(&body), Ok(shard));
        assert!(Shard::decode(&[&body[..], &[0]].concat()).is_err());
        assert!(Shard::decode(&[&[9], &body[1..]].concat()).is_err());
    }

    #[test]
    fn an_older_decision_changes_nothing() {
        let shard = Shard::default().assigned(Epoch(5));
        assert_eq!(shard.state, Ownership::Serving);
        assert_eq!(shard.assigned(Epoch(4)), shard);
        assert_eq!(shard.assigned(Epoch(5)), shard);
        assert_eq!(shard.assigned(Epoch(6)).epoch, Epoch(6));
    }

    #[test]
    fn fuzz_shards() {
        let served = Shard::default().assigned(Epoch(4));
        let seeds = Ownership::ALL.map(|state| Shard { state, sequence: 9, ..served }.encode());
        Target::new("shards", seeds).run(|input| match input.decode(Shard::decode) {
            Ok(shard) => {
                assert_eq!(shard.encode(), input.bytes);
                Taken::Read
            }
            Err(why) => Taken::refused(why),
        });
    }
}
