//! Decodes the text files that users give to the programs.
//!
//! A byte order mark selects UTF-8 or UTF-16, and is not part of the text. A malformed byte is an
//! error, never a replacement character. No error quotes the text, which may be a secret, and the
//! caller adds the name of the file.

#[cfg(test)]
mod tests;

use std::fs;
use std::io::{self, BufRead, Read};
use std::path::Path;

pub use encoding_rs::{Encoding, UTF_8};
use encoding_rs_rw::{DecodingReader, MalformedError};

/// A UTF-8 byte order mark inside a PEM file, as it is decoded with and without one at the start.
const INNER_MARKS: [&str; 2] = ["\u{feff}", "\u{ef}\u{bb}\u{bf}"];

/// Decodes a stream to UTF-8 in constant memory. It returns all text before a malformed byte, and
/// then an error that names the character set.
pub struct Reader<R> {
    decoded: DecodingReader<R>,
    /// The message for a malformed byte. The library's own names no character set.
    malformed: String,
}

impl<R: BufRead> Reader<R> {
    /// Decodes `from` as `charset`, unless it has a byte order mark. `advice` tells the user what
    /// to do about a malformed byte in a text without that mark.
    pub fn new(mut from: R, charset: &'static Encoding, advice: &str) -> io::Result<Self> {
        let malformed = match Encoding::for_bom(from.fill_buf()?) {
            Some((marked, _)) => {
                format!("the text is not valid {}, despite its byte order mark", marked.name())
            }
            None => format!("the text is not valid {}; {advice}", charset.name()),
        };

        Ok(Self { decoded: DecodingReader::new(from, charset.new_decoder()), malformed })
    }
}

impl<R: BufRead> Read for Reader<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        self.decoded.read(to).map_err(|error| match MalformedError::wrapped_in(&error) {
            Some(_) => io::Error::new(error.kind(), self.malformed.clone()),
            None => error,
        })
    }
}

/// Reads a text file, as [`decode`] describes.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&fs::read(path)?)
}

/// Decodes a text that is in UTF-8 or has a byte order mark. An error names the line.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    decode_as(bytes, UTF_8)
}

/// Reads a PEM file, whose comments may be in any character set that extends ASCII.
///
/// Only the blocks are meaningful in the result. They are ASCII, so their parser rejects any other
/// character in them.
pub fn read_pem(path: &Path) -> io::Result<String> {
    // Every byte is valid in this character set.
    let mut pem = decode_as(&fs::read(path)?, encoding_rs::WINDOWS_1252)?;

    // Bundles are made with `cat`. A parser would take a block after a mark for a comment.
    for mark in INNER_MARKS {
        pem = pem.replace(&format!("{mark}-----BEGIN"), "-----BEGIN");
    }
    Ok(pem)
}

fn decode_as(bytes: &[u8], charset: &'static Encoding) -> io::Result<String> {
    let mut reader = Reader::new(bytes, charset, "save it as UTF-8")?;
    let mut text = String::new();

    if let Err(error) = reader.read_to_string(&mut text) {
        let line = text.matches('\n').count() + 1;
        return Err(io::Error::new(error.kind(), format!("line {line}: {error}")));
    }
    Ok(text)
}
