//! Opens an etcd snapshot for a restore, and checks that the node is set up for its store.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};

use api::wire::etcd::DEFAULT_STORE;
use archive::Source;
use backup::etcd::{Conversion, SIGNATURE_BYTES, SnapshotError, has_signature};
use flate2::bufread::MultiGzDecoder;
use raft::host::clock::{Clock, SystemClock};

use crate::config::Config;
use crate::exit::Failure;
use crate::output;

/// Verifies the whole snapshot, which is to become the collection `store`.
pub(super) fn verify(source: &Source, store: &str) -> Result<Conversion<File>, Failure> {
    let mut progress = output::progress_lines();
    let report = |keys| progress.count(|| format!("verified {keys} keys"));
    let conversion = Conversion::open(plain_file(source)?, store, SystemClock.wall_ms(), report);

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

/// Fails if the store's clients would find an empty one. `into` is the value of `--into`.
pub(super) fn check_node(config: &Config, into: Option<&str>) -> Result<(), Failure> {
    let stores = &config.node.etcd_stores;
    if into.is_none() && !stores.is_empty() && !stores.iter().any(|name| name == DEFAULT_STORE) {
        return Err(Failure::usage(format!(
            "etcd.listen serves {}, but not the default collection `{DEFAULT_STORE}`\n\
             hint: name the snapshot's collection with --into",
            stores.join(", ")
        )));
    }
    if let Some(into) = into.filter(|into| !stores.iter().any(|name| name == into)) {
        output::warning(format_args!("etcd.listen has no port for the collection `{into}`"));
    }
    Ok(())
}

/// Returns the snapshot as a file that can be read in any order. One that is compressed, encrypted
/// or in S3 is copied to a file without a name.
fn plain_file(source: &Source) -> Result<File, Failure> {
    let is_plain = |file: &File| {
        let mut start = Vec::new();
        file.take(SIGNATURE_BYTES as u64).read_to_end(&mut start).is_ok() && has_signature(&start)
    };
    if let Some(file) = source.path().and_then(|path| File::open(path).ok()).filter(is_plain) {
        return Ok(file);
    }

    let mut input = source.open()?;
    let copied = tempfile::tempfile().and_then(|mut copy| {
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
        _ => Failure::cannot(format!("unpack {source} in TMPDIR"))(error),
    })
}
