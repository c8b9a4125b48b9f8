//! Compresses a data file into a snapshot file, and unpacks it again.

use std::io::{self, Read, Write};
use std::path::Path;

use disk::fault::OrFault;
use disk::{BulkFile, Fault};
use failpoints::CrashPoint;
use flate2::{Compression, GzBuilder};

use super::file::Hashing;
use super::{BadSnapshot, Header, SnapshotFile};

/// Compresses a data file into the new file `to` and syncs it.
pub(crate) fn pack(
    data: &mut impl Read,
    header: &Header,
    to: &Path,
) -> Result<SnapshotFile, Fault> {
    let extra = header
        .to_extra()
        .ok_or_else(|| Fault::internal("pack snapshot", to, "membership too long for a header"))?;

    let file = BulkFile::create(to).or_fault("create snapshot", to)?.uncached();
    // At the fast level, database pages compress nearly as well, in a third of the time.
    let mut encoder = GzBuilder::new().extra(extra).write(Hashing::new(file), Compression::fast());
    let bytes = io::copy(data, &mut encoder).or_fault("pack snapshot", to)?;
    if bytes != header.raw_bytes {
        let what = format!("copied {bytes} bytes, expected {}", header.raw_bytes);
        return Err(Fault::internal("pack snapshot", to, what));
    }

    // The file must be durable before it is renamed to its hash (N1).
    let mut packed = encoder.finish().or_fault("pack snapshot", to)?;
    packed.flush().or_fault("pack snapshot", to)?;
    CrashPoint::SnapshotWritten.reached();
    packed.inner().sync().or_fault("sync snapshot", to)?;
    let bytes = packed.bytes();
    Ok(SnapshotFile::packed(to.to_owned(), bytes, packed.finish(), header.clone()))
}

/// Unpacks `snapshot` into the new file `to` and syncs it.
pub(crate) fn unpack(snapshot: &SnapshotFile, to: &Path) -> Result<(), BadSnapshot> {
    let mut file = BulkFile::create(to).or_fault("create data file", to)?;
    snapshot.unpack_into(&mut file)?;
    file.sync().or_fault("sync data file", to)?;
    Ok(())
}
