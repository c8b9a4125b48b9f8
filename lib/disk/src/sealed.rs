//! Sealed: a small file that shows whether it is what was written.
//!
//! A text for people and a last line for the machine: `xxh3 <16 hex digits>`, the
//! XXH3-64 of all that stands before it. A file with any bit flipped, or cut
//! anywhere, is damaged: no field of it is believed.

use std::fs;
use std::io;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

use crate::fault::{Fault, OrFault};
use crate::file::write_durably;

/// Bytes of the last line.
const SEAL_BYTES: usize = 22;

/// Writes `text` to the file at `path`, sealed: after a crash the old file or the
/// new one is there.
pub fn write(path: &Path, text: &[u8]) -> Result<(), Fault> {
    write_durably(path, &seal(text))
}

/// Reads the text of the file at `path`; `None` if there is no file.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Fault> {
    let mut bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.or_fault("read file", path)?,
    };
    let text = open(&bytes).map(<[u8]>::len);
    let text = text.ok_or_else(|| {
        let what = "its last line is not the checksum of what stands before it";
        Fault::corrupt("read file", path, what)
    })?;
    bytes.truncate(text);
    Ok(Some(bytes))
}

/// The file that holds `text`.
#[must_use]
pub fn seal(text: &[u8]) -> Vec<u8> {
    let mut file = text.to_vec();
    if !file.ends_with(b"\n") {
        file.push(b'\n');
    }
    let line = line(&file);
    file.extend_from_slice(line.as_bytes());
    file
}

/// The text in a file, if it is what was written.
#[must_use]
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
