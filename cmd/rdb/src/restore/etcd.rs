//! Opens an etcd snapshot for a restore, and chooses the collection for its store.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

use api::wire::etcd::DEFAULT_STORE;
use archive::Source;
use backup::etcd::{Conversion, SIGNATURE_BYTES, SnapshotError, has_signature};
use flate2::bufread::MultiGzDecoder;
use raft::host::clock::{Clock, SystemClock};

use crate::exit::Failure;
use crate::node::access::nearest_folder;
use crate::output;

/// The node that is to restore a snapshot.
#[derive(Clone, Copy)]
pub(super) struct Target<'t> {
    /// The data directory, which may not exist yet.
    pub(super) data: &'t Path,
    /// The collections that `etcd.listen` serves.
    pub(super) stores: &'t [String],
    /// The value of `--into`.
    pub(super) into: Option<&'t str>,
}

impl<'t> Target<'t> {
    /// Returns the collection for the keys. It fails rather than let clients find an empty one.
    fn store(self) -> Result<&'t str, Failure> {
        let served: BTreeSet<_> = self.stores.iter().map(String::as_str).collect();
        if let Some(into) = self.into {
            if !served.contains(into) {
                output::warning(format_args!(
                    "etcd.listen has no port for the collection `{into}`"
                ));
            }
            return Ok(into);
        }

        match *Vec::from_iter(served) {
            [] => Ok(DEFAULT_STORE),
            [only] => Ok(only),
            ref several if several.contains(&DEFAULT_STORE) => Ok(DEFAULT_STORE),
            ref several => Err(Failure::usage(format!(
                "etcd.listen serves {}, but not the default collection `{DEFAULT_STORE}`\n\
                 hint: name the snapshot's collection with --into (the chart's restore.into)",
                several.join(", ")
            ))),
        }
    }
}

/// Verifies the whole snapshot.
pub(super) fn verify(source: &Source, target: Target<'_>) -> Result<Conversion<File>, Failure> {
    let store = target.store()?;
    let file = plain_file(source, nearest_folder(target.data))?;

    let mut progress = output::progress_lines();
    let report = |keys| progress.count(|| format!("verified {keys} keys"));
    let conversion = Conversion::open(file, store, SystemClock.wall_ms(), report);

    let mut conversion = conversion.map_err(|error| {
        let advice = match error {
            SnapshotError::Io(_) => "the snapshot may be intact, so try again",
            SnapshotError::Damaged(_) => "use another snapshot",
            SnapshotError::OverLimit(_) => "restore it with etcdutl, and delete those keys there",
            SnapshotError::Changed => "stop that etcd, or use `etcdctl snapshot save`",
        };
        Failure::refused(format!("cannot restore the etcd snapshot {source}: {error}; {advice}"))
    })?;

    // etcd's users and roles are not restored, so the operator must grant access again.
    if conversion.snapshot.has_auth {
        conversion.manifest.close();
    }
    Ok(conversion)
}

/// Returns the snapshot as a file that can be read in any order. One that is compressed, encrypted
/// or in S3 is copied to the volume of `folder`, because a container may have no other that is
/// writable. The copy has no name, so not even a kill leaves it behind.
fn plain_file(source: &Source, folder: &Path) -> Result<File, Failure> {
    let is_plain = |file: &File| {
        let mut start = Vec::new();
        file.take(SIGNATURE_BYTES as u64).read_to_end(&mut start).is_ok() && has_signature(&start)
    };
    if let Some(file) = source.path().and_then(|path| File::open(path).ok()).filter(is_plain) {
        return Ok(file);
    }

    let mut input = source.open()?;
    let copied = tempfile::tempfile_in(folder).and_then(|mut copy| {
        if has_signature(input.fill_buf()?) {
            io::copy(&mut input, &mut copy)?;
        } else {
            io::copy(&mut MultiGzDecoder::new(input), &mut copy)?;
        }
        Ok(copy)
    });
    copied.map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::InvalidInput | ErrorKind::InvalidData => {
            Failure::refused(format!("{source} is damaged: {error}; use another snapshot"))
        }
        _ => Failure::cannot(format!("unpack {source} in {}", folder.display()))(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(served: &str, into: Option<&str>) -> Result<String, String> {
        let stores = Vec::from_iter(served.split_whitespace().map(str::to_owned));
        let target = Target { data: Path::new("data"), stores: &stores, into };
        target.store().map(str::to_owned).map_err(|failure| failure.to_string())
    }

    #[test]
    fn a_snapshot_goes_into_the_only_store_or_the_default_one() {
        for (served, expected) in
            [("", "etcd"), ("kube", "kube"), ("kube kube", "kube"), ("events etcd", "etcd")]
        {
            assert_eq!(store(served, None).unwrap(), expected, "{served}");
        }
    }

    #[test]
    fn among_other_stores_the_operator_chooses() {
        assert!(store("events kube", None).unwrap_err().contains("--into"));
        assert_eq!(store("events kube", Some("kube")).unwrap(), "kube");
    }
}
