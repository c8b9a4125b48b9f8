//! Lists and verifies the contents of a log environment.
//!
//! The inspector needs no codec and never writes, so it works whether or not the node is running.
//! A long walk uses many short read transactions, because a long one would keep a running node
//! from reusing pages. The log may therefore change during a walk.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;

use api::GroupId;
use bytes::Bytes;
use disk::Fault;

use crate::fact::{self, Stored};
use crate::identity::{self, System};
use crate::key::{self, Fact, Key};
use crate::record::{self, BadRecord};
use crate::store::{LmdbStore, Store, Table, Visit};

/// Records read in one transaction.
const SCAN_RECORDS: usize = 4_096;

/// A read-only view of a log environment.
pub struct Inspector {
    store: Arc<dyn Store>,
}

/// A summary of one group's stored log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The group.
    pub gid: GroupId,
    /// The vote, in the codec's encoding.
    pub vote: Option<Result<Bytes, BadRecord>>,
    /// The last purged log id.
    pub purged: Option<Result<Position, BadRecord>>,
    /// The last log id that was saved as committed.
    pub committed: Option<Result<Position, BadRecord>>,
    /// The first entry that is not purged.
    pub first: Option<u64>,
    /// The last entry.
    pub last: Option<u64>,
    /// The number of entries, including purged ones that are not deleted yet.
    pub entries: u64,
    /// The total size of the entries' records.
    pub bytes: u64,
}

/// The part of a stored log id that can be read without the codec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The index.
    pub index: u64,
}

/// One entry's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'r> {
    /// The entry's index, from the key.
    pub index: u64,
    /// The length of the record.
    pub bytes: usize,
    /// The body in the codec's encoding, if the record is intact.
    pub body: Result<&'r [u8], BadRecord>,
}

/// A problem found by [`Inspector::verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The group.
    pub gid: GroupId,
    /// The index of the affected entry, if any.
    pub index: Option<u64>,
    /// The kind of problem.
    pub kind: ProblemKind,
}

/// The kind of a [`Problem`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// The entry's record is corrupt.
    Entry(BadRecord),
    /// A fact's record is corrupt.
    Fact(Fact, BadRecord),
    /// Entries are missing before this one.
    Hole {
        /// The first missing index.
        from: u64,
    },
    /// The key is not a valid entry key.
    Key(Vec<u8>),
}

/// The totals of a verification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The number of groups checked.
    pub groups: u64,
    /// The number of entries checked.
    pub entries: u64,
    /// The total size of the entries' records.
    pub bytes: u64,
    /// The number of problems reported.
    pub problems: u64,
}

impl Inspector {
    /// Opens the environment in `dir` read-only.
    pub fn open(dir: &Path) -> Result<Self, Fault> {
        Ok(Self::on_store(Arc::new(LmdbStore::open_read_only(dir)?)))
    }

    /// Inspects a store that is already open.
    pub fn on_store(store: Arc<dyn Store>) -> Self {
        Self { store }
    }

    /// Returns the format, owner and shutdown state, or `None` if the environment is not
    /// initialized. The logs of a running node are always unclean.
    pub fn system(&self) -> Result<Option<System>, Fault> {
        identity::read(&*self.store)
    }

    /// Returns the ids of all groups that have entries or facts.
    pub fn gids(&self) -> Result<Vec<GroupId>, Fault> {
        let mut gids = BTreeSet::new();
        let from = Key::fact(GroupId(0), Fact::Vote);
        self.store.scan(Table::Groups, &from, &Key::MAX, &mut |key, _record| {
            gids.extend(key::parse_fact(key).map(|(gid, _)| gid));
            Ok(ControlFlow::Continue(()))
        })?;

        let mut next = Some(GroupId(0));
        while let Some(gid) = next {
            let mut found = None;
            self.store.scan(Table::Log, &Key::entry(gid, 0), &Key::MAX, &mut |key, _record| {
                found = key::parse_entry(key).map(|(gid, _)| gid);
                Ok(ControlFlow::Break(()))
            })?;
            gids.extend(found);
            next = found.and_then(|gid| gid.0.checked_add(1)).map(GroupId);
        }
        Ok(gids.into_iter().collect())
    }

    /// Summarizes one group's log.
    pub fn summary(&self, gid: GroupId) -> Result<Summary, Fault> {
        let purged = self.position(gid, Fact::Purged)?;
        let begin = purged.as_ref().and_then(|purged| purged.as_ref().ok());
        let begin = begin.map_or(0, |purged| purged.index + 1);
        let mut summary = Summary {
            gid,
            vote: fact::read(&*self.store, gid, Fact::Vote)?,
            purged,
            committed: self.position(gid, Fact::Committed)?,
            first: None,
            last: None,
            entries: 0,
            bytes: 0,
        };

        self.walk(gid, 0..u64::MAX, &mut |key, record| {
            summary.entries += 1;
            summary.bytes += record.len() as u64;
            let index = key::parse_entry(key).map(|(_, index)| index);
            if let Some(index) = index.filter(|index| *index >= begin) {
                summary.first.get_or_insert(index);
                summary.last = Some(index);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(summary)
    }

    /// Visits a group's entries in order, including corrupt ones.
    pub fn records(
        &self,
        gid: GroupId,
        range: Range<u64>,
        visit: &mut dyn FnMut(Record<'_>) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        self.walk(gid, range, &mut |key, record| match key::parse_entry(key) {
            None => Ok(ControlFlow::Continue(())),
            Some((_, index)) => {
                let body = record::unseal(key, record);
                Ok(visit(Record { index, bytes: record.len(), body }))
            }
        })
    }

    /// Checks every record, and reports each problem without stopping.
    pub fn verify(&self, report: &mut dyn FnMut(Problem)) -> Result<Verified, Fault> {
        let mut verified = Verified::default();
        for gid in self.gids()? {
            verified.groups += 1;
            let mut report = |index, kind| {
                verified.problems += 1;
                report(Problem { gid, index, kind });
            };

            for fact in Fact::ALL {
                if let Some(bad) = self.damage(gid, fact)? {
                    report(None, ProblemKind::Fact(fact, bad));
                }
            }

            let mut next = None;
            self.walk(gid, 0..u64::MAX, &mut |key, record| {
                verified.entries += 1;
                verified.bytes += record.len() as u64;
                let Some((_, index)) = key::parse_entry(key) else {
                    report(None, ProblemKind::Key(key.to_vec()));
                    return Ok(ControlFlow::Continue(()));
                };
                if let Some(from) = self.hole(gid, next, index)? {
                    report(Some(index), ProblemKind::Hole { from });
                }
                next = Some(index.saturating_add(1));
                if let Err(bad) = record::unseal(key, record) {
                    report(Some(index), ProblemKind::Entry(bad));
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(verified)
    }

    /// Returns the error in the record of a fact, if any.
    fn damage(&self, gid: GroupId, fact: Fact) -> Result<Option<BadRecord>, Fault> {
        Ok(match fact {
            Fact::Vote => fact::read(&*self.store, gid, fact)?.and_then(Result::err),
            Fact::Purged | Fact::Committed => self.position(gid, fact)?.and_then(Result::err),
        })
    }

    /// Returns the start of a gap of unpurged entries before `index`, if there is one. Gaps among
    /// purged entries are normal: installing a snapshot leaves one.
    fn hole(&self, gid: GroupId, next: Option<u64>, index: u64) -> Result<Option<u64>, Fault> {
        if next == Some(index) {
            return Ok(None);
        }
        let begin = fact::purged_index(&*self.store, gid)?.map(|purged| purged + 1);
        let expected = next.max(begin);
        Ok(expected.filter(|expected| *expected < index))
    }

    fn position(&self, gid: GroupId, fact: Fact) -> Result<Stored<Position>, Fault> {
        Ok(fact::read(&*self.store, gid, fact)?.map(|body| {
            let body = body?;
            let (index, _) =
                fact::split_index(&body).ok_or(BadRecord::Short { bytes: body.len() })?;
            Ok(Position { index })
        }))
    }

    /// Visits a group's records, [`SCAN_RECORDS`] in each transaction.
    fn walk(&self, gid: GroupId, range: Range<u64>, visit: &mut Visit<'_>) -> Result<(), Fault> {
        let mut next = Some(range.start);
        while let Some(start) = next.filter(|start| range.contains(start)) {
            let mut visited = 0;
            let mut resume = None;
            let from = Key::entry(gid, start);
            let to = Key::entry(gid, range.end - 1);

            self.store.scan(Table::Log, &from, &to, &mut |key, record| {
                if visit(key, record)?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                visited += 1;
                let index = key::parse_entry(key).map(|(_, index)| index);
                resume = index.filter(|_| visited >= SCAN_RECORDS).and_then(|at| at.checked_add(1));
                Ok(if resume.is_some() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                })
            })?;
            next = resume;
        }
        Ok(())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "group {}: ", self.gid)?;
        if let Some(index) = self.index {
            write!(f, "entry {index}: ")?;
        }
        match &self.kind {
            ProblemKind::Entry(bad) => bad.fmt(f),
            ProblemKind::Fact(fact, bad) => write!(f, "{fact}: {bad}"),
            ProblemKind::Hole { from } => {
                write!(f, "the preceding entries from {from} on are missing")
            }
            ProblemKind::Key(key) => write!(f, "unknown key {}", key.escape_ascii()),
        }
    }
}
