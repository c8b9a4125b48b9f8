//! Fences mark the collections that a group no longer serves.
//!
//! `cid:4` -> sealed `config:8 | swept:1`. Every group fences a collection before its drop takes
//! effect, so that no client sees it partly deleted. Its rows are swept later, in steps. Collection
//! ids are never reused and fences are never removed, so a dropped collection cannot come back.

use api::codec::{Malformed, Reader};
use api::{CollectionId, ConfigVersion};
use bytes::Bytes;

use super::seal::Record;
use super::tables::{Table, Tables};

/// Marks a collection that is being dropped or has been dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The config that began the drop.
    pub config: ConfigVersion,
    /// Whether the group has deleted all rows of the collection.
    pub swept: bool,
}

impl Record for Fence {
    type Key = CollectionId;

    const NAME: &str = "fence";
    const READ: &str = "read fence";
    const WRITE: &str = "write fence";
    const READ_ALL: &str = "read fences";

    fn table(tables: &Tables) -> Table {
        tables.fences
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(8 + 1 + 8);
        body.extend_from_slice(&self.config.0.to_be_bytes());
        body.push(u8::from(self.swept));
        body
    }

    fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(Bytes::copy_from_slice(body));
        let config = ConfigVersion(reader.u64("config")?);
        let swept = match reader.u8("swept")? {
            0 => false,
            1 => true,
            tag => return Err(Malformed::UnknownTag { field: "swept", tag: tag.into() }),
        };
        reader.end()?;
        Ok(Self { config, swept })
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_fences() {
        let seeds = [false, true].map(|swept| Fence { config: ConfigVersion(3), swept }.encode());
        Target::new("fences", seeds).run(|input| match input.decode(Fence::decode) {
            Ok(fence) => {
                assert_eq!(fence.encode(), input.bytes);
                Taken::Read
            }
            Err(why) => Taken::refused(why),
        });
    }
}
