//! Checks that the parts of a backup add up to the counts that their groups reported (Y1).

use std::collections::{BTreeMap, BTreeSet};

use api::backup::Manifest;
use api::codec::Reader;
use api::moves::{End, Part, Row};
use api::reshard::Size;
use api::{ShardId, ShardSet};
use bytes::Bytes;

use crate::{Error, Summary, damaged};

pub(crate) struct Tally {
    pub(crate) summary: Summary,
    collections: BTreeSet<u32>,
    /// The rows and bytes seen so far of each shard that has not ended.
    open: BTreeMap<ShardId, Size>,
    unended: ShardSet,
}

impl Tally {
    pub(crate) fn new(manifest: &Manifest) -> Self {
        let Manifest { id, cluster, taken_ms, .. } = *manifest;
        let (rights, collections) = (manifest.switch.is_some(), manifest.collections.len());
        Self {
            summary: Summary { id, cluster, taken_ms, rights, collections, ..Summary::default() },
            collections: manifest.collections.iter().map(|it| it.id).collect(),
            open: BTreeMap::new(),
            unended: ShardSet::ALL,
        }
    }

    /// Decodes a part, and counts it.
    pub(crate) fn take(&mut self, encoded: Bytes) -> Result<Part, Error> {
        let mut reader = Reader::new(encoded);
        let part = Part::decode(&mut reader).map_err(damaged)?;
        reader.end().map_err(damaged)?;
        part.rows.iter().try_for_each(|row| self.row(row))?;
        part.requests.iter().try_for_each(|(header, _)| self.is_open(header.shard))?;
        self.summary.requests += part.requests.len() as u64;
        part.end.iter().try_for_each(|end| self.end(end))?;
        Ok(part)
    }

    pub(crate) fn finish(&self) -> Result<Summary, Error> {
        match self.unended.is_empty() {
            true => Ok(self.summary.clone()),
            false => Err(damaged(format!("shards {} are missing", self.unended))),
        }
    }

    fn row(&mut self, row: &Row) -> Result<(), Error> {
        let (shard, collection, key) = row.place().ok_or_else(|| damaged("a key is too short"))?;
        self.is_open(shard)?;
        if !self.collections.contains(&collection.0) {
            return Err(damaged(format!("collection {collection} is not in the manifest")));
        }
        let (size, bytes) = (self.open.entry(shard).or_default(), key.len() + row.value.len());
        (size.rows, size.bytes) = (size.rows + 1, size.bytes + bytes as u64);
        self.summary.rows += 1;
        self.summary.bytes += bytes as u64;
        Ok(())
    }

    fn end(&mut self, end: &End) -> Result<(), Error> {
        let [(shard, _)] = end.sequences[..] else { return Err(damaged("invalid end of shard")) };
        self.is_open(shard)?;
        self.unended = self.unended - ShardSet::from_iter([shard]);
        let counted: Size = end.counts.iter().map(|it| it.1).sum();
        match self.open.remove(&shard).unwrap_or_default() == counted {
            true => Ok(()),
            false => Err(damaged(format!("shard {shard} has too few or too many rows"))),
        }
    }

    fn is_open(&self, shard: ShardId) -> Result<(), Error> {
        match self.unended.contains(shard) {
            true => Ok(()),
            false => Err(damaged(format!("shard {shard} appears twice or does not exist"))),
        }
    }
}
