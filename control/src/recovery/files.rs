//! Copies a survivor's files, including those with blocks that cannot be read.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use disk::Fault;
use disk::fault::OrFault;

use super::RecoveryLog;

/// The unit in which a read fails.
const BLOCK_BYTES: usize = 4 << 10;

/// Fills the copy of an unreadable block. Zeros could pass for a block that was never written.
const UNREADABLE_BYTE: u8 = 0xff;

/// Copies a folder. A bad sector becomes a damaged block, but any other error is a fault.
pub(super) fn copy_files(from: &Path, to: &Path, output: &dyn RecoveryLog) -> Result<(), Fault> {
    fs::create_dir_all(to).or_fault("create directory", to)?;
    for entry in fs::read_dir(from).or_fault("list directory", from)? {
        let entry = entry.or_fault("list directory", from)?;
        if disk::file::is_of_volume(&entry.file_name()) {
            continue;
        }

        let path = entry.path();
        let copy = to.join(entry.file_name());
        if path.is_dir() {
            copy_files(&path, &copy, output)?;
        } else if fs::copy(&path, &copy).is_err() {
            let file = File::open(&path).or_fault("copy", &path)?;
            let file_bytes = file.metadata().or_fault("copy", &path)?.len();
            let read_at = |into: &mut [u8], offset| disk::read::exact_at(&file, into, offset);
            let copied = File::create(&copy).and_then(|to| copy_blocks(read_at, file_bytes, to));
            let blocks = copied.or_fault("copy", &path)?;
            output.warning(format_args!("cannot read {blocks} blocks of {}", path.display()));
        }
    }
    Ok(())
}

/// Returns the number of blocks that cannot be read.
fn copy_blocks(
    read_at: impl Fn(&mut [u8], u64) -> io::Result<()>,
    file_bytes: u64,
    mut to: impl Write,
) -> io::Result<u64> {
    let mut unreadable = 0;
    for offset in (0..file_bytes).step_by(BLOCK_BYTES) {
        let left = usize::try_from(file_bytes - offset).unwrap_or(usize::MAX);
        let mut block = vec![0; left.min(BLOCK_BYTES)];
        match read_at(&mut block, offset) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                block.fill(UNREADABLE_BYTE);
                unreadable += 1;
            }
            read => read?,
        }
        to.write_all(&block)?;
    }
    Ok(unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Quiet;

    impl RecoveryLog for Quiet {
        fn count(&self, _: &dyn Fn() -> String) {}

        fn progress(&self, _: std::fmt::Arguments<'_>) {}
        fn warning(&self, _: std::fmt::Arguments<'_>) {}
    }

    #[test]
    fn the_snapshots_of_a_volume_are_not_copied() {
        let from = tempfile::tempdir().unwrap();
        let to = tempfile::tempdir().unwrap();
        fs::create_dir_all(from.path().join(".snapshot/hourly")).unwrap();
        fs::write(from.path().join("journal"), "").unwrap();

        copy_files(from.path(), to.path(), &Quiet).unwrap();

        let copied = fs::read_dir(to.path()).unwrap().map(|entry| entry.unwrap().file_name());
        assert_eq!(Vec::from_iter(copied), ["journal"]);
    }

    /// Reads a file of ones, whose second block fails with this kind of error.
    fn failing(kind: io::ErrorKind) -> impl Fn(&mut [u8], u64) -> io::Result<()> {
        move |into, offset| {
            into.fill(1);
            if offset == BLOCK_BYTES as u64 { Err(kind.into()) } else { Ok(()) }
        }
    }

    #[test]
    fn a_bad_sector_is_copied_as_damage_but_a_timeout_or_a_failed_write_is_an_error() {
        let file_bytes = 2 * BLOCK_BYTES as u64 + 5;
        let bad_sector = failing(io::ErrorKind::InvalidData);
        let mut copy = Vec::new();
        assert_eq!(copy_blocks(&bad_sector, file_bytes, &mut copy).unwrap(), 1);
        assert!(copy == [&[1; BLOCK_BYTES][..], &[0xff; BLOCK_BYTES], &[1; 5]].concat());

        assert!(copy_blocks(&bad_sector, file_bytes, &mut [0; 9][..]).is_err());
        assert!(copy_blocks(failing(io::ErrorKind::TimedOut), file_bytes, io::sink()).is_err());
    }
}
