//! Copies a survivor's files, including those with blocks that cannot be read.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use disk::Fault;
use disk::fault::OrFault;

use super::RecoveryLog;

/// The unit in which a read fails.
const BLOCK_BYTES: usize = 4 << 10;

/// Fills the copy of an unreadable block. Zeros could pass for a block that was never written.
const UNREADABLE_BYTE: u8 = 0xff;

/// Copies a folder. An unreadable block becomes a damaged one, but a failed write is a fault.
pub(super) fn copy_files(from: &Path, to: &Path, output: &dyn RecoveryLog) -> Result<(), Fault> {
    fs::create_dir_all(to).or_fault("create directory", to)?;
    for entry in fs::read_dir(from).or_fault("list directory", from)? {
        let entry = entry.or_fault("list directory", from)?;
        let path = entry.path();
        let copy = to.join(entry.file_name());
        if path.is_dir() {
            copy_files(&path, &copy, output)?;
        } else if fs::copy(&path, &copy).is_err() {
            let file = File::open(&path).or_fault("copy", &path)?;
            let file_bytes = file.metadata().or_fault("copy", &path)?.len();
            let copied = File::create(&copy).and_then(|to| copy_blocks(&file, file_bytes, to));
            let blocks = copied.or_fault("copy", &path)?;
            output.warning(format_args!("cannot read {blocks} blocks of {}", path.display()));
        }
    }
    Ok(())
}

/// Returns the number of blocks that cannot be read.
fn copy_blocks(from: &impl FileExt, file_bytes: u64, mut to: impl Write) -> io::Result<u64> {
    let mut unreadable = 0;
    for offset in (0..file_bytes).step_by(BLOCK_BYTES) {
        let left = usize::try_from(file_bytes - offset).unwrap_or(usize::MAX);
        let mut block = vec![0; left.min(BLOCK_BYTES)];
        if from.read_exact_at(&mut block, offset).is_err() {
            block.fill(UNREADABLE_BYTE);
            unreadable += 1;
        }
        to.write_all(&block)?;
    }
    Ok(unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file of ones, whose second block cannot be read.
    struct BadBlock;

    impl FileExt for BadBlock {
        fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
            if offset == BLOCK_BYTES as u64 {
                return Err(io::Error::other("bad sector"));
            }
            into.fill(1);
            Ok(into.len())
        }

        fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
            unreachable!("a survivor is never changed")
        }
    }

    #[test]
    fn an_unreadable_block_is_copied_as_damage_but_a_failed_write_is_an_error() {
        let file_bytes = 2 * BLOCK_BYTES as u64 + 5;
        let mut copy = Vec::new();
        assert_eq!(copy_blocks(&BadBlock, file_bytes, &mut copy).unwrap(), 1);
        assert!(copy == [&[1; BLOCK_BYTES][..], &[0xff; BLOCK_BYTES], &[1; 5]].concat());
        assert!(copy_blocks(&BadBlock, file_bytes, &mut [0; 9][..]).is_err());
    }
}
