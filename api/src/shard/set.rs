//! A set of shards, stored as a bitmap. Its text and JSON format is a list such as `17,40-63`.

use std::fmt;
use std::ops::{BitAnd, BitOr, BitXor, Sub};
use std::str::FromStr;

use bytes::BufMut;
use serde::{Deserialize, Serialize};

use crate::ShardId;
use crate::codec::{Malformed, Reader};
use crate::limits::SHARDS;

const WORDS: usize = SHARDS as usize / 64;

/// A set of shards. It never contains a number outside of `0..SHARDS`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ShardSet([u64; WORDS]);

/// The error for an item in a shard list that is neither a shard number nor a range of them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid shard range {0:?}: shards are numbered from 0 to {last}, as in 17,40-63",
    last = SHARDS - 1
)]
pub struct BadShards(String);

impl ShardSet {
    /// The set of all shards.
    pub const ALL: Self = Self([u64::MAX; WORDS]);

    /// Returns whether the set contains `shard`.
    pub fn contains(&self, shard: ShardId) -> bool {
        self.0.get(usize::from(shard.0 / 64)).is_some_and(|word| word >> (shard.0 % 64) & 1 == 1)
    }

    /// Adds `shard` to the set. A number outside of `0..SHARDS` is ignored.
    pub fn insert(&mut self, shard: ShardId) {
        if let Some(word) = self.0.get_mut(usize::from(shard.0 / 64)) {
            *word |= 1 << (shard.0 % 64);
        }
    }

    /// Returns the number of shards in the set.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns whether the set contains no shard.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the two sets have a shard in common.
    pub fn overlaps(&self, other: Self) -> bool {
        !(*self & other).is_empty()
    }

    /// Iterates over the shards in ascending order.
    pub fn iter(self) -> impl DoubleEndedIterator<Item = ShardId> {
        let words = (0..SHARDS / 64).zip(self.0).filter(|(_, word)| *word != 0);
        let candidates = words.flat_map(|(at, _)| at * 64..(at + 1) * 64);
        candidates.map(ShardId).filter(move |shard| self.contains(*shard))
    }

    /// Appends the binary encoding: 16 words of 64 bits. Shard 0 is the lowest bit of the first.
    pub fn encode(&self, buf: &mut impl BufMut) {
        self.0.iter().for_each(|word| buf.put_u64(*word));
    }

    /// Decodes a set from the front of `reader`.
    pub fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let mut set = Self::default();
        for word in &mut set.0 {
            *word = reader.u64("shards")?;
        }
        Ok(set)
    }
}

macro_rules! operators {
    ($($name:ident $method:ident $combine:expr;)*) => {$(
        impl $name for ShardSet {
            type Output = Self;

            fn $method(mut self, other: Self) -> Self {
                let combine: fn(u64, u64) -> u64 = $combine;
                self.0.iter_mut().zip(other.0).for_each(|(lhs, rhs)| *lhs = combine(*lhs, rhs));
                self
            }
        }
    )*};
}

operators! {
    BitAnd bitand u64::bitand;
    BitOr bitor u64::bitor;
    BitXor bitxor u64::bitxor;
    Sub sub |lhs, rhs| lhs.bitand(!rhs);
}

impl FromIterator<ShardId> for ShardSet {
    fn from_iter<I: IntoIterator<Item = ShardId>>(shards: I) -> Self {
        let mut set = Self::default();
        shards.into_iter().for_each(|shard| set.insert(shard));
        set
    }
}

impl FromStr for ShardSet {
    type Err = BadShards;

    fn from_str(text: &str) -> Result<Self, BadShards> {
        let number = |text: &str| text.trim().parse().ok().filter(|number| *number < SHARDS);
        let mut set = Self::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let range = number(first).zip(number(last)).filter(|(first, last)| first <= last);
            let (first, last) = range.ok_or_else(|| BadShards(format!("{part:.40}")))?;
            // Set whole words at once, because a request may list all shards a million times.
            for (word, from) in set.0.iter_mut().zip((0..).step_by(64)) {
                let upwards = |at: u16| u64::MAX.unbounded_shl(at.saturating_sub(from).into());
                *word |= upwards(first) & !upwards(last + 1);
            }
        }
        Ok(set)
    }
}

impl TryFrom<String> for ShardSet {
    type Error = BadShards;

    fn try_from(text: String) -> Result<Self, BadShards> {
        text.parse()
    }
}

impl From<ShardSet> for String {
    fn from(set: ShardSet) -> Self {
        set.to_string()
    }
}

impl fmt::Display for ShardSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shards = self.iter().peekable();
        let mut comma = "";
        while let Some(first) = shards.next() {
            let mut last = first;
            while let Some(next) = shards.next_if(|next| next.0 == last.0 + 1) {
                last = next;
            }
            write!(f, "{}{first}", std::mem::replace(&mut comma, ","))?;
            if last != first {
                write!(f, "-{last}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for ShardSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{self}]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_people_write_them() {
        for (text, written, len) in [
            ("17,40-63", "17,40-63", 25),
            (" 64 - 130, 3,2 ,63,3,", "2-3,63-130", 70),
            ("0-1023", "0-1023", 1024),
            ("", "", 0),
        ] {
            let set: ShardSet = text.parse().unwrap();
            assert_eq!((set.to_string().as_str(), set.len()), (written, len));
        }
        for bad in ["1024", "9-3", "-1", "1-", "a", "1-2-3", "1 2"] {
            assert_eq!(format!("5,{bad}").parse::<ShardSet>(), Err(BadShards(bad.to_owned())));
        }
    }
}
