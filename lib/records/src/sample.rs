//! Turns an input into UTF-8 text, and keeps its beginning for format detection.
//!
//! gzip is decompressed. A byte order mark overrides `--charset`. Bytes that are invalid in the
//! character set are an error, never a replacement character.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::read::MultiGzDecoder;
use text::{Encoding, UTF_8};

use crate::at_line;

/// The size of the first sample. A CSV header must lie within it.
const SAMPLE_BYTES: usize = 64 << 10;

/// The size up to which a sample grows when it does not show the format yet.
const SAMPLE_BYTES_MAX: usize = 16 << 20;

/// The first bytes of a gzip stream.
pub const GZIP: &[u8] = b"\x1f\x8b";

const CHARSET_ADVICE: &str =
    "name its character set with --charset, such as windows-1252 or utf-16le";

const IS_BACKUP: &str = "this is a backup: use `rdb restore` or `rdbctl collections restore`";

/// Formats that cannot be imported, by their first bytes.
const UNSUPPORTED: [(&[u8], &str); 9] = [
    (b"rdb-backup\x01", IS_BACKUP),
    (b"rdb-backup\x02", IS_BACKUP),
    (b"age-encryption.org/v1\n", "this is encrypted: decrypt it, or restore it if it is a backup"),
    (b"PK\x03\x04", "this is a workbook or a zip archive: save it as CSV, or unpack it"),
    (b"\xd0\xcf\x11\xe0", "this is a workbook: save it as CSV"),
    (GZIP, "this is compressed twice: unpack it"),
    (b"\x28\xb5\x2f\xfd", "this is compressed with zstd: unpack it"),
    (b"\xfd7zXZ\0", "this is compressed with xz: unpack it"),
    (b"BZh91AY", "this is compressed with bzip2: unpack it"),
];

/// Where a tar archive has its magic number.
const TAR_MAGIC: (usize, &[u8]) = (257, b"ustar");

type TextReader<'r> = Box<dyn Read + 'r>;

/// The beginning of a text, and a reader for the rest.
pub(crate) struct Sample<'r> {
    bytes: Vec<u8>,
    rest: TextReader<'r>,
    is_complete: bool,
    /// A read error at the end of the sample. It is reported after the rows before it.
    error: Option<String>,
}

/// A reader that always fails with this message.
struct Broken(String);

impl<'r> Sample<'r> {
    pub(crate) fn new(
        from: impl Read + 'r,
        charset: Option<&'static Encoding>,
    ) -> Result<Self, String> {
        let mut raw = Self::read(Box::new(from));
        if raw.bytes.starts_with(GZIP) {
            raw = Self::read(Box::new(MultiGzDecoder::new(raw.into_reader())));
        }

        if let Some((_, cause)) = UNSUPPORTED.iter().find(|(magic, _)| raw.bytes.starts_with(magic))
        {
            return Err((*cause).to_owned());
        }
        let (head, tail) = raw.bytes.split_at_checked(TAR_MAGIC.0).unwrap_or_default();
        if head.ends_with(b"\0") && tail.starts_with(TAR_MAGIC.1) {
            return Err("this is a tar archive: unpack it".to_owned());
        }

        let decoded =
            text::Reader::new(raw.into_reader(), charset.unwrap_or(UTF_8), CHARSET_ADVICE);
        let decoded = decoded.map_err(|error| at_line(1, error))?;
        Ok(Self::read(Box::new(decoded)))
    }

    fn read(rest: TextReader<'r>) -> Self {
        let mut sample = Self { bytes: Vec::new(), rest, is_complete: false, error: None };
        sample.grow();
        sample
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether the sample is the whole text.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The read error that cut the sample short, with its line.
    pub(crate) fn error(&self) -> Option<String> {
        let lines = self.bytes.iter().filter(|byte| **byte == b'\n');
        self.error.as_ref().map(|error| at_line(lines.count() as u64 + 1, error))
    }

    /// Reads more of the text. Returns false if that is not possible.
    pub(crate) fn grow(&mut self) -> bool {
        let size = (4 * self.bytes.len()).clamp(SAMPLE_BYTES, SAMPLE_BYTES_MAX);
        let wanted = size.saturating_sub(self.bytes.len());
        if wanted == 0 || self.is_complete || self.error.is_some() {
            return false;
        }
        match (&mut self.rest).take(wanted as u64).read_to_end(&mut self.bytes) {
            Ok(read) => self.is_complete = read < wanted,
            Err(error) => self.error = Some(error.to_string()),
        }
        true
    }

    /// The whole text, from its beginning.
    pub(crate) fn into_reader(self) -> impl BufRead + 'r {
        let rest: TextReader<'r> = match self.error {
            Some(error) => Box::new(Broken(error)),
            // A terminal would wait for more input after its end.
            None if self.is_complete => Box::new(io::empty()),
            None => self.rest,
        };
        BufReader::new(Cursor::new(self.bytes).chain(rest))
    }
}

impl Read for Broken {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other(self.0.clone()))
    }
}
