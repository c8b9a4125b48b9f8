//! Exports shards from a view, and checks the rows against the view's own digests.
//!
//! A row's checksum shows that it was once valid. If the disk has lost a later write, only the
//! digest shows that it is not current. The writer of a backup makes the same check, but cannot
//! tell the node that its replica is damaged.

use std::path::PathBuf;

use ::backup::ShardCheck;
use api::moves::Part;
use disk::Fault;
use state::data::backup::{BackupExport, Selection};
use state::{Store, View};

/// A [`BackupExport`] that fails with corruption where a restore would reject its parts.
pub(super) struct CheckedExport {
    export: BackupExport,
    check: ShardCheck,
    directory: PathBuf,
}

impl CheckedExport {
    /// Starts an export from a view of `store`.
    pub(super) fn new(store: &Store, view: &View, selection: Selection) -> Self {
        Self {
            check: ShardCheck::new(selection.shards),
            export: BackupExport::new(view, selection),
            directory: store.directory().to_owned(),
        }
    }

    /// Returns the next part from the same view, or `None` after the last one.
    pub(super) fn next_part(&mut self, view: &View) -> Result<Option<Part>, Fault> {
        let Some(part) = self.export.next_part(view)? else { return Ok(None) };
        self.check
            .add(&part)
            .map_err(|what| Fault::corrupt("export rows", &self.directory, what))?;
        Ok(Some(part))
    }
}
