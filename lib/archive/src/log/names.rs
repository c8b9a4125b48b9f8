//! The names of the files in `CLUSTER/log/`.
//!
//! | file | name |
//! |---|---|
//! | segment | `SERIES-HOUR/SERIES-FROM-TO.segment` |
//! | base | `SERIES-FROM-ID.base` |
//! | its marker, which is empty | `SERIES-FROM-ID-READY.ready` |

use crate::record::{compact_time, parse_compact_time};

/// The length of `20270105T10`.
const HOUR_BYTES: usize = 11;

/// The entries of all groups that are dated after `from_ms`, up to and including `to_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    /// The number of the series.
    pub series: u32,
    /// The end of the previous segment. The first one of a series is empty, and ends then too.
    pub from_ms: u64,
    /// The time of the round that stored it.
    pub to_ms: u64,
}

/// A copy of the states of all groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Base {
    /// The number of the series.
    pub series: u32,
    /// The states have all entries of the segments up to this time, and may have later ones.
    pub from_ms: u64,
    /// A random number, because two nodes may store a base at once.
    pub id: u32,
}

/// The marker of a base that was read back, and whose entries are all archived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ready {
    pub(super) base: Base,
    /// The first instant that the base can restore. It has no later entry.
    pub(super) time_ms: u64,
}

impl Segment {
    pub(super) fn folder(self) -> String {
        format!("{:06}-{:.HOUR_BYTES$}", self.series, compact_time(self.to_ms))
    }

    pub(super) fn name(self) -> String {
        let [from, to] = [self.from_ms, self.to_ms].map(compact_time);
        format!("{}/{:06}-{from}-{to}.segment", self.folder(), self.series)
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let [series, from, to] = fields(name.split_once('/')?.1)?;
        let from_ms = parse_compact_time(from)?;
        let segment =
            Self { series: series.parse().ok()?, from_ms, to_ms: parse_compact_time(to)? };
        (segment.name() == name && from_ms <= segment.to_ms).then_some(segment)
    }
}

impl Base {
    fn stem(self) -> String {
        format!("{:06}-{}-{:08x}", self.series, compact_time(self.from_ms), self.id)
    }

    fn parse_stem(stem: &str) -> Option<Self> {
        let [series, from, id] = fields(stem)?;
        let id = u32::from_str_radix(id, 16).ok()?;
        Some(Self { series: series.parse().ok()?, from_ms: parse_compact_time(from)?, id })
    }

    pub(super) fn name(self) -> String {
        format!("{}.base", self.stem())
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        Self::parse_stem(name.strip_suffix(".base")?).filter(|base| base.name() == name)
    }
}

impl Ready {
    pub(super) fn name(self) -> String {
        format!("{}-{}.ready", self.base.stem(), compact_time(self.time_ms))
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let (stem, time) = name.rsplit_once('-')?;
        let ready = Self { base: Base::parse_stem(stem)?, time_ms: parse_compact_time(time)? };
        (ready.name() == name).then_some(ready)
    }
}

fn fields(name: &str) -> Option<[&str; 3]> {
    Vec::from_iter(name.split('-')).try_into().ok()
}
