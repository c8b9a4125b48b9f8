//! Chooses the instant of a restore, and fetches the files that lead to it. All calls block.
//!
//! An instant that lacks a file is an error, which names the nearest ones that have all (Y9).

use std::fmt;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use api::ClusterId;
use api::auth::audit::time_text;
use futures::{StreamExt, stream};
use tokio::sync::mpsc;

use super::catalogue::{CONCURRENT_REQUESTS, FOLDER};
use super::file::Verifier;
use super::{Catalogue, LogFile};
use crate::destination::{Download, step};
use crate::source::blocking;
use crate::source::choice::reject_future;
use crate::{Destination, Draft, Error, ErrorKind, Identities, Source, SourceOptions};

/// An instant that is to be restored from a log. It displays as the log's location and that time.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The instant, in milliseconds since 1970.
    pub time_ms: u64,
    from: Arc<dyn Destination>,
    catalogue: Catalogue,
    /// The series, if the end of the log is wanted. An earlier series may have later dates.
    series: Option<u32>,
    /// The time of the newest backup before the instant.
    backup_ms: Option<u64>,
    identities: Identities,
}

/// The names of the files that restore an instant.
pub struct Plan {
    /// The base.
    pub base: String,
    /// The segments in the order of their entries, each with its end. They may overlap.
    pub segments: Vec<(String, u64)>,
}

impl Plan {
    /// Returns the names of the base and the segments, in the order in which they are read.
    pub fn names(&self) -> Vec<String> {
        let segments = self.segments.iter().map(|(name, _)| name);
        std::iter::once(&self.base).chain(segments).cloned().collect()
    }
}

impl Replay {
    /// Finds the instant that `options` ask for in a destination. Returns `None` if that has no
    /// log, or if the log adds nothing to the `backup` that was chosen for the same options.
    pub fn choose(
        from: Arc<dyn Destination>,
        options: &SourceOptions,
        backup: Option<&Source>,
    ) -> Result<Option<Self>, Error> {
        let (cluster, backup_ms) = backup.and_then(|backup| backup.chosen).unzip();
        let found = blocking::run(find_log(&*from, options.cluster, cluster.flatten()))?;
        let Some((catalogue, (series, head_ms))) = found else { return Ok(None) };

        let time_ms = options.at_ms.map_or(head_ms, |at_ms| at_ms.min(head_ms));
        let starts = catalogue.segments.keys().map(|segment| segment.from_ms);
        let start_ms = starts.chain(catalogue.markers.iter().map(|ready| ready.time_ms)).min();
        // A time without a fraction means the end of its second, but was copied from the backup.
        let is_named = |taken_ms: u64| options.at_ms == Some(taken_ms / 1_000 * 1_000 + 999);
        if backup_ms.is_some_and(|taken_ms| {
            taken_ms >= time_ms || is_named(taken_ms) || Some(time_ms) < start_ms
        }) {
            return Ok(None);
        }

        reject_future(&from.location().join(&catalogue.key("")), head_ms, options)?;
        let series = (time_ms == head_ms).then_some(series);
        let identities = options.identities.clone();
        let replay = Self { time_ms, from, catalogue, series, backup_ms, identities };
        replay.plan()?;
        Ok(Some(replay))
    }

    /// Returns the cluster whose log it is.
    pub fn cluster(&self) -> ClusterId {
        self.catalogue.cluster
    }

    /// Returns the newest base that leads to the instant, and the segments in between.
    pub fn plan(&self) -> Result<Plan, Error> {
        let base = self.catalogue.usable_bases().into_iter().rfind(|(base, period)| {
            let is_in_series = self.series.is_none_or(|series| series == base.series);
            is_in_series && (period.from_ms..=period.to_ms).contains(&self.time_ms)
        });
        let (base, _) = base.ok_or_else(|| self.gap())?;

        let mut segments = Vec::new();
        let all = self.catalogue.segments.keys();
        for segment in all.filter(|it| it.series == base.series && it.to_ms >= base.from_ms) {
            segments.push((segment.name(), segment.to_ms));
            if segment.to_ms >= self.time_ms {
                break;
            }
        }
        Ok(Plan { base: base.name(), segments })
    }

    /// Leaves a damaged file out of later plans, and returns its location.
    pub fn discard(&mut self, name: &str) -> String {
        self.catalogue.segments.retain(|segment, _| segment.name() != name);
        self.catalogue.bases.retain(|base, _| base.name() != name);
        self.from.location().join(&self.catalogue.key(name)).to_string()
    }

    /// Returns these files in order. A thread downloads the next ones to the folder `scratch`.
    pub fn fetch(
        &self,
        names: Vec<String>,
        scratch: &Path,
    ) -> Result<impl Iterator<Item = Result<LogFile, Error>> + use<>, Error> {
        let (sender, mut files) = mpsc::channel(1);
        let replay = self.clone();
        let scratch = scratch.to_owned();
        let download_all = move || {
            let downloads = stream::iter(names).map(|name| replay.download(name, &scratch));
            let done = blocking::block_on(async {
                let mut downloads = downloads.buffered(CONCURRENT_REQUESTS);
                while let Some(file) = downloads.next().await
                    && sender.send(file).await.is_ok()
                {}
                Ok(())
            });
            done.or_else(|error| sender.blocking_send(Err(error))).ok()
        };

        thread::Builder::new().name("log-download".to_owned()).spawn(download_all)?;
        Ok(std::iter::from_fn(move || files.blocking_recv()))
    }

    async fn download(&self, name: String, scratch: &Path) -> Result<LogFile, Error> {
        let key = self.catalogue.key(&name);
        let mut download = Download::new(&*self.from, &key);
        let draft = Draft::create(scratch)?;
        let mut verifier = Verifier::default();
        while let Some(bytes) = download.next().await? {
            let written = draft.file().write_all(&bytes).map_err(Error::from);
            written
                .map_err(|error| error.during("write a temporary file in", scratch.display()))?;
            verifier = verifier.with(&bytes);
        }

        let verified = verifier.finish(self.cluster(), &name)?;
        LogFile::open(File::open(draft.path())?, verified, &self.identities)
    }

    /// Returns the error for an instant that lacks a file.
    fn gap(&self) -> Error {
        let periods = self.catalogue.periods();
        let ends = periods.iter().map(|period| period.to_ms).chain(self.backup_ms);
        let before = ends.filter(|end_ms| *end_ms < self.time_ms).max();
        let starts = periods.iter().map(|period| period.from_ms);
        let after = starts.filter(|start_ms| *start_ms > self.time_ms).min();

        let nearest = match [before, after].map(|time_ms| time_ms.map(time_text)) {
            [Some(before), Some(after)] => format!("the nearest instants are {before} and {after}"),
            [Some(one), None] | [None, Some(one)] => format!("the nearest instant is {one}"),
            [None, None] => "so is every other instant".to_owned(),
        };
        Error::new(ErrorKind::Gap, format!("{self} is incomplete; {nearest}"))
    }
}

impl fmt::Display for Replay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = self.from.location().join(&self.catalogue.key(""));
        write!(f, "{log} as of {}", time_text(self.time_ms))
    }
}

/// Lists the log of the `wanted` cluster, or else of the only one, and returns it with its head.
async fn find_log(
    from: &dyn Destination,
    wanted: Option<ClusterId>,
    of_backup: Option<ClusterId>,
) -> Result<Option<(Catalogue, (u32, u64))>, Error> {
    let mut logs = Vec::new();
    for name in step("list", from, "", from.list("")).await?.folders {
        let catalogue = match name.parse() {
            Ok(cluster) if wanted.is_none_or(|wanted| wanted == cluster) => {
                Some(Catalogue::list(from, cluster).await?)
            }
            _ if name == FOLDER => list_own_log(from, of_backup.or(wanted)).await?,
            _ => None,
        };
        logs.extend(catalogue.and_then(|log| log.head().map(|head| (log, head))));
    }

    let mut ids: Vec<_> = logs.iter().map(|(log, _)| log.cluster).chain(of_backup).collect();
    ids.sort();
    ids.dedup();
    if ids.len() > 1 {
        let ids = Vec::from_iter(ids.iter().map(ToString::to_string)).join(", ");
        let message = format!("{} has backups of several clusters: {ids}", from.location());
        return Err(Error::new(ErrorKind::Ambiguous, message));
    }
    Ok(logs.pop())
}

/// Lists the log if `from` is the folder of one cluster, or a renamed copy of it.
async fn list_own_log(
    from: &dyn Destination,
    cluster: Option<ClusterId>,
) -> Result<Option<Catalogue>, Error> {
    let location = from.location().to_string();
    let named = location.trim_end_matches('/').rsplit('/').next().and_then(|it| it.parse().ok());
    let cluster = named.or(cluster);

    let log =
        Catalogue::list_in(from, cluster.unwrap_or(ClusterId([0; 16])), FOLDER.into()).await?;
    if cluster.is_none() && log.head().is_some() {
        let message = format!("{location} has the log of a cluster whose id is not in its name");
        return Err(Error::new(ErrorKind::Ambiguous, message));
    }
    Ok(cluster.map(|_| log))
}
