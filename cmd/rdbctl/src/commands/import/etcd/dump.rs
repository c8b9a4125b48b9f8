//! Reads the keys of an etcd store, with their revisions, from the JSON that `etcdctl get` prints.

use std::time::Duration;

use api::limits::VALUE_BYTES_HARD_MAX;
use client::load::Row;
use records::{Record, quoted_key};

use crate::commands::import::source::{Scan, Source};
use crate::error::{CommandError, usage};
use crate::runtime::blocking;

/// The hint for a dump that cannot be used.
pub(super) const HOW: &str = "take the dump with `etcdctl get '' --from-key -w json`";

/// A dump in a file.
pub(super) struct Dump {
    name: String,
    source: Source,
    pub(super) lease_ttl: Option<Duration>,
}

/// One pass over a dump.
pub(super) struct DumpPages<'d> {
    name: &'d str,
    scan: Scan,
}

impl Dump {
    pub(super) async fn open(
        source: Source,
        lease_ttl: Option<Duration>,
    ) -> Result<Self, CommandError> {
        let name = source.name().to_owned();
        let source = blocking(move || source.into_etcd_dump()).await.map_err(|error| {
            usage(format!("cannot read {name}: {error}"), "check that $TMPDIR has space for a copy")
        })?;
        Ok(Self { name, source, lease_ttl })
    }

    pub(super) fn pages(&self) -> DumpPages<'_> {
        DumpPages { name: &self.name, scan: self.source.scan(VALUE_BYTES_HARD_MAX) }
    }
}

impl DumpPages<'_> {
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Row>>, CommandError> {
        let Some(records) = self.scan.next().await else { return Ok(None) };
        let rows = records.into_iter().map(|Record { key, value, revisions, .. }| {
            let (version, lineage) = revisions.ok_or_else(|| {
                let key = quoted_key(&key);
                usage(format!("{}: the key {key} has no valid revisions", self.name), HOW)
            })?;
            let mut row = Row::new(key, value, version);
            row.created = lineage.created;
            row.writes = lineage.writes;
            row.lease = lineage.lease;
            Ok(row)
        });
        rows.collect::<Result<_, _>>().map(Some)
    }

    /// Returns the revision in the dump's header.
    pub(super) fn finish(self) -> Result<u64, CommandError> {
        let summary = self.scan.finish().map_err(|failure| usage(failure.message, HOW))?;
        let missing =
            || usage(format!("{}: the dump has no header with a revision", self.name), HOW);
        summary.etcd_revision.ok_or_else(missing)
    }
}
