//! Lists the files of one cluster's log, finds what they can restore, and deletes expired ones.
//!
//! # Invariants
//!
//! * LOG-4: retention deletes nothing that a retained instant needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::ClusterId;
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use super::file::{Footer, Verifier, fingerprint};
use super::names::Ready;
use super::writer::SEGMENT_STALL_MAX;
use super::{Base, GroupEnds, Segment};
use crate::destination::{Download, join_key, step, step_within};
use crate::retention::{DAY_MS, delete};
use crate::store::compute;
use crate::{Destination, Draft, Error, FileInfo, Recipient, STALL_TIMEOUT};

/// Several requests at once hide the latency of an object store.
pub(super) const CONCURRENT_REQUESTS: usize = 16;

/// The name of the log's folder within that of its cluster.
pub(super) const FOLDER: &str = "log";

/// A time in which every instant can be restored, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Period {
    /// The first instant, in milliseconds since 1970.
    pub from_ms: u64,
    /// The last instant.
    pub to_ms: u64,
}

/// The files of one cluster's log.
#[derive(Clone, Debug)]
pub struct Catalogue {
    /// The cluster.
    pub cluster: ClusterId,
    /// The key of the log's folder.
    folder: String,
    /// With their sizes.
    pub(super) segments: BTreeMap<Segment, u64>,
    /// With their sizes.
    pub(super) bases: BTreeMap<Base, u64>,
    pub(super) markers: BTreeSet<Ready>,
    /// The names of unfinished files, and when they were last written.
    drafts: Vec<(String, u64)>,
    folders: Vec<String>,
}

/// Where a node continues the log that it finds in the destination.
#[derive(Clone, Debug, Default)]
pub struct Resumed {
    /// The highest series, or 0 if there is none.
    pub series: u32,
    /// The last segment of that series, unless none is intact, or it is encrypted to other keys.
    pub head: Option<(Segment, GroupEnds)>,
    /// When the base that leads to that segment became ready, and its size.
    pub base: Option<(u64, u64)>,
    /// The size of the segments since that base.
    pub segment_bytes: u64,
}

/// Returns the key of a file or folder of a cluster's log.
pub(super) fn key(cluster: ClusterId, name: &str) -> String {
    join_key(&format!("{cluster}/{FOLDER}"), name)
}

impl Catalogue {
    /// Lists all files of a cluster's log.
    pub async fn list(from: &dyn Destination, cluster: ClusterId) -> Result<Self, Error> {
        Self::list_in(from, cluster, key(cluster, "")).await
    }

    /// Lists all files of a log that is in `folder`.
    pub(super) async fn list_in(
        from: &dyn Destination,
        cluster: ClusterId,
        folder: String,
    ) -> Result<Self, Error> {
        let mut catalogue = Self::list_bases(from, cluster, folder, STALL_TIMEOUT).await?;
        catalogue.add_segments(from, "", STALL_TIMEOUT).await?;
        Ok(catalogue)
    }

    /// Returns the key of one of the log's files or folders.
    pub(super) fn key(&self, name: &str) -> String {
        join_key(&self.folder, name)
    }

    async fn list_bases(
        from: &dyn Destination,
        cluster: ClusterId,
        folder: String,
        stall_max: Duration,
    ) -> Result<Self, Error> {
        let children = step_within(stall_max, "list", from, &folder, from.list(&folder)).await?;
        let mut catalogue = Self {
            cluster,
            folder,
            segments: BTreeMap::new(),
            bases: BTreeMap::new(),
            markers: BTreeSet::new(),
            drafts: Vec::new(),
            folders: children.folders,
        };
        catalogue.add_files("", children.files);
        Ok(catalogue)
    }

    /// Lists the folders from `first` on. Their names sort by series and time.
    async fn add_segments(
        &mut self,
        from: &dyn Destination,
        first: &str,
        stall_max: Duration,
    ) -> Result<(), Error> {
        let root = self.folder.clone();
        let list = async |name: String| {
            let folder = join_key(&root, &name);
            let children =
                step_within(stall_max, "list", from, &folder, from.list(&folder)).await?;
            Ok::<_, Error>((name, children.files))
        };

        let names = self.folders.iter().filter(|name| name.as_str() >= first).cloned();
        let lists: Vec<_> = names.map(list).collect();
        let mut listed = stream::iter(lists).buffered(CONCURRENT_REQUESTS);
        while let Some((name, files)) = listed.try_next().await? {
            self.add_files(&name, files);
        }
        Ok(())
    }

    fn add_files(&mut self, folder: &str, files: Vec<FileInfo>) {
        for FileInfo { name, bytes, modified_ms } in files {
            let path = join_key(folder, &name);
            self.segments.extend(Segment::parse(&path).map(|segment| (segment, bytes)));
            self.bases.extend(Base::parse(&path).map(|base| (base, bytes)));
            self.markers.extend(Ready::parse(&path));
            self.drafts.extend(Draft::is_name(&name).then_some((path, modified_ms)));
        }
    }

    /// Returns the series and the time of the last thing that is known to have been archived.
    pub(super) fn head(&self) -> Option<(u32, u64)> {
        let segments = self.segments.keys().map(|segment| (segment.series, segment.to_ms));
        segments.chain(self.markers.iter().map(|ready| (ready.base.series, ready.time_ms))).max()
    }

    /// Returns the bases that can be used, oldest first, each with the instants that it restores.
    pub(super) fn usable_bases(&self) -> Vec<(Base, Period)> {
        // The times that the segments cover without a gap, by series and start.
        let mut spans = BTreeMap::<(u32, u64), u64>::new();
        for Segment { series, from_ms, to_ms } in self.segments.keys().copied() {
            match spans.iter_mut().next_back() {
                Some(((last, _), end_ms)) if *last == series && from_ms <= *end_ms => {
                    *end_ms = to_ms.max(*end_ms);
                }
                _ => drop(spans.insert((series, from_ms), to_ms)),
            }
        }

        let with_period = |&Ready { base, time_ms }: &Ready| {
            let (_, &to_ms) = spans.range((base.series, 0)..=(base.series, base.from_ms)).last()?;
            let is_usable = self.bases.contains_key(&base) && time_ms <= to_ms;
            is_usable.then_some((base, Period { from_ms: time_ms, to_ms }))
        };
        self.markers.iter().filter_map(with_period).collect()
    }

    /// Returns the periods that can be restored if no file is damaged, oldest first.
    pub fn periods(&self) -> Vec<Period> {
        let mut periods: Vec<_> = self.usable_bases().into_iter().map(|(_, it)| it).collect();
        periods.dedup_by(|later, earlier| later.to_ms == earlier.to_ms);
        periods
    }

    /// Returns the files that no instant from `horizon_ms` on needs, in a safe order (LOG-4).
    pub(super) fn expired(&self, horizon_ms: u64) -> Vec<String> {
        let bases = self.usable_bases();
        let kept = bases.iter().rfind(|(_, period)| period.from_ms <= horizon_ms);
        let first = kept.map_or((0, 0), |(base, _)| (base.series, base.from_ms));
        let is_old = |base: &Base| (base.series, base.from_ms) < first;

        let markers = self.markers.iter().filter(|ready| is_old(&ready.base));
        let bases = self.bases.keys().filter(|base| is_old(base));
        let segments = self.segments.keys().filter(|it| (it.series, it.to_ms) < first);
        let drafts = self.drafts.iter().filter(|(_, at_ms)| at_ms + DAY_MS < horizon_ms);

        let mut names: Vec<_> = markers.map(|ready| ready.name()).collect();
        names.extend(bases.map(|base| base.name()));
        names.extend(segments.map(|segment| segment.name()));
        names.extend(drafts.map(|(name, _)| name.clone()));
        names
    }

    /// Deletes the files that no instant from `horizon_ms` on needs.
    pub async fn prune(&self, to: &dyn Destination, horizon_ms: u64) -> Result<(), Error> {
        let expired = self.expired(horizon_ms);
        let keys: Vec<_> = expired.iter().map(|name| self.key(name)).collect();
        let deletes: Vec<_> = keys.iter().map(|key| delete(to, key)).collect();
        stream::iter(deletes).buffered(CONCURRENT_REQUESTS).try_collect::<()>().await?;

        let folders = expired.iter().filter_map(|name| Some(name.split_once('/')?.0));
        for folder in BTreeSet::from_iter(folders) {
            let folder = self.key(folder);
            let _kept_unless_empty = step("delete", to, &folder, to.delete_folder(&folder)).await;
        }
        Ok(())
    }
}

/// Finds the end of a cluster's log. It lists only the segments since the last base, because a log
/// without retention grows forever.
pub async fn resume(
    from: &dyn Destination,
    cluster: ClusterId,
    recipients: &[Recipient],
) -> Result<Resumed, Error> {
    let mut log = Catalogue::list_bases(from, cluster, key(cluster, ""), SEGMENT_STALL_MAX).await?;
    let start = log.markers.last().map(|ready| ready.base);
    let start =
        start.map(|Base { series, from_ms, .. }| Segment { series, from_ms, to_ms: from_ms });
    log.add_segments(from, &start.map(Segment::folder).unwrap_or_default(), SEGMENT_STALL_MAX)
        .await?;

    let Some((series, _)) = log.head() else { return Ok(Resumed::default()) };
    let mut own: Vec<_> = log.segments.keys().copied().filter(|it| it.series == series).collect();
    own.sort_by_key(|segment| segment.to_ms);
    let mut head = None;
    while head.is_none()
        && let Some(segment) = own.pop()
    {
        head = read_footer(from, cluster, segment).await?.map(|footer| (segment, footer));
        log.segments.retain(|listed, _| head.is_some() || *listed != segment);
    }

    // New keys need a new series, because the old ones may be lost or known to others.
    let head = head.filter(|(_, footer)| footer.recipients == fingerprint(recipients));
    let head = head.map(|(segment, footer)| (segment, footer.groups));

    // After a missing file, no base leads to the end, and so the node stores a new one.
    let end = head.as_ref().map(|(segment, _)| (series, segment.to_ms));
    let base = log.usable_bases().pop();
    let base = base.filter(|(base, period)| Some((base.series, period.to_ms)) == end);
    let since_ms = base.map_or(0, |(base, _)| base.from_ms);
    let since = log.segments.iter().filter(|(it, _)| it.series == series && it.to_ms > since_ms);
    Ok(Resumed {
        series,
        head,
        base: base.and_then(|(base, period)| Some((period.from_ms, *log.bases.get(&base)?))),
        segment_bytes: since.map(|(_, bytes)| bytes).sum(),
    })
}

/// Verifies a segment, and returns its footer, or `None` if it is damaged or gone.
async fn read_footer(
    from: &dyn Destination,
    cluster: ClusterId,
    segment: Segment,
) -> Result<Option<Footer>, Error> {
    let name = segment.name();
    let key = key(cluster, &name);
    let read = async {
        let mut download = Download::new(from, &key);
        download.stall_max = SEGMENT_STALL_MAX;
        let mut verifier = Verifier::default();
        while let Some(bytes) = download.next().await? {
            verifier = compute(from, move || Ok(verifier.with(&bytes))).await?;
        }
        verifier.finish(cluster, &name)
    };

    match read.await {
        Ok((footer, _)) => Ok(Some(footer)),
        Err(error) if error.is_unusable_file() => {
            tracing::warn!(file = %from.location().join(&key), %error, "cannot use a segment");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
