//! Compresses a data file into a snapshot file, and unpacks it again.

use std::io::{self, Read, Write};
use std::path::Path;

use disk::fault::OrFault;
use disk::{BulkFile, Fault};
use failpoints::CrashPoint;
use flate2::write::GzDecoder;
use flate2::{Compression, GzBuilder};

use super::file::Hashing;
use super::{BadSnapshot, Header, SnapshotFile};

/// Compresses a data file into the new file `to` and syncs it. Fails with
/// [`BadSnapshot::Malformed`] if the file would not unpack to that data (N4).
pub(crate) fn pack(
    data: &mut impl Read,
    header: &Header,
    to: &Path,
) -> Result<SnapshotFile, BadSnapshot> {
    let extra = header
        .to_extra()
        .ok_or_else(|| Fault::internal("pack snapshot", to, "membership too long for a header"))?;

    let file = BulkFile::create(to).or_fault("create snapshot", to)?.uncached();
    let checked = RoundTrip { to: Hashing::new(file), decoder: Ok(GzDecoder::new(io::sink())) };
    // At the fast level, database pages compress nearly as well, in a third of the time.
    let mut encoder = GzBuilder::new().extra(extra).write(checked, Compression::fast());
    let bytes = io::copy(data, &mut encoder).or_fault("pack snapshot", to)?;
    if bytes != header.raw_bytes {
        let what = format!("copied {bytes} bytes, expected {}", header.raw_bytes);
        return Err(Fault::internal("pack snapshot", to, what).into());
    }

    let mut packed = encoder.finish().or_fault("pack snapshot", to)?.finish()?;

    // The file must be durable before it is renamed to its hash (N1).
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

/// Decompresses a gzip stream on its way to a writer, which saves reading the file again.
///
/// The stream ends with the CRC-32 and the length of what went into the compressor, and the decoder
/// compares its own output with those.
struct RoundTrip<W> {
    to: W,
    /// An error is kept until the end, so that it is not taken for one of the disk.
    decoder: io::Result<GzDecoder<io::Sink>>,
}

impl<W> RoundTrip<W> {
    fn finish(self) -> Result<W, BadSnapshot> {
        match self.decoder.and_then(GzDecoder::finish) {
            Ok(_) => Ok(self.to),
            Err(error) => {
                let what = format!("it does not decompress to the state: {error}");
                Err(BadSnapshot::Malformed { what })
            }
        }
    }
}

impl<W: Write> Write for RoundTrip<W> {
    fn write(&mut self, packed: &[u8]) -> io::Result<usize> {
        #[cfg(test)]
        let packed = &super::tests::inject_wrong_encoding(packed);

        self.to.write_all(packed)?;
        if let Ok(decoder) = &mut self.decoder
            && let Err(error) = decoder.write_all(packed)
        {
            self.decoder = Err(error);
        }
        Ok(packed.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}
