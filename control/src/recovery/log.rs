//! Reads what is left of a survivor's log, and tells how far each group's entries once went.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use api::GroupId;
use bytes::Bytes;
use disk::Fault;
use disk::pages::{self, Gap};
use raft::consensus::codec::Codec;
use state::membership::LogId;
use state::store::Entry;
use wal::inspect::{Inspector, Record};
use wal::key::Key;
use wal::store::Table;
use wal::{Codec as _, LmdbStore};

/// How many bytes of log entries are applied in one batch.
const REPLAY_BYTES: usize = 4 << 20;

/// The readable part of a survivor's log.
pub(super) struct Log {
    inspector: Inspector,
    gaps: Vec<Gap>,
}

/// How far a survivor had got in one group. The default is for a log that cannot be read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct End {
    /// The highest index that the survivor is known to have had.
    pub(super) index: Option<u64>,
    /// The id of its last entry, if that can be read.
    pub(super) id: Option<LogId>,
    /// Whether damage cannot hide later entries.
    pub(super) is_certain: bool,
}

impl End {
    /// Whether a state at `last` has everything that the survivor had.
    pub(super) fn is_reached_at(&self, last: Option<LogId>) -> bool {
        self.is_certain && last.map(|last| last.index) >= self.index && last >= self.id
    }
}

impl Log {
    /// Opens the disposable copy of a log in `directory`, and passes its damage to `warn`.
    pub(super) fn open(directory: &Path, warn: impl Fn(&Fault)) -> Result<Self, Fault> {
        pages::complete_commit(directory)?;

        let mut gaps = Vec::new();
        let (store, journal_damage) =
            LmdbStore::open_readable_part(directory).or_else(|fault| {
                if fault.is_of_environment() {
                    return Err(fault);
                }

                warn(&fault);
                gaps = pages::salvage(directory)?;
                // Damage that left no gap may be a stale page, or a key that has left its group.
                if gaps.is_empty() {
                    gaps.push(Gap::default());
                }
                LmdbStore::open_readable_part(directory)
            })?;

        if let Some(fault) = journal_damage {
            warn(&fault);
            gaps.push(Gap::default());
        }
        Ok(Self { inspector: Inspector::on_store(Arc::new(store)), gaps })
    }

    /// Returns the groups that have entries or a vote.
    pub(super) fn groups(&self) -> Result<Vec<GroupId>, Fault> {
        self.inspector.gids()
    }

    pub(super) fn end(&self, gid: GroupId) -> Result<End, Fault> {
        let summary = self.inspector.summary(gid)?;
        let facts = [summary.purged, summary.committed].into_iter().flatten().flatten();
        let index = facts.map(|position| position.index).chain(summary.last).max();

        let last_key = summary.last.map(|last| Key::entry(gid, last));
        let hides_end = |gap: &Gap| match &gap.after {
            Some(after) if gap.table == Table::Log.name() => {
                last_key.is_none_or(|last| last.as_slice() == after)
            }
            Some(_) => gap.table != Table::Groups.name(),
            None => true,
        };
        let is_certain = !self.gaps.iter().any(hides_end);
        Ok(End { index, id: summary.last.and_then(|last| self.id_at(gid, last)), is_certain })
    }

    /// Whether the entries after `last` follow that very entry, and not another leader's.
    pub(super) fn continues(&self, gid: GroupId, last: Option<LogId>) -> bool {
        let Some(last) = last else { return true };
        let mut ids = [last.index, last.index + 1].into_iter().filter_map(|at| self.id_at(gid, at));
        ids.any(|id| id.leader_id == last.leader_id)
    }

    /// Reads the next batch of entries after `last`. It ends before a missing or damaged entry.
    pub(super) fn entries(
        &self,
        gid: GroupId,
        mut last: Option<LogId>,
    ) -> Result<Vec<Entry>, Fault> {
        let next = |last: Option<LogId>| last.map_or(0, |last| last.index + 1);
        let mut entries = Vec::new();
        let mut bytes = 0;
        self.inspector.records(gid, next(last)..u64::MAX, &mut |record| {
            let follows =
                |entry: &Entry| entry.log_id.index == next(last) && Some(entry.log_id) > last;
            let Some(entry) = decode(record).filter(follows) else { return ControlFlow::Break(()) };

            last = Some(entry.log_id);
            bytes += record.bytes;
            entries.push(entry);
            if bytes < REPLAY_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(entries)
    }

    fn id_at(&self, gid: GroupId, index: u64) -> Option<LogId> {
        let mut id = None;
        let read = self.inspector.records(gid, index..index.saturating_add(1), &mut |record| {
            id = decode(record).map(|entry| entry.log_id);
            ControlFlow::Break(())
        });
        read.ok().and(id)
    }
}

fn decode(record: Record<'_>) -> Option<Entry> {
    Codec.decode_entry(Bytes::copy_from_slice(record.body.ok()?)).ok()
}
