//! Reads the rows of one collection from a backup. A thread reads ahead by one part.

use std::thread;

use api::auth::{ANONYMOUS, Permission, Role};
use api::backup::Manifest;
use api::collection::Settings;
use api::moves::{MovedRow, Part};
use api::{CollectionId, RowKind, ShardId};
use backup::{ShardTimes, bumped_version, first_version};
use cli::progress::Progress;
use client::load::Row;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::RestoreArgs;
use crate::backup_source::BackupSource;
use crate::error::{CommandError, failed};
use crate::exit::Exit;
use crate::flags::Verbosity;
use crate::table::{comma_list, escape_field};

/// How many of the backup's collections an error names.
const NAMES_MAX: usize = 20;

/// The rows of one collection in a backup that have a prefix.
pub(super) struct SavedCollection {
    pub(super) source: BackupSource,
    pub(super) settings: Settings,
    manifest: Manifest,
    name: String,
    selector: RowSelector,
}

#[derive(Clone)]
struct RowSelector {
    collection: CollectionId,
    prefix: Vec<u8>,
}

/// A row of a backup.
pub(super) struct SavedRow {
    pub(super) row: Row,
    /// When the row expires, in the time of its shard.
    pub(super) expiry_ms: Option<u64>,
    shard: ShardId,
}

/// What only a complete pass can tell, because the end of a shard follows its rows.
pub(super) struct Survey {
    /// The number of selected rows without a lease, and with one.
    pub(super) rows: u64,
    pub(super) leased: u64,
    /// The highest version that the collection's shards had assigned.
    sequence: u64,
    taken_ms: u64,
    times: ShardTimes,
}

/// One pass over a backup. Dropping it ends its thread.
pub(super) struct BackupPass {
    parts: mpsc::Receiver<Result<Option<Part>, CommandError>>,
    selector: RowSelector,
}

impl SavedCollection {
    /// Chooses the backup, and looks the collection up in its manifest.
    pub(super) async fn find(
        args: &RestoreArgs,
        prefix: Vec<u8>,
        verbosity: Verbosity,
    ) -> Result<Self, CommandError> {
        let from = args.from.clone();
        let flags = args.source.clone();
        let name = args.name.clone();
        let open =
            move || Self::open(BackupSource::resolve(&from, &flags, verbosity)?, name, prefix);
        spawn_blocking(open).await.map_err(|_| reader_panicked())?
    }

    fn open(source: BackupSource, name: String, prefix: Vec<u8>) -> Result<Self, CommandError> {
        let reader = source.open()?;
        let manifest = reader.manifest;
        let Some(found) = manifest.collections.iter().find(|saved| saved.name == name) else {
            let names = manifest.collections.iter().map(|saved| escape_field(&saved.name));
            return Err(CommandError {
                exit: Exit::NotFound,
                message: format!("{source} has no collection {}", escape_field(&name)),
                hint: format!(
                    "choose an older backup with --at, or one of its {} collections: {}",
                    manifest.collections.len(),
                    comma_list(names.take(NAMES_MAX)),
                ),
            });
        };
        let collection = CollectionId(found.id).with_kind(RowKind::User);
        let settings = reader.extension.and_then(|added| added.settings.get(&name).copied());
        let selector = RowSelector { collection, prefix };
        Ok(Self { source, settings: settings.unwrap_or_default(), manifest, name, selector })
    }

    /// Whether reading some of the selected rows needed credentials when the backup was taken.
    pub(super) fn was_protected(&self) -> bool {
        let reads_all =
            |role: &Role| role.allows(Permission::Read, &self.name, &self.selector.prefix);
        self.manifest.switch.is_some() && !self.manifest.roles.get(ANONYMOUS).is_some_and(reads_all)
    }

    /// Verifies the whole backup, and calls `check` with each selected row that has no lease.
    pub(super) async fn survey(
        &self,
        check: impl Fn(&SavedRow) -> Result<(), CommandError>,
        progress: &mut Progress,
    ) -> Result<Survey, CommandError> {
        let shards = self.settings.layout.shards(&self.name);
        let mut survey = Survey {
            rows: 0,
            leased: 0,
            sequence: 0,
            taken_ms: self.manifest.taken_ms,
            times: ShardTimes::new(&self.manifest),
        };
        let mut bytes = 0;
        let mut pass = self.pass();
        while let Some(part) = pass.next_part().await? {
            for saved in part.rows.iter().filter_map(|row| self.selector.select(row)) {
                if saved.row.lease.is_some() {
                    survey.leased += 1;
                } else {
                    check(&saved)?;
                    survey.rows += 1;
                }
            }
            for &(shard, sequence) in part.end.iter().flat_map(|end| &end.sequences) {
                if shards.contains(shard) {
                    survey.sequence = survey.sequence.max(sequence);
                }
            }
            survey.times.add(&part);
            bytes += part.bytes() as u64;
            progress.count(|| format!("verified {} of the backup", cli::size::approximate(bytes)));
        }

        if survey.rows + survey.leased == 0 && !self.selector.prefix.is_empty() {
            let prefix = escape_field(&self.selector.prefix);
            return Err(CommandError {
                exit: Exit::NotFound,
                message: format!("the backup has no key with the prefix `{prefix}`"),
                hint: "check --prefix, or choose an older backup with --at".to_owned(),
            });
        }
        Ok(survey)
    }

    pub(super) fn pass(&self) -> BackupPass {
        let source = self.source.clone();
        let id = self.manifest.id;
        let collection = self.selector.collection;
        let (sender, parts) = mpsc::channel(1);
        thread::spawn(move || {
            let end = source.open().and_then(|reader| {
                let mut reader = reader.with_digests_of(collection);
                if reader.manifest.id != id {
                    let message = format!("{source} was replaced by another backup");
                    return Err(failed(&message, "restore from a copy that does not change"));
                }
                while let Some(part) = reader.part().map_err(|error| source.unusable(&error))? {
                    if sender.blocking_send(Ok(Some(part))).is_err() {
                        break;
                    }
                }
                Ok(None)
            });
            let _abandoned = sender.blocking_send(end);
        });
        BackupPass { parts, selector: self.selector.clone() }
    }
}

impl RowSelector {
    fn select(&self, stored: &MovedRow) -> Option<SavedRow> {
        let (shard, collection, key) = stored.place()?;
        if collection != self.collection || !key.starts_with(&self.prefix) {
            return None;
        }
        let mut row = Row::new(stored.key.slice_ref(key), stored.value.clone(), stored.version);
        if let Some(lineage) = stored.attributes.lineage {
            row.created = lineage.created;
            row.writes = lineage.writes;
            row.lease = lineage.lease;
        }
        Some(SavedRow { row, expiry_ms: stored.attributes.expiry_ms, shard })
    }
}

impl Survey {
    /// Returns a revision above all that the collection can have issued, also after the backup.
    pub(super) fn first_revision(&self, now_ms: u64, bump: Option<u64>) -> u64 {
        match bump {
            Some(bump) => bumped_version(self.sequence, bump),
            None => first_version(self.sequence, self.taken_ms, now_ms),
        }
    }

    /// Returns the time that a row with a TTL has left, which is 0 once it has expired.
    pub(super) fn ttl_ms(&self, row: &SavedRow, now_ms: u64) -> Option<u64> {
        let expiry_ms = row.expiry_ms?;
        let shard_ms = self.times.time_of(row.shard, now_ms);
        Some(expiry_ms.saturating_sub(shard_ms.expect("a verified backup ends every shard")))
    }
}

impl BackupPass {
    /// Returns the selected rows of the next part, except those with a lease.
    pub(super) async fn next_rows(&mut self) -> Result<Option<Vec<SavedRow>>, CommandError> {
        let Some(part) = self.next_part().await? else { return Ok(None) };
        let selected = part.rows.iter().filter_map(|row| self.selector.select(row));
        Ok(Some(selected.filter(|saved| saved.row.lease.is_none()).collect()))
    }

    async fn next_part(&mut self) -> Result<Option<Part>, CommandError> {
        self.parts.recv().await.ok_or_else(reader_panicked)?
    }
}

fn reader_panicked() -> CommandError {
    failed("the reader of the backup has crashed", "check the backup with `rdbctl backup verify`")
}
