//! Records: rows in files, for `import` and `export`. Knows no cluster.
//!
//! The form of a file is found from its content: `json` reads our lines and the dumps of etcd
//! and Consul, `table` reads CSV.

mod json;
mod table;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Cursor, Read};

use api::limits::{COLLECTION_NAME_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_HARD_MAX};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::ValueEnum;
use encoding_rs::Encoding;
use encoding_rs_io::DecodeReaderBytesBuilder;

/// So much of a file tells its form.
const SAMPLE_BYTES: u64 = 64 << 10;

/// One row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its collection's name.
    pub collection: String,
    /// Its key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
}

/// How `export` writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// One JSON object per line.
    #[value(alias = "ndjson", alias = "json")]
    Jsonl,
    /// Comma-separated values with a header.
    Csv,
}

/// Takes the rows of a file.
pub struct Sink<'s> {
    /// The collection of rows that name none.
    pub collection: Option<&'s str>,
    /// Is given each row, and may say why it takes no more.
    pub take: &'s mut dyn FnMut(Record) -> Result<(), String>,
    /// What the file has that rows do not.
    pub notes: Vec<String>,
}

impl Sink<'_> {
    /// Reads a whole file. A byte order mark counts before `charset`, and the default is UTF-8.
    pub fn read(
        &mut self,
        from: impl Read,
        charset: Option<&'static Encoding>,
    ) -> Result<(), String> {
        let mut decoder = DecodeReaderBytesBuilder::new();
        decoder.encoding(charset).utf8_passthru(true).strip_bom(true).bom_override(true);
        let (mut from, mut sample) = (decoder.build(from), Vec::new());
        (&mut from)
            .take(SAMPLE_BYTES)
            .read_to_end(&mut sample)
            .map_err(|error| error.to_string())?;
        let whole = Cursor::new(sample.clone()).chain(from);
        match sample.trim_ascii_start() {
            [] => Ok(()),
            [0x1f, 0x8b, ..] => {
                Err("it is compressed: unpack it, or restore it if it is a backup".into())
            }
            [b'P', b'K', 3, 4, ..] => Err("it is a workbook or an archive: save it as CSV".into()),
            // A table's title may begin with a bracket too.
            [b'{' | b'[', rest @ ..]
                if matches!(rest.trim_ascii_start(), [] | [b'"' | b'{' | b'}' | b']', ..]) =>
            {
                json::read(BufReader::new(whole), self)
            }
            _ => table::read(&sample, whole, self),
        }
    }

    /// Checks a row, whose key and value are in `encoding`, and passes it on.
    fn row(
        &mut self,
        collection: &str,
        [key, value]: [&str; 2],
        encoding: &str,
    ) -> Result<(), String> {
        let decode = |text: &str, what| match encoding.trim().to_lowercase().as_str() {
            "" | "text" => Ok(Bytes::copy_from_slice(text.as_bytes())),
            "base64" => STANDARD
                .decode(text)
                .map(Bytes::from)
                .map_err(|_| format!("the {what} is no base64")),
            other => Err(format!("encoding {other:.40?} is neither text nor base64")),
        };
        let (key, value) = (decode(key, "key")?, decode(value, "value")?);
        let collection = Some(collection).filter(|name| !name.is_empty()).or(self.collection);
        let collection = collection.ok_or("it names no collection: give one with --collection")?;
        for (what, bytes, allowed) in [
            ("collection's name", collection.len(), 1..=COLLECTION_NAME_BYTES_MAX),
            ("key", key.len(), 1..=KEY_BYTES_MAX),
            ("value", value.len(), 0..=VALUE_BYTES_HARD_MAX),
        ] {
            if !allowed.contains(&bytes) {
                let (least, most) = allowed.into_inner();
                return Err(format!("the {what} has {bytes} bytes, not {least} to {most}"));
            }
        }
        (self.take)(Record { collection: collection.to_owned(), key, value })
    }

    fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }
}

impl Format {
    /// What a file begins with.
    #[must_use]
    pub fn header(self) -> &'static str {
        match self {
            Self::Jsonl => "",
            Self::Csv => table::HEADER,
        }
    }

    /// Appends one row with its line end.
    pub fn write(self, to: &mut Vec<u8>, collection: &str, key: &[u8], value: &[u8]) {
        // Spreadsheets lose other control characters, and make a line feed of a carriage return.
        let is_kept = |text: &&str| {
            self == Self::Jsonl || !text.contains(|c: char| c.is_control() && !"\n\t".contains(c))
        };
        let text = |bytes| str::from_utf8(bytes).ok().filter(is_kept).map(Cow::Borrowed);
        let (key, value, encoding) = match text(key).zip(text(value)) {
            Some((key, value)) => (key, value, "text"),
            None => (STANDARD.encode(key).into(), STANDARD.encode(value).into(), "base64"),
        };
        match self {
            Self::Jsonl => json::write(to, [collection, &key, &value, encoding]),
            Self::Csv => table::write(to, [collection, &key, &value, encoding]),
        }
    }

    /// Of an export that was broken off: how many of its bytes are whole lines, and the last row.
    pub fn last(self, mut from: impl BufRead) -> io::Result<(u64, Option<Record>)> {
        let foreign = || io::Error::other("it is no export in this format");
        let start = if self == Self::Csv { table::HEADER } else { json::START };
        if !from.fill_buf()?.iter().zip(start.as_bytes()).all(|(byte, its)| byte == its) {
            return Err(foreign());
        }
        let (mut length, mut last, mut line, mut is_quoted) = (0, Vec::new(), Vec::new(), false);
        while let bytes @ 1.. = from.read_until(b'\n', &mut line)? {
            let quotes = line.iter().rev().take(bytes).filter(|byte| **byte == b'"').count();
            is_quoted ^= self == Self::Csv && quotes % 2 == 1;
            if line.ends_with(b"\n") && !is_quoted {
                length += line.len() as u64;
                last = std::mem::take(&mut line);
            }
        }
        let mut found = None;
        let take = &mut |record| {
            found = Some(record);
            Ok(())
        };
        let whole = self.header().as_bytes().chain(&last[..]);
        Sink { collection: None, take, notes: Vec::new() }
            .read(whole, None)
            .map_err(|_| foreign())?;
        Ok((length, found))
    }
}
