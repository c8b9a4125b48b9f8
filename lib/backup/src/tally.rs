//! Checks that the parts of a backup add up to the counts that their groups reported (Y1).

use std::collections::{BTreeMap, BTreeSet};

use api::backup::{Extension, Manifest, fits_format_1};
use api::codec::Reader;
use api::moves::{End, MovedRow, Part};
use api::reshard::Size;
use api::{RowKind, ShardId, ShardSet};
use bytes::Bytes;

use crate::{Error, Summary, damaged};

pub(crate) struct Tally {
    pub(crate) summary: Summary,
    collections: BTreeSet<u32>,
    /// The rows and bytes seen so far of each shard that has not ended, system rows included.
    open: BTreeMap<ShardId, Size>,
    unended: ShardSet,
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
            collections: manifest.collections.iter().map(|collection| collection.id).collect(),
            open: BTreeMap::new(),
            unended: ShardSet::ALL,
        })
    }

    /// Decodes a part, and counts it.
    pub(crate) fn take(&mut self, encoded: Bytes) -> Result<Part, Error> {
        let mut reader = Reader::new(encoded);
        let part = Part::decode(&mut reader).map_err(damaged)?;
        reader.end().map_err(damaged)?;
        part.rows.iter().try_for_each(|row| self.row(row))?;
        if self.summary.format == 1 && !fits_format_1(&part) {
            return Err(damaged("a file of format 1 has a part that needs format 2"));
        }
        part.requests.iter().try_for_each(|(header, _)| self.is_open(header.shard))?;
        self.summary.requests += part.requests.len() as u64;
        part.end.iter().try_for_each(|end| self.end(end))?;
        Ok(part)
    }

    pub(crate) fn finish(&self) -> Result<Summary, Error> {
        if !self.unended.is_empty() {
            return Err(damaged(format!("shards {} are missing", self.unended)));
        }
        Ok(self.summary.clone())
    }

    fn row(&mut self, row: &MovedRow) -> Result<(), Error> {
        let (shard, collection, key) = row.place().ok_or_else(|| damaged("a key is too short"))?;
        self.is_open(shard)?;
        let kind = collection.kind();
        let collection = collection.base();
        if !self.collections.contains(&collection.0) {
            return Err(damaged(format!("collection {collection} is not in the manifest")));
        }

        let size = self.open.entry(shard).or_default();
        let bytes = key.len() + row.value.len();
        size.rows += 1;
        size.bytes += bytes as u64;

        match kind {
            Some(RowKind::User) => {
                self.summary.rows += 1;
                self.summary.bytes += bytes as u64;
            }
            Some(RowKind::Lease) => self.summary.leases += 1,
            Some(kind) if !kind.is_history() => {}
            _ => return Err(damaged(format!("collection {collection} has a row of a wrong kind"))),
        }
        Ok(())
    }

    fn end(&mut self, end: &End) -> Result<(), Error> {
        let [(shard, _)] = end.sequences[..] else { return Err(damaged("invalid end of shard")) };
        self.is_open(shard)?;
        let ended: ShardSet = [shard].into_iter().collect();
        self.unended = self.unended - ended;
        let counted: Size = end.counts.iter().map(|(_, size, _)| *size).sum();
        if self.open.remove(&shard).unwrap_or_default() != counted {
            return Err(damaged(format!("shard {shard} has too few or too many rows")));
        }
        Ok(())
    }

    fn is_open(&self, shard: ShardId) -> Result<(), Error> {
        if !self.unended.contains(shard) {
            return Err(damaged(format!("shard {shard} appears twice or does not exist")));
        }
        Ok(())
    }
}
