//! Verifies the entries of all groups while the pages of the log are checked.
//!
//! A group's recovery then skips those entries, so that a start reads the log only once. It finds
//! and describes whatever is wrong, because a run ends at any entry that fails here.

use std::collections::BTreeMap;

use api::GroupId;
use bytes::{Bytes, BytesMut};
use openraft::RaftTypeConfig;
use openraft::alias::LogIdOf;
use openraft::entry::RaftEntry;

use crate::codec::Codec;
use crate::key;
use crate::recovery::decode_entry;
use crate::sizes::SizeIndex;

/// Consecutive entries of one group that are intact, and whose log ids ascend.
#[derive(Debug)]
pub struct CheckedRun {
    pub(crate) first: u64,
    /// The encoded log id of the last entry.
    pub(crate) last: Bytes,
    pub(crate) sizes: SizeIndex,
}

/// Finds the last run of each group, in the records of the table `log`.
pub(crate) struct RunFinder<'k, C: RaftTypeConfig, K> {
    codec: &'k K,
    runs: BTreeMap<GroupId, OpenRun<C>>,
}

struct OpenRun<C: RaftTypeConfig> {
    first: u64,
    last: LogIdOf<C>,
    sizes: SizeIndex,
}

impl<'k, C: RaftTypeConfig, K: Codec<C>> RunFinder<'k, C, K> {
    pub(crate) fn new(codec: &'k K) -> Self {
        Self { codec, runs: BTreeMap::new() }
    }

    /// Takes the next record, in key order.
    pub(crate) fn add(&mut self, key: &[u8], record: &[u8]) {
        let Some((gid, index)) = key::parse_entry(key) else {
            // It may lie between the entries of any group.
            self.runs.clear();
            return;
        };
        let previous = self.runs.remove(&gid);
        let Ok(entry) = decode_entry::<C>(self.codec, index, key, record) else { return };

        let last = entry.log_id();
        let continued = previous.filter(|run| run.last.index + 1 == index && run.last < last);
        let (first, mut sizes) =
            continued.map_or((index, SizeIndex::default()), |run| (run.first, run.sizes));
        sizes.push(index, record.len());
        self.runs.insert(gid, OpenRun { first, last, sizes });
    }

    pub(crate) fn finish(self) -> BTreeMap<GroupId, CheckedRun> {
        let close = |(gid, OpenRun { first, last, sizes }): (GroupId, OpenRun<C>)| {
            let mut encoded = BytesMut::new();
            self.codec.encode_log_id(&last, &mut encoded);
            (gid, CheckedRun { first, last: encoded.freeze(), sizes })
        };
        self.runs.into_iter().map(close).collect()
    }
}
