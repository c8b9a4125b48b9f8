//! Decides which revisions `rdbctl undo` reverts, from their numbers or from their times.

use std::time::Duration;

use api::auth::audit::time_text;
use clap::{ArgGroup, Args};
use client::watch::Options;
use client::{Client, Error, Keys};

use crate::changes::{Changes, history_error};
use crate::error::{CommandError, usage};
use crate::exit::Exit;
use crate::{output, value};

const LIST_HINT: &str = "`rdbctl history COLLECTION` lists the revisions";

/// The flags that choose the revisions.
#[derive(Debug, Args)]
#[group(skip)]
#[command(group = ArgGroup::new("period").required(true))]
pub(super) struct PeriodArgs {
    /// The revision to revert, or an inclusive range. A range without LAST ends at the newest.
    #[arg(long, alias = "rev", value_name = "FIRST[-[LAST]]", group = "period")]
    #[arg(value_parser = parse_revisions)]
    revision: Option<(u64, Option<u64>)>,
    /// Revert the revisions from this time on, such as 2h for two hours ago, or
    /// 2027-01-05T10:00:00Z.
    #[arg(long, value_name = "TIME", group = "period", value_parser = value::since)]
    since: Option<u64>,
    /// With --since, keep the revisions after this time [default: now].
    #[arg(long, value_name = "TIME", conflicts_with = "revision", value_parser = value::until)]
    until: Option<u64>,
}

/// Finds revisions by their times, which never decrease.
#[derive(Clone, Copy)]
pub(super) struct Timeline<'a> {
    pub(super) client: &'a Client,
    pub(super) name: &'a str,
    pub(super) keys: &'a Keys,
    pub(super) timeout: Duration,
}

/// The revision after which all changes have at least some time.
struct Boundary {
    revision: u64,
    /// False if the history ends there, so that such changes may have been discarded.
    is_known: bool,
}

impl PeriodArgs {
    /// Returns the first and the last revision. If there are none, the first is the higher one.
    pub(super) async fn resolve(
        &self,
        timeline: Timeline<'_>,
        current: u64,
    ) -> Result<(u64, u64), CommandError> {
        let (first, last) = match self.revision {
            Some((first, last)) if last.unwrap_or(first) > current => {
                let missing = last.unwrap_or(first);
                let message = format!("revision {missing} does not exist; the newest is {current}");
                return Err(usage(message, LIST_HINT));
            }
            Some((first, Some(last))) => return Ok((first, last)),
            Some((first, None)) => (first, current),
            None => Box::pin(self.by_time(timeline, current)).await?,
        };

        // The same flags would choose other revisions in a second run.
        output::note(if first <= last {
            format!("note: this is the same as --revision {first}-{last}")
        } else {
            "note: nothing has changed in that time".to_owned()
        });
        Ok((first, last))
    }

    async fn by_time(
        &self,
        timeline: Timeline<'_>,
        current: u64,
    ) -> Result<(u64, u64), CommandError> {
        let since_ms = self.since.expect("one of the flags is required");
        if self.until.is_some_and(|until_ms| until_ms < since_ms) {
            return Err(usage("--until is before --since".to_owned(), "swap the two times"));
        }

        // Any key shows how far the history reaches, but the role may read only some.
        let all = Keys::all();
        let may_read_all = timeline.client.collection(timeline.name).await.is_ok();
        let timeline = if may_read_all { Timeline { keys: &all, ..timeline } } else { timeline };

        let start = timeline.boundary(since_ms, current).await.map_err(history_error)?;
        if !start.is_known {
            let since = time_text(since_ms);
            let message = if may_read_all {
                format!("the history starts after {since}")
            } else {
                format!("no change of these keys shows that the history reaches back to {since}")
            };
            return Err(CommandError {
                exit: Exit::Conflict,
                message,
                hint: format!("--revision {}- reverts all that it has", start.revision + 1),
            });
        }

        let Some(until_ms) = self.until else { return Ok((start.revision + 1, current)) };
        let end = timeline.boundary(until_ms + 1, current).await.map_err(history_error)?;
        Ok((start.revision + 1, end.revision))
    }
}

impl Timeline<'_> {
    /// Bisects the revisions up to `current` for the first change at or after `time_ms`.
    async fn boundary(self, time_ms: u64, current: u64) -> Result<Boundary, Error> {
        let mut low = Boundary { revision: 0, is_known: true };
        let mut high = current;
        while low.revision < high {
            let middle = low.revision.midpoint(high);
            match self.first_change(middle, high).await {
                Ok(Some((revision, at_ms))) if at_ms < time_ms => {
                    low = Boundary { revision, is_known: true };
                }
                Ok(_) => high = middle,
                // Revision 1 is that of an empty collection, and has no changes.
                Err(error) if error.code() == Some("compacted") => {
                    low = Boundary { revision: middle + 1, is_known: middle == 0 };
                }
                Err(error) => return Err(error),
            }
        }
        Ok(low)
    }

    /// Returns the revision and the time of the first change after `start`, up to `end`.
    async fn first_change(self, start: u64, end: u64) -> Result<Option<(u64, u64)>, Error> {
        let options = Options::new(self.keys.clone()).times();
        let mut changes =
            Changes::open(self.client, self.name, options, start, self.timeout).await?;
        while let Some(events) = changes.next_until(end).await? {
            if let Some(event) = events.first().filter(|event| event.row.version <= end) {
                return Ok(event.time_ms().map(|time_ms| (event.row.version, time_ms)));
            }
        }
        Ok(None)
    }
}

pub(super) fn parse_revisions(text: &str) -> Result<(u64, Option<u64>), String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let last = (!last.is_empty()).then(|| last.parse::<u64>()).transpose();
    match (first.parse::<u64>(), last) {
        (Ok(first @ 1..), Ok(last)) if last.is_none_or(|last| first <= last) => Ok((first, last)),
        _ => Err("expected a revision such as 812, or a rising range such as 812-815".to_owned()),
    }
}
