//! Reads and checks a group's log when the group is opened.
//!
//! Every record is read, even after a clean shutdown, so that a gap or a flipped bit is found
//! before the group votes. Most were [read already](crate::checked) when the store was opened.
//! Purging after snapshots bounds how much there is to read.

use std::fmt::Display;
use std::marker::PhantomData;
use std::ops::{ControlFlow, RangeInclusive};

use api::GroupId;
use bytes::Bytes;
use disk::Fault;
use openraft::RaftTypeConfig;
use openraft::alias::{LogIdOf, VoteOf};
use openraft::entry::RaftEntry;

use crate::codec::Codec;
use crate::fact;
use crate::key::{self, Fact, Key};
use crate::record;
use crate::sizes::SizeIndex;
use crate::span::Span;
use crate::store::{Store, Table};
use crate::tail::Tail;

/// Reads and checks the stored records of one group.
pub(crate) struct Records<'s, C, K> {
    store: &'s dyn Store,
    gid: GroupId,
    codec: &'s K,
    types: PhantomData<C>,
}

impl<'s, C: RaftTypeConfig, K: Codec<C>> Records<'s, C, K> {
    pub(crate) fn new(store: &'s dyn Store, gid: GroupId, codec: &'s K) -> Self {
        Self { store, gid, codec, types: PhantomData }
    }

    /// Reads the whole group and checks W4 and W9.
    pub(crate) fn recover(&self, tail_bytes: usize) -> Result<Span<C>, Fault> {
        let purged = self.log_id(Fact::Purged)?;
        let begin = purged.as_ref().map_or(0, |purged| purged.index + 1);
        let (first, last, sizes) = self.walk(begin)?;
        if let Some(purged) = &purged
            && first != begin
        {
            let what = format!("the log starts at {first}, but the last purged entry is {purged}");
            return Err(self.corrupt(what));
        }

        let last = last.or_else(|| purged.clone());
        if last < purged {
            let what = format!("last entry {last:?} is older than purged {purged:?}");
            return Err(self.corrupt(what));
        }

        let committed = self.log_id(Fact::Committed)?;
        self.check_committed(committed.as_ref(), begin, last.as_ref())?;

        let vote = self.vote()?;
        let tail = Tail::new(last.as_ref().map_or(0, |last| last.index + 1), tail_bytes);
        let span = Span { first, last, purged, committed, vote, tail, sizes, epoch: 0 };
        span.validate();
        Ok(span)
    }

    /// Returns a corruption fault that names this group.
    pub(crate) fn corrupt(&self, what: String) -> Fault {
        let what = format!("group {}: {what}", self.gid);
        Fault::corrupt("read log", self.store.path(), what)
    }

    /// Verifies and decodes a record of table `log`.
    pub(crate) fn entry(&self, key: &[u8], record: &[u8]) -> Result<C::Entry, Fault> {
        let index = self.index(key)?;
        decode_entry::<C>(self.codec, index, key, record).map_err(|what| self.corrupt(what))
    }

    fn index(&self, key: &[u8]) -> Result<u64, Fault> {
        let parsed = key::parse_entry(key).filter(|(gid, _)| *gid == self.gid);
        let (_, index) =
            parsed.ok_or_else(|| self.corrupt(format!("invalid key {}", key.escape_ascii())))?;
        Ok(index)
    }

    /// Checks the entries from `begin` on. Returns the first index (`begin` if there is no
    /// entry), the last log id and the sizes.
    fn walk(&self, begin: u64) -> Result<(u64, Option<LogIdOf<C>>, SizeIndex), Fault> {
        let mut first = begin;
        let (mut last, mut sizes) = self.checked_from(begin)?;
        let mut next = last.as_ref().map_or(begin, |last| last.index + 1);

        let from = Key::entry(self.gid, next);
        let to = Key::entry(self.gid, u64::MAX);
        self.store.scan(Table::Log, &from, &to, &mut |key, record| {
            let index = self.index(key)?;
            if last.is_none() {
                first = index;
            } else if index != next {
                let what = format!("entries {next}..{index} are missing (log starts at {first})");
                return Err(self.corrupt(what));
            }
            // A damaged key may hold any index.
            next = index.saturating_add(1);

            let log_id = self.entry(key, record)?.log_id();
            if last.as_ref().is_some_and(|last| log_id <= *last) {
                return Err(self.corrupt(format!("log id {log_id} is not greater than {last:?}")));
            }
            last = Some(log_id);
            sizes.push(index, record.len());
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((first, last, sizes))
    }

    /// Returns the last of the entries from `begin` on that are checked already, and their sizes.
    fn checked_from(&self, begin: u64) -> Result<(Option<LogIdOf<C>>, SizeIndex), Fault> {
        let none = || Ok((None, SizeIndex::default()));
        let Some(mut run) = self.store.take_checked_run(self.gid) else { return none() };
        let Ok(last) = self.codec.decode_log_id(run.last) else { return none() };
        if !(run.first..=last.index).contains(&begin) {
            return none();
        }

        // The journal may have replaced entries since. If the last one has kept its log id, so have
        // all earlier ones, because Raft's logs match up to any entry that they share.
        let key = Key::entry(self.gid, last.index);
        let Some(record) = self.store.get(Table::Log, &key)? else { return none() };
        if self.entry(key.as_slice(), &record)?.log_id() != last {
            return none();
        }

        run.sizes.drop_before(begin);
        Ok((Some(last), run.sizes))
    }

    /// Returns the purged entries that are still stored, because their deletion was interrupted.
    pub(crate) fn leftover(&self, span: &Span<C>) -> Result<Option<RangeInclusive<u64>>, Fault> {
        let Some(purged) = &span.purged else { return Ok(None) };
        let mut first = None;
        let mut last = None;
        let from = Key::entry(self.gid, 0);
        let to = Key::entry(self.gid, purged.index);
        self.store.scan(Table::Log, &from, &to, &mut |key, _record| {
            first.get_or_insert_with(|| self.index(key));
            last = Some(self.index(key));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(first.transpose()?.zip(last.transpose()?).map(|(first, last)| first..=last))
    }

    fn vote(&self) -> Result<Option<VoteOf<C>>, Fault> {
        let Some(body) = self.fact(Fact::Vote)? else { return Ok(None) };
        let vote = self.codec.decode_vote(body).map_err(|bad| self.malformed(Fact::Vote, bad))?;
        Ok(Some(vote))
    }

    fn log_id(&self, fact: Fact) -> Result<Option<LogIdOf<C>>, Fault> {
        let Some(body) = self.fact(fact)? else { return Ok(None) };
        let (index, rest) =
            fact::split_index(&body).ok_or_else(|| self.corrupt(format!("{fact} is too short")))?;
        let log_id = self.codec.decode_log_id(rest).map_err(|bad| self.malformed(fact, bad))?;
        if log_id.index != index {
            return Err(self.corrupt(format!("{fact} log id {log_id} is stored as index {index}")));
        }
        Ok(Some(log_id))
    }

    fn fact(&self, fact: Fact) -> Result<Option<Bytes>, Fault> {
        fact::read(self.store, self.gid, fact)?.transpose().map_err(|bad| self.malformed(fact, bad))
    }

    fn malformed(&self, fact: Fact, malformed: impl Display) -> Fault {
        self.corrupt(format!("{fact}: {malformed}"))
    }

    /// Checks that the log holds the committed entry, which became durable first (W9).
    fn check_committed(
        &self,
        committed: Option<&LogIdOf<C>>,
        begin: u64,
        last: Option<&LogIdOf<C>>,
    ) -> Result<(), Fault> {
        let Some(committed) = committed.filter(|committed| committed.index >= begin) else {
            return Ok(());
        };
        if last.is_none_or(|last| committed.index > last.index) {
            return Err(self.corrupt(format!("committed {committed} is past the end, {last:?}")));
        }

        let key = Key::entry(self.gid, committed.index);
        let record = self.store.get(Table::Log, &key)?;
        let record = record.ok_or_else(|| self.corrupt(format!("{committed} is missing")))?;
        let entry = self.entry(key.as_slice(), &record)?;
        if entry.log_id() != *committed {
            let what = format!("{committed} is committed, but the log has {}", entry.log_id());
            return Err(self.corrupt(what));
        }
        Ok(())
    }
}

/// Verifies and decodes the record of entry `index`. An `Err` describes the corruption.
pub(crate) fn decode_entry<C: RaftTypeConfig>(
    codec: &impl Codec<C>,
    index: u64,
    key: &[u8],
    record: &[u8],
) -> Result<C::Entry, String> {
    let body = record::unseal(key, record).map_err(|bad| format!("entry {index}: {bad}"))?;
    let entry = codec.decode_entry(Bytes::copy_from_slice(body));
    let entry = entry.map_err(|malformed| format!("entry {index}: {malformed}"))?;
    if entry.index() != index {
        return Err(format!("entry {index} contains index {}", entry.index()));
    }
    Ok(entry)
}
