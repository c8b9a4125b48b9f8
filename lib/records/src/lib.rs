//! Reads and writes rows in files, for `rdbctl import` and `rdbctl export`.
//!
//! A [`Sink`] reads an input as its [`Options`] say, and passes on each [`Record`]. A [`Format`]
//! writes each [`ExportRow`], and finds where an interrupted export ends.
//!
//! A row is read exactly as its author meant it, or reading fails with the line and the cause.
//! `sample` decompresses and decodes the input, `json` and `table` parse it, and [`Sink`]
//! validates each row. Memory use does not depend on the size of the input.

mod json;
mod keys_only;
mod options;
mod sample;
mod table;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::io::{self, BufRead, Read};

use api::limits::{COLLECTION_NAME_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_HARD_MAX};
use api::row::{LeaseId, Lineage};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::ValueEnum;

use keys_only::KeysOnlyCheck;
pub use options::{CsvOptions, InputFormat, Options};
pub use sample::GZIP;
use sample::Sample;

/// The longest row in a file, without JSON escapes: the largest value in base64, plus a margin.
const ROW_BYTES_MAX: usize = VALUE_BYTES_HARD_MAX / 2 * 3;

/// The longest row with JSON escapes, which take up to six bytes for one.
const ESCAPED_ROW_BYTES_MAX: usize = ROW_BYTES_MAX + 5 * VALUE_BYTES_HARD_MAX;

/// The maximum number of notes about one input. Further notes are dropped.
const NOTES_MAX: usize = 12;

/// The names of fields and columns that hold a TTL.
const TTL_NAMES: [&str; 3] = ["ttl", "ttl_ms", "ttlMs"];

/// One row that was read from an input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The collection that the row goes into.
    pub collection: String,
    /// The row's key.
    pub key: Bytes,
    /// The row's value.
    pub value: Bytes,
    /// The time that the row has left to live, in milliseconds.
    pub ttl_ms: Option<u64>,
    /// The line of the input on which the row starts, or 0 if the input has no lines.
    pub line: u64,
    /// Whether the input names a collection for the row.
    pub names_collection: bool,
    /// The row's version and lineage, if an etcd dump has valid ones.
    pub revisions: Option<(u64, Lineage)>,
    /// Whether an export says that the row's collection was ordered.
    pub is_ordered: bool,
}

/// What an input may say about a row, beside its key and value.
#[derive(Clone, Copy, Default)]
struct Properties {
    ttl_ms: Option<u64>,
    revisions: Option<(u64, Lineage)>,
    is_ordered: bool,
}

/// The value of the field or column `layout` that an import acts on.
const ORDERED: &str = "ordered";

/// One row to write to an export.
#[derive(Clone, Copy, Debug)]
pub struct ExportRow<'r> {
    /// The row's key.
    pub key: &'r [u8],
    /// The row's value.
    pub value: &'r [u8],
    /// The time that the row has left to live, in milliseconds.
    pub ttl_ms: Option<u64>,
    /// The lease that the row is bound to.
    pub lease: Option<LeaseId>,
    /// Whether the row's collection is ordered, or `None` if the export has no ordered one.
    pub is_ordered: Option<bool>,
}

/// The formats that `export` writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// One JSON object per line.
    #[value(alias = "ndjson", alias = "json")]
    Jsonl,
    /// Comma-separated values with a header.
    Csv,
}

/// Reads the rows of one input, validates them and passes them on.
pub struct Sink<'s> {
    options: &'s Options,
    take: &'s mut dyn FnMut(Record) -> Result<(), String>,
    keys_only: KeysOnlyCheck,
    /// The format of the input, once it is known.
    pub format: Option<InputFormat>,
    /// What the user should know about the input, such as fields that were left out.
    pub notes: Vec<String>,
    /// The revision in the header of an etcd dump, once it is read.
    pub etcd_revision: Option<u64>,
}

impl<'s> Sink<'s> {
    /// Creates a sink that passes each row to `take`. An error from `take` stops the reading.
    pub fn new(
        options: &'s Options,
        take: &'s mut dyn FnMut(Record) -> Result<(), String>,
    ) -> Self {
        let keys_only = KeysOnlyCheck::default();
        Self { options, take, keys_only, format: None, notes: Vec::new(), etcd_revision: None }
    }

    /// Reads the whole input. An error names the line and the cause.
    pub fn read(&mut self, from: impl Read) -> Result<(), String> {
        let mut sample = Sample::new(from, self.options.charset)?;
        if sample.is_complete() && sample.bytes().trim_ascii().is_empty() {
            self.note("the input is empty");
            return Ok(());
        }

        let format = match self.options.format {
            Some(format) => format,
            None if json::starts(sample.bytes()) => json::detect(&mut sample)?,
            None if self.options.csv == CsvOptions::default()
                && json::starts_after_comment(sample.bytes()) =>
            {
                let cause = "JSON cannot start with a comment or a code fence; remove it";
                return Err(at_line(1, cause));
            }
            None => InputFormat::Csv,
        };

        if format == InputFormat::Csv {
            return table::read(sample, self);
        }
        self.format = Some(format);
        if self.options.csv != CsvOptions::default() {
            return Err("the flags for columns and quotes only apply to CSV".to_owned());
        }
        json::read(sample.into_reader(), format, self)?;
        self.keys_only.finish()
    }

    /// Validates a row and passes it on. `named` is its collection in the input, or empty.
    fn row(&mut self, line: u64, named: &str, key: Bytes, value: Bytes) -> Result<(), String> {
        self.full_row(line, named, (key, value), Properties::default())
    }

    /// Like [`Self::row`], for a row that may have properties.
    fn full_row(
        &mut self,
        line: u64,
        named: &str,
        (key, value): (Bytes, Bytes),
        Properties { ttl_ms, revisions, is_ordered }: Properties,
    ) -> Result<(), String> {
        let Options { collection, into, .. } = self.options;
        let names_collection = !named.is_empty();
        let collection = into
            .as_deref()
            .or(names_collection.then_some(named))
            .or(collection.as_deref())
            .or(self.format.and_then(InputFormat::default_collection))
            .ok_or("the row names no collection: set one with --collection")?;

        for (what, bytes, allowed) in [
            ("collection name", collection.len(), 1..=COLLECTION_NAME_BYTES_MAX),
            ("key", key.len(), 1..=KEY_BYTES_MAX),
            ("value", value.len(), 0..=VALUE_BYTES_HARD_MAX),
        ] {
            if !allowed.contains(&bytes) {
                let (least, most) = allowed.into_inner();
                // A dump is one line, so only the key identifies the row.
                let row = match revisions {
                    Some(_) => format!(" (key {})", quoted_key(&key)),
                    None => String::new(),
                };
                return Err(format!(
                    "the {what} has {bytes} bytes, but must have {least} to {most}{row}"
                ));
            }
        }

        let collection = collection.to_owned();
        self.pass_on(Record {
            collection,
            key,
            value,
            ttl_ms,
            line,
            names_collection,
            revisions,
            is_ordered,
        })
    }

    fn pass_on(&mut self, record: Record) -> Result<(), String> {
        let may_lack_values = matches!(self.format, Some(InputFormat::Etcd | InputFormat::Scan));
        if !may_lack_values || self.options.allow_empty_values {
            return (self.take)(record);
        }
        self.keys_only.admit(record)?.try_for_each(&mut *self.take)
    }

    /// Notes a field or column that is not imported. Fails if it seems to hold TTLs or leases.
    fn leave_out(&mut self, kind: &str, name: &str) -> Result<(), String> {
        let is_ttl = TTL_NAMES.iter().any(|ttl| ttl.eq_ignore_ascii_case(name));
        let is_lease = name.eq_ignore_ascii_case("lease");
        let name = quoted(name);
        if is_ttl && !self.options.drop_ttls {
            return Err(format!(
                "the {kind} {name} is not imported, so its rows would never expire; \
                 use JSON lines with the field ttl_ms, or pass --drop-ttls"
            ));
        }

        if is_lease && !self.options.keep_leased {
            return Err(format!(
                "the {kind} {name} is not imported, so its rows would outlive their leases; \
                 remove them, or pass --keep-leased"
            ));
        }

        self.note(&format!("the {kind} {name} is left out"));
        Ok(())
    }

    fn note(&mut self, note: &str) {
        if self.notes.len() < NOTES_MAX && !self.notes.iter().any(|known| known == note) {
            self.notes.push(note.to_owned());
        }
    }
}

/// Decodes a key or a value as the row's `encoding` says.
fn decode(text: &str, encoding: &str, what: &str) -> Result<Bytes, String> {
    match encoding.trim().to_lowercase().as_str() {
        "" | "text" => Ok(Bytes::copy_from_slice(text.as_bytes())),
        "base64" => {
            STANDARD.decode(text).map(Bytes::from).map_err(|_| format!("the {what} is not base64"))
        }
        other => Err(format!("the encoding {} is neither text nor base64", quoted(other))),
    }
}

/// How much of a text or a key a message shows.
const QUOTED_BYTES_MAX: usize = 60;

/// Formats text from the input for a message: shortened, with control characters escaped.
fn quoted(text: &str) -> String {
    let (start, rest) = text.split_at(text.floor_char_boundary(QUOTED_BYTES_MAX));
    format!("{start:?}{}", if rest.is_empty() { "" } else { "..." })
}

/// Formats a key for a message: quoted, shortened, and escaped where it is not printable text.
pub fn quoted_key(key: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(key) {
        return quoted(text);
    }
    let (start, rest) = key.split_at(key.len().min(QUOTED_BYTES_MAX));
    format!("\"{}\"{}", start.escape_ascii(), if rest.is_empty() { "" } else { "..." })
}

fn at_line(line: u64, cause: impl std::fmt::Display) -> String {
    format!("line {line}: {cause}")
}

impl Format {
    /// The text that a file in this format begins with. `has_layouts` says whether the rows have
    /// [`ExportRow::is_ordered`].
    pub fn header(self, has_layouts: bool) -> String {
        match self {
            Self::Jsonl => String::new(),
            Self::Csv => format!("{}{}\n", table::HEADER, if has_layouts { ",layout" } else { "" }),
        }
    }

    /// Whether a file that starts with these bytes is an export, in any format.
    pub fn is_export(start: &[u8]) -> bool {
        [table::HEADER, json::START].iter().any(|known| start.starts_with(known.as_bytes()))
    }

    /// Appends one row with its line end. CSV has no columns for the row's lifetime.
    pub fn write(self, to: &mut Vec<u8>, collection: &str, row: ExportRow<'_>) {
        let ExportRow { key, value, .. } = row;
        let is_kept = |text: &&str| self == Self::Jsonl || table::is_safe(text);
        let text = |bytes| str::from_utf8(bytes).ok().filter(is_kept).map(Cow::Borrowed);
        let (key, value, encoding) = match text(key).zip(text(value)) {
            Some((key, value)) => (key, value, "text"),
            None => (STANDARD.encode(key).into(), STANDARD.encode(value).into(), "base64"),
        };
        match self {
            Self::Jsonl => json::write(to, [collection, &key, &value, encoding], row),
            Self::Csv => table::write(to, [collection, &key, &value, encoding], row.is_ordered),
        }
    }

    /// Reads an interrupted export. Returns the length of its complete rows, and the last one.
    pub fn last(self, mut from: impl BufRead) -> io::Result<(u64, Option<Record>)> {
        let foreign = || io::Error::other("the file is not an export in this format");
        let start = if self == Self::Csv { table::HEADER } else { json::START };
        if !from.fill_buf()?.iter().zip(start.as_bytes()).all(|(byte, expected)| byte == expected) {
            return Err(foreign());
        }

        let mut length = 0;
        let mut header = Vec::new();
        let mut last = Vec::new();
        let mut line = Vec::new();
        let mut is_quoted = false;
        let most = ESCAPED_ROW_BYTES_MAX as u64;
        while let bytes @ 1.. = (&mut from).take(most).read_until(b'\n', &mut line)? {
            if line.len() >= ESCAPED_ROW_BYTES_MAX {
                return Err(foreign());
            }
            let quotes = line.iter().rev().take(bytes).filter(|byte| **byte == b'"').count();
            is_quoted ^= self == Self::Csv && quotes % 2 == 1;
            if line.ends_with(b"\n") && !is_quoted {
                let is_header = length == 0 && self == Self::Csv;
                length += line.len() as u64;
                *(if is_header { &mut header } else { &mut last }) = std::mem::take(&mut line);
            }
        }

        let mut found = None;
        let take = &mut |record| {
            found = Some(record);
            Ok(())
        };
        let whole = header.as_slice().chain(&last[..]);
        let options = Options { keep_leased: true, ..Options::default() };
        Sink::new(&options, take).read(whole).map_err(|_| foreign())?;
        Ok((length, found))
    }
}
