//! Checks the parts of a backup against its manifest and its format, and summarizes them (Y1).

use std::collections::BTreeSet;

use api::backup::{Extension, Manifest, fits_format_1};
use api::codec::Reader;
use api::limits::ENTRY_BYTES_MAX;
use api::moves::{MovedRow, Part};
use api::{RowKind, ShardSet};
use bytes::Bytes;

use crate::{Error, ShardCheck, Summary, damaged};

/// A restore puts each part into one log entry, which adds a few bytes.
const PART_BYTES_MAX: usize = ENTRY_BYTES_MAX - 64;

pub(crate) struct Tally {
    pub(crate) summary: Summary,
    pub(crate) shards: ShardCheck,
    collections: BTreeSet<u32>,
}

impl Tally {
    pub(crate) fn new(manifest: &Manifest, extension: Option<&Extension>) -> Result<Self, Error> {
        let names: BTreeSet<_> =
            manifest.collections.iter().map(|collection| &collection.name).collect();
        let mut configured = extension.into_iter().flat_map(|extension| extension.settings.keys());
        if let Some(name) = configured.find(|name| !names.contains(name)) {
            return Err(damaged(format!("collection {name:?} is not in the manifest")));
        }

        let Manifest { id, cluster, taken_ms, .. } = *manifest;
        let summary = Summary {
            id,
            format: if extension.is_some() { 2 } else { 1 },
            cluster,
            taken_ms,
            auth_enabled: manifest.switch.is_some(),
            collections: manifest.collections.len(),
            ..Summary::default()
        };
        Ok(Self {
            summary,
            shards: ShardCheck::new(ShardSet::ALL),
            collections: manifest.collections.iter().map(|collection| collection.id).collect(),
        })
    }

    /// Decodes a part, and counts it.
    pub(crate) fn take(&mut self, encoded: Bytes) -> Result<Part, Error> {
        if encoded.len() > PART_BYTES_MAX {
            return Err(damaged("a part is too long for a restore"));
        }

        let mut reader = Reader::new(encoded);
        let part = Part::decode(&mut reader).map_err(damaged)?;
        reader.end().map_err(damaged)?;
        part.rows.iter().try_for_each(|row| self.row(row))?;
        if self.summary.format == 1 && !fits_format_1(&part) {
            return Err(damaged("a file of format 1 has a part that needs format 2"));
        }
        self.shards.add(&part).map_err(damaged)?;
        self.summary.requests += part.requests.len() as u64;
        Ok(part)
    }

    pub(crate) fn finish(&self) -> Result<Summary, Error> {
        if !self.shards.unended.is_empty() {
            return Err(damaged(format!("shards {} are missing", self.shards.unended)));
        }
        Ok(self.summary.clone())
    }

    fn row(&mut self, row: &MovedRow) -> Result<(), Error> {
        let (_, collection, key) = row.place().ok_or_else(|| damaged("a key is too short"))?;
        let kind = collection.kind();
        let collection = collection.base();
        if !self.collections.contains(&collection.0) {
            return Err(damaged(format!("collection {collection} is not in the manifest")));
        }

        match kind {
            Some(RowKind::User) => {
                self.summary.rows += 1;
                self.summary.bytes += (key.len() + row.value.len()) as u64;
            }
            Some(RowKind::Lease) => self.summary.leases += 1,
            Some(kind) if !kind.is_history() => {}
            _ => return Err(damaged(format!("collection {collection} has a row of a wrong kind"))),
        }
        Ok(())
    }
}
