//! Reads the small text files that hold private keys and credentials.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Far more than any such file has. A backup that is passed by mistake is not read into memory.
const BYTES_MAX: u64 = 1 << 20;

/// Reads the bytes of a file, a pipe or `-`.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let input: Box<dyn Read> =
        if path == "-" { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut bytes = Vec::new();
    input.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

/// Returns the trimmed lines with their numbers, without empty lines and comments.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let numbered = (1..).zip(text.lines().map(str::trim));
    numbered.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}
