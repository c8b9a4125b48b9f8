//! Reads the keys of an etcd store, with their revisions, from the JSON that `etcdctl get` prints.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::FileExt;
use std::time::Duration;

use api::limits::VALUE_BYTES_HARD_MAX;
use client::load::Row;

use crate::commands::import::source::{Scan, Source};
use crate::error::{CommandError, usage};
use crate::input::STDIN;
use crate::records::{Record, quoted};
use crate::runtime::blocking;

/// The hint for a dump that cannot be used.
pub(super) const HOW: &str = "take the dump with `etcdctl get '' --from-key -w json`";

/// A bbolt database, which is what an etcd snapshot is, has these bytes at this offset.
const SNAPSHOT_MAGIC: ([u8; 4], u64) = ([0xed, 0xda, 0x0c, 0xed], 16);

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
        from: &str,
        lease_ttl: Option<Duration>,
    ) -> Result<Self, CommandError> {
        let (path, name) = (from.to_owned(), if from == STDIN { "stdin" } else { from }.to_owned());
        let (file, is_snapshot) = blocking(move || open(&path)).await.map_err(|error| {
            usage(
                format!("cannot read {name}: {error}"),
                "give --from-etcd a URL with its scheme, such as https://etcd1:2379, or a dump",
            )
        })?;
        if is_snapshot {
            return Err(usage(
                format!("{name} is an etcd snapshot, which only etcd can read"),
                "restore it with `etcdutl snapshot restore`, start an etcd on the result, and give \
                 its URL to --from-etcd",
            ));
        }
        Ok(Self { source: Source::of_etcd_dump(name.clone(), file), name, lease_ttl })
    }

    pub(super) fn pages(&self) -> DumpPages<'_> {
        DumpPages { name: &self.name, scan: self.source.scan(VALUE_BYTES_HARD_MAX) }
    }
}

/// Opens the input so that it can be read twice, and tells whether it is a snapshot.
fn open(path: &str) -> io::Result<(File, bool)> {
    let copy = |from: &mut dyn Read| -> io::Result<File> {
        let mut copy = tempfile::tempfile()?;
        io::copy(from, &mut copy)?;
        copy.rewind().map(|()| copy)
    };
    let mut file = if path == STDIN { copy(&mut io::stdin())? } else { File::open(path)? };
    if !file.metadata()?.is_file() {
        file = copy(&mut file)?;
    }
    let ((magic, offset), mut found) = (SNAPSHOT_MAGIC, [0; 4]);
    let is_snapshot = file.read_exact_at(&mut found, offset).is_ok() && found == magic;
    Ok((file, is_snapshot))
}

impl DumpPages<'_> {
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Row>>, CommandError> {
        let Some(records) = self.scan.next().await else { return Ok(None) };
        let rows = records.into_iter().map(|Record { key, value, revisions, .. }| {
            let (version, lineage) = revisions.ok_or_else(|| {
                let key = quoted(&String::from_utf8_lossy(&key));
                usage(format!("{}: the key {key} has no valid revisions", self.name), HOW)
            })?;
            let mut row = Row::new(key, value, version);
            (row.created, row.writes, row.lease) = (lineage.created, lineage.writes, lineage.lease);
            Ok(row)
        });
        rows.collect::<Result<_, _>>().map(Some)
    }

    /// Returns the revision in the dump's header.
    pub(super) fn finish(self) -> Result<u64, CommandError> {
        let summary = self.scan.finish().map_err(|failure| usage(failure.message, HOW))?;
        let invalid = |what| usage(format!("{}: the dump {what}", self.name), HOW);
        match summary.etcd {
            header if header.has_more => Err(invalid("is incomplete, because it has a limit")),
            header => header.revision.ok_or_else(|| invalid("has no header with a revision")),
        }
    }
}
