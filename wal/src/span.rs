//! The in-memory state of one open log: its bounds, vote and recent entries.
//!
//! Each change is first applied here, where readers see it immediately, and is then queued for the
//! writer. This module does no I/O and never waits.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use openraft::RaftTypeConfig;
use openraft::alias::{LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::vote::RaftVote;

use crate::sizes::SizeIndex;
use crate::tail::{SizedEntry, Tail};

/// The in-memory state of one open log.
pub(crate) struct Span<C: RaftTypeConfig> {
    /// The first entry that may be read. Meaningless while the log is empty.
    pub(crate) first: u64,
    /// The last entry, or the last purged one if there is none.
    pub(crate) last: Option<LogIdOf<C>>,
    pub(crate) purged: Option<LogIdOf<C>>,
    pub(crate) committed: Option<LogIdOf<C>>,
    pub(crate) vote: Option<VoteOf<C>>,
    pub(crate) tail: Tail<C::Entry>,
    pub(crate) sizes: SizeIndex,
    /// The number of truncations so far. A read restarts if the epoch changes under it.
    pub(crate) epoch: u64,
}

impl<C: RaftTypeConfig> Span<C> {
    /// Returns the index after the last entry, or 0 if the log never held one.
    pub(crate) fn next(&self) -> u64 {
        self.last.as_ref().map_or(0, |last| last.index + 1)
    }

    /// Appends entries. A log that is empty and was never purged starts at the index of its first
    /// entry, which is 0 with openraft.
    pub(crate) fn accept(&mut self, entries: Vec<SizedEntry<C::Entry>>) {
        for held in entries {
            let log_id = held.entry.log_id();
            match &self.last {
                None => {
                    self.first = log_id.index;
                    self.tail.reset(log_id.index);
                }
                Some(last) => {
                    assert!(
                        log_id.index == last.index + 1,
                        "W4: entry {log_id} appended after {last}"
                    );
                    assert!(log_id > *last, "W4: entry {log_id} has an older leader than {last}");
                }
            }
            self.sizes.push(log_id.index, held.bytes);
            self.tail.push(log_id.index, held);
            self.last = Some(log_id);
        }
        self.validate();
    }

    /// Truncates the entries after `after`. Returns the first removed index, or `None` if there
    /// are no such entries.
    pub(crate) fn cut(&mut self, after: Option<&LogIdOf<C>>) -> Option<u64> {
        let next = after.map_or(0, |after| after.index + 1);
        let purged = self.purged.as_ref().map_or(0, |purged| purged.index + 1);
        assert!(next >= purged, "W4: truncated to {next}, but purged before {purged}");
        if self.last.as_ref().is_none_or(|last| last.index < next) {
            return None;
        }

        let held = after.and_then(|after| self.tail.get(after.index)).map(RaftEntry::log_id);
        assert!(
            held.is_none() || held.as_ref() == after,
            "W4: truncated after {after:?}, but the log has {held:?}"
        );

        self.tail.cut(next);
        self.sizes.cut(next);
        self.last = if next <= self.first { self.purged.clone() } else { after.cloned() };
        self.epoch += 1;
        self.validate();
        Some(next)
    }

    /// Purges the entries up to `upto`, which may be past the end. Returns the entries to delete
    /// from disk, if any. The outer `None` means that they were already purged.
    pub(crate) fn purge(&mut self, upto: LogIdOf<C>) -> Option<Option<RangeInclusive<u64>>> {
        if self.purged.as_ref().is_some_and(|purged| purged.index >= upto.index) {
            return None;
        }

        let next = upto.index + 1;
        let held = self.first..self.next();
        let to_delete = (!held.is_empty() && held.start < next)
            .then(|| held.start..=(held.end - 1).min(upto.index));
        assert!(
            held.is_empty() || next >= held.start,
            "W4: purged up to {upto}, but the log begins at {}",
            held.start
        );

        if held.is_empty() || next >= held.end {
            self.tail.reset(next);
            self.sizes.clear();
            self.last = Some(upto.clone());
        } else {
            self.tail.drop_before(next);
            self.sizes.drop_before(next);
        }
        self.first = next;
        self.purged = Some(upto);
        self.validate();
        Some(to_delete)
    }

    /// Records a vote. Panics if it is lower than the previous one (W7).
    pub(crate) fn set_vote(&mut self, vote: VoteOf<C>) {
        let back = self
            .vote
            .as_ref()
            .is_some_and(|old| RaftVote::partial_cmp(&vote, old) == Some(Ordering::Less));
        assert!(!back, "W7: vote {vote} saved after {:?}", self.vote);
        self.vote = Some(vote);
    }

    /// Records a committed log id. Returns `false` and ignores it if it is not newer, or if the log
    /// does not hold its entry: after a restart, openraft reads the log up to this id.
    pub(crate) fn commit(&mut self, committed: &LogIdOf<C>) -> bool {
        let is_newer = self.committed.as_ref().is_none_or(|old| committed > old);
        if !is_newer || committed.index >= self.next() {
            return false;
        }
        self.committed = Some(committed.clone());
        true
    }

    /// Asserts the invariants that must hold between operations.
    pub(crate) fn validate(&self) {
        let next = self.next();
        assert!(self.last >= self.purged, "W4: {:?} purged, last {:?}", self.purged, self.last);
        let empty = self.last == self.purged;
        if let (Some(purged), false) = (&self.purged, empty) {
            let after = purged.index + 1;
            assert!(self.first == after, "W4: log begins at {}, purged {purged}", self.first);
        }
        assert!(
            empty || self.tail.next() == next,
            "W4: the tail ends before {}, the log before {next}",
            self.tail.next()
        );
    }
}
