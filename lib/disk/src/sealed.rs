//! Small text files that end with a checksum.
//!
//! A sealed file is human-readable text followed by the line `xxh3 <16 hex digits>`, the XXH3-64
//! of everything before it. A file with a flipped bit, or a truncated one, is rejected entirely.

use std::fs;
use std::io;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

use crate::fault::{Fault, OrFault};
use crate::file::write_durably;
use crate::{device, read};

/// The length of the checksum line.
const SEAL_BYTES: usize = 22;

/// Atomically writes `text` and its checksum to `path`. A crash leaves either the old file or the
/// new one.
pub fn write(path: &Path, text: &[u8]) -> Result<(), Fault> {
    write_durably(path, &seal(text))
}

/// Reads and verifies the text of the file at `path`. Returns `None` if the file is missing.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Fault> {
    let mut bytes = match read::or_from_device(fs::read(path), || device::read(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.or_fault("read file", path)?,
    };
    let text = open(&bytes).map(<[u8]>::len);
    let text = text.ok_or_else(|| {
        let what = "the checksum in the last line does not match the content";
        Fault::corrupt("read file", path, what)
    })?;
    bytes.truncate(text);
    Ok(Some(bytes))
}

/// Returns `text` followed by its checksum line.
pub fn seal(text: &[u8]) -> Vec<u8> {
    let mut file = text.to_vec();
    if !file.ends_with(b"\n") {
        file.push(b'\n');
    }
    let line = line(&file);
    file.extend_from_slice(line.as_bytes());
    file
}

/// Returns the text of a sealed file, or `None` if the checksum does not match.
pub fn open(file: &[u8]) -> Option<&[u8]> {
    let (text, found) = file.split_at(file.len().checked_sub(SEAL_BYTES)?);
    (found == line(text).as_bytes()).then_some(text)
}

fn line(text: &[u8]) -> String {
    format!("xxh3 {:016x}\n", xxh3_64(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_back_and_no_file_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("identity");
        assert_eq!(read(&path).unwrap(), None);
        write(&path, b"{}").unwrap();
        assert_eq!(read(&path).unwrap().unwrap(), b"{}\n");
        assert_eq!(fs::read(&path).unwrap(), b"{}\nxxh3 daa13e4f205dc5ba\n");
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_found() {
        let file = seal(b"{\"node_id\": 3}");
        assert!(open(&file).is_some());
        for bit in 0..file.len() * 8 {
            let mut flipped = file.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open(&flipped), None, "bit {bit}");
        }
        for length in 0..file.len() {
            assert_eq!(open(&file[..length]), None, "cut to {length}");
        }
    }
}
