//! Stores the entries that the groups have committed since the last segment.
//!
//! A round asks every group twice where its log ends, and reads the clock in between. That reading
//! is the end of the segment, which has the entries that are dated up to then:
//!
//! * The second question finds all of them, so the segment has no write without those before it in
//!   other groups, as far as the leaders' clocks agree.
//! * An entry that the first question has found is taken whatever its date. So the segment has
//!   every write that was acknowledged before the round began, even if the clocks disagree.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use futures::future::join_all;

use api::GroupId;
use api::service::Call;
use api::wire::peer::LogEnd;
use archive::log::{Frame, GroupEnd, GroupEnds, LogWriter, Segment};
use failpoints::InjectedBug;
use raft::consensus::codec::Codec;
use raft::consensus::{Entry, EntryContent};
use wal::Codec as _;

use super::{ArchiveError, Archiver, Series, source};
use crate::backup::schedule::{now_ms, space};

/// A series continues with dates that are slightly ahead if the clocks are set back by less.
const SET_BACK_MS_MAX: u64 = 60_000;

/// Where each group's log ends, or why that is not known.
type LogEnds = BTreeMap<GroupId, Result<LogEnd, String>>;

/// The result of a round.
pub(super) struct Round {
    /// The last segment, which is the previous one if nothing was new.
    pub(super) head: Segment,
    pub(super) groups: GroupEnds,
    /// The size of the new segment.
    pub(super) bytes: u64,
    /// Why acknowledged writes of some group may be missing.
    pub(super) missing: Option<ArchiveError>,
}

/// A segment that gets a file with its first entry.
struct NewSegment {
    segment: Segment,
    file: Option<LogWriter>,
}

/// The entries of one group that a segment may take.
struct Range {
    gid: GroupId,
    /// The entries up to this index are taken whatever their date.
    due: Option<u64>,
    end: LogEnd,
}

impl Archiver<'_> {
    /// Stores an empty segment at the current ends of all logs.
    pub(super) async fn begin_series(&self, series: u32) -> Result<Series, ArchiveError> {
        let mut groups = GroupEnds::new();
        for (gid, end) in self.confirm_ends(&LogEnds::new()).await {
            match end {
                Ok(end) => groups.insert(gid, GroupEnd { next: end.index + 1, is_confirmed: true }),
                Err(why) if self.has_data(gid) => return Err(ArchiveError::Group(gid, why)),
                Err(_) => None,
            };
        }

        let time_ms = now_ms(&self.control.node);
        let head = Segment { series, from_ms: time_ms, to_ms: time_ms };
        self.begin_file(head).await?.finish(groups.clone()).await?;
        Ok(Series { head, groups, base: None, segment_bytes: 0, complete_at: None })
    }

    /// Stores the segment after `head`, whose groups end at `before`, unless it would be empty.
    pub(super) async fn round(
        &self,
        head: Segment,
        before: &GroupEnds,
    ) -> Result<Round, ArchiveError> {
        let first = self.confirm_ends(&LogEnds::new()).await;
        let time_ms = now_ms(&self.control.node);
        if head.to_ms > time_ms + SET_BACK_MS_MAX {
            return Err(ArchiveError::ClockSetBack);
        }
        let second = self.confirm_ends(&first).await;

        // A node that is cut off leaves the turn to the others at once.
        if second.values().all(Result::is_err)
            && let Some((gid, Err(why))) = second.first_key_value()
        {
            return Err(ArchiveError::Group(*gid, why.clone()));
        }

        let segment = Segment { from_ms: head.to_ms, to_ms: time_ms.max(head.to_ms + 1), ..head };
        let mut new = NewSegment { segment, file: None };
        let topology = self.cluster.topology();
        let mut groups = before.clone();
        groups.retain(|gid, _| !topology.has_ended(*gid));
        groups.values_mut().for_each(|end| end.is_confirmed = false);

        let mut missing = None;
        for (gid, end) in second {
            let archived = groups.entry(gid).or_default();
            let due = first.get(&gid).and_then(|end| Some(end.as_ref().ok()?.index));
            let range = end.map(|end| Range { gid, due, end });
            let copied = match range {
                Ok(range) => self.copy_entries(range, &mut new, archived).await,
                Err(why) => Err(ArchiveError::Group(gid, why)),
            };
            match copied {
                Ok(()) => archived.is_confirmed = true,
                Err(error @ ArchiveError::Group(..)) if self.has_data(gid) => missing = Some(error),
                Err(ArchiveError::Group(..)) => {}
                Err(error) => return Err(error),
            }
        }

        // The last segment must not go on saying that a group may lack writes.
        let is_back = |(gid, end): (&GroupId, &GroupEnd)| {
            end.is_confirmed && before.get(gid).is_none_or(|before| !before.is_confirmed)
        };
        let file = match new.file {
            Some(file) => file,
            None if groups.iter().any(is_back) => self.begin_file(segment).await?,
            None => return Ok(Round { head, groups: before.clone(), bytes: 0, missing }),
        };
        let bytes = file.finish(groups.clone()).await?;
        Ok(Round { head: segment, groups, bytes, missing })
    }

    /// Asks all groups where their logs end, except those that have failed `before`.
    async fn confirm_ends(&self, before: &LogEnds) -> LogEnds {
        // This finds new groups. If it fails, so does the meta group below.
        if before.get(&GroupId::META).is_none_or(Result::is_ok) {
            let call = Call::within(source::confirm_timeout(self.cluster));
            let _stale = self.control.router.catch_up_with_meta(self.cluster, call).await;
        }
        let topology = self.cluster.meta().map(|meta| Arc::clone(&meta.topology));
        let topology = topology.unwrap_or_else(|_| self.cluster.topology());

        let confirm = async |gid: GroupId| match before.get(&gid) {
            Some(Err(why)) => (gid, Err(why.clone())),
            _ => (gid, source::log_end(self.cluster, gid).await),
        };
        let calls: Vec<_> = topology.groups.keys().copied().map(confirm).collect();
        join_all(calls).await.into_iter().collect()
    }

    /// Whether a restore needs the group. One that has no shards may never have had a leader.
    fn has_data(&self, gid: GroupId) -> bool {
        let lacks_shards = self.cluster.meta().is_ok_and(|meta| meta.shards_of(gid).is_empty());
        gid == GroupId::META || !lacks_shards
    }

    /// Adds a group's entries to the segment, and advances `archived` with each batch.
    async fn copy_entries(
        &self,
        Range { gid, due, end }: Range,
        new: &mut NewSegment,
        archived: &mut GroupEnd,
    ) -> Result<(), ArchiveError> {
        let Segment { from_ms, to_ms, .. } = new.segment;
        let mut time_ms = from_ms + 1;

        while archived.next <= end.index {
            let entries = match source::entries(self.cluster, gid, archived.next, end.index).await {
                Err(ArchiveError::Purged(_)) if InjectedBug::ArchiveGapIgnored.is_active() => {
                    archived.next = end.index + 1;
                    break;
                }
                entries => entries?,
            };

            let mut frames = Vec::new();
            for entry in &entries {
                time_ms = time_ms.max(stamp_ms(entry).saturating_sub(end.lead_ms));
                if time_ms > to_ms && Some(entry.log_id.index) > due {
                    break;
                }
                let mut data = BytesMut::new();
                Codec.encode_entry(entry, &mut data);
                frames.push(Frame { group: gid, time_ms: time_ms.min(to_ms), data: data.freeze() });
            }

            if !frames.is_empty() {
                let file = match new.file.take() {
                    Some(file) => file,
                    None => self.begin_file(new.segment).await?,
                };
                new.file = Some(self.add_frames(file, &frames).await?);
                archived.next += frames.len() as u64;
            }
            if frames.len() < entries.len() {
                break;
            }
        }
        Ok(())
    }

    async fn begin_file(&self, segment: Segment) -> Result<LogWriter, archive::Error> {
        let recipients = &self.scheduler.schedule.recipients;
        LogWriter::segment(Arc::clone(&self.to), self.cluster.id, segment, recipients).await
    }

    /// Adds frames to a file, unless it is on the node's own disk and that is low.
    pub(super) async fn add_frames(
        &self,
        file: LogWriter,
        frames: &[Frame],
    ) -> Result<LogWriter, archive::Error> {
        let bytes = frames.iter().map(|frame| frame.data.len() as u64).sum();
        space::admit(&self.control.node, &*self.to, bytes).await?;
        file.add(frames).await
    }
}

/// Returns the leader's timestamp, or 0 for an entry of Raft itself.
fn stamp_ms(entry: &Entry) -> u64 {
    match &entry.payload {
        EntryContent::Normal(payload) => payload.time_ms().unwrap_or(0),
        EntryContent::Blank | EntryContent::Membership(_) => 0,
    }
}
